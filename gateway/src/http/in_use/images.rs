//! Finds images in use by name, by vulnerability and by the verdict of the pull policies.

use std::{str::FromStr, time::Duration};

use futures::{
    StreamExt as _, TryStreamExt as _,
    future::ready,
    stream::{self, BoxStream},
};
use tokio::time::Instant;
use zot_admin::CheckedRule;
use zot_auth::authz::RepositoryAction;
use zot_cluster::{GrantedActions, GrantedRights};
use zot_contract::{
    BoxError, CallContext, ListPage, NAMED_WORKLOADS_MAX, PageRequest, RegistryError, Result,
    UsedImage, list_pages,
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_pages::{UseQuery, UsedImageList, UsedImageView};
use zot_project_service::ProjectError;
use zot_search::{UsedDigests, VulnerabilityLookup};

use crate::{
    http::context::HandlerContext, internal_context::internal_for, pull_rules::RuledRepository,
};

const REPOSITORIES_AT_A_TIME: usize = 16;
/// The repositories that are listed at a time. A result page may need few, and each costs a read.
const LISTED_REPOSITORIES: usize = 64;

/// After this time, a result page ends even if it is short.
const PAGE_DURATION_MAX: Duration = Duration::from_secs(10);

type RepositoryStream<'a> = BoxStream<'a, Result<RepositoryName>>;

/// A repository, or an image in it.
struct WantedName(RepositoryName, Option<ManifestReference>);

/// The conditions of a [`UseQuery`].
struct UseFilter<'a> {
    call: &'a HandlerContext<'a>,
    reference: Option<ManifestReference>,
    vulnerability: Option<VulnerabilityLookup>,
    is_blocked: bool,
    /// The repository and the digest at which the result page begins.
    from: Option<(RepositoryName, &'a str)>,
}

impl FromStr for WantedName {
    type Err = BoxError;

    fn from_str(text: &str) -> std::result::Result<Self, BoxError> {
        let name = text.split([':', '@']).next().unwrap_or_default().parse()?;
        let reference = text.split_once('@').or_else(|| text.split_once(':'));
        Ok(Self(name, reference.map(|(_, reference)| reference.parse()).transpose()?))
    }
}

/// Whether the client may see the names of the workloads and sources that use a repository.
pub(crate) fn sees_workloads(call: &HandlerContext<'_>, name: &RepositoryName) -> bool {
    call.permit.may(RepositoryAction::ViewWorkloads, name, None) || call.permit.is_admin()
}

/// Those of some manifests that are in use, or all. The caller has checked the permissions.
#[boxed]
pub(crate) async fn find_used(
    call: &HandlerContext<'_>,
    name: &RepositoryName,
    digests: &[Digest],
    named_max: u32,
) -> Result<Vec<UsedImage>> {
    match call.registry.find_used_images(&reading(call, name), name, digests, named_max).await {
        Err(RegistryError::NameUnknown { .. } | RegistryError::OlderMember { .. }) => {
            Ok(Vec::new())
        }
        found => found,
    }
}

/// All manifests in use that the client may read, in repositories that begin with `prefix`.
#[boxed]
pub(crate) async fn used_digests(call: &HandlerContext<'_>, prefix: &str) -> Result<UsedDigests> {
    let names = used_repositories(call, None);
    let names = names.try_filter(|name| ready(name.as_str().starts_with(prefix)));
    let found = names.map_ok(|name| async move {
        let used = find_used(call, &name, &[], 0).await?;
        Ok((name, used.into_iter().map(|image| image.digest).collect()))
    });
    found.try_buffer_unordered(REPOSITORIES_AT_A_TIME).try_collect().await
}

/// Returns a result page of at most `limit` images, by repository and digest.
#[boxed]
pub(crate) async fn search_images(
    call: &HandlerContext<'_>,
    query: &UseQuery,
    limit: usize,
) -> std::result::Result<UsedImageList, ProjectError> {
    let invalid = ProjectError::Invalid;
    let from =
        match query.cursor.as_str() {
            "" => None,
            cursor => Some(parse_cursor(cursor).ok_or_else(|| {
                invalid("`cursor` must be the `next` of a result page".to_owned())
            })?),
        };
    let first = from.as_ref().map(|(name, _)| name);
    let vulnerability = match query.vulnerability.as_str() {
        "" => None,
        id => {
            Some(VulnerabilityLookup::new(call.finder.map(|it| &it.search), id).map_err(invalid)?)
        }
    };
    let (names, reference) = if query.image.is_empty() {
        (used_repositories(call, first.cloned()), None)
    } else {
        let WantedName(name, reference) = query.image.parse().map_err(|error| {
            invalid(format!(
                "expected an image such as `team/app:v1`, without the registry: {error}"
            ))
        })?;
        // A misspelt name must not look like an unused image.
        if !call.permit.may_read(&name) || !exists(call, &name).await? {
            let reason = format!("repository `{name}` does not exist, or you may not read it");
            return Err(ProjectError::NotFound(reason));
        }
        let unless_passed = first.is_none_or(|first| name >= *first).then_some(Ok(name));
        (stream::iter(unless_passed).boxed(), reference)
    };
    let filter = UseFilter { call, reference, vulnerability, is_blocked: query.is_blocked, from };
    let mut page = filter.fill_page(names, limit).await?;
    let mut naming = Vec::new();
    for images in page.images.chunk_by_mut(|one, other| one.repository == other.repository) {
        naming.push(name_workloads(call, images));
    }
    stream::iter(naming).buffer_unordered(REPOSITORIES_AT_A_TIME).try_collect::<()>().await?;
    Ok(page)
}

fn parse_cursor(cursor: &str) -> Option<(RepositoryName, &str)> {
    let (name, digest) = cursor.split_once('@')?;
    Some((name.parse().ok()?, digest))
}

impl UseFilter<'_> {
    async fn fill_page(&self, names: RepositoryStream<'_>, limit: usize) -> Result<UsedImageList> {
        let (mut page, mut workloads) = (UsedImageList::default(), 0);
        let (deadline, mut has_advanced) = (Instant::now() + PAGE_DURATION_MAX, false);
        let mut found = names.map_ok(|name| self.judge(name)).try_buffered(REPOSITORIES_AT_A_TIME);
        while let Some(images) = found.try_next().await? {
            let is_late = has_advanced && Instant::now() > deadline;
            for (image, is_wanted) in images {
                let mut is_full = false;
                if is_wanted == Some(true) {
                    workloads += image.used.workloads;
                    is_full = page.images.len() == limit
                        || !page.images.is_empty() && workloads > u64::from(NAMED_WORKLOADS_MAX);
                }
                if is_full || is_late {
                    page.next = Some(format!("{}@{}", image.repository, image.used.digest));
                    return Ok(page);
                }
                has_advanced = true;
                page.unscanned += u64::from(is_wanted.is_none());
                page.images.extend((is_wanted == Some(true)).then_some(image));
            }
        }
        Ok(page)
    }

    /// A repository's images in use, each with whether it meets the conditions, if that is known.
    #[boxed]
    async fn judge(&self, name: RepositoryName) -> Result<Vec<(UsedImageView, Option<bool>)>> {
        let call = self.call;
        let digest = match &self.reference {
            Some(reference) => Some(resolve(call, &name, reference).await?),
            None => None,
        };
        let mut images = find_used(call, &name, digest.as_slice(), 0).await?;
        if let Some((_, first)) = self.from.as_ref().filter(|(first, _)| *first == name) {
            images.retain(|it| it.digest.to_string().as_str() >= *first);
        }
        images.sort_by_cached_key(|image| image.digest.to_string());
        let mut judged = Vec::new();
        for used in images {
            let mut is_wanted = match &self.vulnerability {
                Some(lookup) => {
                    let is_affected = lookup.affects(&name, used.digest).await?;
                    is_affected.filter(|is_affected| *is_affected || !used.has_unknown_digest)
                }
                None => Some(true),
            };
            let mut refusal = None;
            if self.is_blocked && is_wanted != Some(false) {
                refusal = find_refusal(call, &name, used.digest).await?;
                is_wanted = if refusal.is_some() { is_wanted } else { Some(false) };
            }
            judged.push((UsedImageView { repository: name.clone(), used, refusal }, is_wanted));
        }
        Ok(judged)
    }
}

async fn exists(call: &HandlerContext<'_>, name: &RepositoryName) -> Result<bool> {
    let first = PageRequest::first(1);
    match call.registry.list_images(&reading(call, name), name, &first).await {
        Err(RegistryError::NameUnknown { .. }) => Ok(false),
        listed => listed.map(|_| true),
    }
}

async fn resolve(
    call: &HandlerContext<'_>,
    name: &RepositoryName,
    reference: &ManifestReference,
) -> Result<Digest> {
    Ok(match reference {
        ManifestReference::Digest(digest) => *digest,
        tag => call.registry.stat_manifest(&reading(call, name), name, tag).await?.digest,
    })
}

/// A rule that refuses any platform of an image. An enforced one comes before a dry run.
#[boxed]
async fn find_refusal(
    call: &HandlerContext<'_>,
    name: &RepositoryName,
    digest: Digest,
) -> Result<Option<CheckedRule>> {
    let mut checked = Vec::new();
    for layer in call.access.policy().pull_policies(name.as_str()) {
        let (registry, signatures, cx) = (&**call.registry, call.signatures, &reading(call, name));
        let ruled = RuledRepository { registry, cx, name, rules: &layer.rules, signatures };
        for image in ruled.images(digest).await? {
            checked.extend(ruled.check(&image).await?);
        }
    }
    Ok(checked.into_iter().filter(|rule| rule.refused).min_by_key(|rule| rule.dry_run))
}

/// Adds the workloads to images of one repository, if the client may see them.
#[boxed]
async fn name_workloads(call: &HandlerContext<'_>, images: &mut [UsedImageView]) -> Result<()> {
    let Some(first) = images.first().filter(|it| sees_workloads(call, &it.repository)) else {
        return Ok(());
    };
    let digests: Vec<Digest> = images.iter().map(|image| image.used.digest).collect();
    let found = find_used(call, &first.repository, &digests, NAMED_WORKLOADS_MAX).await?;
    for used in found {
        if let Some(image) = images.iter_mut().find(|image| image.used.digest == used.digest) {
            image.used = used;
        }
    }
    Ok(())
}

/// The repositories in use that the client may read, by name. They begin with `first`.
fn used_repositories<'a>(
    call: &'a HandlerContext<'_>,
    first: Option<RepositoryName>,
) -> RepositoryStream<'a> {
    if !call.permit.may_enumerate() {
        return stream::empty().boxed();
    }
    let after = first.as_ref().map(|name| name.as_str().into());
    let request = PageRequest { after, ..PageRequest::first(LISTED_REPOSITORIES) };
    let pages = list_pages(request, move |page| async move {
        let cx = internal_for(call.claims.map(AsRef::as_ref), || GrantedRights::Catalog);
        match call.registry.list_used_repositories(&cx, &page).await {
            Err(RegistryError::OlderMember { .. }) => {
                Ok(ListPage { entries: Vec::new(), more: false })
            }
            listed => listed,
        }
    });
    let later = pages.map_ok(|names| stream::iter(names).map(Ok)).try_flatten();
    let all = stream::iter(first.map(Ok)).chain(later);
    all.try_filter(move |name| ready(call.permit.may_read(name))).boxed()
}

fn reading(call: &HandlerContext<'_>, name: &RepositoryName) -> CallContext {
    internal_for(call.claims.map(AsRef::as_ref), || GrantedRights::Repository {
        name: name.to_string(),
        acts: GrantedActions { read: true, ..GrantedActions::default() },
        from: None,
    })
}
