//! Idle timeouts and minimum rates: a transfer may take days, but must neither stall nor trickle.

mod io;
mod pace;
mod stall;
mod stream;

pub use io::ProgressIo;
pub use pace::{MinimumPace, SlowTransfer};
pub use stall::StalledTransfer;
pub use stream::ProgressTimeout;

#[cfg(test)]
mod tests;
