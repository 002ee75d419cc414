//! Containers of Azure Blob Storage, as [`zot_bucket::ObjectStore`].
//!
//! `container.rs` makes all requests, and `login.rs` resolves credentials.
//!
//! # Limits
//! - A block has at most 4,000 MiB, a blob at most 50,000 blocks. The registry's parts are blocks:
//!   the first ones have 7.8 MiB, later ones more, so that 9,000 of them hold 7 TiB.
//! - Azure removes blocks that were not committed a week after the last one was written.
//! - Lists and reads show each write at once.
//! - A client that sends too much gets 503 or 429, and waits for as long as `Retry-After` says.
//!
//! # Permissions
//! The role `Storage Blob Data Contributor` on the container. Presigned URLs without an account key
//! also need `Storage Blob Delegator` on the account.

mod client;
mod container;
mod driver;
mod escaping;
mod link;
mod login;
mod responses;
mod signature;
#[cfg(test)]
mod tests;

pub use driver::AzureDriver;
