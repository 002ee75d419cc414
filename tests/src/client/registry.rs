//! Common actions on a registry. Most of them fail the test if the registry refuses.

use bytes::Bytes;

use super::{Call, Client};
use crate::{
    content::{Image, Manifest, digest_of},
    wait,
};

impl Client {
    /// Pushes a blob with POST and PUT, and returns its digest.
    pub async fn push_blob(&self, repository: &str, bytes: &[u8]) -> String {
        let (digest, patience) = (digest_of(bytes), self.patience());
        loop {
            let upload = self.start_upload(repository).await;
            let reply = self.finish_upload(&upload, &digest, bytes).await;
            if !patience.needs_retry(&reply).await {
                reply.expect(201);
                return digest;
            }
        }
    }

    /// Starts an upload, and returns its location.
    pub async fn start_upload(&self, repository: &str) -> String {
        self.post(&format!("/v2/{repository}/blobs/uploads/")).await.expect(202).location()
    }

    /// Appends `bytes` at the offset `offset` of the upload.
    pub fn append(&self, upload: &str, offset: usize, bytes: &[u8]) -> Call<'_> {
        let range = format!("{offset}-{}", offset + bytes.len() - 1);
        self.patch(upload)
            .header("content-range", &range)
            .header("content-type", OCTETS)
            .body(Bytes::copy_from_slice(bytes))
    }

    /// Finishes an upload with its last `bytes` and its `digest`.
    pub fn finish_upload(&self, upload: &str, digest: &str, bytes: &[u8]) -> Call<'_> {
        let separator = if upload.contains('?') { '&' } else { '?' };
        let call = self.put(&format!("{upload}{separator}digest={digest}"));
        call.header("content-type", OCTETS).body(Bytes::copy_from_slice(bytes))
    }

    /// Pushes a manifest under a tag or its digest.
    pub fn put_manifest(&self, repository: &str, reference: &str, manifest: &Manifest) -> Call<'_> {
        let call = self.put(&format!("/v2/{repository}/manifests/{reference}"));
        call.header("content-type", &manifest.media_type).body(manifest.bytes.clone())
    }

    /// Pushes an image's blobs, and its manifest as `reference`. Returns the manifest's digest.
    pub async fn push_image(&self, repository: &str, reference: &str, image: &Image) -> String {
        for blob in image.blobs() {
            self.push_blob(repository, blob).await;
        }
        self.put_manifest(repository, reference, &image.manifest).await.expect(201);
        image.digest()
    }

    /// Pushes an image to a registry whose `gcDelay` is a few seconds. If the machine stands still
    /// for that long before the manifest arrives, the blobs are collected and must be pushed again.
    pub async fn push_despite_gc(&self, repository: &str, reference: &str, image: &Image) {
        wait::until("a push ends within `gcDelay`", async || {
            for blob in image.blobs() {
                self.push_blob(repository, blob).await;
            }
            let reply = self.put_manifest(repository, reference, &image.manifest).await;
            let is_pushed = reply.status == 201;
            if !is_pushed {
                reply.expect_error(400, "MANIFEST_BLOB_UNKNOWN");
            }
            is_pushed
        })
        .await;
    }

    /// Gets a manifest by tag or digest, and accepts any media type.
    pub fn get_manifest(&self, repository: &str, reference: &str) -> Call<'_> {
        self.get(&format!("/v2/{repository}/manifests/{reference}"))
    }

    /// Gets a blob.
    pub fn get_blob(&self, repository: &str, digest: &str) -> Call<'_> {
        self.get(&format!("/v2/{repository}/blobs/{digest}"))
    }

    /// Returns all tags of a repository.
    pub async fn tags(&self, repository: &str) -> Vec<String> {
        self.get(&format!("/v2/{repository}/tags/list")).await.expect(200).list("tags")
    }

    /// Like [`Self::tags`], for a test that waits: a repository that is not there yet has none.
    pub async fn tags_so_far(&self, repository: &str) -> Vec<String> {
        let response = self.get(&format!("/v2/{repository}/tags/list")).await;
        if response.status == 404 { Vec::new() } else { response.expect(200).list("tags") }
    }

    /// Returns all repositories.
    pub async fn catalog(&self) -> Vec<String> {
        self.get("/v2/_catalog").await.expect(200).list("repositories")
    }
}

const OCTETS: &str = "application/octet-stream";
