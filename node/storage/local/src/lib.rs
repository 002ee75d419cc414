//! The storage driver for a local directory: rows in redb, and everything else in files.

mod backups;
pub mod blobs;
mod distribution;
mod layouts;
mod listing;
mod lock;
mod metadata;
mod parallel;
mod paths;
mod reserve;
mod sessions;

pub use backups::BackupDirectory;
pub use blobs::FilesystemBlobs;
pub use distribution::DistributionDirectory;
pub use layouts::FilesystemLayouts;
pub use lock::DirectoryLock;
pub use metadata::{RedbMetadata, keep_users};
pub use paths::StoragePaths;
pub use sessions::FilesystemSessions;
