//! Image descriptions for the search index: tag rows, and the content of manifests and configs.

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_contract::{
    CallContext, Catalog, DESCRIBED_BYTES_MAX, DESCRIBED_INDEXES_MAX, DESCRIBED_MAX,
    DESCRIBED_REFERRERS_MAX, DESCRIPTIONS_BYTES_MAX, DescribedImage, Images, ListPage,
    PAST_TAGS_MAX, PageRequest, PastTag, RegistryError, Result, TaggedImage, described_referrer,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

use super::Engine;
use crate::{
    blobs::in_memory,
    content::referring_manifest,
    metadata::{
        Row, RowKey, RowRange,
        rows::{
            BlobRow, BytesLocation, DeletedRow, FindingsRow, ImageArrival, LinkRow, ManifestRow,
            PullsRow, SchemaRow, TagRow, is_push_time_exact,
        },
    },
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
        let (after, name) = (page.after.as_deref(), repository.clone());
        let (scan, entries_max) = if page.by_digest {
            let after = after.map(str::parse).transpose().map_err(RegistryError::internal)?;
            (RowRange::Manifests(name, after), page.entries_max.min(MANIFESTS_MAX))
        } else {
            (RowRange::Tags(name, after.map(str::to_owned)), page.entries_max)
        };
        let mut rows = self.content.metadata.scan(&scan, entries_max.saturating_add(1)).await?;
        if rows.is_empty() && !self.repository_exists(repository).await? {
            return Err(RegistryError::NameUnknown { repository: repository.clone() });
        }
        let more = rows.len() > entries_max;
        rows.truncate(entries_max);
        let listed = rows.into_iter().filter_map(|(key, row)| listed_image(&key, &row).transpose());
        let listed = listed.collect::<crate::Result<Vec<_>>>()?;
        let keys =
            listed.iter().map(|(image, _)| RowKey::Pulls(repository.clone(), image.digest.into()));
        let keys: Vec<RowKey> = keys.chain([RowKey::Schema]).collect();
        let mut rows = self.content.metadata.get_many(&keys).await?;
        let schema = rows.pop().flatten().map(|row| row.read::<SchemaRow>(&RowKey::Schema));
        let since = schema.transpose()?.unwrap_or_default().tags_since_unix_ms;
        let mut entries = Vec::with_capacity(listed.len());
        for (((image, arrival), key), row) in listed.into_iter().zip(&keys).zip(rows) {
            let pulls: PullsRow = row.map(|row| row.read(key)).transpose()?.unwrap_or_default();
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
        let (mut newest, mut after) = (Vec::new(), tag.map(|tag| (tag.clone(), 0)));
        for _ in 0..PAST_PAGES_MAX {
            let page = self.past_tags(repository, after).await?;
            let is_asked_for = |past: &PastTag| tag.is_none_or(|tag| past.tag == *tag);
            let next = page.last().filter(|last| page.len() == PAST_TAGS_MAX && is_asked_for(last));
            after = next.map(|last| (last.tag.clone(), last.replaced_unix_ms));
            newest.extend(page.into_iter().filter(is_asked_for));
            newest.sort_by_key(|past| std::cmp::Reverse(past.replaced_unix_ms));
            newest.truncate(PAST_TAGS_MAX);
            if after.is_none() {
                break;
            }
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
        let keys: Vec<RowKey> = digests
            .iter()
            .flat_map(|digest| {
                [RowKey::Findings(*digest), RowKey::Manifest(repository.clone(), *digest)]
            })
            .collect();
        let rows = if keys.is_empty() {
            Vec::new()
        } else {
            self.content.metadata.get_many(&keys).await?
        };
        let (mut found, mut bytes) = (Vec::with_capacity(digests.len()), 0);
        for (keys, rows) in keys.chunks(2).zip(rows.chunks(2)) {
            let findings = match (keys, rows) {
                // The findings of a manifest that only other repositories have are not for the
                // readers of this one.
                ([key, _], [Some(row), Some(_)]) => Some(row.read::<FindingsRow>(key)?)
                    .map(|row| if whole { row.full } else { row.brief }),
                _ => None,
            };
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
            digests.iter().map(|digest| RowKey::Manifest(repository.clone(), *digest)).collect();
        let rows = self.content.metadata.get_many(&keys).await?;
        let asked = stream::iter(digests.iter().copied().zip(keys).zip(rows));
        let mut described = asked
            .map(|((digest, key), row)| self.describe(cx, repository, digest, key, row))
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

/// Reads the row of a tag or a manifest.
fn listed_image(
    key: &RowKey,
    row: &Row,
) -> crate::Result<Option<(TaggedImage, Option<ImageArrival>)>> {
    Ok(Some(match key {
        RowKey::Tag(_, tag) => {
            let TagRow { digest, pushed_unix_ms, pushed_by, arrival, .. } = row.read(key)?;
            let image = TaggedImage::new(tag.clone(), Digest::try_from(&digest)?);
            (TaggedImage { pushed_unix_ms, pushed_by, ..image }, arrival)
        }
        RowKey::Manifest(_, digest) => {
            let ManifestRow { pushed_unix_ms, pushed_by, arrival, is_pinned, .. } =
                row.read(key)?;
            let image = TaggedImage::new(Tag::of_digest(digest), *digest);
            (TaggedImage { pushed_unix_ms, pushed_by, is_pinned, ..image }, arrival)
        }
        _ => return Ok(None),
    }))
}

impl Engine {
    async fn describe(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: Digest,
        key: RowKey,
        row: Option<Row>,
    ) -> Result<Option<DescribedImage>> {
        let row = row.map(|row| row.read::<ManifestRow>(&key)).transpose()?;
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
                Some(config) => self.small_blob(repository, &config.digest).await?,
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
        let key = |manifest: &Descriptor| RowKey::Manifest(repository.clone(), manifest.digest);
        let keys: Vec<RowKey> = manifests.iter().map(key).collect();
        let rows = self.content.metadata.get_many(&keys).await?;
        let mut timed = Vec::with_capacity(manifests.len());
        for ((manifest, key), row) in manifests.into_iter().zip(&keys).zip(rows) {
            let row = row.map(|row| row.read::<ManifestRow>(key)).transpose()?;
            timed.push((row.map_or(0, |row| row.pushed_unix_ms), manifest));
        }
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
        let keys = self
            .content
            .metadata
            .keys(&RowRange::References(repository.clone(), *digest, None), DESCRIBED_INDEXES_MAX)
            .await?;
        let indexes: Vec<Digest> = keys.iter().filter_map(referring_manifest).collect();
        // An interrupted push may have left a reference without its manifest.
        let keys: Vec<RowKey> =
            indexes.iter().map(|index| RowKey::Manifest(repository.clone(), *index)).collect();
        let rows = if keys.is_empty() {
            Vec::new()
        } else {
            self.content.metadata.get_many(&keys).await?
        };
        let (mut present, mut deleted_unix_ms) = (Vec::new(), 0);
        for (index, row) in indexes.into_iter().zip(rows) {
            let key = RowKey::Deleted(repository.clone(), index);
            if row.is_some() {
                present.push(index);
            } else if let Some(deleted) = self.content.metadata.get(&key).await? {
                deleted_unix_ms =
                    deleted.read::<DeletedRow>(&key)?.deleted_unix_ms.max(deleted_unix_ms);
            }
        }
        Ok((present, deleted_unix_ms))
    }

    /// Returns the bytes of a blob; none if the repository does not have it, or if it is large.
    pub(super) async fn small_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> crate::Result<Bytes> {
        let keys = [RowKey::Link(repository.clone(), *digest), RowKey::Blob(*digest)];
        let [link, blob] = &self.content.metadata.get_many(&keys).await?[..] else {
            return Ok(Bytes::new());
        };
        let [link_key, blob_key] = &keys;
        let link: Option<LinkRow> = link.as_ref().map(|row| row.read(link_key)).transpose()?;
        let Some(link) =
            link.filter(|link| link.size <= DESCRIBED_BYTES_MAX as u64 && !link.damaged)
        else {
            return Ok(Bytes::new());
        };
        if link.location() == BytesLocation::Inline {
            let blob: Option<BlobRow> = blob.as_ref().map(|row| row.read(blob_key)).transpose()?;
            return Ok(blob.map(|blob| blob.inline).unwrap_or_default());
        }
        let mut bytes = Vec::with_capacity(link.size as usize);
        let mut pieces = in_memory(self.read_linked(repository, digest, &link, None).await?);
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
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

    use super::*;
    use crate::{
        WallClock,
        blobs::{FilesystemBlobs, MemoryBlobs},
        layout::StoragePaths,
        metadata::INLINE_BYTES_MAX,
        metadata::MemoryMetadata,
        sessions::MemorySessions,
    };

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
        let file = StoragePaths::new(root.path()).blob(&crate::BlobKey::shared(&configs[1]));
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
        .with_wall_clock(WallClock::of(move || begun + seconds()));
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
