//! Finds repositories that a route of `storage.subPaths` hides: they are in the default store, and
//! requests for their names go to another one.

use zot_config::Config;
use zot_contract::{CallContext, Catalog as _, PageRequest};

use super::RoutedRegistry;

/// The most repositories that one warning names.
const NAMED_MAX: usize = 5;

impl RoutedRegistry {
    /// Logs a warning for each route that hides repositories.
    pub(crate) async fn warn_of_hidden(&self, config: &Config) {
        let default = config.storage.default.location();
        for (route, _) in config.storage.sub_paths.iter().filter(|(_, it)| it.location() != default)
        {
            let prefix = format!("{}/", route.trim_start_matches('/'));
            let request = PageRequest::after(prefix.as_str(), NAMED_MAX);
            // A store that fails reports that with the first request of a client.
            let Ok(page) = self.default.list_repositories(&CallContext::internal(), &request).await
            else {
                return;
            };
            let names = page.entries.iter().map(|name| name.as_str());
            let hidden: Vec<&str> = names.filter(|name| name.starts_with(&prefix)).collect();
            if !hidden.is_empty() {
                tracing::warn!(
                    route,
                    "the route `{route}` of `storage.subPaths` hides repositories of the default store, such as {}. They are not deleted: to move \
                     them, run `zot export` without the route and `zot import` with it",
                    hidden.join(", ")
                );
            }
        }
    }
}
