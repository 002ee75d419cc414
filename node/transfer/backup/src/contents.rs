//! Lists all that a backup copies: repositories with their tags, manifests and blobs, and users.
//!
//! A local store is read as it is at one moment. Remote stores show changes that others make
//! meanwhile, so their rows are read in an order in which each tag that is listed has its manifest,
//! and each manifest its blobs:
//!
//! 1. *Tags*. One that moves later is listed with its old value, whose manifest stays for a while.
//! 2. *Manifests*. If that of a tag is not among them, a client moved or deleted the tag, which is
//!    looked up again.
//! 3. *Manifests that indexes list*. An index may have been pushed after the scan had passed the
//!    keys of its images.
//! 4. *Blobs*. Pushes write their rows before that of the manifest.

use std::collections::HashSet;

use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio::sync::mpsc::Sender;
use zot_graph::{GraphManifest, GraphOptions, GraphSource, walk_graph};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, ManifestKind, RepositoryName, Tag};
use zot_ports::{
    Error, Result,
    metadata::{MetadataStore, RowKey, RowRange, TableRow},
};
use zot_storage::{
    ContentStore, PrivateMarks,
    tables::{
        BlobTable, LinkTable, ManifestTable, RepositoryTable, SchemaTable, TagTable,
        rows::{BytesLocation, ImageOrigin, ManifestRow, SchemaRow, is_push_time_exact},
    },
};

use super::{
    ContentPart, KeptBytes,
    part::encoded,
    projects::list_projects,
    record::{PushOrigin, described},
};

/// Rows read at a time. Those of manifests and small blobs may have 16 KiB each.
const PAGE: usize = 500;

/// Lists the content of one repository.
struct RepositoryListing<'a> {
    content: &'a ContentStore,
    rows: &'a dyn MetadataStore,
    name: &'a RepositoryName,
    parts: &'a Sender<ContentPart>,
    /// The time from which on the store knows when images were pushed to it.
    tags_since_unix_ms: u64,
    /// The manifests that were listed.
    manifests: HashSet<Digest>,
    /// The indexes among them.
    indexes: Vec<GraphManifest>,
}

/// Sends the parts of all repositories that are `wanted`, and of all users and projects.
///
/// # Errors
/// Fails if the metadata cannot be read, or if the receiver is gone.
#[boxed]
pub async fn list_content(
    content: &ContentStore,
    wanted: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    parts: &Sender<ContentPart>,
) -> Result<()> {
    let snapshot = content.metadata.snapshot().await?;
    let rows = snapshot.as_deref().unwrap_or(content.metadata.as_ref());
    let SchemaRow { tags_since_unix_ms, .. } =
        rows.value(SchemaTable::key()).await?.unwrap_or_default();
    list_projects(rows, parts).await?;
    let mut image_use = zot_image_use::export_rows(rows);
    while let Some((key, value)) = image_use.try_next().await? {
        send(parts, ContentPart::ImageUse { key, value: encoded(&value) }).await?;
    }
    // As they are stored, so that a damaged record does not fail the backup.
    let mut users = rows.scan_all(RowRange::Users(None), PAGE);
    while let Some((key, row)) = users.next().await? {
        let RowKey::User(name) = key else { continue };
        if name.is_of_gateway_values() {
            // A restored session could be one that its user has ended.
            continue;
        }
        send(parts, ContentPart::User { name, record: encoded(&row.value) }).await?;
    }
    let mut repositories = rows.ids(RepositoryTable::after(None), PAGE);
    while let Some(name) = repositories.next().await? {
        if wanted(&name) {
            let listing = RepositoryListing {
                content,
                rows,
                name: &name,
                parts,
                tags_since_unix_ms,
                manifests: HashSet::new(),
                indexes: Vec::new(),
            };
            listing.send_all().await?;
        }
    }
    Ok(())
}

async fn send(parts: &Sender<ContentPart>, part: ContentPart) -> Result<()> {
    parts.send(part).await.map_err(|_| Error::Interrupted("the backup has ended".into()))
}

impl RepositoryListing<'_> {
    async fn send_all(mut self) -> Result<()> {
        let private_upstream = PrivateMarks(self.rows).upstream(self.name).await?;
        send(self.parts, ContentPart::Repository { name: self.name.clone(), private_upstream })
            .await?;
        let tags = self.rows.rows(TagTable::in_repository(self.name), PAGE).all().await?;
        self.list_manifests().await?;
        for ((_, tag), row) in tags {
            self.list_tag(tag, row).await?;
        }
        self.list_children().await?;
        self.list_blobs().await
    }

    async fn list_manifests(&mut self) -> Result<()> {
        let mut rows = self.rows.rows(ManifestTable::after(self.name, None), PAGE);
        while let Some(((_, digest), row)) = rows.next().await? {
            self.list_manifest(digest, row.value).await?;
        }
        Ok(())
    }

    async fn list_manifest(&mut self, digest: Digest, row: ManifestRow) -> Result<()> {
        if !self.manifests.insert(digest) {
            return Ok(());
        }
        if ManifestKind::of(&row.info(digest)?.media_type) == Some(ManifestKind::Index) {
            // A repository may have many indexes, and only their children matter later.
            let index = self.read(digest, &row).await?;
            self.indexes.extend(index.map(|index| GraphManifest { bytes: Bytes::new(), ..index }));
        }
        let content =
            Descriptor { media_type: row.media_type.clone(), ..described(digest, row.size) };
        let pushed = PushOrigin {
            unix_ms: row.pushed_unix_ms,
            user: row.pushed_by.clone(),
            is_copied: row.provenance() == ImageOrigin::Copied,
            is_exact: is_push_time_exact(row.pushed_unix_ms, row.arrival, self.tags_since_unix_ms),
            is_pinned: row.is_pinned,
        };
        let bytes = KeptBytes::new(row.location(), &row.inline, &row.place);
        send(self.parts, ContentPart::Manifest { content, pushed, bytes }).await
    }

    /// Reads a manifest, unless it is damaged. The copy of its bytes then fails, and names the image.
    async fn read(&self, digest: Digest, row: &ManifestRow) -> Result<Option<GraphManifest>> {
        match self.content.manifest_bytes(self.name, &digest, row).await {
            Err(Error::Damaged { .. }) => Ok(None),
            bytes => Ok(GraphManifest::new(digest, row.info(digest)?.media_type, bytes?).ok()),
        }
    }

    /// Lists a manifest if the repository has it. Returns whether it has.
    async fn find_manifest(&mut self, digest: Digest) -> Result<bool> {
        if self.manifests.contains(&digest) {
            return Ok(true);
        }
        let Some(row) = self.rows.value(ManifestTable::key(self.name, &digest)).await? else {
            return Ok(false);
        };
        self.list_manifest(digest, row).await.map(|()| true)
    }

    async fn list_tag(&mut self, tag: Tag, mut tagged: TableRow<TagTable>) -> Result<()> {
        loop {
            let manifest = tagged.target()?;
            if self.find_manifest(manifest).await? {
                let is_copied = tagged.provenance() == ImageOrigin::Copied;
                let pushed = PushOrigin {
                    unix_ms: tagged.pushed_unix_ms,
                    user: tagged.pushed_by.clone(),
                    is_copied,
                    is_exact: is_push_time_exact(
                        tagged.pushed_unix_ms,
                        tagged.arrival,
                        self.tags_since_unix_ms,
                    ),
                    is_pinned: false,
                };
                return send(self.parts, ContentPart::Tag { tag, manifest, pushed }).await;
            }
            match self.rows.read(tagged.key).await? {
                Some(moved) if moved.version != tagged.version => tagged = moved,
                // It was deleted with its manifest, or leads to none.
                _ => return Ok(()),
            }
        }
    }

    async fn list_children(&mut self) -> Result<()> {
        let indexes = std::mem::take(&mut self.indexes);
        for manifest in walk_graph(&*self, indexes, GraphOptions::without_attachments().unlimited())
            .await?
            .manifests
        {
            self.find_manifest(manifest.digest).await?;
        }
        Ok(())
    }

    async fn list_blobs(&self) -> Result<()> {
        let mut rows = self.rows.rows(LinkTable::in_repository(self.name), PAGE);
        while let links = rows.page().await?
            && !links.is_empty()
        {
            let shared = self
                .rows
                .read_many(links.iter().map(|((_, digest), _)| BlobTable::key(digest)))
                .await?;
            for (((_, digest), link), blob) in links.into_iter().zip(shared) {
                let (size, bytes) = if link.location() == BytesLocation::Own {
                    (link.size, KeptBytes::Own(link.value.place))
                } else {
                    // Its row says where it is, also after it was stored again. Without a row, the
                    // link was left by a process that died.
                    let Some(blob) = blob else { continue };
                    (blob.size, KeptBytes::new(blob.location(), &blob.inline, &blob.place))
                };
                send(self.parts, ContentPart::Blob { content: described(digest, size), bytes })
                    .await?;
            }
        }
        Ok(())
    }
}

/// The manifests that the scan has missed.
#[boxed]
impl GraphSource for RepositoryListing<'_> {
    type Error = Error;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>> {
        if self.manifests.contains(&listed.digest) {
            return Ok(None);
        }
        let Some(row) = self.rows.value(ManifestTable::key(self.name, &listed.digest)).await?
        else {
            return Ok(None);
        };
        self.read(listed.digest, &row).await
    }
}
