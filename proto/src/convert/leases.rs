//! Read leases, on the wire.

use std::time::Duration;

use prost::bytes::Bytes;
use zot_contract::{
    CACHED_PULLS_MAX, CachedPulls, CallSubject, LeaseGrant, LeaseRenewal, LeaseRevocation,
    LeaseStep,
};

use super::{FromWire, IntoWire, MalformedMessage, Parsed, parse};
use crate::v1;

message_fields!(LeaseRenewal as LeaseRenewal, LeaseGrant as LeaseGrant);

impl From<LeaseRenewal> for v1::LeaseRenewal {
    fn from(LeaseRenewal { id, step, pulls }: LeaseRenewal) -> Self {
        let step = match step {
            LeaseStep::Acquire => v1::LeaseStep::Acquire,
            LeaseStep::Renew => v1::LeaseStep::Renew,
            LeaseStep::Release => v1::LeaseStep::Release,
        };
        let pulls = pulls.iter().map(|pulls| v1::CachedPulls {
            reference: pulls.reference.to_string(),
            digest: pulls.digest.to_string(),
            count: pulls.count,
            last_by: pulls.last_by.name().to_owned(),
        });
        Self { id, step: step.into(), pulls: pulls.collect() }
    }
}

impl TryFrom<v1::LeaseRenewal> for LeaseRenewal {
    type Error = MalformedMessage;

    fn try_from(wire: v1::LeaseRenewal) -> Result<Self, MalformedMessage> {
        let step = match wire.step() {
            v1::LeaseStep::Acquire => LeaseStep::Acquire,
            v1::LeaseStep::Renew => LeaseStep::Renew,
            v1::LeaseStep::Release => LeaseStep::Release,
            v1::LeaseStep::Unspecified => return Err(MalformedMessage::Missing { field: "step" }),
        };
        if wire.pulls.len() > CACHED_PULLS_MAX {
            let source = format!("it has more than {CACHED_PULLS_MAX} entries").into();
            return Err(MalformedMessage::Invalid { field: "list of pulls", source });
        }
        let pulls = wire.pulls.iter().map(|pulls| {
            Ok(CachedPulls {
                reference: parse("reference", &pulls.reference)?,
                digest: parse("digest", &pulls.digest)?,
                count: pulls.count,
                last_by: CallSubject::of_name(&pulls.last_by),
            })
        });
        Ok(Self { id: wire.id, step, pulls: pulls.collect::<Result<_, MalformedMessage>>()? })
    }
}

impl From<LeaseGrant> for v1::LeaseGrant {
    fn from(LeaseGrant { valid_for, reuse_for }: LeaseGrant) -> Self {
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or_default();
        Self { valid_for_ms: milliseconds(valid_for), reuse_for_ms: milliseconds(reuse_for) }
    }
}

impl From<v1::LeaseGrant> for LeaseGrant {
    fn from(wire: v1::LeaseGrant) -> Self {
        Self {
            valid_for: Duration::from_millis(wire.valid_for_ms),
            reuse_for: Duration::from_millis(wire.reuse_for_ms),
        }
    }
}

/// The fields `holder` and `rows`.
impl IntoWire<(u64, Vec<Bytes>)> for LeaseRevocation {
    fn into_wire(self) -> (u64, Vec<Bytes>) {
        (self.holder, self.rows)
    }
}

impl FromWire<(u64, Vec<Bytes>)> for LeaseRevocation {
    fn from_wire((holder, rows): (u64, Vec<Bytes>), _: &'static str) -> Parsed<Self> {
        Ok(Self { holder, rows })
    }
}
