//! Air-gapped transfer: moves images between registries in an archive, with `zot export` and `zot
//! import`.
//!
//! An archive is an OCI image layout in a tar. It begins with a list of its content (`list`), which
//! fixes the name, size and digest of every entry that follows. So a signature of the list covers
//! everything, and an import can plan before it reads a layer.
//!
//! Both directions use a registry through its contract alone (`access`), as a gateway does. They
//! work the same for one process and for a cluster.
//!
//! `list.rs` defines the format, and `reader.rs` validates each entry against it. `export/` and
//! `import/` each start by making a plan with `walk_graph`. The order of the archive then drives
//! the transfer, because a pipe cannot seek.

mod access;
mod destination;
mod error;
mod export;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod import;
mod keys;
mod list;
mod parts;
mod reader;
mod source;
mod tar_entry;

pub use access::RegistryAccess;
pub use destination::ArchiveDestination;
pub use error::ArchiveError;
pub use export::{
    EarlierExport, ExportOptions, FinishedExport, ImageSelection, LeftOutContent, ListDestination,
    export,
};
pub use import::{FailedImage, FinishedImport, ImportOptions, KeptTag, import};
pub use keys::{ListSigningKey, ListVerifyingKey};
pub use list::ArchiveList;
pub use reader::ArchiveReader;
pub use source::ArchiveSource;

/// Takes the current step, its finished part, and its whole in the same unit.
pub type ArchiveProgress<'a> = &'a (dyn Fn(&'static str, u64, u64) + Sync);

/// The result of everything here.
type Result<T> = std::result::Result<T, ArchiveError>;
