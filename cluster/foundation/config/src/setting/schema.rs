//! The JSON Schema of the file, for completion and validation in editors. It has the usual forms of
//! values, not all that the parser accepts.

use serde_json::{Map, Value, json};

use super::Setting;
use crate::key_path::fold;

/// The schema of one of these words. Files may have them in another case where the reader does not
/// mind, which editors then mark.
pub(crate) fn one_of(words: &[&str]) -> Value {
    json!({ "type": "string", "enum": words })
}

/// The schema of text that is also read as a number.
pub(crate) fn text_or_number() -> Value {
    json!({ "type": ["string", "integer"] })
}

/// The schema of an object with these keys and no others.
pub(crate) fn object(keys: Map<String, Value>) -> Value {
    json!({ "type": "object", "properties": keys, "additionalProperties": false })
}

/// The schema of a section whose `name` chooses a driver. Like the reader, it accepts keys of other
/// drivers.
pub(crate) fn driver(names: &[&str], mut keys: Map<String, Value>) -> Value {
    keys.insert("name".to_owned(), one_of(names));
    json!({ "type": "object", "properties": keys, "required": ["name"] })
}

/// Adds the schema of a key. `names` lists the key and then its older names, which editors do not
/// suggest.
pub(crate) fn describe<T: Setting>(
    keys: &mut Map<String, Value>,
    names: &[&str],
    text: &str,
    default: &T,
) {
    insert_key(keys, names, text, T::schema(), default.show());
}

/// The part of [`describe`] that is compiled once for all types.
fn insert_key(
    keys: &mut Map<String, Value>,
    names: &[&str],
    text: &str,
    mut schema: Value,
    default: Value,
) {
    schema["description"] = text.trim().into();
    let says_nothing = match &default {
        Value::Null | Value::Object(_) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(elements) => elements.is_empty(),
        _ => false,
    };
    if !says_nothing && schema["writeOnly"].is_null() {
        schema["default"] = default;
    }
    for (index, name) in names.iter().enumerate() {
        if index == 1 {
            schema["doNotSuggest"] = true.into();
        }
        keys.insert((*name).to_owned(), schema.clone());
    }
}

/// Accepts every key in lower case too. Editors do not suggest these. `place` is the JSON pointer
/// of `schema`.
pub(crate) fn accept_lower_case(schema: &mut Value, place: &str) {
    if let Some(Value::Object(keys)) = schema.get_mut("properties") {
        let mut others = Map::new();
        for (key, below) in keys.iter_mut() {
            let place = format!("{place}/properties/{key}");
            accept_lower_case(below, &place);
            if fold(key) != *key {
                others.insert(fold(key), json!({ "$ref": place, "doNotSuggest": true }));
            }
        }
        keys.extend(others);
    }
    for inner in ["items", "additionalProperties"] {
        if let Some(below) = schema.get_mut(inner) {
            accept_lower_case(below, &format!("{place}/{inner}"));
        }
    }
}
