//! Descriptions of images, on the wire.

use zot_contract::{DescribedImage, ListPage, PastTag, TaggedImage};

use super::{MalformedMessage, parse};
use crate::v1;

impl From<TaggedImage> for v1::TaggedImage {
    fn from(image: TaggedImage) -> Self {
        let TaggedImage {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            pulls,
            pulled_unix_ms,
            pulled_by,
            is_push_time_exact,
            arrived_unix_ms,
            is_pinned,
        } = image;
        Self {
            tag: tag.to_string(),
            digest: digest.to_string(),
            pushed_unix_ms,
            pushed_by,
            pulls,
            pulled_unix_ms,
            pulled_by,
            is_push_time_exact,
            arrived_unix_ms,
            is_pinned,
        }
    }
}

impl TryFrom<v1::TaggedImage> for TaggedImage {
    type Error = MalformedMessage;

    fn try_from(wire: v1::TaggedImage) -> Result<Self, MalformedMessage> {
        let v1::TaggedImage {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            pulls,
            pulled_unix_ms,
            pulled_by,
            is_push_time_exact,
            arrived_unix_ms,
            is_pinned,
        } = wire;
        Ok(Self {
            tag: parse("tag", &tag)?,
            digest: parse("digest", &digest)?,
            pushed_unix_ms,
            pushed_by,
            pulls,
            pulled_unix_ms,
            pulled_by,
            is_push_time_exact,
            arrived_unix_ms,
            is_pinned,
        })
    }
}

impl From<ListPage<TaggedImage>> for v1::ImagePage {
    fn from(page: ListPage<TaggedImage>) -> Self {
        Self { images: page.entries.into_iter().map(Into::into).collect(), more: page.more }
    }
}

impl TryFrom<v1::ImagePage> for ListPage<TaggedImage> {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ImagePage) -> Result<Self, MalformedMessage> {
        Ok(Self {
            entries: wire.images.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            more: wire.more,
        })
    }
}

impl From<PastTag> for v1::PastTag {
    fn from(past: PastTag) -> Self {
        let PastTag {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        } = past;
        Self {
            tag: tag.to_string(),
            digest: digest.to_string(),
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        }
    }
}

impl TryFrom<v1::PastTag> for PastTag {
    type Error = MalformedMessage;

    fn try_from(wire: v1::PastTag) -> Result<Self, MalformedMessage> {
        let v1::PastTag {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        } = wire;
        let (tag, digest) = (parse("tag", &tag)?, parse("digest", &digest)?);
        Ok(Self {
            tag,
            digest,
            pushed_unix_ms,
            pushed_by,
            replaced_unix_ms,
            replaced_by,
            was_deleted,
        })
    }
}

impl From<DescribedImage> for v1::DescribedImage {
    fn from(image: DescribedImage) -> Self {
        let DescribedImage {
            media_type,
            manifest,
            config,
            referrers,
            indexes,
            index_deleted_unix_ms,
        } = image;
        Self {
            media_type: media_type.to_string(),
            manifest,
            config,
            referrers: referrers.into_iter().map(Into::into).collect(),
            indexes: indexes.iter().map(ToString::to_string).collect(),
            index_deleted_unix_ms,
        }
    }
}

impl TryFrom<v1::DescribedImage> for DescribedImage {
    type Error = MalformedMessage;

    fn try_from(wire: v1::DescribedImage) -> Result<Self, MalformedMessage> {
        let v1::DescribedImage {
            media_type,
            manifest,
            config,
            referrers,
            indexes,
            index_deleted_unix_ms,
        } = wire;
        let referrers = referrers.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        let indexes =
            indexes.iter().map(|digest| parse("digest", digest)).collect::<Result<_, _>>()?;
        Ok(Self {
            media_type: parse("media type", &media_type)?,
            manifest,
            config,
            referrers,
            indexes,
            index_deleted_unix_ms,
        })
    }
}
