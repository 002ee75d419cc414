//! JSON Schemas of records. They come from the declarations, so they cannot be out of date.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zot_cluster::{ClusterId, MemberState, MemberStorage, NodeId};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

/// A type that describes its JSON form.
pub trait JsonSchema {
    /// Whether a field of this type may be absent.
    const IS_OPTIONAL: bool = false;

    /// Returns the schema.
    fn schema() -> Value;
}

/// A field of a record, as its declaration has it.
pub(crate) struct FieldDeclaration {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    /// The content of its `#[serde(…)]`.
    pub(crate) options: &'static str,
    pub(crate) is_optional: bool,
    pub(crate) schema: fn() -> Value,
}

macro_rules! field {
    ($name:ident: $type:ty, [$($doc:tt)*], [$($option:tt)*]) => {
        $crate::schema::FieldDeclaration {
            name: stringify!($name),
            description: concat!($($doc),*),
            options: stringify!($($option)*),
            is_optional: <$type as $crate::schema::JsonSchema>::IS_OPTIONAL,
            schema: <$type as $crate::schema::JsonSchema>::schema,
        }
    };
}

/// Declares structs, and implements [`JsonSchema`] with their documentation.
macro_rules! records {
    ($(
        $(#[doc = $doc:tt])*
        #[derive($($derive:ident),*)]
        $(#[serde($($container:tt)*)])?
        pub struct $name:ident {$(
            $(#[doc = $field_doc:tt])*
            $(#[serde($($option:tt)*)])?
            pub $field:ident: $type:ty,
        )*}
    )*) => {$(
        $(#[doc = $doc])*
        #[derive($($derive),*)]
        $(#[serde($($container)*)])?
        pub struct $name {$(
            $(#[doc = $field_doc])*
            $(#[serde($($option)*)])?
            pub $field: $type,
        )*}

        impl $crate::schema::JsonSchema for $name {
            fn schema() -> serde_json::Value {
                let fields = [$(field!($field: $type, [$($field_doc)*], [$($($option)*)?])),*];
                let options = stringify!($($($container)*)?);
                $crate::schema::object(concat!($($doc),*), options, &fields)
            }
        }
    )*};
}

/// Returns the schema of an object. `options` is the content of its `#[serde(…)]`.
pub(crate) fn object(description: &str, options: &str, fields: &[FieldDeclaration]) -> Value {
    let is_camel_case = options.contains("camelCase");
    let mut properties = json!({});
    let mut required = Vec::new();
    for field in fields.iter().filter(|field| field.options != "skip") {
        let name = if is_camel_case { camel_case(field.name) } else { field.name.to_owned() };
        properties[&name] = (field.schema)();
        if !field.description.is_empty() {
            properties[&name]["description"] = field.description.trim().into();
        }
        if !field.is_optional && !field.options.contains("default") {
            required.push(name);
        }
    }
    json!({
        "type": "object",
        "description": description.trim(),
        "properties": properties,
        "required": required,
    })
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        joined.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        joined.extend(letters);
    }
    joined
}

macro_rules! scalars {
    ($($kind:literal: $($type:ty),*;)*) => {$($(
        impl JsonSchema for $type {
            fn schema() -> Value {
                json!({ "type": $kind })
            }
        }
    )*)*};
}

scalars! {
    "boolean": bool;
    "integer": i64, u64, usize, NodeId;
    "number": f64;
    "object": Value;
    "string": String, Digest, ManifestReference, RepositoryName, Tag;
    "string": ClusterId, MemberState, MemberStorage;
}

impl<T: JsonSchema> JsonSchema for Option<T> {
    const IS_OPTIONAL: bool = true;

    fn schema() -> Value {
        json!({ "anyOf": [T::schema(), { "type": "null" }] })
    }
}

impl<T: JsonSchema> JsonSchema for Vec<T> {
    fn schema() -> Value {
        json!({ "type": "array", "items": T::schema() })
    }
}

impl<T: JsonSchema> JsonSchema for BTreeMap<String, T> {
    fn schema() -> Value {
        json!({ "type": "object", "additionalProperties": T::schema() })
    }
}
