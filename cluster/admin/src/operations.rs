//! The table of operations. Each row has the parameters, the items of the result, the route, the
//! permission and the processes that execute it.
//!
//! Some features also have a registry call. It serves clients whose permissions cover only one
//! repository, under the gates and limits of a request, and older gateways depend on it. An operation
//! needs an administrator, has no such limits, and older commands depend on it. So neither can
//! replace the other, and both only present the result of one function:
//!
//! | operation | call | implementation |
//! |---|---|---|
//! | `ListEarlierTags` | `list_past_tags` | `TagHistory::pages` |
//! | `RestoreTag`, `RestoreTags` | `restore_past_tag` | `TagHistory::restore` |
//! | `PlanRetention` | `preview_retention` | `RetentionPlan::compute` |
//! | `AcceptImages` | `accept_image` | `PullThrough::accept` |
//!
//! Likewise, `BackgroundActivity` sums up what `ListCopies` and `ShowReplication` list: the results of
//! `RegistryCopier::states` and `Replicator::status`. Older gateways request it for the web UI.

use serde::Deserialize as _;
use serde_json::{Map, Value, json};
use zot_cluster::NodeId;
use zot_contract::PastTag;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use crate::{
    declare::{
        AdminPermission, AdminRoute,
        OperationTarget::{self, Gateway, Owners, Repository, Stores},
    },
    records::*,
};

operations! {
    remote {
        /// Lists what garbage collection removes, now and later.
        PlanCollection
        => PlannedContent, GET "/admin/gc/plan", Read, Stores;

        /// Reports the last and the next scheduled run of garbage collection on each node.
        ShowCollection
        => CollectionStatus, GET "/admin/gc/status", Read, Owners;

        /// Applies the retention policies and collects garbage now.
        CollectGarbage
        => CollectedRepository, POST "/admin/gc/run", Delete, Stores;

        /// Lists which tags retention keeps, and why.
        PlanRetention {
            /// The repository; all of them without it.
            repository: Option<RepositoryName>,
        }
        => DecidedTag, GET "/admin/retention/plan", Read,
        OperationTarget::repository_or(repository.as_ref(), Stores);

        /// Ends retention holds, so that the next run removes what they kept.
        ConfirmRetention {
            /// The repository; all of them without it.
            repository: Option<RepositoryName>,
        }
        => ConfirmedRetention, POST "/admin/retention/confirm", Delete,
        OperationTarget::repository_or(repository.as_ref(), Stores);

        /// Reads and hashes everything that is stored.
        Scrub
        => CheckedImage, POST "/admin/scrub", Read, Stores;

        /// Lists earlier values of tags, the oldest of each tag first.
        ListEarlierTags {
            /// The repository.
            repository: RepositoryName,
            /// The tag; all tags without it.
            tag: Option<Tag>,
        }
        => PastTag, GET "/admin/tags/history", Read, Repository(repository);

        /// Points a tag to a manifest that it, or another tag, pointed to before.
        RestoreTag {
            /// The repository.
            repository: RepositoryName,
            /// The tag.
            tag: Tag,
            /// The manifest; the last earlier value of the tag without it.
            digest: Option<Digest>,
        }
        => RestoredTag, POST "/admin/tags/restore", Update, Repository(repository);

        /// Restores deleted tags. It needs a repository, a time or both.
        RestoreTags {
            /// The repository; all of them without it.
            repository: Option<RepositoryName>,
            /// Restores only what retention has removed since this time, in milliseconds since the
            /// Unix epoch.
            removed_since_unix_ms: Option<u64>,
        }
        => RestoredTagCounts, POST "/admin/tags/restore-deleted", Update,
        OperationTarget::repository_or(repository.as_ref(), Stores);

        /// Lists the known vulnerabilities of an image, the worst first. Scans it if necessary.
        ScanImage {
            /// The image; without a tag, the one tagged `latest`.
            image: ImageName,
        }
        => FoundVulnerability, POST "/admin/scan", Read, Repository(&image.repository);

        /// Reports the status of the pull-through cache and of scheduled sync.
        ListCopies
        => CopiedRepository, GET "/admin/sync/status", Read, Owners;

        /// Syncs images from upstreams now.
        CopyImages {
            /// The images; all that scheduled sync covers if there are none.
            #[serde(default)]
            images: Vec<ImageName>,
        }
        => CopyResult, POST "/admin/sync/run", Update,
        OperationTarget::repository_or(images.first().map(|image| &image.repository), Owners);

        /// Releases new upstream images from cooldown, and syncs them.
        AcceptImages {
            /// The images.
            images: Vec<ImageReference>,
        }
        => CopyResult, POST "/admin/sync/accept", Update,
        OperationTarget::repository_or(images.first().map(|image| &image.repository), Stores);

        /// Reports the replication progress of sites and targets.
        ShowReplication
        => ReplicationLine, GET "/admin/replication/status", Read, Owners;

        /// Checks an image against the pull policies.
        CheckRules {
            /// The repository.
            repository: RepositoryName,
            /// The tag or the digest.
            reference: ManifestReference,
        }
        => CheckedRule, GET "/admin/rules/check", Read, Gateway;

        /// Lists the images that were pulled and that pull policies now refuse, the last pull first.
        ListRefusedImages
        => RefusedImage, GET "/admin/rules/refused", Read, Gateway;

        /// Checks the health of all gateways and nodes, and says what to do.
        Diagnose
        => HealthDiagnosis, GET "/admin/doctor", Read, Gateway;

        /// Checks the health, and adds the gateway's configuration without its secrets.
        DiagnoseWithConfiguration
        => HealthDiagnosis, GET "/admin/doctor/bundle", Read, Gateway;

        /// Reports the nodes of the cluster, its leader and its background jobs.
        ShowCluster
        => ClusterStatus, GET "/admin/cluster/status", Read, Gateway;

        /// Adds a node that is not in a cluster yet.
        JoinNode {
            /// The `host:port` at which the node listens for other nodes.
            address: String,
        }
        => ChangedNode, POST "/admin/cluster/join", Update, Gateway;

        /// Moves the repositories of a node to the others.
        DrainNode {
            /// The node's name, ID or address.
            node: String,
        }
        => ChangedNode, POST "/admin/cluster/drain", Update, Gateway;

        /// Gives a drained node its repositories back.
        UndrainNode {
            /// The node's name, ID or address.
            node: String,
        }
        => ChangedNode, POST "/admin/cluster/undrain", Update, Gateway;

        /// Removes a node from the cluster.
        RemoveNode {
            /// The node's name, ID or address.
            node: String,
            /// Whether to remove it even if its disk has the only copy of its repositories.
            #[serde(default)]
            lose_repositories: bool,
        }
        => ChangedNode, POST "/admin/cluster/remove", Delete, Gateway;
    }
    local {
        /// Serves the registry to the caller from then on, over the connection of this operation.
        OpenRegistry,
        /// Lists everything that a backup copies, and pauses garbage collection until the caller
        /// is gone.
        ListContent,
        /// Restores content from a backup.
        Restore(RestoreRequest),
        /// Adopts what is new in Distribution's storage, and compares all of it.
        Migrate,
        /// Ends a protection of adopted content.
        ReleaseAdopted(ReleaseRequest),
        /// Records that a backup is complete.
        RecordBackup,
        /// Returns the [`ProcessReport`] of a node, and then those that gateways have sent it.
        ReportHealth,
        /// Gives a node the report of a gateway.
        NoteGateway(Box<ProcessReport>),
        /// Tells a node that a member stops or has started.
        NoteRestart {
            /// The member.
            node: NodeId,
            /// Whether it stops.
            is_stopping: bool,
        },
    }
}

impl AdminOperation {
    /// Returns the operation of a route.
    ///
    /// # Errors
    /// A parameter is unknown, missing or invalid.
    pub fn from_parameters(
        route: &AdminRoute,
        parameters: Map<String, Value>,
    ) -> Result<Self, String> {
        let schema = (route.parameters)();
        let known = schema["properties"].as_object().cloned().unwrap_or_default();
        if let Some(unknown) = parameters.keys().find(|name| !known.contains_key(*name)) {
            let names: Vec<&str> = known.keys().map(String::as_str).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(format!("parameter `{unknown}` is unknown: this operation has {names}"));
        }
        let name = kebab_case(route.name);
        let tagged = if known.is_empty() { json!(name) } else { json!({ name: parameters }) };
        Self::deserialize(tagged).map_err(|error| format!("invalid parameters: {error}"))
    }

    /// Returns its parameters, without those that have no value.
    pub fn parameters(&self) -> Map<String, Value> {
        let tagged = json!(self);
        let fields = tagged.as_object().and_then(|tagged| tagged.values().next()?.as_object());
        let mut fields = fields.cloned().unwrap_or_default();
        fields.retain(|_, value| !value.is_null());
        fields
    }

    /// Whether it may change what the registry stores or serves.
    pub fn is_change(&self) -> bool {
        match self.remote() {
            Some((route, _)) => route.permission != AdminPermission::Read,
            None => !matches!(self, Self::OpenRegistry | Self::ListContent) && !self.is_internal(),
        }
    }

    /// Whether it has no route, but the processes of a cluster send it to each other.
    pub fn is_internal(&self) -> bool {
        matches!(self, Self::ReportHealth | Self::NoteGateway(_) | Self::NoteRestart { .. })
    }

    /// Splits it into operations that each have one target.
    pub fn parts(self) -> Vec<Self> {
        match self {
            Self::CopyImages { images } if images.len() > 1 => {
                images.into_iter().map(|image| Self::CopyImages { images: vec![image] }).collect()
            }
            Self::AcceptImages { images } if images.len() > 1 => {
                images.into_iter().map(|image| Self::AcceptImages { images: vec![image] }).collect()
            }
            whole => vec![whole],
        }
    }
}

/// Writes the name of a variant as serde does.
fn kebab_case(name: &str) -> String {
    let mut written = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !written.is_empty() {
            written.push('-');
        }
        written.push(letter.to_ascii_lowercase());
    }
    written
}
