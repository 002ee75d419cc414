//! The rows of projects.

use prost::bytes::Bytes;
use zot_contract::{ImageAuditEntry, ProjectRow, ProjectRowCondition, ProjectRowWrite};

use crate::v1;

impl From<ProjectRow> for v1::ProjectRow {
    fn from(ProjectRow { key, value }: ProjectRow) -> Self {
        Self { key, value }
    }
}

impl From<v1::ProjectRow> for ProjectRow {
    fn from(v1::ProjectRow { key, value }: v1::ProjectRow) -> Self {
        Self { key, value }
    }
}

impl From<&ProjectRowWrite> for v1::ProjectRowWrite {
    fn from(write: &ProjectRowWrite) -> Self {
        let expected = match &write.expect {
            ProjectRowCondition::Anything => None,
            ProjectRowCondition::Absent => Some(Bytes::new()),
            ProjectRowCondition::Value(value) => Some(value.clone()),
        };
        Self { key: write.key.clone(), expected, value: write.value.clone() }
    }
}

impl From<v1::ProjectRowWrite> for ProjectRowWrite {
    fn from(v1::ProjectRowWrite { key, expected, value }: v1::ProjectRowWrite) -> Self {
        let expect = match expected {
            None => ProjectRowCondition::Anything,
            Some(value) if value.is_empty() => ProjectRowCondition::Absent,
            Some(value) => ProjectRowCondition::Value(value),
        };
        Self { key, expect, value }
    }
}

impl From<ImageAuditEntry> for v1::ImageAuditEntry {
    fn from(entry: ImageAuditEntry) -> Self {
        Self {
            position: entry.position,
            unix_ms: entry.unix_ms,
            actor: entry.actor,
            request: entry.request,
            is_deletion: entry.is_deletion,
            repository: entry.repository,
            reference: entry.reference,
            digest: entry.digest,
        }
    }
}

impl From<v1::ImageAuditEntry> for ImageAuditEntry {
    fn from(entry: v1::ImageAuditEntry) -> Self {
        Self {
            position: entry.position,
            unix_ms: entry.unix_ms,
            actor: entry.actor,
            request: entry.request,
            is_deletion: entry.is_deletion,
            repository: entry.repository,
            reference: entry.reference,
            digest: entry.digest,
        }
    }
}
