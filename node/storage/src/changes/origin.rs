//! Where a change comes from, and what follows from that.

use zot_contract::CallContext;
use zot_oci::ManifestReference;
use zot_ports::metadata::RowChange;

use crate::replication::StampTime;

/// The origin of a change.
#[derive(Debug, Clone, Copy)]
pub enum ChangeOrigin<'a> {
    /// A client or a command of this site.
    Client,
    /// The pull-through cache or scheduled sync, which copy from an upstream.
    Upstream,
    /// Retention, eviction and other deletions that the registry decides on.
    Cleanup,
    /// Another site, with the reference that it changed and the rows of its stamp.
    Site(&'a ManifestReference, &'a [RowChange]),
    /// A backup that is restored.
    Backup,
    /// Distribution's storage.
    Adoption,
    /// An image layout that has something which the rows lack.
    Layout,
}

/// Who learns of a change. Immutable tag rules, the tag history and the projection mark apply to every
/// origin.
pub(super) struct ChangeReports<'a> {
    pub(super) has_event: bool,
    pub(super) stamp: ChangeStamp<'a>,
}

/// How other sites learn of a change.
pub(super) enum ChangeStamp<'a> {
    /// It concerns only this site.
    None,
    Own(StampTime),
    /// The change of this reference has these rows, and other references get none.
    Received(&'a ManifestReference, &'a [RowChange]),
}

impl<'a> ChangeOrigin<'a> {
    /// The origin of a push that a call makes.
    pub(crate) fn of_push(cx: &CallContext) -> Self {
        if cx.is_internal { Self::Upstream } else { Self::Client }
    }

    /// The origin of a deletion that a call makes.
    pub(crate) fn of_deletion(cx: &CallContext) -> Self {
        if cx.is_internal { Self::Cleanup } else { Self::Client }
    }

    pub(super) fn reports(self) -> ChangeReports<'a> {
        let (has_event, stamp) = match self {
            Self::Client => (true, ChangeStamp::Own(StampTime::Now)),
            Self::Upstream | Self::Cleanup => (true, ChangeStamp::None),
            Self::Site(reference, rows) => (true, ChangeStamp::Received(reference, rows)),
            Self::Backup => (true, ChangeStamp::Own(StampTime::Original)),
            // These images are not new, and other sites estimate the time of a tag without a stamp.
            Self::Adoption | Self::Layout => (false, ChangeStamp::None),
        };
        ChangeReports { has_event, stamp }
    }
}
