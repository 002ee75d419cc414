//! Image descriptions for the search index: tag rows, and the content of manifests and configs.

use bytes::Bytes;
use futures::{StreamExt, stream};
use zot_contract::{
    CallContext, Catalog, DESCRIBED_BYTES_MAX, DESCRIBED_INDEXES_MAX, DESCRIBED_MAX,
    DESCRIBED_REFERRERS_MAX, DESCRIPTIONS_BYTES_MAX, DescribedImage, Images, ListPage,
    PAST_TAGS_MAX, PageRequest, PastTag, RegistryError, Result, TaggedImage, described_referrer,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};
use zot_ports::metadata::{Row, RowKey};

use super::Engine;
use crate::tables::{
    DeletedManifestTable, FindingsTable, ManifestTable, PullsTable, SchemaTable, TagTable,
    rows::{ManifestRow, TagRow, is_push_time_exact},
};

/// The most result pages of earlier values of tags that one request reads. The newest may be
/// missing in a repository with more.
const PAST_PAGES_MAX: usize = 16;

/// The most manifests on a result page. A row may have 16 KiB.
const MANIFESTS_MAX: usize = 500;

/// Images described at a time. Each may read its content from a remote store.
const AT_A_TIME: usize = 16;

#[boxed]
impl Images for Engine {
    async fn list_images(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        let after = page.after.as_deref();
        let metadata = &self.content.metadata;
        let entries_max =
            if page.by_digest { page.entries_max.min(MANIFESTS_MAX) } else { page.entries_max };
        let mut listed = Vec::new();
        if page.by_digest {
            let after = after.map(str::parse).transpose().map_err(RegistryError::internal)?;
            for ((_, digest), row) in metadata
                .rows(ManifestTable::after(repository, after), entries_max + 1)
                .page()
                .await?
            {
                let ManifestRow { pushed_unix_ms, pushed_by, arrival, is_pinned, .. } = row.value;
                let image = TaggedImage::new(Tag::of_digest(&digest), digest);
                listed
                    .push((TaggedImage { pushed_unix_ms, pushed_by, is_pinned, ..image }, arrival));
            }
        } else {
            let range = TagTable::after(repository, after.map(str::to_owned));
            for ((_, tag), row) in
                metadata.rows(range, entries_max.saturating_add(1)).page().await?
            {
                let image = TaggedImage::new(tag, row.target()?);
                let TagRow { pushed_unix_ms, pushed_by, arrival, .. } = row.value;
                listed.push((TaggedImage { pushed_unix_ms, pushed_by, ..image }, arrival));
            }
        }
        if listed.is_empty() && !self.content.repository_exists(repository).await? {
            return Err(RegistryError::NameUnknown { repository: repository.clone() });
        }
        let more = listed.len() > entries_max;
        listed.truncate(entries_max);
        let pulls_key = |image: &TaggedImage| PullsTable::key(repository, &image.digest.into());
        let keys = listed.iter().map(|(image, _)| pulls_key(image).raw);
        let rows = metadata.read_set(keys.chain([SchemaTable::key().raw]).collect()).await?;
        let since = rows.get(SchemaTable::key())?.map_or(0, |schema| schema.tags_since_unix_ms);
        let mut entries = Vec::with_capacity(listed.len());
        for (image, arrival) in listed {
            let pulls = rows.get(pulls_key(&image))?.map(|row| row.value).unwrap_or_default();
            entries.push(TaggedImage {
                pulls: pulls.count,
                pulled_unix_ms: pulls.last_unix_ms,
                pulled_by: pulls.last_by,
                is_push_time_exact: is_push_time_exact(image.pushed_unix_ms, arrival, since),
                arrived_unix_ms: arrival.map_or(0, |arrival| arrival.unix_ms),
                ..image
            });
        }
        Ok(ListPage { entries, more })
    }

    async fn list_past_tags(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        let history = self.tag_history();
        let mut pages = history.pages(repository, tag).take(PAST_PAGES_MAX);
        let mut newest = Vec::new();
        while let Some(page) = pages.next().await {
            newest.extend(page?);
            newest.sort_by_key(|past| std::cmp::Reverse(past.replaced_unix_ms));
            newest.truncate(PAST_TAGS_MAX);
        }
        Ok(newest)
    }

    async fn find_scans(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        let digests = digests.get(..DESCRIBED_MAX).unwrap_or(digests);
        let keys = digests.iter().flat_map(|digest| {
            [FindingsTable::key(digest).raw, ManifestTable::key(repository, digest).raw]
        });
        let rows = self.content.metadata.read_set(keys.collect()).await?;
        let mut found = Vec::with_capacity(digests.len());
        let mut bytes = 0;
        for digest in digests {
            // The findings of a manifest that only other repositories have are not for the
            // readers of this one.
            let findings = rows
                .get(FindingsTable::key(digest))?
                .filter(|_| rows.contains(ManifestTable::key(repository, digest)));
            let findings = findings.map(|row| if whole { row.value.full } else { row.value.brief });
            let findings = findings.filter(|findings| !findings.is_empty());
            bytes += findings.as_ref().map_or(0, Bytes::len);
            if bytes > DESCRIPTIONS_BYTES_MAX && !found.is_empty() {
                break;
            }
            found.push(findings);
        }
        Ok(found)
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        let digests = digests.get(..DESCRIBED_MAX).unwrap_or(digests);
        let keys: Vec<RowKey> =
            digests.iter().map(|digest| ManifestTable::key(repository, digest).raw).collect();
        let rows = self.content.metadata.get_many(&keys).await?;
        let mut described = stream::iter(digests.iter().copied().zip(rows))
            .map(|(digest, row)| self.describe(cx, repository, digest, row))
            .buffered(AT_A_TIME);
        let (mut images, mut bytes) = (Vec::with_capacity(digests.len()), 0);
        while let Some(image) = described.next().await {
            let image = match image {
                Ok(image) => image,
                // The caller asks for the rest next, and learns which one cannot be read.
                Err(_) if !images.is_empty() => break,
                Err(error) => return Err(error),
            };
            bytes += image.as_ref().map_or(0, DescribedImage::bytes);
            if bytes > DESCRIPTIONS_BYTES_MAX && !images.is_empty() {
                break;
            }
            images.push(image);
        }
        Ok(images)
    }
}

impl Engine {
    async fn describe(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: Digest,
        row: Option<Row>,
    ) -> Result<Option<DescribedImage>> {
        let row = row.map(|row| ManifestTable::key(repository, &digest).decode(row)).transpose()?;
        let Some(row) = row.filter(|row| row.size <= DESCRIBED_BYTES_MAX as u64) else {
            return Ok(None);
        };
        let info = row.info(digest)?;
        let read = async {
            let bytes = self.content.manifest_bytes(repository, &digest, &row).await?;
            let config = match zot_oci::Manifest::parse_served(&info.media_type, &bytes)
                .ok()
                .as_ref()
                .and_then(zot_oci::Manifest::config)
            {
                Some(config) => self.content.small_blob(repository, &config.digest).await?,
                None => Bytes::new(),
            };
            crate::Result::Ok((bytes, config))
        };
        let (manifest, config) = match read.await {
            // The log of the check that found the damage says more.
            Err(crate::Error::Damaged { .. }) => return Ok(None),
            read => read?,
        };
        let page = PageRequest::first(DESCRIBED_REFERRERS_MAX);
        let (referrers, (indexes, index_deleted_unix_ms)) = tokio::try_join!(
            self.list_referrers(cx, repository, &digest, &page),
            self.indexes_of(repository, &digest)
        )?;
        let referrers = self.in_order_of_pushes(repository, referrers.entries).await?;
        let referrers = referrers.into_iter().map(described_referrer).collect();
        Ok(Some(DescribedImage {
            media_type: info.media_type,
            manifest,
            config,
            referrers,
            indexes,
            index_deleted_unix_ms,
        }))
    }

    /// Sorts manifests by the time of their push, as zot's search does. Those of the same moment
    /// keep their order.
    async fn in_order_of_pushes(
        &self,
        repository: &RepositoryName,
        manifests: Vec<Descriptor>,
    ) -> Result<Vec<Descriptor>> {
        if manifests.len() < 2 {
            return Ok(manifests);
        }
        let keys =
            manifests.iter().map(|manifest| ManifestTable::key(repository, &manifest.digest));
        let rows = self.content.metadata.read_many(keys).await?;
        let mut timed: Vec<_> = rows
            .iter()
            .map(|row| row.as_ref().map_or(0, |row| row.pushed_unix_ms))
            .zip(manifests)
            .collect();
        timed.sort_by_key(|(pushed_unix_ms, _)| *pushed_unix_ms);
        Ok(timed.into_iter().map(|(_, manifest)| manifest).collect())
    }

    /// Returns the indexes of a repository that list a manifest, and when such an index was deleted
    /// last; zero if none was.
    async fn indexes_of(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Vec<Digest>, u64)> {
        let indexes =
            self.content.referring_page(repository, digest, None, DESCRIBED_INDEXES_MAX).await?;
        // An interrupted push may have left a reference without its manifest.
        let rows = self
            .content
            .metadata
            .read_many(indexes.iter().map(|index| ManifestTable::key(repository, index)))
            .await?;
        let (mut present, mut deleted_unix_ms) = (Vec::new(), 0);
        for (index, row) in indexes.into_iter().zip(rows) {
            if row.is_some() {
                present.push(index);
            } else if let Some(deleted) =
                self.content.metadata.value(DeletedManifestTable::key(repository, &index)).await?
            {
                deleted_unix_ms = deleted.deleted_unix_ms.max(deleted_unix_ms);
            }
        }
        Ok((present, deleted_unix_ms))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::symlink,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        time::{Duration, SystemTime},
    };

    use zot_contract::{
        Registry,
        suite::{
            SuiteClient,
            content::{CONFIG, ManifestBuilder, blob_of, describe},
        },
    };
    use zot_local::{StoragePaths, blobs::FilesystemBlobs};
    use zot_ports::{
        blobs::MemoryBlobs,
        metadata::{INLINE_BYTES_MAX, MemoryMetadata},
        sessions::MemorySessions,
    };

    use super::*;
    use crate::WallClock;

    #[tokio::test]
    async fn descriptions_end_before_an_image_that_cannot_be_read() {
        let root = tempfile::tempdir().unwrap();
        let blobs = Arc::new(FilesystemBlobs::open(root.path(), false).unwrap());
        let engine = Engine::new(
            Arc::<MemoryMetadata>::default(),
            blobs,
            Arc::<MemorySessions>::default(),
            true,
        );
        let client = SuiteClient::new(&(Arc::new(engine) as Arc<dyn Registry>), "app");
        let (mut configs, mut images) = (Vec::new(), Vec::new());
        for seed in 0..3 {
            let config = blob_of(seed, INLINE_BYTES_MAX + 1);
            let image = ManifestBuilder::image(&describe(CONFIG, &config), &[]).push(&[]);
            configs.push(client.push_blob(config).await);
            images.push(image.digest);
            client.put(image).await.unwrap();
        }
        let file = StoragePaths::new(root.path()).blob(&zot_ports::BlobKey::shared(&configs[1]));
        fs::remove_file(&file).unwrap();
        // A link to itself exists, but cannot be opened.
        symlink(&file, &file).unwrap();
        let described = async |asked: &[Digest]| {
            client.registry.describe_images(&client.cx, &client.repository, asked).await
        };
        assert_eq!(described(&images).await.unwrap().len(), 1);
        let refused = described(&images[1..]).await;
        assert!(matches!(refused, Err(RegistryError::Unavailable { .. })), "{refused:?}");
        assert_eq!(described(&images[2..]).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn referrers_are_described_in_the_order_of_their_pushes() {
        let (begun, calls) = (SystemTime::now(), AtomicU64::new(0));
        let seconds = move || Duration::from_secs(calls.fetch_add(1, Ordering::Relaxed));
        let engine = Engine::new(
            Arc::<MemoryMetadata>::default(),
            Arc::<MemoryBlobs>::default(),
            Arc::<MemorySessions>::default(),
            true,
        )
        .with_wall_clock(WallClock::new(move || begun + seconds()));
        let client = SuiteClient::new(&(Arc::new(engine) as Arc<dyn Registry>), "app");
        client.push_blob(b"{}".to_vec()).await;
        let image = ManifestBuilder::image(&describe(CONFIG, b"{}"), &[]);
        let referrer = |number: u32| {
            image.clone().subject(&image.descriptor()).annotation("number", &number.to_string())
        };
        let mut referrers: Vec<_> = (0..4).map(|number| referrer(number).push(&[])).collect();
        referrers.sort_by_key(|push| std::cmp::Reverse(push.digest));
        let pushed: Vec<Digest> = referrers.iter().map(|push| push.digest).collect();
        let subject = image.push(&["v1"]);
        let asked = [subject.digest];
        for push in referrers.into_iter().chain([subject]) {
            client.put(push).await.unwrap();
        }
        let described =
            client.registry.describe_images(&client.cx, &client.repository, &asked).await.unwrap();
        let found = described[0].as_ref().unwrap().referrers.iter().map(|found| found.digest);
        assert_eq!(found.collect::<Vec<_>>(), pushed);
    }
}
