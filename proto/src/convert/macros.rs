//! The macros that convert regular messages.

/// Returns the name of a field in errors: its own name, or the text after `as`.
#[macro_export]
macro_rules! field_name {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident as $name:literal) => {
        $name
    };
}

/// Implements `From` and `TryFrom` for types whose message has the same name and the same fields.
/// Each field is converted by `IntoWire` and `FromWire`.
macro_rules! same_fields {
    ($($type:ident { $($field:ident $(as $name:literal)?),* $(,)? })*) => {$(
        impl From<$type> for $crate::v1::$type {
            fn from(value: $type) -> Self {
                let $type { $($field),* } = value;
                Self { $($field: $crate::convert::IntoWire::into_wire($field)),* }
            }
        }

        impl TryFrom<$crate::v1::$type> for $type {
            type Error = $crate::convert::MalformedMessage;

            fn try_from(wire: $crate::v1::$type) -> Result<Self, Self::Error> {
                use $crate::convert::FromWire;
                let $crate::v1::$type { $($field),* } = wire;
                Ok(Self {
                    $($field: FromWire::from_wire($field, field_name!($field $(as $name)?))?),*
                })
            }
        }

        message_fields!($type as $type);
    )*};
}

/// Implements `IntoWire` and `FromWire` for types that have `From` and `TryFrom` for a message.
/// A field with a single message is always an `Option` on the wire, even if it is required.
macro_rules! message_fields {
    ($($type:ty as $message:ident),* $(,)?) => {$(
        impl $crate::convert::IntoWire<$crate::v1::$message> for $type {
            fn into_wire(self) -> $crate::v1::$message {
                self.into()
            }
        }

        impl $crate::convert::FromWire<$crate::v1::$message> for $type {
            fn from_wire(
                wire: $crate::v1::$message,
                field: &'static str,
            ) -> $crate::convert::Parsed<Self> {
                $crate::convert::required(field, Some(wire))
            }
        }

        impl $crate::convert::IntoWire<Option<$crate::v1::$message>> for $type {
            fn into_wire(self) -> Option<$crate::v1::$message> {
                Some(self.into())
            }
        }

        impl $crate::convert::FromWire<Option<$crate::v1::$message>> for $type {
            fn from_wire(
                wire: Option<$crate::v1::$message>,
                field: &'static str,
            ) -> $crate::convert::Parsed<Self> {
                $crate::convert::required(field, wire)
            }
        }
    )*};
}
