//! Rejects keys that clients read differently. Go's decoder takes `Manifests` for `manifests`. A
//! document with both is an image to one client and an index to another, so users could verify one
//! image and run another.

use std::fmt;

use serde::{
    Deserializer as _,
    de::{IgnoredAny, MapAccess, Visitor},
};

use super::{InvalidManifest, schema};

/// All keys that a registry or a client acts on. The last one belongs to manifests before schema 2.
const KEYS: [&str; 9] = [
    "schemaVersion",
    "mediaType",
    "artifactType",
    "config",
    "layers",
    "manifests",
    "subject",
    "annotations",
    OF_SCHEMA_1,
];
const OF_SCHEMA_1: &str = "fsLayers";

/// Refuses a document with a key of schema 1, or with one that differs from one of [`KEYS`] only in
/// upper and lower case.
pub(super) fn check_keys(bytes: &[u8]) -> Result<(), InvalidManifest> {
    let misread = serde_json::Deserializer::from_slice(bytes).deserialize_map(MisreadKeyVisitor);
    match misread.map_err(|error| schema(error.to_string()))? {
        None => Ok(()),
        Some((found, OF_SCHEMA_1)) => Err(schema(format!("`{found}` is of schema 1"))),
        Some((found, key)) => {
            Err(schema(format!("it has `{found}`, which some clients read as `{key}`")))
        }
    }
}

/// Finds the first key that clients read differently, and the key that some take it for.
struct MisreadKeyVisitor;

impl<'de> Visitor<'de> for MisreadKeyVisitor {
    type Value = Option<(String, &'static str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut misread = None;
        while let Some(found) = map.next_key::<String>()? {
            let _: IgnoredAny = map.next_value()?;
            if misread.is_none() {
                let key = KEYS.into_iter().find(|key| folds_to(&found, key));
                misread =
                    key.filter(|key| found != *key || *key == OF_SCHEMA_1).map(|key| (found, key));
            }
        }
        Ok(misread)
    }
}

/// Returns whether Go's decoder takes `found` for `key`. It compares with Unicode's simple case
/// folding, in which two non-ASCII characters equal ASCII letters.
fn folds_to(found: &str, key: &str) -> bool {
    let folded = found.chars().map(|character| match character {
        '\u{17f}' => 's',
        '\u{212a}' => 'k',
        other => other.to_ascii_lowercase(),
    });
    folded.eq(key.chars().map(|character| character.to_ascii_lowercase()))
}
