//! The limit on open files and connections of this process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit as far as the system allows, and returns it. Returns `None` if there is no
/// limit.
pub fn raise_limit() -> Option<u64> {
    let found = getrlimit(Resource::Nofile);
    let raised = zot_os::current().open_files_max();
    let limit =
        match setrlimit(Resource::Nofile, Rlimit { current: raised, maximum: found.maximum }) {
            Ok(()) => raised,
            // A supervisor may forbid it.
            Err(error) => {
                tracing::warn!(%error, "could not raise the limit on open files");
                found.current
            }
        };
    tracing::info!(limit, raised = limit != found.current, "limit on open files");
    limit
}
