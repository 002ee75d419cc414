//! The macro that declares a table.

use std::fmt::Display;

use zot_ports::metadata::{RowKey, RowRange};

/// Separates the parts of a named key. No repository name, tag or digest contains it.
const SEPARATOR: &str = "#";

/// Declares a table: its value, its key and its ranges. The key is one of
///
/// - `Variant(part: Type, …)` or `Variant`: a kind of [`RowKey`];
/// - `"prefix/" + (part: Type, …)` or `"name"`: a *named* key. Drivers and earlier releases know all of
///   these as one kind, so a new table with such a key needs no change in them.
macro_rules! table {
    ($(#[$doc:meta])* $table:ident: $access:ident<$value:ty> = $variant:ident($($part:ident: $type:ty),+); $($ranges:tt)*) => {
        table!(@common $(#[$doc])* $table: $access<$value>, $($ranges)*);
        table!(@key $table<$value>, ($($part: $type),+) => RowKey::$variant($($part.to_owned()),+), |key| {
            let RowKey::$variant($($part),+) = key else { return None };
            Some(($($part.to_owned()),+))
        });
    };
    ($(#[$doc:meta])* $table:ident: $access:ident<$value:ty> = $prefix:literal + ($($part:ident: $type:ty),+); $($ranges:tt)*) => {
        table!(@common $(#[$doc])* $table: $access<$value>, $($ranges)*);
        table!(@key $table<$value>, ($($part: $type),+) => named_key($prefix, &[$(&$part),+]), |key| {
            let mut parts = name_parts(key, $prefix, [$(stringify!($part)),+].len())?;
            $(let $part = parts.next()?.parse().ok()?;)+
            Some(($($part),+))
        });

        impl $table {
            /// The rows whose names go on with `start`, and whose rest is greater than `after`.
            pub fn starting_with(start: &str, after: Option<&str>) -> TableRange<Self> {
                TableRange::new(named_range(format!("{}{start}", $prefix), after))
            }
        }
    };
    ($(#[$doc:meta])* $table:ident: $access:ident<$value:ty> = $variant:ident;) => {
        table!(@common $(#[$doc])* $table: $access<$value>,);
        table!(@key $table<$value>, () => RowKey::$variant, |key| (*key == RowKey::$variant).then_some(()));
    };
    ($(#[$doc:meta])* $table:ident: $access:ident<$value:ty> = $name:literal;) => {
        table!(@common $(#[$doc])* $table: $access<$value>,);
        table!(@key $table<$value>, () => named_key($name, &[]), |key| (*key == Self::key().raw).then_some(()));
    };
    (@common $(#[$doc:meta])* $table:ident: $access:ident<$value:ty>, $($range:ident($($argument:ident: $argument_type:ty),*) = $source:expr;)*) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub enum $table {}

        impl $access for $table {}

        impl $table {$(
            #[doc = concat!("The rows of `", stringify!($source), "`.")]
            pub fn $range($($argument: $argument_type),*) -> TableRange<Self> {
                TableRange::new($source)
            }
        )*}
    };
    (@key $table:ident<$value:ty>, ($($part:ident: $type:ty),*) => $encode:expr, |$key:ident| $decode:expr) => {
        impl $table {
            /// Returns the key of a row.
            pub fn key($($part: &$type),*) -> TableKey<Self> {
                TableKey::new($encode)
            }
        }

        impl Table for $table {
            type Id = ($(<$type as ToOwned>::Owned),*);
            type Value = $value;

            fn id($key: &RowKey) -> Option<Self::Id> {
                $decode
            }
        }
    };
}

pub(super) use table;

pub(super) fn named_key(prefix: &str, parts: &[&dyn Display]) -> RowKey {
    let parts: Vec<String> = parts.iter().map(ToString::to_string).collect();
    RowKey::Progress(format!("{prefix}{}", parts.join(SEPARATOR)))
}

pub(super) fn name_parts<'k>(
    key: &'k RowKey,
    prefix: &str,
    count: usize,
) -> Option<impl Iterator<Item = &'k str>> {
    let RowKey::Progress(name) = key else { return None };
    Some(name.strip_prefix(prefix)?.splitn(count, SEPARATOR))
}

pub(super) fn named_range(prefix: String, after: Option<&str>) -> RowRange {
    let after = after.map(|rest| format!("{prefix}{rest}"));
    RowRange::Progress(prefix, after)
}
