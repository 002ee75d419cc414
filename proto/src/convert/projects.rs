//! The rows of projects.

use prost::bytes::Bytes;
use zot_contract::{
    ImageAuditEntry, ProjectRow, ProjectRowCondition, ProjectRowRange, ProjectRowWrite,
};

use super::{FromWire, IntoWire, Parsed};
use crate::v1;

same_fields! {
    ProjectRow { key, value }
    ImageAuditEntry {
        position, unix_ms, actor, request, is_deletion, repository, reference, digest,
    }
}

impl IntoWire<v1::ProjectRowWrite> for ProjectRowWrite {
    fn into_wire(self) -> v1::ProjectRowWrite {
        let expected = match self.expect {
            ProjectRowCondition::Anything => None,
            ProjectRowCondition::Absent => Some(Bytes::new()),
            ProjectRowCondition::Value(value) => Some(value),
        };
        v1::ProjectRowWrite { key: self.key, expected, value: self.value }
    }
}

impl FromWire<v1::ProjectRowWrite> for ProjectRowWrite {
    fn from_wire(wire: v1::ProjectRowWrite, _: &'static str) -> Parsed<Self> {
        let expect = match wire.expected {
            None => ProjectRowCondition::Anything,
            Some(value) if value.is_empty() => ProjectRowCondition::Absent,
            Some(value) => ProjectRowCondition::Value(value),
        };
        Ok(Self { key: wire.key, expect, value: wire.value })
    }
}

/// The fields `prefix`, `after` and `rows_max`.
impl IntoWire<(String, String, u32)> for &ProjectRowRange {
    fn into_wire(self) -> (String, String, u32) {
        (self.prefix.clone(), self.after.clone(), self.limit() as u32)
    }
}

impl FromWire<(String, String, u32)> for ProjectRowRange {
    fn from_wire(wire: (String, String, u32), _: &'static str) -> Parsed<Self> {
        let (prefix, after, rows_max) = wire;
        Ok(Self { prefix, after, rows_max: rows_max as usize })
    }
}

/// An empty value stands for an absent row.
impl IntoWire<v1::GetProjectRowsResponse> for Vec<Option<Bytes>> {
    fn into_wire(self) -> v1::GetProjectRowsResponse {
        let values = self.into_iter().map(Option::unwrap_or_default).collect();
        v1::GetProjectRowsResponse { values }
    }
}

impl FromWire<v1::GetProjectRowsResponse> for Vec<Option<Bytes>> {
    fn from_wire(wire: v1::GetProjectRowsResponse, _: &'static str) -> Parsed<Self> {
        Ok(wire.values.into_iter().map(|value| (!value.is_empty()).then_some(value)).collect())
    }
}
