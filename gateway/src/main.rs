//! The gateway binary. Any number of gateways run behind a load balancer.

use std::process::ExitCode;

use zot_macros::commit;
use zot_runtime::version;

/// A registry allocates many small and long-lived objects on many threads. The system's allocator
/// needs more memory for them.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    version::built_from(commit!());
    zot_gateway::run_program()
}
