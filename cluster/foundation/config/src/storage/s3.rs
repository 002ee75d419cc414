//! `storageDriver` with the name `s3`: a bucket of Amazon S3 or a compatible service.

use std::ops::RangeInclusive;

use url::Url;

use super::driver_section::{BucketLocation, BucketSection, DriverSection, require};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;
use crate::setting::section::section;

section! {
    /// A bucket in Amazon S3 or a compatible service.
    pub struct S3Config {
        /// Prefix of every object key.
        "rootdirectory" => root_directory: String = String::new();
        /// Name of the bucket.
        "bucket" => bucket: String = String::new();
        /// Region of the bucket.
        "region" => region: Option<String> = None;
        /// URL of the service, if it is not Amazon's.
        "regionendpoint" => region_endpoint: Option<String> = None;
        /// Whether URLs have the bucket in the path instead of the host name; by default if
        /// `regionendpoint` is set.
        "forcepathstyle" => force_path_style: Option<bool> = None;
        /// Whether TLS is used.
        "secure" => secure: bool = true;
        /// Whether verification of the service's certificate is skipped.
        "skipverify" => skip_verify: bool = false;
        /// Access key; the environment's credentials if absent.
        "accesskey" => access_key: Option<Secret> = None;
        /// Secret access key.
        "secretkey" => secret_key: Option<Secret> = None;
        /// Session token of temporary credentials.
        "sessiontoken" => session_token: Option<Secret> = None;
        /// Whether server-side encryption is requested.
        "encrypt" => encrypt: bool = false;
        /// ID of the KMS key for server-side encryption.
        "keyid" => key_id: Option<String> = None;
        /// Whether requests use Signature Version 4.
        "v4auth" => v4_auth: bool = true;
        /// Part size of multipart uploads, in bytes.
        "chunksize" => chunk_size: Option<u64> = None;
        /// Part size of multipart copies, in bytes.
        "multipartcopychunksize" => multipart_copy_chunk_size: Option<u64> = None;
        /// Maximum number of parts copied concurrently.
        "multipartcopymaxconcurrency" => multipart_copy_max_concurrency: Option<u64> = None;
        /// Size from which objects are copied in parts, in bytes.
        "multipartcopythresholdsize" => multipart_copy_threshold_size: Option<u64> = None;
        /// Storage class of new objects.
        "storageclass" => storage_class: Option<String> = None;
        /// Canned ACL of new objects.
        "objectacl" => object_acl: Option<String> = None;
        /// Whether the dual-stack (IPv4 and IPv6) endpoint is used.
        "usedualstack" => use_dual_stack: bool = false;
        /// Whether S3 Transfer Acceleration is used.
        "accelerate" => accelerate: bool = false;
        /// Whether the FIPS 140 endpoint is used.
        "usefipsendpoint" => use_fips_endpoint: bool = false;
        /// Base of presigned URLs, if clients reach the service at another address than the
        /// registry does.
        "redirectendpoint" => redirect_endpoint: Option<String> = None;
        /// Value of the `User-Agent` header.
        "useragent" => user_agent: Option<String> = None;
        /// Log level of the S3 client.
        "loglevel" => log_level: Option<String> = None;
    }
}

/// The sizes that S3 accepts for the parts of an upload, in bytes. The last part may be smaller.
pub const PART_BYTES: RangeInclusive<u64> = 5 << 20..=5 << 30;

impl S3Config {
    /// Whether the configuration sets the address of the service. Amazon's own follow from the
    /// region, and need TLS.
    #[must_use]
    pub fn has_own_endpoint(&self) -> bool {
        !self.secure || self.region_endpoint.as_deref().is_some_and(|endpoint| !endpoint.is_empty())
    }

    /// The bucket with the prefix of its keys. Stores with the same place are one store.
    #[must_use]
    pub fn location(&self) -> String {
        BucketSection::location(self).to_string()
    }

    fn check_endpoints(&self, path: &KeyPath, report: &ConfigReport) {
        let amazons = [
            ("usedualstack", self.use_dual_stack),
            ("accelerate", self.accelerate),
            ("usefipsendpoint", self.use_fips_endpoint),
        ];
        for (key, _) in amazons.into_iter().filter(|(_, chosen)| *chosen && self.has_own_endpoint())
        {
            report.problem(&path.key(key), "is only for Amazon's own endpoints: it needs `secure`, and cannot be used with `regionendpoint`");
        }
        if self.accelerate && self.force_path_style == Some(true) {
            report.problem(&path.key("accelerate"), "cannot be used with `forcepathstyle`");
        }
        if self.accelerate && self.use_fips_endpoint {
            report.problem(&path.key("accelerate"), "cannot be used with `usefipsendpoint`");
        }
        if self.redirect_endpoint.as_deref().is_some_and(|endpoint| !is_origin(endpoint)) {
            let message = "must be a URL with scheme and host and nothing else, such as `https://blobs.example`";
            report.problem(&path.key("redirectendpoint"), message);
        }
    }
}

impl DriverSection for S3Config {
    fn settle(&mut self, path: &KeyPath, report: &ConfigReport) {
        // Stores in one place are one store, however their sections write it.
        let root = self.root_directory.trim_matches('/');
        self.root_directory = if root.is_empty() { String::new() } else { format!("/{root}") };
        if self.region_endpoint.is_some() && self.force_path_style.is_none() {
            self.force_path_style = Some(true);
            let message = "turns on `forcepathstyle`, which is not set";
            report.warning(&path.key("regionendpoint"), message);
        }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        require("s3", &[("bucket", &self.bucket)], path, report);
        let missing = match (&self.access_key, &self.secret_key) {
            (Some(_), None) => Some(("secretkey", "accesskey")),
            (None, Some(_)) => Some(("accesskey", "secretkey")),
            _ => None,
        };
        if let Some((missing, given)) = missing {
            report.problem(
                &path.key(missing),
                format!("must be set together with `{given}`; without both, the environment's credentials are used"),
            );
        }
        if let Some(size) = self.chunk_size.filter(|size| !PART_BYTES.contains(size)) {
            let message = format!(
                "is {size}, but S3 accepts parts of {} to {} bytes",
                PART_BYTES.start(),
                PART_BYTES.end()
            );
            report.problem(&path.key("chunksize"), message);
        }
        let in_header = |byte: u8| byte == b'\t' || (b' '..=b'~').contains(&byte);
        if self.user_agent.as_ref().is_some_and(|name| !name.bytes().all(in_header)) {
            report.problem(
                &path.key("useragent"),
                "must be ASCII without control characters, because it is sent in a header",
            );
        }
        self.check_endpoints(path, report);
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        let root = self.root_directory.trim_matches('/');
        vec![("bucket", self.bucket.clone()), ("rootdirectory", format!("/{root}"))]
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let (scheme, endpoint) =
            (if self.secure { "https" } else { "http" }, self.region_endpoint.as_deref());
        endpoint
            .and_then(|url| ExternalService::at_url(path.key("regionendpoint"), url, scheme))
            .into_iter()
            .collect()
    }
}

impl BucketSection for S3Config {
    fn location(&self) -> BucketLocation {
        BucketLocation {
            endpoint: self.region_endpoint.clone(),
            bucket: format!("s3://{}", self.bucket),
            prefix: self.root_directory.trim_matches('/').to_owned(),
        }
    }

    fn redirect_key(&self) -> Option<&'static str> {
        self.redirect_endpoint.as_ref().map(|_| "redirectendpoint")
    }
}

/// Whether text is a URL of HTTP that names a host and, possibly, a port.
fn is_origin(text: &str) -> bool {
    let Ok(url) = Url::parse(text) else { return false };
    let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
    matches!(url.scheme(), "http" | "https")
        && is_bare
        && url.username().is_empty()
        && url.password().is_none()
}
