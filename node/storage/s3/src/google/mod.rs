//! Google Cloud Storage, for `storageDriver` with the name `gcs`.
//!
//! Google's XML API takes the requests of S3, with its multipart uploads, ranges and lists. Only
//! authentication differs: requests have an access token in place of a signature, and no Amazon
//! headers. Presigned URLs have a format of their own.
//!
//! # Limits
//! - Parts have 5 MiB to 5 GiB; an upload has at most 10,000 of them. Google keeps the parts of an
//!   abandoned upload for ever, so the registry removes them, as in S3.
//! - Lists and reads show each write at once.
//! - One object may be written once a second. More writes get 429, and are sent again later. Only
//!   `_zot/holder.json` is written so soon after another, when a process starts and stops at once.

mod credentials;
mod escaping;
mod external_account;
mod link;
mod login;
mod retry;

pub(crate) use link::GoogleLinks;
pub(crate) use login::{ACCESS_ADVICE, GoogleLogin};
pub(crate) use retry::RetryAfterClassifier;
