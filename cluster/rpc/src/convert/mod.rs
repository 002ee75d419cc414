//! Converts between messages and the types of `zot-cluster`. Both belong to other crates, so the
//! orphan rule forbids `From` here. [`zot_proto::convert`] converts the types of the contract.

mod activity;
mod cluster;

pub(crate) use activity::WireForm;
pub(crate) use cluster::{loss_policy, parse_state, parse_view, state_message, view_message};
