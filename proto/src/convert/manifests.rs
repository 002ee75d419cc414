//! Manifests, on the wire.

use zot_contract::{
    ManifestInfo, ManifestOrigin, ManifestPush, OriginalPush, PushedManifest, StoredManifest,
    TagPush, TagRule,
};

use super::{MalformedMessage, parse, parse_optional, required};
use crate::v1;

impl From<ManifestPush> for v1::ManifestPush {
    fn from(push: ManifestPush) -> Self {
        let tags = |rule| {
            push.tags
                .iter()
                .filter(|pushed| pushed.rule == rule)
                .map(|pushed| pushed.tag.to_string())
                .collect()
        };
        Self {
            digest: push.digest.to_string(),
            tags: tags(TagRule::Any),
            new_tags: tags(TagRule::New),
            existing_tags: tags(TagRule::Existing),
            media_type: push.media_type.to_string(),
            content: push.bytes,
            from_registry: push.origin == ManifestOrigin::Registry,
            original: push.original.map(|OriginalPush { unix_ms, is_exact, is_pinned }| {
                v1::OriginalPush { unix_ms, is_exact, is_pinned }
            }),
        }
    }
}

impl TryFrom<v1::ManifestPush> for ManifestPush {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ManifestPush) -> Result<Self, MalformedMessage> {
        let lists = [
            (&wire.tags, TagRule::Any),
            (&wire.new_tags, TagRule::New),
            (&wire.existing_tags, TagRule::Existing),
        ];
        let tags =
            lists.into_iter().flat_map(|(tags, rule)| tags.iter().map(move |tag| (tag, rule)));
        Ok(Self {
            digest: parse("digest", &wire.digest)?,
            tags: tags
                .map(|(tag, rule)| Ok(TagPush { tag: parse("tag", tag)?, rule }))
                .collect::<Result<_, MalformedMessage>>()?,
            media_type: parse("media type", &wire.media_type)?,
            bytes: wire.content,
            origin: if wire.from_registry {
                ManifestOrigin::Registry
            } else {
                ManifestOrigin::Client
            },
            original: wire.original.map(|v1::OriginalPush { unix_ms, is_exact, is_pinned }| {
                OriginalPush { unix_ms, is_exact, is_pinned }
            }),
        })
    }
}

impl From<PushedManifest> for v1::PushedManifest {
    fn from(pushed: PushedManifest) -> Self {
        Self { subject: pushed.subject.map(|digest| digest.to_string()), warning: pushed.warning }
    }
}

impl TryFrom<v1::PushedManifest> for PushedManifest {
    type Error = MalformedMessage;

    fn try_from(wire: v1::PushedManifest) -> Result<Self, MalformedMessage> {
        Ok(Self {
            subject: parse_optional("subject", wire.subject.as_deref())?,
            warning: wire.warning,
        })
    }
}

impl From<ManifestInfo> for v1::ManifestInfo {
    fn from(info: ManifestInfo) -> Self {
        let ManifestInfo {
            digest,
            media_type,
            size,
            modified_unix_ms,
            is_pushed,
            listed_by,
            warning,
        } = info;
        let listed_by = listed_by.map(|index| index.to_string());
        Self {
            digest: digest.to_string(),
            media_type: media_type.to_string(),
            size,
            modified_unix_ms,
            is_pushed,
            listed_by,
            warning,
        }
    }
}

impl TryFrom<v1::ManifestInfo> for ManifestInfo {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ManifestInfo) -> Result<Self, MalformedMessage> {
        let v1::ManifestInfo {
            digest,
            media_type,
            size,
            modified_unix_ms,
            is_pushed,
            listed_by,
            warning,
        } = wire;
        let listed_by = parse_optional("index", listed_by.as_deref())?;
        Ok(Self {
            digest: parse("digest", &digest)?,
            media_type: parse("media type", &media_type)?,
            size,
            modified_unix_ms,
            is_pushed,
            listed_by,
            warning,
        })
    }
}

impl From<StoredManifest> for v1::StoredManifest {
    fn from(manifest: StoredManifest) -> Self {
        Self { info: Some(manifest.info.into()), content: manifest.bytes }
    }
}

impl TryFrom<v1::StoredManifest> for StoredManifest {
    type Error = MalformedMessage;

    fn try_from(wire: v1::StoredManifest) -> Result<Self, MalformedMessage> {
        Ok(Self { info: required("description of the manifest", wire.info)?, bytes: wire.content })
    }
}
