//! The identity of a store whose images are in a bucket: which bucket and which metadata belong
//! together.
//!
//! A bucket without its metadata, or with those of another bucket, is a registry that lacks images.
//! So both keep the same record, a [`StoreIdentity`]: the bucket in an object, a database in a row,
//! and metadata on the local disk in a file beside it. A process compares the two records with its
//! own settings before it writes anything. [`StoreIdentity::find`] has the rules.
//!
//! The row has a key of its own, because releases that do not know it would drop a new field of a
//! row that they rewrite. They leave the row and the object alone, so that processes of both
//! releases can use a store.

use std::{collections::BTreeMap, fs, io, path::Path};

use serde::{Deserialize, Serialize};
use uuid::Uuid;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::{
    drivers::{BucketNote, ImageBucket},
    layouts::LayoutStore,
    metadata::{MetadataStore, RowCondition},
};
use zot_storage::{
    Error, Result,
    tables::{IdentityTable, RepositoryTable, SchemaTable, rows::IdentityRow},
};

/// The newest form of records that this release reads.
const FORMAT: u32 = 1;

/// How many repositories are looked for in a bucket before it counts as one without the images of
/// the metadata.
const SAMPLED_REPOSITORIES: usize = 8;

/// The beginning of settings that say where the images are, and where the metadata is.
const IMAGES: &str = "storageDriver.";
const METADATA: &str = "cacheDriver.";

/// The setting with the kind of the database; empty for metadata on a local disk.
const DATABASE: &str = "cacheDriver.name";

/// The places of a store's images and metadata: values by their settings in a section of the
/// configuration, such as `storageDriver.bucket`. Addresses of services are not among them, because
/// a service may get another one.
pub type StorePlaces = BTreeMap<String, String>;

/// The record that a bucket and its metadata share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreIdentity {
    format: u32,
    /// Identifies the store, also after it has moved.
    pub id: String,
    /// The places of its parts.
    pub places: StorePlaces,
}

/// The bucket and the metadata of a configuration do not belong together.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreMisfit {
    /// A setting differs from what a record says.
    #[error("is {}, but {whose} {}: {REMEDY}", quoted(here, "not in use"), within(there))]
    Setting {
        /// The setting.
        setting: String,
        /// Its value.
        here: String,
        /// The value in the record.
        there: String,
        /// The part that is elsewhere.
        whose: &'static str,
    },
    /// All names fit, and yet the two belong to different stores.
    #[error(
        "names a bucket that belongs to a different store than `cacheDriver`: the address of one of the two services may be wrong. If not, {REMEDY}"
    )]
    DifferentStores,
    /// The bucket has no images, and the metadata lists some.
    #[error("names a bucket without the images that the metadata lists, such as `{0}`: {REMEDY}")]
    NoImages(RepositoryName),
}

/// The advice that follows every misfit.
const REMEDY: &str = "correct the file. If this store was moved, copied or restored, stop its processes and run `zot pair`. \
                      A copy that runs beside the original needs its own bucket and its own database";

fn quoted(value: &str, absent: &str) -> String {
    if value.is_empty() { absent.to_owned() } else { format!("`{value}`") }
}

/// Only metadata can be in no service.
fn within(value: &str) -> String {
    if value.is_empty() { "on a local disk".to_owned() } else { format!("in `{value}`") }
}

impl StoreMisfit {
    /// Returns the setting that is wrong, within the section of the store.
    pub fn setting(&self) -> &str {
        match self {
            Self::Setting { setting, .. } => setting,
            Self::DifferentStores | Self::NoImages(_) => "storageDriver",
        }
    }

    /// Returns whether the configuration names other metadata than the bucket had, so that the
    /// bucket can replace what it contains.
    pub fn is_of_metadata(&self) -> bool {
        self.setting().starts_with(METADATA)
    }
}

impl StoreIdentity {
    /// Reads the record in a bucket.
    pub async fn of_bucket(bucket: &dyn ImageBucket) -> Result<Option<Self>> {
        bucket.note(BucketNote::Identity).await?.map(|bytes| Self::read(&bytes)).transpose()
    }

    /// Replaces the record in a bucket.
    pub async fn note_in_bucket(&self, bucket: &dyn ImageBucket) -> Result<()> {
        bucket.set_note(BucketNote::Identity, self.write().into()).await
    }

    /// Creates the record of a store. A store without an `id` is a new one.
    pub fn new(id: Option<String>, places: StorePlaces) -> Self {
        Self { format: FORMAT, id: id.unwrap_or_else(|| Uuid::new_v4().to_string()), places }
    }

    /// Decides by the records of a bucket and of its metadata whether they belong together, for a
    /// process that finds them at these places. Returns the identifier of the store, or `None` if
    /// neither has a record.
    ///
    /// - A record that names another bucket than the one it is in came with a copy of the objects.
    ///   It says nothing about the copy.
    /// - Metadata on a local disk can be replaced by an empty database, because the bucket has all
    ///   images, and their process has ended.
    pub fn find(
        here: &StorePlaces,
        in_bucket: Option<&Self>,
        in_metadata: Option<&Self>,
    ) -> std::result::Result<Option<String>, StoreMisfit> {
        if let Some(known) = in_metadata {
            refuse_other(here, &known.places, IMAGES, "the images of this metadata are")?;
        }
        let own = in_bucket.filter(|known| differing(here, &known.places, IMAGES).is_none());
        let is_replaced = |known: &&Self| {
            in_metadata.is_none() && known.places.get(DATABASE).is_some_and(String::is_empty)
        };
        for known in own.into_iter().chain(in_metadata).filter(|known| !is_replaced(known)) {
            refuse_other(here, &known.places, METADATA, "the metadata of this bucket is")?;
        }
        match (own.or(in_bucket), in_metadata) {
            (Some(bucket), Some(metadata)) if bucket.id != metadata.id => {
                Err(StoreMisfit::DifferentStores)
            }
            _ => Ok(own.or(in_metadata).map(|known| known.id.clone())),
        }
    }

    /// Reads a record of the form in which buckets and directories have it.
    pub fn read(bytes: &[u8]) -> Result<Self> {
        let damaged = |reason: String| Error::damaged("record of the store's identity", reason);
        let record: Self =
            serde_json::from_slice(bytes).map_err(|error| damaged(error.to_string()))?;
        if record.format > FORMAT {
            return Err(damaged(format!(
                "a newer release wrote it: it has format {}, this release reads up to {FORMAT}",
                record.format
            )));
        }
        Ok(record)
    }

    /// Returns the form in which buckets and directories have the record.
    pub fn write(&self) -> Vec<u8> {
        // A struct of texts and a number can always be written.
        serde_json::to_vec_pretty(self).unwrap_or_default()
    }

    /// Reads the record from a file; `None` if there is none.
    pub fn load(path: &Path) -> Result<Option<Self>> {
        match fs::read(path) {
            Ok(bytes) => Self::read(&bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::file("read", path)(error)),
        }
    }

    /// Replaces the record in a file. The directory must exist.
    pub fn save(&self, path: &Path) -> Result<()> {
        zot_os::replace_file(path, &self.write()).map_err(Error::file("write", path))
    }

    /// Reads the record in a database.
    #[boxed]
    pub async fn of_metadata(metadata: &dyn MetadataStore) -> Result<Option<Self>> {
        let row = metadata.value(IdentityTable::key()).await?;
        Ok(row.map(|IdentityRow { id, places }| Self { format: FORMAT, id, places }))
    }

    /// Writes the record into a database that has none. Returns the one that is there afterwards:
    /// another process may have been faster.
    #[boxed]
    pub async fn note(&self, metadata: &dyn MetadataStore) -> Result<Self> {
        self.put(metadata, RowCondition::Absent).await?;
        Ok(Self::of_metadata(metadata).await?.unwrap_or_else(|| self.clone()))
    }

    /// Replaces the record in a database.
    #[boxed]
    pub async fn replace(&self, metadata: &dyn MetadataStore) -> Result<()> {
        self.put(metadata, RowCondition::Anything).await
    }

    async fn put(&self, metadata: &dyn MetadataStore, expect: RowCondition) -> Result<()> {
        let row = IdentityRow { id: self.id.clone(), places: self.places.clone() };
        metadata.apply([IdentityTable::key().put_if(expect, &row)]).await.map(drop)
    }
}

/// Returns a misfit if a bucket has none of the images that the metadata lists. For a bucket or
/// metadata without a record.
#[boxed]
pub async fn missing_images(
    metadata: &dyn MetadataStore,
    layouts: &dyn LayoutStore,
) -> Result<Option<StoreMisfit>> {
    let mut missing = None;
    for (name, row) in
        metadata.rows(RepositoryTable::after(None), SAMPLED_REPOSITORIES).page().await?
    {
        // The layout of a new repository may not be written yet.
        if row.index.is_none() {
            continue;
        }
        if layouts.index(&name).await?.is_some() {
            return Ok(None);
        }
        missing = missing.or(Some(name));
    }
    Ok(missing.map(StoreMisfit::NoImages))
}

/// Returns whether a database has metadata, even if they are incomplete.
#[boxed]
pub async fn has_rows(metadata: &dyn MetadataStore) -> Result<bool> {
    metadata.exists(SchemaTable::key()).await
}

fn refuse_other(
    here: &StorePlaces,
    known: &StorePlaces,
    part: &str,
    whose: &'static str,
) -> std::result::Result<(), StoreMisfit> {
    let Some((setting, there)) = differing(here, known, part) else { return Ok(()) };
    let here = here.get(setting).cloned().unwrap_or_default();
    Err(StoreMisfit::Setting { setting: setting.to_owned(), here, there: there.to_owned(), whose })
}

/// Returns the first setting of a part that both know and that differs, with the value in the
/// record. The name of a driver comes first, because the other settings of two drivers have nothing
/// in common.
fn differing<'a>(
    here: &'a StorePlaces,
    known: &'a StorePlaces,
    part: &str,
) -> Option<(&'a str, &'a str)> {
    let differs = |(setting, value): &(&'a String, &'a String)| {
        setting.starts_with(part) && here.get(*setting).is_some_and(|here| here != *value)
    };
    let (names, others): (Vec<_>, Vec<_>) =
        known.iter().filter(differs).partition(|(setting, _)| setting.ends_with(".name"));
    names
        .into_iter()
        .chain(others)
        .next()
        .map(|(setting, value)| (setting.as_str(), value.as_str()))
}

#[cfg(test)]
mod tests {
    use zot_ports::metadata::MemoryMetadata;

    use super::*;

    fn places(bucket: &str, table: &str) -> StorePlaces {
        let places = [
            ("storageDriver.bucket", bucket),
            ("cacheDriver.cacheTablename", table),
            ("cacheDriver.name", "dynamodb"),
        ];
        places.map(|(setting, value)| (setting.to_owned(), value.to_owned())).into()
    }

    fn store(id: &str, bucket: &str, table: &str) -> StoreIdentity {
        StoreIdentity::new(Some(id.to_owned()), places(bucket, table))
    }

    /// Decides for a process that is configured for the bucket `b` and the table `t`.
    fn found(
        in_bucket: Option<&StoreIdentity>,
        in_metadata: Option<&StoreIdentity>,
    ) -> std::result::Result<Option<String>, String> {
        StoreIdentity::find(&places("b", "t"), in_bucket, in_metadata)
            .map_err(|misfit| format!("{} {misfit}", misfit.setting()))
    }

    #[test]
    fn a_bucket_and_its_metadata_find_each_other() {
        let ours = store("1", "b", "t");
        assert_eq!(found(None, None), Ok(None));
        for (in_bucket, in_metadata) in
            [(Some(&ours), Some(&ours)), (Some(&ours), None), (None, Some(&ours))]
        {
            assert_eq!(found(in_bucket, in_metadata), Ok(Some("1".to_owned())));
        }
    }

    #[test]
    fn the_setting_that_differs_is_named() {
        let (ours, elsewhere) = (store("1", "b", "t"), store("2", "x", "y"));
        let refused = |in_bucket: Option<&StoreIdentity>,
                       in_metadata: Option<&StoreIdentity>,
                       begins: &str| {
            let refused = found(in_bucket, in_metadata).unwrap_err();
            assert!(refused.starts_with(begins), "{refused}");
        };
        let (bucket, table) = (
            "storageDriver.bucket is `b`, but the images",
            "cacheDriver.cacheTablename is `t`, but the metadata",
        );
        refused(None, Some(&elsewhere), bucket);
        refused(Some(&ours), Some(&elsewhere), bucket);
        refused(Some(&store("2", "b", "y")), None, table);
        refused(Some(&store("2", "b", "y")), Some(&ours), table);
        // A node that uses a replica of the bucket, or a restored copy of the tables.
        refused(Some(&store("1", "x", "t")), Some(&store("1", "x", "t")), bucket);
        refused(Some(&store("1", "b", "y")), Some(&store("1", "b", "y")), table);
        refused(
            Some(&store("2", "b", "t")),
            Some(&ours),
            "storageDriver names a bucket that belongs to a different store",
        );
        let on_disk = [("cacheDriver.name".to_owned(), String::new())].into();
        let misfit = StoreIdentity::find(&on_disk, Some(&ours), None).unwrap_err();
        assert_eq!(
            (misfit.setting(), misfit.to_string().starts_with("is not in use, but")),
            ("cacheDriver.name", true)
        );
    }

    #[test]
    fn a_copied_bucket_is_a_new_store() {
        assert_eq!(found(Some(&store("1", "x", "y")), None), Ok(None));
    }

    #[test]
    fn a_database_can_replace_metadata_on_a_disk_and_no_disk_a_database() {
        let on_disk =
            StoreIdentity::new(Some("1".to_owned()), [(DATABASE.to_owned(), String::new())].into());
        assert_eq!(found(Some(&on_disk), None), Ok(Some("1".to_owned())));
        assert!(StoreIdentity::find(&on_disk.places, Some(&store("1", "b", "t")), None).is_err());
    }

    #[test]
    fn a_setting_of_another_release_is_no_difference() {
        let mut newer = store("1", "b", "t");
        newer.places.insert("cacheDriver.new".to_owned(), "x".to_owned());
        assert_eq!(found(Some(&newer), Some(&newer)), Ok(Some("1".to_owned())));
    }

    #[test]
    fn a_record_is_read_as_it_was_written() {
        let (directory, ours) = (tempfile::tempdir().unwrap(), store("1", "b", "t"));
        let path = directory.path().join("store.json");
        assert_eq!(StoreIdentity::load(&path).unwrap(), None);
        ours.save(&path).unwrap();
        assert_eq!(StoreIdentity::load(&path).unwrap(), Some(ours.clone()));
        let newer = StoreIdentity { format: FORMAT + 1, ..ours };
        assert!(StoreIdentity::read(&newer.write()).is_err());
        assert!(StoreIdentity::read(b"{}").is_err());
    }

    #[tokio::test]
    async fn the_first_of_several_processes_decides() {
        let metadata = MemoryMetadata::default();
        let (first, second) = (store("1", "b", "t"), store("2", "b", "t"));
        assert_eq!(first.note(&metadata).await.unwrap(), first);
        assert_eq!(second.note(&metadata).await.unwrap(), first);
        second.replace(&metadata).await.unwrap();
        assert_eq!(StoreIdentity::of_metadata(&metadata).await.unwrap(), Some(second));
    }
}
