//! Keys that a `config.yml` has twice. Distribution decodes both values into the same Go field.

use std::cell::RefCell;

use serde_json::Value;

use crate::key_path::KeyPath;
use crate::source::format::yaml_with_duplicates;

/// Distribution decodes these sections itself, and starts from nothing each time.
const REPLACED: [&str; 2] = ["auth", "storage"];

/// Parses YAML as Distribution does. Returns the tree with the paths of its duplicate keys.
pub(super) fn parse(text: &str) -> Option<(Value, Vec<KeyPath>)> {
    let paths = RefCell::new(Vec::new());
    let resolve = |keys: &[String], earlier: Value, later: Value| {
        paths.borrow_mut().push(KeyPath::of(&keys.join(".")));
        match keys.first()?.as_str() {
            // Our own section has the rules of our own files.
            "zot" => None,
            section if REPLACED.contains(&section) => Some(later),
            _ => Some(merged(earlier, later)),
        }
    };
    let tree = yaml_with_duplicates(text, &resolve)?;
    Some((tree, paths.into_inner()))
}

/// Merges sections key by key. Any other later value, even an empty one, replaces the earlier one.
fn merged(earlier: Value, later: Value) -> Value {
    match (earlier, later) {
        (Value::Object(mut entries), Value::Object(later)) => {
            for (key, value) in later {
                let entry = entries.entry(key).or_insert(Value::Null);
                *entry = merged(entry.take(), value);
            }
            Value::Object(entries)
        }
        (_, later) => later,
    }
}
