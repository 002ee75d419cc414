//! The page of the images in use, and what other pages show of them.

use std::sync::Arc;

use axum::{http::StatusCode, response::Response};
use futures::future::join_all;
use zot_contract::{RegistryError, UsedImage};
use zot_macros::boxed;
use zot_pages::{PAGE_ENTRIES, UseQuery};
use zot_project_service::ProjectError;
use zot_search::{BrowseQuery, ImageView};

use super::{page, policy_effects::in_time, show::BrowserRequest};
use crate::http::{error::HttpRefusal, in_use};

/// The workloads that the page of an image names.
const IMAGE_WORKLOADS_MAX: u32 = 10;

impl BrowserRequest<'_> {
    #[boxed]
    pub(super) async fn images_in_use(&self) -> Result<Response, HttpRefusal> {
        let text = |name| self.parameters.get(name).trim().to_owned();
        let query = UseQuery {
            image: text("image"),
            vulnerability: text("vulnerability"),
            is_blocked: self.parameters.has("blocked"),
            cursor: text("cursor"),
        };
        let (status, found) = match in_use::search_images(self.call, &query, PAGE_ENTRIES).await {
            Ok(found) => (StatusCode::OK, Ok(found)),
            Err(ProjectError::Invalid(reason)) => (StatusCode::BAD_REQUEST, Err(reason)),
            Err(
                error @ (ProjectError::NotFound(_)
                | ProjectError::Failed(RegistryError::ManifestUnknown { .. })),
            ) => (StatusCode::NOT_FOUND, Err(error.to_string())),
            Err(error) => return Err(error.into()),
        };
        let sources = in_use::list_sources(self.call).await?;
        Ok(page(status, zot_pages::images_in_use(&self.frame(), &query, &found, &sources)))
    }

    /// Limits a search to the images in use, if the parameters ask for that.
    pub(super) async fn with_use_filter(
        &self,
        mut wanted: BrowseQuery,
    ) -> Result<BrowseQuery, HttpRefusal> {
        if self.parameters.has("used") && self.sees_limits() {
            wanted.in_use = Some(Arc::new(in_use::used_digests(self.call, &wanted.within).await?));
        }
        Ok(wanted)
    }

    /// Notes in each image how many workloads use it.
    #[boxed]
    pub(super) async fn count_workloads(&self, images: &mut [ImageView]) {
        if !self.sees_limits() {
            return;
        }
        let mut counting = Vec::new();
        for images in images.chunk_by_mut(|one, other| one.repository == other.repository) {
            counting.push(async move {
                let digests: Vec<_> = images.iter().map(|image| image.digest).collect();
                let found =
                    in_time(in_use::find_used(self.call, &images[0].repository, &digests, 0)).await;
                for image in images {
                    image.workloads = found.as_ref().map(|found| {
                        found
                            .iter()
                            .find(|it| it.digest == image.digest)
                            .map_or(0, |it| it.workloads)
                    });
                }
            });
        }
        join_all(counting).await;
    }

    /// The use of an image, unless it cannot be read in time.
    pub(super) async fn workloads_of(&self, image: &ImageView) -> Option<Vec<UsedImage>> {
        if !self.sees_limits() {
            return Some(Vec::new());
        }
        let name = &image.repository;
        let named_max =
            if in_use::sees_workloads(self.call, name) { IMAGE_WORKLOADS_MAX } else { 0 };
        in_time(in_use::find_used(self.call, name, &[image.digest], named_max)).await
    }
}
