//! Lists the bucket. For background work only: each thousand names cost a request.
//!
//! A result page may be short, or empty, in the middle of a listing. Only `IsTruncated` tells the
//! end.

use std::ops::ControlFlow;

use aws_sdk_s3::types::Object;
use zot_bucket::{
    BucketListEntry, IncompleteListing, ListingProgress, MultipartUpload, MultipartsPage,
};
use zot_ports::{Error, Result};

use super::{S3Bucket, failure::failed};

/// The number of keys in a full page.
const PAGE_KEYS: usize = 1000;

impl S3Bucket {
    /// Passes the objects after the key `after` to `take`, page by page, until that breaks or the
    /// listing ends. `page_keys` limits the size of pages.
    async fn list_objects(
        &self,
        prefix: &str,
        after: Option<&str>,
        page_keys: Option<i32>,
        mut take: impl FnMut(Vec<BucketListEntry<String>>) -> ControlFlow<()> + Send,
    ) -> Result<()> {
        let act = || format!("list objects {prefix}*");
        let incomplete = |error: IncompleteListing| Error::remote(act(), error);
        let (mut after, mut token) = (after.map(str::to_owned), None);
        let mut progress = ListingProgress::default();
        loop {
            let request = self.client.list_objects_v2().bucket(&self.name).prefix(prefix);
            let request = request
                .set_max_keys(page_keys)
                .set_start_after(after)
                .set_continuation_token(token);
            let response = request.send().await.map_err(|error| failed(act(), error))?;
            let page: Option<Vec<_>> =
                response.contents.unwrap_or_default().into_iter().map(listed).collect();
            let page = page.ok_or(IncompleteListing::UnnamedEntry).map_err(incomplete)?;
            let entries = page.len();
            token = response.next_continuation_token.filter(|token| !token.is_empty());
            // Some servers give no token, and some leave out `IsTruncated`.
            after = page.last().filter(|_| token.is_none()).map(|last| last.what.clone());
            let is_truncated =
                response.is_truncated.unwrap_or(token.is_some() || entries >= PAGE_KEYS);
            if take(page).is_break() || !is_truncated {
                return Ok(());
            }
            let next = token.as_ref().or(after.as_ref()).ok_or(IncompleteListing::NoToken);
            next.and_then(|next| progress.advance(entries, next)).map_err(incomplete)?;
        }
    }

    pub(super) async fn visit_objects(
        &self,
        prefix: &str,
        visit: &mut (dyn FnMut(BucketListEntry<String>) + Send),
    ) -> Result<()> {
        let take = |page: Vec<_>| {
            page.into_iter().for_each(&mut *visit);
            ControlFlow::Continue(())
        };
        self.list_objects(prefix, None, None, take).await
    }

    pub(super) async fn objects_page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<BucketListEntry<String>>> {
        let mut found = Vec::new();
        let take = |page| {
            found.extend(page);
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        self.list_objects(prefix, after, (limit == 1).then_some(1), take).await?;
        found.truncate(limit);
        Ok(found)
    }

    /// Returns the next result page of multipart uploads that has entries, or the end.
    pub(super) async fn uploads_page(
        &self,
        prefix: &str,
        mut after: Option<MultipartUpload>,
    ) -> Result<MultipartsPage> {
        let act = || format!("list multipart uploads {prefix}*");
        let incomplete = |error: IncompleteListing| Error::remote(act(), error);
        let token = |marker: &MultipartUpload| format!("{}\n{}", marker.key, marker.id);
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let mut progress = ListingProgress::default();
        if let Some(after) = &after {
            progress.advance(0, &token(after)).map_err(incomplete)?;
        }
        loop {
            let (key, id) = after.map(|after| (after.key, after.id)).unzip();
            let request = self.client.list_multipart_uploads().bucket(&self.name).prefix(prefix);
            let response = request.set_key_marker(key).set_upload_id_marker(given(id)).send().await;
            let response = response.map_err(|error| failed(act(), error))?;
            let listed: Option<Vec<_>> =
                response.uploads.unwrap_or_default().into_iter().map(listed_upload).collect();
            let listed = listed.ok_or(IncompleteListing::UnnamedEntry).map_err(incomplete)?;
            if response.is_truncated != Some(true) {
                return Ok(MultipartsPage { listed, next: None });
            }
            let id = response.next_upload_id_marker.unwrap_or_default();
            let next = given(response.next_key_marker).map(|key| MultipartUpload { key, id });
            let next = next.or_else(|| listed.last().map(|last| last.what.clone()));
            let next = next.ok_or(IncompleteListing::NoToken).map_err(incomplete)?;
            progress.advance(listed.len(), &token(&next)).map_err(incomplete)?;
            if !listed.is_empty() {
                return Ok(MultipartsPage { listed, next: Some(next) });
            }
            after = Some(next);
        }
    }
}

fn listed(object: Object) -> Option<BucketListEntry<String>> {
    let since = object.last_modified.and_then(|time| time.try_into().ok());
    let size = object.size.and_then(|size| size.try_into().ok()).unwrap_or_default();
    object.key.map(|what| BucketListEntry { what, since, size })
}

fn listed_upload(
    upload: aws_sdk_s3::types::MultipartUpload,
) -> Option<BucketListEntry<MultipartUpload>> {
    let since = upload.initiated.and_then(|time| time.try_into().ok());
    let what = MultipartUpload { key: upload.key?, id: upload.upload_id? };
    Some(BucketListEntry { what, since, size: 0 })
}
