//! The error for a store whose projects would not be enforced.

/// The reason why the projects of a store would not be enforced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnenforcedProjects {
    /// The file has them off.
    #[error(
        "the registry has projects, but they are off, so `http.accessControl` alone would decide who may use their repositories, \
         and their immutable tags would end: set `projects.enable`, or accept that with `projects.ignoreStored`"
    )]
    Off,
    /// The marker at this place has outlasted them.
    #[error(
        "the projects were lost with the metadata, so `http.accessControl` alone would decide who may use their repositories: \
         run `zot restore` before you start the registry, or delete {0}, after which only the projects with a marker in \
         `_zot/projects/` stay closed"
    )]
    Lost(String),
}
