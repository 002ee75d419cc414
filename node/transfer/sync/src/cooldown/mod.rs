//! The rules and the records of `cooldown`, without any I/O. `rule.rs` says which images wait, and
//! `record.rs` counts the time. `images/held_back/` applies them.

pub(crate) mod record;
pub(crate) mod rule;
