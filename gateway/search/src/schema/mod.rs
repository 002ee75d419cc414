//! zot's GraphQL schema over the index. Names, orders of arguments and error texts are zot's,
//! because its clients compare them.

mod budget;
mod cost;
mod difference;
mod execution;
mod input;
mod lists;
mod output;
mod queries;
mod time;
mod vulnerabilities;

use std::sync::Arc;

use async_graphql::{Context, EmptyMutation, EmptySubscription};
use bytes::Bytes;
use tokio::sync::Semaphore;

pub(crate) use self::budget::{QueryLimits, QueryMemory};
use self::{
    budget::{QueryBudget, QueryStopped},
    execution::{ResponseMeter, spawned},
    input::InvalidArgument,
    queries::Root,
    vulnerabilities::DISABLED,
};
use crate::{
    ImageSearch, SearchUnavailable,
    find::{IndexedImage, InvalidPage, ReaderRights, UntaggedImages, may_see},
    index::SearchIndex,
};

/// The deepest nesting of a query. Those of zot's clients have 6 levels, and a request for the
/// whole schema has 15.
const DEPTH_MAX: usize = 20;

/// The configs that one query reads at a time.
const CONFIGS_AT_A_TIME: usize = 8;

pub(crate) type Schema = async_graphql::Schema<Root, EmptyMutation, EmptySubscription>;

pub(crate) fn schema() -> Schema {
    Schema::build(Root, EmptyMutation, EmptySubscription)
        .limit_depth(DEPTH_MAX)
        .extension(ResponseMeter)
        .finish()
}

/// A query as a client sends it.
#[derive(Debug, Clone, Default, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GraphqlQuery {
    /// The document.
    #[serde(default)]
    pub query: String,
    /// The operation to execute, if the document has several.
    #[serde(default)]
    pub operation_name: Option<String>,
    /// The values of the document's variables.
    #[serde(default)]
    pub variables: serde_json::Value,
}

/// The response to a query.
#[derive(Debug)]
pub struct GraphqlResponse {
    /// Whether the query was executed.
    pub outcome: GraphqlOutcome,
    /// The response body.
    pub json: Bytes,
}

/// How a query ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GraphqlOutcome {
    /// It was executed, although some fields may have failed.
    Executed,
    /// It is invalid, or exceeds a limit.
    Invalid,
    /// The registry is too busy for it at the moment.
    Unavailable,
}

/// The data of a request that is being executed.
struct GraphqlContext {
    search: Arc<ImageSearch>,
    reader: Arc<dyn ReaderRights>,
    budget: Arc<QueryBudget>,
    /// Limits the configs that the query reads at a time.
    config_reads: Arc<Semaphore>,
}

/// Why a search fails, in zot's words where it fails there too.
#[derive(Debug, thiserror::Error)]
enum SearchQueryError {
    #[error(transparent)]
    Argument(#[from] InvalidArgument),
    #[error(transparent)]
    Page(#[from] InvalidPage),
    #[error(transparent)]
    Unfinished(#[from] SearchUnavailable),
    #[error(transparent)]
    Stopped(#[from] QueryStopped),
    #[error("invalid search query")]
    Query,
    #[error(
        "failed to parse search text, invalid format invalid image reference format, use [repo:tag] or [repo@digest]"
    )]
    RepositoryAndTag,
    #[error("no reference provided")]
    Reference,
    #[error("repo metadata not found for given repo name")]
    Repository,
    #[error("repository not found")]
    RepositoryOfImage,
    #[error("can't find image: {0}")]
    Image(String),
    #[error("bad digest string from request '{0}' invalid checksum digest format")]
    Digest(String),
    #[error("{DISABLED}")]
    Vulnerabilities,
    /// zot's command line tries again after the first words.
    #[error("cve-db is not present, or this image has not been scanned yet: try again in a moment")]
    Unscanned,
    #[error("{0}")]
    Scan(String),
    #[error("{role} image {image}: {what} can't be empty string")]
    Side { role: &'static str, image: String, what: &'static str },
    #[error("input is not specific enough: platform or specific manifest digest needed")]
    Unspecific,
    #[error("no image of this repository has only layers of the minuend: name the subtrahend")]
    Base,
}

type Result<T, E = async_graphql::Error> = std::result::Result<T, E>;

impl GraphqlContext {
    fn new(
        search: Arc<ImageSearch>,
        reader: Arc<dyn ReaderRights>,
        budget: Arc<QueryBudget>,
    ) -> Self {
        Self { search, reader, budget, config_reads: Arc::new(Semaphore::new(CONFIGS_AT_A_TIME)) }
    }

    fn budget<'c>(context: &Context<'c>) -> Result<&'c QueryBudget> {
        Ok(&context.data::<Self>()?.budget)
    }

    /// Searches in the index. Resolvers run on blocking threads, so this may take a while.
    async fn find<T>(
        context: &Context<'_>,
        search: impl FnOnce(&SearchIndex, &dyn ReaderRights) -> Result<T, SearchQueryError> + Send,
    ) -> Result<T> {
        let Self { search: searched, reader, .. } = context.data::<Self>()?;
        searched.complete().await?;
        Ok(search(&searched.index.read(), &**reader)?)
    }

    /// Finds the images without a tag that have a digest.
    async fn untagged(context: &Context<'_>, text: &str) -> Result<UntaggedImages> {
        let Self { search, reader, .. } = context.data::<Self>()?;
        let (search, reader, text) = (Arc::clone(search), Arc::clone(reader), text.to_owned());
        spawned(async move { Ok(search.untagged(reader, &text).await?) }).await
    }

    /// Searches for vulnerabilities, if images are scanned.
    async fn find_scanned<T>(
        context: &Context<'_>,
        search: impl FnOnce(&SearchIndex, &dyn ReaderRights) -> Result<T, SearchQueryError> + Send,
    ) -> Result<T> {
        if !context.data::<Self>()?.search.are_scanned() {
            return Err(SearchQueryError::Vulnerabilities.into());
        }
        Self::find(context, search).await
    }
}

/// Finds an image by `repository:tag`. It is `None` if the reader may not see repositories of this
/// name, whether or not there is one.
fn found_image<'i>(
    index: &'i SearchIndex,
    reader: &dyn ReaderRights,
    image: &str,
) -> Result<Option<IndexedImage<'i>>, SearchQueryError> {
    let (name, tag) = image
        .rsplit_once(':')
        .filter(|(name, tag)| !name.is_empty() && !tag.is_empty())
        .ok_or(SearchQueryError::Reference)?;
    if !may_see(reader, name) {
        return Ok(None);
    }
    if !index.repositories.contains_key(name) {
        return Err(SearchQueryError::Repository);
    }
    index
        .visible_image(reader, name, tag)
        .map(Some)
        .ok_or_else(|| SearchQueryError::Image(image.to_owned()))
}

#[cfg(test)]
mod tests;
