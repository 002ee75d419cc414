//! The `zot-node` binary: a storage node that stores content and serves it to gateways.

use std::process::ExitCode;

use zot_macros::commit;
use zot_runtime::version;

/// A registry allocates many small, long-lived objects in many threads. The system's allocator
/// keeps more memory for them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    version::built_from(commit!());
    zot_node::run_program()
}
