//! The calls of the contract. `table.rs` lists them, and `declare.rs` generates code from the list.

mod declare;
mod properties;
mod table;
#[cfg(test)]
mod tests;

pub use properties::{CallEffect, CallPermission, CallScope};
pub use table::*;
