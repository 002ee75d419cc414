//! Descriptions of images, on the wire.

use prost::bytes::Bytes;
use zot_contract::{DescribedImage, PastTag, TaggedImage};

use super::{FromWire, IntoWire, Parsed};
use crate::v1;

same_fields! {
    TaggedImage {
        tag, digest, pushed_unix_ms, pushed_by, pulls, pulled_unix_ms, pulled_by,
        is_push_time_exact, arrived_unix_ms, is_pinned,
    }
    PastTag { tag, digest, pushed_unix_ms, pushed_by, replaced_unix_ms, replaced_by, was_deleted }
    DescribedImage {
        media_type as "media type", manifest, config, referrers, indexes as "digest",
        index_deleted_unix_ms,
    }
}

impl IntoWire<v1::ImageDescription> for Option<DescribedImage> {
    fn into_wire(self) -> v1::ImageDescription {
        v1::ImageDescription { image: self.map(Into::into) }
    }
}

impl FromWire<v1::ImageDescription> for Option<DescribedImage> {
    fn from_wire(wire: v1::ImageDescription, _: &'static str) -> Parsed<Self> {
        wire.image.map(DescribedImage::try_from).transpose()
    }
}

impl IntoWire<v1::FoundScan> for Option<Bytes> {
    fn into_wire(self) -> v1::FoundScan {
        v1::FoundScan { findings: self }
    }
}

impl FromWire<v1::FoundScan> for Option<Bytes> {
    fn from_wire(wire: v1::FoundScan, _: &'static str) -> Parsed<Self> {
        Ok(wire.findings)
    }
}
