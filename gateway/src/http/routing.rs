//! Finds the route of a request, including the routes that only the configuration enables.

use axum::http::{Method, request::Parts};

use super::{
    Gateway, api, home,
    route::{ExtensionEndpoint, PageRoute, Route, RouteError},
};

impl Gateway {
    pub(super) fn route(&self, head: &Parts) -> Result<Route, RouteError> {
        let path = head.uri.path();
        // Distribution's deployments probe `/` for liveness too, so it must not wait for the start.
        if path == "/" && self.options.load().imitates_distribution && !home::is_wanted(head) {
            return Ok(Route::Live);
        }
        if let Some(page) = self.page(head) {
            return Ok(Route::Page(page));
        }
        if home::is_wanted(head) {
            return Ok(Route::Home);
        }
        let extension = ExtensionEndpoint::at(path)
            .filter(|_| self.opened.get().is_some_and(|opened| opened.finder.is_some()));
        match extension {
            _ if self.records.meter.as_ref().is_some_and(|meter| meter.serves(path)) => {
                Ok(Route::Metrics)
            }
            Some(extension) => Ok(Route::Extension(extension)),
            None => match self.opened.get().and_then(|opened| opened.signatures.as_ref()?.at(path))
            {
                Some(tool) => Ok(Route::TrustedKeys(tool)),
                None => api::route(path).map_or_else(|| Route::parse(path), Ok),
            },
        }
    }

    /// The web UI page that a request is for, if the web UI is enabled.
    pub(super) fn page(&self, head: &Parts) -> Option<PageRoute> {
        let options = self.options.load();
        let is_read = matches!(head.method, Method::GET | Method::HEAD);
        let pages = options.pages.as_ref().filter(|_| is_read)?;
        let path = head.uri.path();
        match &pages.directory {
            Some(_) => {
                let is_other = self.records.meter.as_ref().is_some_and(|meter| meter.serves(path))
                    || ExtensionEndpoint::at(path).is_some();
                // Names of repositories have escaped slashes there.
                let is_unknown =
                    matches!(Route::parse(path), Err(RouteError::Unknown | RouteError::Escape(_)));
                // podman looks for images at `/v1/search` first, and takes whatever comes with a
                // 200 for the result.
                let is_api = path.starts_with("/v1/") || path.starts_with("/v2");
                let is_file = !is_other && !is_api && is_unknown && api::route(path).is_none();
                is_file.then(|| PageRoute::File(path.to_owned()))
            }
            None => PageRoute::at(path),
        }
    }
}
