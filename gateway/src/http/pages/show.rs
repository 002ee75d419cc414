//! Renders each page of the web UI.

use std::sync::Arc;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use tokio::time::Instant;
use zot_auth::authz::{ProjectRights, is_auditor};
use zot_contract::RegistryError;
use zot_pages::{AccountPage, ApiKeyView, LoginPage, PageAsset, PageFrame, SessionView};
use zot_search::{
    BrowseResults, ImageView, NameGroups, ReaderIndex, SearchTarget, SearchUnavailable, pasted,
};

use super::{
    brand::show_logo, compression::compressed, frame, page, parameters::PageParameters,
    reader::page_reader, web_ui_directory::WebUiDirectory,
};
use crate::http::{
    auth::user_in_person,
    context::{HandlerContext, PageSettings, SearchExtension},
    error::{HttpRefusal, sessions_unavailable},
    header::{NO_STORE, value},
    response::render::{empty, response},
    route::{PageRoute, RouteError},
    search::SearcherRights,
};

/// Assets have the version of their content in their address. `public` would only let a shared
/// cache bypass a proxy that checks `Authorization`.
const FOR_EVER: HeaderValue = HeaderValue::from_static("max-age=31536000, immutable");

/// The maximum number of images without a tag whose last tag is looked up.
const FORMER_TAGS: usize = 5;

/// Shows a page.
pub(crate) async fn show(
    call: &HandlerContext<'_>,
    route: &PageRoute,
) -> Result<Response, HttpRefusal> {
    let unknown = || HttpRefusal::unroutable(RouteError::Unknown, call.method());
    let (pages, finder) =
        (call.options.pages.as_ref().ok_or_else(unknown)?, call.finder.ok_or_else(unknown)?);
    let visit = BrowserRequest { call, route, pages, finder, parameters: PageParameters::of(call) };
    let response = match route {
        PageRoute::Asset(asset) => Ok(asset_file(*asset)),
        PageRoute::Logo => pages.logo.as_ref().map(show_logo).ok_or_else(unknown),
        PageRoute::File(path) => match &pages.directory {
            Some(directory) => {
                let directory = WebUiDirectory::new(Arc::clone(directory));
                directory.show(path).await.map_err(|error| RegistryError::internal(error).into())
            }
            None => Err(unknown()),
        },
        PageRoute::Home => visit.home().await,
        PageRoute::Explore => visit.explore().await,
        PageRoute::Repository(name) => visit.repository(name).await,
        PageRoute::Image(name, tag) => visit.image(name, tag).await,
        PageRoute::InUse => visit.images_in_use().await,
        PageRoute::Login => Ok(visit.login()),
        PageRoute::Account => visit.account().await,
        PageRoute::Operations => visit.operations().await,
        PageRoute::Projects => visit.of_projects(visit.project_list().await),
        PageRoute::Project(name, section) => visit.of_projects(visit.project(name, *section).await),
        PageRoute::Roles => visit.of_projects(visit.roles().await),
        PageRoute::AuditLog => visit.of_projects(visit.registry_audit_log().await),
    };
    compressed(call.headers(), response?).await
}

fn asset_file(asset: PageAsset) -> Response {
    let mut response = response(StatusCode::OK, asset.content());
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(asset.media_type()));
    response.headers_mut().insert(header::CACHE_CONTROL, FOR_EVER);
    response
}

/// A request for a page.
pub(super) struct BrowserRequest<'a> {
    pub(super) call: &'a HandlerContext<'a>,
    route: &'a PageRoute,
    pub(super) pages: &'a PageSettings,
    pub(super) finder: &'a SearchExtension,
    pub(super) parameters: PageParameters,
}

impl BrowserRequest<'_> {
    pub(super) fn frame(&self) -> PageFrame {
        let (who, is_admin) = (self.call.permit.who, self.call.permit.is_admin());
        let projects = self.call.access.projects();
        let snapshot = projects.current();
        let project = match self.route {
            PageRoute::Repository(name) | PageRoute::Image(name, _) => snapshot.project_of(name),
            _ => None,
        };
        let project = project.map(|(project, _)| project);
        let project = project
            .filter(|project| is_admin || ProjectRights::of(&snapshot, project, who).can_see());
        PageFrame {
            user: who.user().map(str::to_owned),
            is_admin,
            has_projects: projects.is_enabled(),
            project: project.map(|project| project.name().to_owned()),
            is_auditor: is_admin || is_auditor(&snapshot, who),
            are_scanned: self.finder.search.are_scanned(),
            search: self.parameters.get("search").to_owned(),
            ..frame(self.pages, self.call.head, self.call.permit.asked.peer)
        }
    }

    /// Queries the index. If that fails, the result is an error page.
    pub(super) async fn with_index<T: Send + 'static>(
        &self,
        inspect: impl FnOnce(&ReaderIndex<'_>) -> T + Send + 'static,
    ) -> Result<T, Response> {
        self.finder.meet(self.call.permit.who).await;
        let reader = page_reader(self.call, self.route);
        self.finder.search.with_index(reader, inspect).await.map_err(
            |unfinished: SearchUnavailable| {
                let text = format!("Sorry, {unfinished}.");
                page(
                    StatusCode::SERVICE_UNAVAILABLE,
                    zot_pages::trouble(&self.frame(), "Not ready yet", &text),
                )
            },
        )
    }

    async fn home(&self) -> Result<Response, HttpRefusal> {
        Ok(match self.with_index(|index| index.home()).await {
            Ok(view) => {
                let prefix = (view.names.repositories == 0).then(|| self.push_prefix()).flatten();
                page(StatusCode::OK, zot_pages::home(&self.frame(), &view, prefix.as_deref()))
            }
            Err(response) => response,
        })
    }

    async fn explore(&self) -> Result<Response, HttpRefusal> {
        let wanted = self.with_use_filter(self.parameters.wanted()).await?;
        let (asked, reader) = (wanted.clone(), Arc::new(SearcherRights::of(self.call)));
        let untagged = self.finder.search.untagged(reader, &pasted(&wanted.text)).await?;
        let found = self
            .with_index(move |index| {
                let has_names =
                    asked.text.is_empty() && asked.offset == 0 && asked.in_use.is_none();
                let names =
                    if has_names { index.names(&asked.within) } else { NameGroups::default() };
                (index.find(&asked, &untagged), names)
            })
            .await;
        let (mut outcome, names) = match found {
            Ok(found) => found,
            Err(response) => return Ok(response),
        };
        if let Some(target) = outcome.target.filter(|_| self.parameters.has("open")) {
            return Ok(redirected(&match target {
                SearchTarget::Repository(name) => zot_pages::link_of_repository(&name),
                SearchTarget::Image(name, tag) => zot_pages::link_of_image(&name, &tag),
            }));
        }
        if let BrowseResults::Images(images) = &mut outcome.results {
            self.find_former_tags(&mut images.entries).await?;
            self.judge_images(&mut images.entries).await;
            self.count_workloads(&mut images.entries).await;
        }
        let html = zot_pages::explore(&self.frame(), &wanted, &outcome.results, &names);
        Ok(page(StatusCode::OK, html))
    }

    /// Finds out which tags pointed to images that have none any more.
    async fn find_former_tags(&self, images: &mut [ImageView]) -> Result<(), HttpRefusal> {
        let untagged = images.iter_mut().filter(|image| image.tag.is_empty());
        for image in untagged.take(FORMER_TAGS) {
            let past = self.finder.search.past_tags(&image.repository, None).await?;
            image.was = past.into_iter().find(|past| past.digest == image.digest);
        }
        Ok(())
    }

    fn login(&self) -> Response {
        // Only pages of this registry: a link elsewhere could send people to another site after
        // they typed their password.
        let back = Some(self.parameters.get("back")).filter(|back| {
            back.starts_with('/')
                && !back.starts_with("//")
                && !back.contains(|letter: char| letter == '\\' || letter.is_control())
        });
        let (permit, back) = (self.call.permit, back.unwrap_or("/home"));
        let is_list = !back.starts_with("/image/");
        let login = LoginPage {
            has_passwords: self.pages.has_passwords,
            providers: self.pages.providers.clone(),
            admits_guests: permit.access.policy().admits_anonymous()
                && (permit.may_enumerate() || !is_list),
            back: back.to_owned(),
            has_ended: self.parameters.has("ended"),
            needs_https: self.call.access.sessions_need_https(),
        };
        page(StatusCode::OK, zot_pages::login(&self.frame(), &login))
    }

    async fn account(&self) -> Result<Response, HttpRefusal> {
        let user = user_in_person(self.call, "API keys and sessions")?;
        let record = self.finder.accounts.find_since(&user, Instant::now()).await?;
        let time = |unix_ms: Option<u64>| unix_ms.unwrap_or_default().cast_signed();
        let keys = record.iter().flat_map(|record| &record.api_keys).map(|key| ApiKeyView {
            id: key.id.to_string(),
            label: key.label.clone(),
            scopes: key.scopes.clone(),
            created_unix_ms: time(Some(key.created_unix_ms)),
            used_unix_ms: time(key.last_used_unix_ms),
            expires_unix_ms: time(key.expires_unix_ms),
        });
        let open = self
            .call
            .access
            .sessions_of(self.call.permit.asked.headers, &user)
            .await
            .map_err(sessions_unavailable)?;
        let session = |open: zot_auth::sessions::ListedSession| SessionView {
            id: open.id,
            user_agent: open.session.user_agent,
            begun_unix_ms: time(Some(open.session.begun_unix_ms)),
            is_own: open.is_own,
        };
        let account = AccountPage {
            groups: self.call.permit.who.groups.iter().map(ToString::to_string).collect(),
            sessions: open.into_iter().map(session).collect(),
            keys: self.call.access.api_keys().map(|_| keys.collect()),
        };
        Ok(page(StatusCode::OK, zot_pages::account(&self.frame(), &account)))
    }

    pub(super) fn absent(&self, what: &str) -> Response {
        let text = format!("There is no such {what}, or you may not see it.");
        page(StatusCode::NOT_FOUND, zot_pages::trouble(&self.frame(), "Not found", &text))
    }
}

/// Redirects the browser to another page of this registry.
pub(super) fn redirected(path: &str) -> Response {
    let mut response = empty(StatusCode::SEE_OTHER);
    response.headers_mut().insert(header::LOCATION, value(path.to_owned()));
    response.headers_mut().insert(header::CACHE_CONTROL, NO_STORE);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_asset_is_cached_but_never_public() {
        let response = asset_file(PageAsset::Style);
        assert_eq!(response.headers()[header::CACHE_CONTROL], "max-age=31536000, immutable");
    }
}
