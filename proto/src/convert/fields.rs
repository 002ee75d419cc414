//! The conversions of fields: numbers, texts, lists and optional values.

use prost::bytes::Bytes;
use zot_contract::{UploadId, UserName};
use zot_oci::{Digest, DigestAlgorithm, ManifestReference, MediaType, RepositoryName, Tag};

use super::{MalformedMessage, Parsed, parse};

/// A value that is sent as a field of type `W`. A tuple stands for several fields.
pub trait IntoWire<W> {
    /// Returns the field.
    fn into_wire(self) -> W;
}

/// A value that is received as a field of type `W`. A tuple stands for several fields.
pub trait FromWire<W>: Sized {
    /// Validates the field. `field` is its name in errors.
    fn from_wire(wire: W, field: &'static str) -> Parsed<Self>;
}

macro_rules! sent_unchanged {
    ($($type:ty),*) => {$(
        impl IntoWire<$type> for $type {
            fn into_wire(self) -> Self {
                self
            }
        }

        impl FromWire<$type> for $type {
            fn from_wire(wire: Self, _: &'static str) -> Parsed<Self> {
                Ok(wire)
            }
        }
    )*};
}

sent_unchanged!((), bool, u32, u64, String, Bytes);

macro_rules! sent_as_text {
    ($($type:ty),*) => {$(
        impl IntoWire<String> for $type {
            fn into_wire(self) -> String {
                self.to_string()
            }
        }

        impl IntoWire<String> for &$type {
            fn into_wire(self) -> String {
                self.to_string()
            }
        }

        impl FromWire<String> for $type {
            fn from_wire(wire: String, field: &'static str) -> Parsed<Self> {
                parse(field, &wire)
            }
        }
    )*};
}

sent_as_text!(Digest, DigestAlgorithm, ManifestReference, MediaType, RepositoryName, Tag);
sent_as_text!(UploadId, UserName);

impl IntoWire<String> for &str {
    fn into_wire(self) -> String {
        self.to_owned()
    }
}

impl IntoWire<Bytes> for [u8; 32] {
    fn into_wire(self) -> Bytes {
        Bytes::copy_from_slice(&self)
    }
}

impl FromWire<Bytes> for [u8; 32] {
    fn from_wire(wire: Bytes, field: &'static str) -> Parsed<Self> {
        Self::try_from(&wire[..])
            .map_err(|source| MalformedMessage::Invalid { field, source: Box::new(source) })
    }
}

impl<T: IntoWire<W>, W> IntoWire<Option<W>> for Option<T> {
    fn into_wire(self) -> Option<W> {
        self.map(T::into_wire)
    }
}

impl<T: FromWire<W>, W> FromWire<Option<W>> for Option<T> {
    fn from_wire(wire: Option<W>, field: &'static str) -> Parsed<Self> {
        wire.map(|value| T::from_wire(value, field)).transpose()
    }
}

impl<T: IntoWire<W>, W> IntoWire<Vec<W>> for Vec<T> {
    fn into_wire(self) -> Vec<W> {
        self.into_iter().map(T::into_wire).collect()
    }
}

impl<T: IntoWire<W> + Clone, W> IntoWire<Vec<W>> for &[T] {
    fn into_wire(self) -> Vec<W> {
        self.iter().cloned().map(T::into_wire).collect()
    }
}

impl<T: FromWire<W>, W> FromWire<Vec<W>> for Vec<T> {
    fn from_wire(wire: Vec<W>, field: &'static str) -> Parsed<Self> {
        wire.into_iter().map(|entry| T::from_wire(entry, field)).collect()
    }
}
