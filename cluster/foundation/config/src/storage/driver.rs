//! `storage.storageDriver`: the object store of the content.

use serde_json::{Map, Value};

use super::driver_section::{BucketSection, DriverSection, drivers};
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

impl StorageDriver {
    /// The bucket with the prefix of its keys, as a URL. Stores with the same place are one store.
    #[must_use]
    pub fn location(&self) -> String {
        self.section().location().to_string()
    }

    /// The `host:port` of the service, unless it follows from other settings, such as a region.
    #[must_use]
    pub fn address(&self) -> Option<String> {
        self.section().services(&KeyPath::root()).pop().map(|service| service.address)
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
                assert_ne!(one.location(), other.location());
                assert!(!one.section().location().overlaps(&other.section().location()));
                let keys = [one, other].map(|driver| (driver.name(), driver.section().identity()));
                assert_ne!(keys[0], keys[1], "`zot pair` could not tell them apart");
            }
        }
    }
}
