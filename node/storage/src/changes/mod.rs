//! Builds the rows of changes to tags and manifests. Callers keep their own batches, and commit
//! them with [`TagPlanner::commit`].

mod checked_rules;
mod manifest_rows;
mod origin;
mod tags;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    manifest_rows::PushTransactions,
    tags::{CheckedTag, first_tag, undeletable},
};
pub use self::{
    manifest_rows::{PushRows, packed},
    origin::ChangeOrigin,
    tags::{TagError, TagPlanner, TagTarget},
};
