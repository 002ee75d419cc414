//! Images in use, on the wire.

use zot_contract::{
    NamedWorkload, ReportStep, ReportedImage, ScopeRule, UseReport, UseSource, UsedImage,
};

use super::{FromWire, IntoWire, MalformedMessage, Parsed};
use crate::v1;

same_fields! {
    UseReport {
        step, source, reporter, scope, ticket, images, login_groups, rules_digest, configured_rules,
    }
    ScopeRule { pattern, except }
    ReportedImage { repository, tag, digest, workloads, is_expected }
    UseSource {
        name, reporter, scope, reported_unix_ms, is_silent, images, workloads, restored, missing,
        missing_images, login_groups, rules_digest, configured_rules,
    }
    UsedImage { digest, tags, sources, workloads, named, has_unknown_digest }
    NamedWorkload { source, name }
}

impl IntoWire<Option<v1::UseReport>> for &UseReport {
    fn into_wire(self) -> Option<v1::UseReport> {
        Some(self.clone().into())
    }
}

impl IntoWire<i32> for ReportStep {
    fn into_wire(self) -> i32 {
        i32::from(match self {
            Self::Begin => v1::ReportStep::Begin,
            Self::Replace => v1::ReportStep::Replace,
            Self::Remove => v1::ReportStep::Remove,
            Self::Rescope => v1::ReportStep::Rescope,
        })
    }
}

impl FromWire<i32> for ReportStep {
    fn from_wire(wire: i32, field: &'static str) -> Parsed<Self> {
        match v1::ReportStep::try_from(wire) {
            Ok(v1::ReportStep::Begin) => Ok(Self::Begin),
            Ok(v1::ReportStep::Replace) => Ok(Self::Replace),
            Ok(v1::ReportStep::Remove) => Ok(Self::Remove),
            Ok(v1::ReportStep::Rescope) => Ok(Self::Rescope),
            Ok(v1::ReportStep::Unspecified) | Err(_) => Err(MalformedMessage::Missing { field }),
        }
    }
}
