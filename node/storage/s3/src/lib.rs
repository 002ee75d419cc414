//! Buckets of S3 and of compatible servers, as [`zot_bucket::ObjectStore`]. Google Cloud Storage is
//! one of them, with its own authentication and presigned URLs: see `google/`.
//!
//! `bucket/` makes all requests.
//!
//! # Permissions
//! - on the bucket: `s3:ListBucket`, `s3:ListBucketMultipartUploads`. The condition `s3:prefix` may
//!   limit both to the prefix `rootdirectory`; a request for an absent object then needs a second
//!   request;
//! - on its objects: `s3:PutObject`, `s3:GetObject`, `s3:DeleteObject`, `s3:AbortMultipartUpload`.
//!
//! The registry does not use `s3:GetBucketLocation` and `s3:ListMultipartUploadParts`, which zot's
//! documentation also names. `objectacl` needs `s3:PutObjectAcl`. `keyid` needs the permissions of
//! the key's policy (`kms:GenerateDataKey`, `kms:Decrypt`).
//!
//! # Configuration keys without effect
//! - `multipartcopychunksize`, `multipartcopymaxconcurrency` and `multipartcopythresholdsize`: the
//!   registry copies no objects.
//! - `v4auth`: every request has this signature.
//! - `loglevel`: the client writes to the registry's log.
//!
//! # Servers that require parts of equal size
//! Some servers, such as Cloudflare R2, accept only parts of equal size. The first 900 parts have
//! the size `chunksize`; later parts are larger. So such servers store blobs of up to 900 times
//! `chunksize` (7 GiB by default). A larger `chunksize` raises this limit.

mod bucket;
mod credentials;
mod driver;
mod gcs_driver;
mod google;
mod http;
mod open;

pub use driver::S3Driver;
pub use gcs_driver::GcsDriver;
pub use open::{S3OpenError, open_s3_bucket};
