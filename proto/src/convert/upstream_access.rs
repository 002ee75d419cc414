//! Access checks at an upstream, on the wire.

use zot_contract::{UpstreamAccess, UpstreamProbe};

use super::{FromWire, IntoWire, Parsed, parse};

/// The fields `manifest` and `blob`.
impl IntoWire<(Option<String>, Option<String>)> for &UpstreamProbe {
    fn into_wire(self) -> (Option<String>, Option<String>) {
        match self {
            UpstreamProbe::Manifest(reference) => (Some(reference.to_string()), None),
            UpstreamProbe::Blob(digest) => (None, Some(digest.to_string())),
            UpstreamProbe::Tags => (None, None),
        }
    }
}

impl FromWire<(Option<String>, Option<String>)> for UpstreamProbe {
    fn from_wire(wire: (Option<String>, Option<String>), _: &'static str) -> Parsed<Self> {
        Ok(match wire {
            (Some(reference), _) => Self::Manifest(parse("reference", &reference)?),
            (None, Some(digest)) => Self::Blob(parse("digest", &digest)?),
            (None, None) => Self::Tags,
        })
    }
}

/// The fields `is_granted` and `is_not_found`.
impl IntoWire<(bool, bool)> for UpstreamAccess {
    fn into_wire(self) -> (bool, bool) {
        (self == Self::Granted, self == Self::NotFound)
    }
}

impl FromWire<(bool, bool)> for UpstreamAccess {
    fn from_wire(wire: (bool, bool), _: &'static str) -> Parsed<Self> {
        Ok(match wire {
            (true, _) => Self::Granted,
            (false, true) => Self::NotFound,
            (false, false) => Self::Denied,
        })
    }
}
