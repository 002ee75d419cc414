//! Reads a file of any format into a tree of values, with limits on its depth and size. A duplicate
//! key is an error, unless the caller resolves it.

use std::cell::{Cell, RefCell};
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// The deepest nesting of objects and lists; a real configuration needs about ten levels.
const NESTING_MAX: usize = 64;

/// The largest tree, in bytes of text plus [`VALUE_COST`] for every value.
///
/// That is far more than a configuration needs. The limit is for YAML's aliases, with which a small
/// file can describe a huge tree.
const TREE_COST_MAX: usize = 64 * 1024 * 1024;

/// The cost of a value without its text: about its size in memory.
const VALUE_COST: usize = 32;

/// Gets the path of a duplicate key, its earlier value and its later one. Returns the value that
/// counts, or nothing to refuse the document.
pub(crate) type ResolveDuplicate<'a> = &'a dyn Fn(&[String], Value, Value) -> Option<Value>;

/// Reads a whole document.
pub(super) fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
    read_resolving(deserializer, None)
}

/// Reads a whole document, which may have duplicate keys if there is `resolve`.
pub(super) fn read_resolving<'de, D: Deserializer<'de>>(
    deserializer: D,
    resolve: Option<ResolveDuplicate<'_>>,
) -> Result<Value, D::Error> {
    let (left, keys) = (Cell::new(TREE_COST_MAX), RefCell::default());
    ConfigTreeSeed { depth: 0, left: &left, keys: &keys, resolve }.deserialize(deserializer)
}

/// Builds a tree below a given number of enclosing objects and lists.
#[derive(Clone, Copy)]
struct ConfigTreeSeed<'a> {
    depth: usize,
    left: &'a Cell<usize>,
    /// The keys that lead to the current value.
    keys: &'a RefCell<Vec<String>>,
    resolve: Option<ResolveDuplicate<'a>>,
}

impl ConfigTreeSeed<'_> {
    fn deeper<E: Error>(self) -> Result<Self, E> {
        if self.depth == NESTING_MAX {
            return Err(E::custom(format_args!("nested deeper than {NESTING_MAX} levels")));
        }
        self.spend(0)?;
        Ok(Self { depth: self.depth + 1, ..self })
    }

    /// Subtracts the cost of a value with `text` bytes from the rest of the limit.
    fn spend<E: Error>(self, text: usize) -> Result<(), E> {
        let left = self.left.get().checked_sub(text.saturating_add(VALUE_COST));
        self.left.set(left.ok_or_else(|| E::custom("is too large for a configuration"))?);
        Ok(())
    }

    fn scalar<E: Error>(self, value: Value) -> Result<Value, E> {
        self.spend(value.as_str().map_or(0, str::len))?;
        Ok(value)
    }
}

impl<'de> DeserializeSeed<'de> for ConfigTreeSeed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ConfigTreeSeed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object, a list, a string, a number, a boolean or null")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.scalar(Value::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.scalar(Value::from(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.scalar(Value::from(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        // JSON has no infinity: kept as text, such a number is refused where a number is expected
        // instead of vanishing.
        self.scalar(
            serde_json::Number::from_f64(value)
                .map_or_else(|| Value::String(value.to_string()), Value::Number),
        )
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.scalar(Value::String(value.to_owned()))
    }

    fn visit_string<E: Error>(self, value: String) -> Result<Value, E> {
        self.scalar(Value::String(value))
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.scalar(Value::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        self.scalar(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let seed = self.deeper()?;
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(seed)? {
            list.push(element);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let seed = self.deeper()?;
        let mut object = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let duplicate = || A::Error::custom(format_args!("duplicate key {key:?}"));
            let earlier = match (object.remove(&key), self.resolve) {
                (Some(_), None) => return Err(duplicate()),
                (earlier, resolve) => earlier.zip(resolve),
            };
            self.spend(key.len())?;
            self.keys.borrow_mut().push(key.clone());
            let mut value = entries.next_value_seed(seed)?;
            if let Some((earlier, resolve)) = earlier {
                let keys = self.keys.borrow();
                // The caller may keep the path.
                self.spend(keys.iter().map(String::len).sum())?;
                value = resolve(&keys, earlier, value).ok_or_else(duplicate)?;
            }
            self.keys.borrow_mut().pop();
            object.insert(key, value);
        }
        Ok(Value::Object(object))
    }
}

/// Whether the tree has any value. A file of empty sections configures nothing.
pub(crate) fn has_leaf(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Object(entries) => entries.values().any(has_leaf),
        _ => true,
    }
}
