//! Backups: copies of all images and users, from which any of them can be restored.
//!
//! ```text
//! zot-backup.json               says that the directory has backups, and the version of their format
//! backups/<time>.json           one backup: its repositories, each with the digest of its record
//! blobs/<algorithm>/<hex>       content of all backups, each once: layers, configs, manifests, and records of repositories and users
//! oci-layout, index.json        make the directory an OCI image layout with the images of the last backup, tagged `REPOSITORY:TAG`
//! ```
//!
//! The record of a repository is an image index. One that has not changed since the last backup has
//! the same digest, so a backup takes the space of what is new.
//!
//! | file | does |
//! |---|---|
//! | `contents.rs` | lists what a registry has at one moment, in parts (`part.rs`) |
//! | `copy.rs` | copies it to a backup's files, a repository (`gathered.rs`) at a time |
//! | `incomplete.rs` | finds the images that lack content |
//! | `record.rs` | the files that describe a backup |
//! | `files.rs` | hashes content while it is copied |
//! | `expire.rs` | removes old backups |
//! | `origin.rs` | groups backups by the registry that made them |
//! | `tagged.rs` | separates tagged images from garbage |
//! | `check.rs` | reads and hashes the content of backups |
//! | `completed.rs` | the time of the last backup, in the registry's metadata |
//! | `restore.rs` | restores repositories and users |
//!
//! # Order
//! A backup is complete once its file in `backups` exists, which is written last. So an interrupted
//! one leaves content only, which the next one does not copy again.

mod check;
mod completed;
mod contents;
mod copy;
mod expire;
mod files;
mod gathered;
mod image_use;
mod incomplete;
mod origin;
mod part;
mod projects;
mod record;
mod restore;
mod shown;
mod tagged;
#[cfg(test)]
mod tests;

pub use check::{CheckedBackups, DamagedCopy};
pub use completed::{last_backup_unix_ms, record_backup};
pub use contents::list_content;
pub use copy::{BackupWriter, BlobsOf, CopiedContent};
pub use expire::ExpiredBackups;
pub use image_use::read_image_use;
pub use origin::{BackupOwner, group_by_owner};
pub use part::{ContentPart, KeptBytes};
pub use projects::read_projects;
pub use record::{
    BackedUpRepository, BackupName, BackupRecord, FoundBackups, IncompleteImage, PushOrigin,
    RepositoryRecord, find_backups, read_backup, read_backups, read_repository,
};
pub use restore::{RestoreOptions, RestoredContent, restore_repository, restore_users};
