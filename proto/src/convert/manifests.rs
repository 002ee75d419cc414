//! Manifests, on the wire.

use zot_contract::{
    ManifestCollisionPolicy, ManifestInfo, ManifestOrigin, ManifestPush, OriginalPush,
    PushedManifest, StoredManifest, TagPush, TagRule,
};

use super::{FromWire, IntoWire, MalformedMessage, Parsed, parse, required};
use crate::v1;

same_fields! {
    OriginalPush { unix_ms, is_exact, is_pinned }
    PushedManifest { subject, warning }
    ManifestInfo {
        digest, media_type as "media type", size, modified_unix_ms, is_pushed, listed_by as "index",
        warning,
    }
}

message_fields!(ManifestPush as ManifestPush, StoredManifest as StoredManifest);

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
            original: push.original.map(Into::into),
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
            original: wire.original.map(OriginalPush::try_from).transpose()?,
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

/// The field `refuse_collisions`.
impl IntoWire<bool> for ManifestCollisionPolicy {
    fn into_wire(self) -> bool {
        self == Self::Refused
    }
}

impl FromWire<bool> for ManifestCollisionPolicy {
    fn from_wire(is_refused: bool, _: &'static str) -> Parsed<Self> {
        Ok(if is_refused { Self::Refused } else { Self::Accepted })
    }
}

/// The fields `tag`, `may_create` and `may_move`.
impl IntoWire<(String, bool, bool)> for &TagPush {
    fn into_wire(self) -> (String, bool, bool) {
        (self.tag.to_string(), self.rule != TagRule::Existing, self.rule != TagRule::New)
    }
}

impl FromWire<(String, bool, bool)> for TagPush {
    fn from_wire(wire: (String, bool, bool), field: &'static str) -> Parsed<Self> {
        let (tag, may_create, may_move) = wire;
        let rule = match (may_create, may_move) {
            (true, true) => TagRule::Any,
            (false, true) => TagRule::Existing,
            (_, false) => TagRule::New,
        };
        Ok(Self { tag: parse(field, &tag)?, rule })
    }
}
