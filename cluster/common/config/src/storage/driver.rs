//! `storage.storageDriver`: the object store of the content.

use std::fmt;

use serde_json::{Map, Value};

use super::driver_section::{DriverSection, drivers};
use super::{AzureConfig, GcsConfig, S3Config};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::{ConfigSection, SectionKeys};
use crate::setting::{ConfigValue, Setting, schema};

drivers! {
    /// The object store of the content.
    pub enum StorageDriver: BucketSection, "storage" {
        /// Amazon S3, or a compatible service.
        "s3" => S3(S3Config),
        /// Google Cloud Storage.
        "gcs" => Gcs(GcsConfig),
        /// Azure Blob Storage.
        "azure" => Azure(AzureConfig),
    }
}

/// The keys of a driver for content.
pub(crate) trait BucketSection: DriverSection {
    /// The place of the content. Stores with the same place are one store.
    fn place(&self) -> BucketPlace;

    /// The key that only matters to redirected clients, if it is set.
    fn redirect_key(&self) -> Option<&'static str> {
        None
    }
}

/// The place of a store's content in a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketPlace {
    /// The address of the service, if the configuration has one: two services may have buckets with
    /// the same name.
    pub(crate) endpoint: Option<String>,
    /// The bucket as a URL, such as `s3://images`. It distinguishes the bucket from all others of
    /// the service, and from those of other drivers.
    pub(crate) bucket: String,
    /// The prefix of every key, without slashes around it.
    pub(crate) prefix: String,
}

impl fmt::Display for BucketPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.prefix)
    }
}

impl BucketPlace {
    /// Whether one of two places lies inside the other.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let (one, two) = (components(&self.prefix), components(&other.prefix));
        (one.starts_with(&two) || two.starts_with(&one))
            && self.bucket == other.bucket
            && self.endpoint == other.endpoint
    }
}

fn components(prefix: &str) -> Vec<&str> {
    prefix.split('/').filter(|component| !component.is_empty()).collect()
}

impl StorageDriver {
    /// The bucket with the prefix of its keys, as a URL. Stores with the same place are one store.
    #[must_use]
    pub fn place(&self) -> String {
        self.section().place().to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bucket_is_a_place_of_its_own() {
        let s3 = |bucket: &str| {
            let bucket = bucket.to_owned();
            StorageDriver::S3(Box::new(S3Config { bucket, ..S3Config::default() }))
        };
        let gcs = |bucket: &str| {
            let bucket = bucket.to_owned();
            StorageDriver::Gcs(Box::new(GcsConfig { bucket, ..GcsConfig::default() }))
        };
        let azure = |account: &str, container: &str| {
            let (account_name, container) = (account.to_owned(), container.to_owned());
            let config = AzureConfig { account_name, container, ..AzureConfig::default() };
            StorageDriver::Azure(Box::new(config))
        };
        let drivers = [
            s3("a"),
            s3("b"),
            gcs("a"),
            gcs("b"),
            azure("a", "a"),
            azure("a", "b"),
            azure("b", "a"),
        ];
        for (index, one) in drivers.iter().enumerate() {
            for other in &drivers[index + 1..] {
                assert_ne!(one.place(), other.place());
                assert!(!one.section().place().overlaps(&other.section().place()));
                let keys = [one, other].map(|driver| (driver.name(), driver.section().identity()));
                assert_ne!(keys[0], keys[1], "`zot pair` could not tell them apart");
            }
        }
    }
}
