//! `storageDriver` with the name `gcs`: a bucket of Google Cloud Storage.

use std::path::PathBuf;

use super::driver_section::{BucketLocation, BucketSection, DriverSection, require};
use crate::external_service::ExternalService;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// A Google Cloud Storage bucket.
    pub struct GcsConfig {
        /// Prefix of every object key.
        "rootdirectory" => root_directory: String = String::new();
        /// Name of the bucket.
        "bucket" => bucket: String = String::new();
        /// File with the service account's key; the environment's credentials if absent.
        "credentialsFile" or "keyfile" => credentials_file: Option<PathBuf> = None;
        /// URL of the service, if it is not Google's public one.
        "serviceurl" => service_url: Option<String> = None;
        /// Part size of multipart uploads, in bytes.
        "chunksize" => chunk_size: Option<u64> = None;
    }
}

impl DriverSection for GcsConfig {
    fn settle(&mut self, _: &KeyPath, _: &ConfigReport) {
        // An object's key cannot be empty, so the service needs a prefix.
        if matches!(self.root_directory.as_str(), "" | "/") {
            "/zot".clone_into(&mut self.root_directory);
        }
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        require("gcs", &[("bucket", &self.bucket)], path, report);
    }

    fn identity(&self) -> Vec<(&'static str, String)> {
        let root = self.root_directory.trim_matches('/');
        vec![("bucket", self.bucket.clone()), ("rootdirectory", format!("/{root}"))]
    }

    fn services(&self, path: &KeyPath) -> Vec<ExternalService> {
        let url = self.service_url.as_deref().filter(|url| !url.is_empty());
        url.and_then(|url| ExternalService::at_url(path.key("serviceurl"), url, "https"))
            .into_iter()
            .collect()
    }

    fn files(&self, path: &KeyPath) -> Vec<(KeyPath, Option<PathBuf>)> {
        vec![(path.key("credentialsFile"), self.credentials_file.clone())]
    }
}

impl BucketSection for GcsConfig {
    fn location(&self) -> BucketLocation {
        BucketLocation {
            endpoint: self.service_url.clone(),
            bucket: format!("gs://{}", self.bucket),
            prefix: self.root_directory.trim_matches('/').to_owned(),
        }
    }
}
