//! The policy of a walk or a copy.

use zot_oci::Descriptor;

use crate::needs::GraphManifest;

/// The most manifests below one index, and the most attachments of one image. The walk does not
/// recurse, so nesting needs no limit of its own.
pub const MANIFESTS_MAX: usize = 10_000;

/// Returns the child manifests of an index that are wanted, such as those of some platforms.
pub type ChildFilter<'a> = &'a (dyn Fn(&GraphManifest) -> Vec<Descriptor> + Send + Sync);

/// Returns whether a referrer is wanted.
pub type ReferrerFilter<'a> = &'a (dyn Fn(&Descriptor) -> bool + Send + Sync);

/// The policy of a walk or a copy. The default takes everything.
#[derive(Clone, Copy)]
pub struct GraphOptions<'a> {
    /// Selects among the child manifests of each index.
    pub children: Option<ChildFilter<'a>>,
    /// Selects among the referrers of each manifest.
    pub referrers: Option<ReferrerFilter<'a>>,
    /// Whether referrers and cosign's tags are followed.
    pub follows_attachments: bool,
    /// The most blobs or manifests that are requested at a time.
    pub parts_at_a_time: usize,
    /// The point at which a copy stores its root.
    pub root: RootWrite,
    /// Whether a copy also checks the config and layers of manifests that the destination has.
    /// Otherwise, it trusts that a registry keeps the blobs of its manifests.
    pub repairs_blobs: bool,
    /// The most manifests below one index, and the most attachments of one image.
    pub manifests_max: usize,
}

/// The point at which a copy stores its root, with the root's tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RootWrite {
    /// Before its attachments, because some registries refuse a referrer without its subject.
    BeforeAttachments,
    /// After its attachments, so that a client that finds the tag also finds the signatures. The
    /// root is stored even if an attachment fails.
    AfterAttachments,
    /// Never: the caller stores it.
    ByCaller,
}

impl Default for GraphOptions<'_> {
    fn default() -> Self {
        Self {
            children: None,
            referrers: None,
            follows_attachments: true,
            parts_at_a_time: 4,
            root: RootWrite::BeforeAttachments,
            repairs_blobs: false,
            manifests_max: MANIFESTS_MAX,
        }
    }
}

impl GraphOptions<'_> {
    /// Returns the default options, without referrers and cosign's tags.
    pub fn without_attachments() -> Self {
        Self { follows_attachments: false, ..Self::default() }
    }

    /// Lifts the limit on the number of manifests, for content that this registry has accepted. One
    /// huge index must not keep a backup or an export from everything else.
    pub fn unlimited(self) -> Self {
        Self { manifests_max: usize::MAX, ..self }
    }
}
