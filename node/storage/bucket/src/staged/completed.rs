//! Completes a multipart upload.

use futures::TryStreamExt;
use zot_oci::{ByteRange, Digest, DigestHasher};
use zot_ports::{Error, Result, blobs::Pieces};

use super::StagedUpload;
use crate::{MultipartCompletion, failure::is_gone, read};

impl StagedUpload {
    /// Completes the parts and the tail to an object. Returns its place, and whether the object is
    /// sure to have these bytes.
    pub(super) async fn complete(&mut self) -> Result<(String, MultipartCompletion)> {
        let sent = self.send_rest().await;
        let Some((place, multipart)) = &self.multipart else {
            return Err(Error::damaged(
                format!("upload {}", self.upload),
                "it has parts but no multipart upload",
            ));
        };
        let completion = match sent {
            Ok(()) => self.store.bucket.complete_multipart(multipart, self.parts.etags()).await?,
            Err(error) if is_gone(&error) => MultipartCompletion::Unsure,
            Err(error) => return Err(error),
        };
        Ok((place.clone(), completion))
    }

    async fn send_rest(&mut self) -> Result<()> {
        if !self.tail.is_empty() {
            self.send_part().await?;
        }
        self.parts.settle().await
    }

    /// Completes the parts and the tail to an object with this digest. Returns its place.
    pub(super) async fn complete_as(&mut self, digest: &Digest) -> Result<String> {
        let (size, (place, completion)) = (self.size(), self.complete().await?);
        if completion == MultipartCompletion::Unsure {
            self.check(&place, size, digest).await?;
        }
        Ok(place)
    }

    /// Checks that an object has the expected content. Its size and name do not prove that: another
    /// process may have continued the upload, sent other parts under the same name and completed
    /// these.
    async fn check(&self, place: &str, size: u64, digest: &Digest) -> Result<()> {
        let (mut hasher, mut pieces) =
            (DigestHasher::new(digest.algorithm()), self.object(place, size).await?);
        while let Some(piece) = pieces.try_next().await? {
            hasher.update(&piece);
        }
        let same = hasher.finish() == *digest;
        if same {
            Ok(())
        } else {
            Err(Error::damaged(
                format!("object {place}"),
                "another process completed it with different content",
            ))
        }
    }

    /// If the upload was completed to read it back, splits the object into parts again so that more
    /// bytes can follow.
    pub(super) async fn reopen(&mut self) -> Result<()> {
        let Some((place, _)) = self.multipart.take_if(|_| self.completed > 0) else {
            return Ok(());
        };
        let size = std::mem::take(&mut self.completed);
        let mut pieces = self.object(&place, size).await?;
        while let Some(piece) = pieces.try_next().await? {
            self.append(vec![piece]).await?;
        }
        Ok(())
    }

    pub(super) async fn object(&self, place: &str, size: u64) -> Result<Pieces> {
        let damaged = |reason: &'static str| Error::damaged(format!("object {place}"), reason);
        let range = ByteRange::full(size).ok_or_else(|| damaged("it is empty"))?;
        let opened = read::open(&self.store, self.store.keys.of(place), range).await?;
        let (found, pieces) = opened.ok_or_else(|| damaged("it is missing"))?;
        if found == size { Ok(pieces) } else { Err(damaged("it has a different size")) }
    }
}
