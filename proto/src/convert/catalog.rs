//! Lists, on the wire.

use std::{error::Error as StdError, str::FromStr};

use zot_contract::{ListPage, PageRequest, UserName};
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

use super::{FromWire, IntoWire, MalformedMessage, Parsed, parse, parse_optional, required};
use crate::v1;

message_fields! {
    ListPage<RepositoryName> as Page,
    ListPage<Tag> as Page,
    ListPage<UserName> as Page,
    Descriptor as Descriptor,
}

impl<T: ToString> From<&PageRequest<T>> for v1::PageRequest {
    fn from(page: &PageRequest<T>) -> Self {
        Self {
            after: page.after.as_ref().map(T::to_string),
            entries_max: u64::try_from(page.entries_max).unwrap_or(u64::MAX),
            by_digest: page.by_digest,
        }
    }
}

impl From<v1::PageRequest> for PageRequest {
    fn from(wire: v1::PageRequest) -> Self {
        Self {
            after: wire.after.map(Into::into),
            entries_max: usize::try_from(wire.entries_max).unwrap_or(usize::MAX),
            by_digest: wire.by_digest,
        }
    }
}

impl TryFrom<v1::PageRequest> for PageRequest<Digest> {
    type Error = MalformedMessage;

    fn try_from(wire: v1::PageRequest) -> Result<Self, MalformedMessage> {
        let PageRequest { after, entries_max, by_digest } = wire.into();
        Ok(Self { after: parse_optional("after", after.as_deref())?, entries_max, by_digest })
    }
}

impl IntoWire<Option<v1::PageRequest>> for &PageRequest {
    fn into_wire(self) -> Option<v1::PageRequest> {
        Some(self.into())
    }
}

impl FromWire<Option<v1::PageRequest>> for PageRequest {
    fn from_wire(wire: Option<v1::PageRequest>, field: &'static str) -> Parsed<Self> {
        required(field, wire)
    }
}

/// The field `entries_max` alone, for a list with only one result page.
impl IntoWire<u32> for &PageRequest {
    fn into_wire(self) -> u32 {
        u32::try_from(self.entries_max).unwrap_or(u32::MAX)
    }
}

impl FromWire<u32> for PageRequest {
    fn from_wire(entries_max: u32, _: &'static str) -> Parsed<Self> {
        Ok(Self::first(entries_max as usize))
    }
}

/// The fields `after` and `entries_max`.
impl IntoWire<(Option<String>, u32)> for &PageRequest {
    fn into_wire(self) -> (Option<String>, u32) {
        (self.after.as_deref().map(str::to_owned), IntoWire::<u32>::into_wire(self))
    }
}

impl FromWire<(Option<String>, u32)> for PageRequest {
    fn from_wire((after, entries_max): (Option<String>, u32), _: &'static str) -> Parsed<Self> {
        Ok(Self { after: after.map(Into::into), ..Self::first(entries_max as usize) })
    }
}

/// The entries, and the field `more`.
impl<T: IntoWire<W>, W> IntoWire<(Vec<W>, bool)> for ListPage<T> {
    fn into_wire(self) -> (Vec<W>, bool) {
        (self.entries.into_wire(), self.more)
    }
}

impl<T: FromWire<W>, W> FromWire<(Vec<W>, bool)> for ListPage<T> {
    fn from_wire((entries, more): (Vec<W>, bool), field: &'static str) -> Parsed<Self> {
        Ok(Self { entries: Vec::<T>::from_wire(entries, field)?, more })
    }
}

impl<T: ToString> From<ListPage<T>> for v1::Page {
    fn from(page: ListPage<T>) -> Self {
        Self { entries: page.entries.iter().map(ToString::to_string).collect(), more: page.more }
    }
}

impl<T> TryFrom<v1::Page> for ListPage<T>
where
    T: FromStr<Err: StdError + Send + Sync + 'static>,
{
    type Error = MalformedMessage;

    fn try_from(wire: v1::Page) -> Result<Self, MalformedMessage> {
        let entries =
            wire.entries.iter().map(|entry| parse("entry", entry)).collect::<Result<_, _>>()?;
        Ok(Self { entries, more: wire.more })
    }
}

impl From<Descriptor> for v1::Descriptor {
    fn from(descriptor: Descriptor) -> Self {
        Self {
            media_type: descriptor.media_type,
            digest: descriptor.digest.to_string(),
            size: descriptor.size,
            artifact_type: descriptor.artifact_type,
            annotations: descriptor.annotations.into_iter().collect(),
        }
    }
}

impl TryFrom<v1::Descriptor> for Descriptor {
    type Error = MalformedMessage;

    fn try_from(wire: v1::Descriptor) -> Result<Self, MalformedMessage> {
        Ok(Self {
            media_type: wire.media_type,
            digest: parse("digest", &wire.digest)?,
            size: wire.size,
            artifact_type: wire.artifact_type,
            annotations: wire.annotations.into_iter().collect(),
        })
    }
}
