//! Exposes the images of the last backup to other tools, as an OCI image layout.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_oci::{Descriptor, RepositoryName, media_types};
use zot_ports::{
    Result,
    backups::{BackupFiles, encode},
    layouts::INDEX_FILE,
};
use zot_storage::REFERENCE_NAME;

use super::{BackupRecord, record::read_repository};

/// The name of an image for people, like `apps/web:v1`.
pub(super) fn image_name(repository: &RepositoryName, entry: &Descriptor) -> String {
    match entry.annotations.get(REFERENCE_NAME) {
        Some(tag) => format!("{repository}:{tag}"),
        None => format!("{repository}@{}", entry.digest),
    }
}

/// Writes the index of the image layout: all images with a tag, under the name of their repository.
/// Holds one repository at a time.
pub(super) async fn write_index(files: &Arc<dyn BackupFiles>, backup: &BackupRecord) -> Result<()> {
    let begin =
        format!(r#"{{"schemaVersion":2,"mediaType":"{}","manifests":["#, media_types::OCI_INDEX);
    let reading = Arc::clone(files);
    let entries = stream::iter(backup.repositories.clone()).then(move |repository| {
        let files = Arc::clone(&reading);
        async move {
            let record = read_repository(files.as_ref(), &repository).await?;
            let mut lines = Vec::new();
            for mut entry in record
                .manifests
                .into_iter()
                .filter(|entry| entry.annotations.contains_key(REFERENCE_NAME))
            {
                entry.annotations =
                    [(REFERENCE_NAME.to_owned(), image_name(&repository.name, &entry))].into();
                lines.push(encode(&entry)?);
            }
            Ok(lines)
        }
    });
    let mut is_first = true;
    let entries = entries.map_ok(move |lines| {
        let mut text = Vec::new();
        for line in lines {
            text.extend_from_slice(if std::mem::take(&mut is_first) { b"\n" } else { b",\n" });
            text.extend_from_slice(&line);
        }
        Bytes::from(text)
    });
    let index = stream::iter([Ok(Bytes::from(begin))])
        .chain(entries)
        .chain(stream::iter([Ok(Bytes::from_static(b"\n]}\n"))]));
    files.write(INDEX_FILE, index.boxed()).await
}
