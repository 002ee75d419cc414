//! Assembles the types that do one job each from the parts of the engine that they need.

use super::{
    Engine, ManifestWriter, SiteChanges, TagHistory, blob_writer::BlobWriter,
    referenced::ReferenceCheck, scans::ScanResults, uploads::UploadManager,
};
use crate::{
    client_deletions::ClientDeletions, cooldowns::Cooldowns, in_use::InUseRecord,
    operations::OperationRecords, untagged_copies::UntaggedCopies,
};

impl Engine {
    /// Pushes and deletes manifests.
    pub fn manifest_writer(&self) -> ManifestWriter {
        ManifestWriter {
            change_limit: self.change_limit.clone(),
            content: self.content.clone(),
            quotas: self.quotas.clone(),
            layouts: self.layouts.clone(),
            cache_size: self.cache_size.clone(),
            events: self.events.clone(),
            replication: self.replication.clone(),
            immutable_tags: self.immutable_tags.clone(),
            operations: self.operations(),
            blob_writer: self.blob_writer(),
            reference_check: self.reference_check(),
            repository_limit: self.repository_limit.clone(),
            mandatory_annotations: self.mandatory_annotations.clone(),
        }
    }

    /// Receives and expires uploads.
    pub fn upload_manager(&self) -> UploadManager {
        UploadManager {
            content: self.content.clone(),
            quotas: self.quotas.clone(),
            operations: self.operations(),
            blob_writer: self.blob_writer(),
            sessions: self.sessions.clone(),
            uploads: self.uploads.clone(),
        }
    }

    /// Lists and restores earlier values of tags.
    pub fn tag_history(&self) -> TagHistory {
        TagHistory { content: self.content.clone(), manifest_writer: self.manifest_writer() }
    }

    /// Exchanges changes with other sites.
    pub fn site_changes(&self) -> SiteChanges {
        SiteChanges {
            content: self.content.clone(),
            layouts: self.layouts.clone(),
            replication: self.replication.clone(),
            manifest_writer: self.manifest_writer(),
        }
    }

    /// Stores the results of vulnerability scans.
    pub fn scan_results(&self) -> ScanResults {
        ScanResults {
            content: self.content.clone(),
            events: self.events.clone(),
            watchers: self.watchers.clone(),
        }
    }

    /// Stores how long new upstream images have waited.
    pub fn cooldowns(&self) -> Cooldowns {
        Cooldowns { content: self.content.clone(), events: self.events.clone() }
    }

    /// Remembers what clients deleted.
    pub fn client_deletions(&self) -> ClientDeletions {
        ClientDeletions { content: self.content.clone() }
    }

    /// Decides how long cached images stay without a tag.
    pub fn untagged_copies(&self) -> UntaggedCopies {
        UntaggedCopies {
            content: self.content.clone(),
            cache_size: self.cache_size.clone(),
            pulls: self.pulls.clone(),
        }
    }

    /// Lets the next start detect a crash.
    pub fn in_use_record(&self) -> InUseRecord {
        InUseRecord { content: self.content.clone() }
    }

    pub(super) fn blob_writer(&self) -> BlobWriter {
        BlobWriter {
            content: self.content.clone(),
            layouts: self.layouts.clone(),
            quotas: self.quotas.clone(),
            cache_size: self.cache_size.clone(),
            operations: self.operations(),
        }
    }

    pub(super) fn reference_check(&self) -> ReferenceCheck {
        ReferenceCheck {
            content: self.content.clone(),
            immutable_tags: self.immutable_tags.clone(),
            imitates_distribution: self.imitates_distribution,
        }
    }

    pub(super) fn operations(&self) -> OperationRecords {
        OperationRecords { content: self.content.clone() }
    }
}
