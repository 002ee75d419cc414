//! Immutable tags, retention previews and quotas, on the wire.

use zot_contract::{
    QuotaKind, QuotaStatus, RetentionPreview, RetentionRemoval, TagConflict, TagProtection,
    TagStatus,
};

use super::{FromWire, IntoWire, MalformedMessage, Parsed, parse};
use crate::v1;

same_fields! {
    TagConflict { site, digest, since_unix_ms }
    RetentionRemoval { tag, digest, reason, pushed_unix_ms, bytes }
    RetentionPreview {
        removals, removed_tags, removed_untagged, kept_tags, bytes, held_until_unix_ms,
        next_run_unix_ms, is_enabled, file_rules, project_rules, kept_in_use, in_use,
    }
    QuotaStatus {
        kind as "kind of quota", name, limit_bytes, used_bytes, manifest_limit_bytes,
        manifest_bytes,
    }
}

impl IntoWire<v1::TagStatus> for TagStatus {
    fn into_wire(self) -> v1::TagStatus {
        let TagProtection { prevents_move, prevents_delete } = self.protection;
        let conflict = self.conflict.map(Into::into);
        v1::TagStatus { tag: self.tag.to_string(), prevents_move, prevents_delete, conflict }
    }
}

impl FromWire<v1::TagStatus> for TagStatus {
    fn from_wire(wire: v1::TagStatus, _: &'static str) -> Parsed<Self> {
        let v1::TagStatus { tag, prevents_move, prevents_delete, conflict } = wire;
        let conflict = conflict.map(TagConflict::try_from).transpose()?;
        let protection = TagProtection { prevents_move, prevents_delete };
        Ok(Self { tag: parse("tag", &tag)?, protection, conflict })
    }
}

impl IntoWire<i32> for QuotaKind {
    fn into_wire(self) -> i32 {
        i32::from(match self {
            Self::Project => v1::QuotaKind::Project,
            Self::Group => v1::QuotaKind::Group,
            Self::Repository => v1::QuotaKind::Repository,
        })
    }
}

impl FromWire<i32> for QuotaKind {
    fn from_wire(wire: i32, field: &'static str) -> Parsed<Self> {
        match v1::QuotaKind::try_from(wire) {
            Ok(v1::QuotaKind::Project) => Ok(Self::Project),
            Ok(v1::QuotaKind::Group) => Ok(Self::Group),
            Ok(v1::QuotaKind::Repository) => Ok(Self::Repository),
            Ok(v1::QuotaKind::Unspecified) | Err(_) => Err(MalformedMessage::Missing { field }),
        }
    }
}
