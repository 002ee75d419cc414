//! The basis of every process: logs, watched files, TLS with reload, named tasks, background jobs,
//! fair queuing, signals, idle timeouts, listening addresses, the limit on open files, and the
//! binary's version.

pub mod descriptors;
pub mod fairness;
pub mod file_watch;
pub mod fingerprint;
pub mod listening;
pub mod lookup;
pub mod progress;
pub mod schedule;
pub mod shutdown;
pub mod tasks;
pub mod telemetry;
pub mod tls;
pub mod version;
