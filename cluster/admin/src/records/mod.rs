//! The parameters and results of operations, by topic. Their JSON forms are the output of `--json`.

mod cluster;
mod garbage;
mod health;
mod images;
mod local;
mod replication;
mod security;
mod sync;
mod tags;

pub use cluster::*;
pub use garbage::*;
pub use health::*;
pub use images::*;
pub use local::*;
pub use replication::*;
pub use security::*;
pub use sync::*;
pub use tags::*;
