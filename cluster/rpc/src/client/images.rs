//! The client for image descriptions.

use bytes::Bytes;
use zot_contract::{
    CallContext, DescribedImage, Images, ListPage, PageRequest, PastTag, Result, TaggedImage,
};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_proto::v1;

use super::RemoteRegistry;

#[boxed]
impl Images for RemoteRegistry {
    async fn list_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        let message = v1::ListImagesRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            page: Some(page.into()),
        };
        Ok(self
            .await_response(self.images().list_images(self.request(message)))
            .await?
            .try_into()?)
    }

    async fn list_past_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        let tag = tag.map(Tag::to_string);
        let message = v1::ListPastTagsRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            tag,
        };
        let past =
            self.await_response(self.images().list_past_tags(self.request(message))).await?.tags;
        Ok(past.into_iter().map(PastTag::try_from).collect::<std::result::Result<_, _>>()?)
    }

    async fn find_scans(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        let digests = digests.iter().map(Digest::to_string).collect();
        let message = v1::FindScansRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            digests,
            whole,
        };
        Ok(self
            .await_response(self.images().find_scans(self.request(message)))
            .await?
            .scans
            .into_iter()
            .map(|scan| scan.findings)
            .collect())
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        let digests = digests.iter().map(Digest::to_string).collect();
        let message = v1::DescribeImagesRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            digests,
        };
        let described = self
            .await_response(self.images().describe_images(self.request(message)))
            .await?
            .descriptions;
        let images = described
            .into_iter()
            .map(|description| description.image.map(DescribedImage::try_from).transpose());
        Ok(images.collect::<std::result::Result<_, _>>()?)
    }
}
