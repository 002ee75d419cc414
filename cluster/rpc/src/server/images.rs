//! The server for image descriptions.

use tonic::{Request, Response};
use zot_proto::{
    convert::{parse, required},
    v1::{self, image_service_server::ImageService},
};

use super::GrpcRegistry;
use crate::status::{RpcResult, refusal};

#[tonic::async_trait]
impl ImageService for GrpcRegistry {
    async fn list_images(
        &self,
        request: Request<v1::ListImagesRequest>,
    ) -> RpcResult<v1::ImagePage> {
        let asked = request.into_inner();
        let repository = parse("repository", &asked.repository)?;
        let (cx, page) = (required("context", asked.context)?, required("page", asked.page)?);
        let page = self
            .registry
            .list_images(&cx, &repository, &page)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(page.into()))
    }

    async fn list_past_tags(
        &self,
        request: Request<v1::ListPastTagsRequest>,
    ) -> RpcResult<v1::PastTags> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let tag = asked.tag.map(|tag| parse("tag", &tag)).transpose()?;
        let past = self
            .registry
            .list_past_tags(&cx, &repository, tag.as_ref())
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::PastTags { tags: past.into_iter().map(Into::into).collect() }))
    }

    async fn find_scans(
        &self,
        request: Request<v1::FindScansRequest>,
    ) -> RpcResult<v1::FoundScans> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let digests = asked
            .digests
            .iter()
            .map(|digest| parse("digest", digest))
            .collect::<Result<Vec<_>, _>>()?;
        let scans = self
            .registry
            .find_scans(&cx, &repository, &digests, asked.whole)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::FoundScans {
            scans: scans.into_iter().map(|findings| v1::FoundScan { findings }).collect(),
        }))
    }

    async fn describe_images(
        &self,
        request: Request<v1::DescribeImagesRequest>,
    ) -> RpcResult<v1::DescribeImagesResponse> {
        let asked = request.into_inner();
        let (cx, repository) =
            (required("context", asked.context)?, parse("repository", &asked.repository)?);
        let digests = asked
            .digests
            .iter()
            .map(|digest| parse("digest", digest))
            .collect::<Result<Vec<_>, _>>()?;
        let images = self
            .registry
            .describe_images(&cx, &repository, &digests)
            .await
            .map_err(|error| refusal(&error))?;
        let descriptions = images
            .into_iter()
            .map(|image| v1::ImageDescription { image: image.map(Into::into) })
            .collect();
        Ok(Response::new(v1::DescribeImagesResponse { descriptions }))
    }
}
