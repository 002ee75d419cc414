//! Immutable tags, retention previews and quotas, on the wire.

use zot_contract::{
    QuotaKind, QuotaStatus, RetentionPreview, RetentionRemoval, TagConflict, TagProtection,
    TagStatus,
};

use super::{MalformedMessage, parse, parse_optional};
use crate::v1;

impl From<Vec<TagStatus>> for v1::TagStatuses {
    fn from(statuses: Vec<TagStatus>) -> Self {
        let tags = statuses.into_iter().map(|status| v1::TagStatus {
            tag: status.tag.to_string(),
            prevents_move: status.protection.prevents_move,
            prevents_delete: status.protection.prevents_delete,
            conflict: status.conflict.map(|conflict| v1::TagConflict {
                site: conflict.site,
                digest: conflict.digest.map(|digest| digest.to_string()),
                since_unix_ms: conflict.since_unix_ms,
            }),
        });
        Self { tags: tags.collect() }
    }
}

impl TryFrom<v1::TagStatuses> for Vec<TagStatus> {
    type Error = MalformedMessage;

    fn try_from(wire: v1::TagStatuses) -> Result<Self, MalformedMessage> {
        let mut statuses = Self::with_capacity(wire.tags.len());
        for v1::TagStatus { tag, prevents_move, prevents_delete, conflict } in wire.tags {
            let conflict = match conflict {
                Some(v1::TagConflict { site, digest, since_unix_ms }) => {
                    let digest = parse_optional("digest", digest.as_deref())?;
                    Some(TagConflict { site, digest, since_unix_ms })
                }
                None => None,
            };
            let protection = TagProtection { prevents_move, prevents_delete };
            statuses.push(TagStatus { tag: parse("tag", &tag)?, protection, conflict });
        }
        Ok(statuses)
    }
}

impl From<RetentionPreview> for v1::RetentionPreview {
    fn from(preview: RetentionPreview) -> Self {
        let removals = preview.removals.into_iter().map(|removal| v1::RetentionRemoval {
            tag: removal.tag.map(|tag| tag.to_string()),
            digest: removal.digest.to_string(),
            reason: removal.reason,
            pushed_unix_ms: removal.pushed_unix_ms,
            bytes: removal.bytes,
        });
        Self {
            removals: removals.collect(),
            removed_tags: preview.removed_tags,
            removed_untagged: preview.removed_untagged,
            kept_tags: preview.kept_tags,
            bytes: preview.bytes,
            held_until_unix_ms: preview.held_until_unix_ms,
            next_run_unix_ms: preview.next_run_unix_ms,
            is_enabled: preview.is_enabled,
            file_rules: preview.file_rules,
            project_rules: preview.project_rules,
        }
    }
}

impl TryFrom<v1::RetentionPreview> for RetentionPreview {
    type Error = MalformedMessage;

    fn try_from(wire: v1::RetentionPreview) -> Result<Self, MalformedMessage> {
        let removals = wire.removals.into_iter().map(|removal| {
            Ok(RetentionRemoval {
                tag: parse_optional("tag", removal.tag.as_deref())?,
                digest: parse("digest", &removal.digest)?,
                reason: removal.reason,
                pushed_unix_ms: removal.pushed_unix_ms,
                bytes: removal.bytes,
            })
        });
        Ok(Self {
            removals: removals.collect::<Result<_, MalformedMessage>>()?,
            removed_tags: wire.removed_tags,
            removed_untagged: wire.removed_untagged,
            kept_tags: wire.kept_tags,
            bytes: wire.bytes,
            held_until_unix_ms: wire.held_until_unix_ms,
            next_run_unix_ms: wire.next_run_unix_ms,
            is_enabled: wire.is_enabled,
            file_rules: wire.file_rules,
            project_rules: wire.project_rules,
        })
    }
}

impl From<Vec<QuotaStatus>> for v1::QuotaStatuses {
    fn from(statuses: Vec<QuotaStatus>) -> Self {
        let quotas = statuses.into_iter().map(|status| {
            let QuotaStatus {
                kind,
                name,
                limit_bytes,
                used_bytes,
                manifest_limit_bytes,
                manifest_bytes,
            } = status;
            let kind = match kind {
                QuotaKind::Project => v1::QuotaKind::Project,
                QuotaKind::Group => v1::QuotaKind::Group,
                QuotaKind::Repository => v1::QuotaKind::Repository,
            };
            v1::QuotaStatus {
                kind: kind.into(),
                name,
                limit_bytes,
                used_bytes,
                manifest_limit_bytes,
                manifest_bytes,
            }
        });
        Self { quotas: quotas.collect() }
    }
}

impl TryFrom<v1::QuotaStatuses> for Vec<QuotaStatus> {
    type Error = MalformedMessage;

    fn try_from(wire: v1::QuotaStatuses) -> Result<Self, MalformedMessage> {
        let statuses = wire.quotas.into_iter().map(|status| {
            let kind = match status.kind() {
                v1::QuotaKind::Project => QuotaKind::Project,
                v1::QuotaKind::Group => QuotaKind::Group,
                v1::QuotaKind::Repository => QuotaKind::Repository,
                v1::QuotaKind::Unspecified => {
                    return Err(MalformedMessage::Missing { field: "kind of quota" });
                }
            };
            let v1::QuotaStatus {
                name,
                limit_bytes,
                used_bytes,
                manifest_limit_bytes,
                manifest_bytes,
                ..
            } = status;
            Ok(QuotaStatus {
                kind,
                name,
                limit_bytes,
                used_bytes,
                manifest_limit_bytes,
                manifest_bytes,
            })
        });
        statuses.collect()
    }
}
