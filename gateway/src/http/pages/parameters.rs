//! The query parameters of the web UI.

use url::form_urlencoded;
use zot_pages::PAGE_ENTRIES;
use zot_search::{BrowseOrder, BrowseQuery, TagGroup};

use crate::http::context::HandlerContext;

/// The longest text of a search, in characters.
const TEXT_MAX: usize = 256;

/// The parameters of a page.
pub(super) struct PageParameters(Vec<(String, String)>);

impl PageParameters {
    pub(super) fn of(call: &HandlerContext<'_>) -> Self {
        let query = call.head.uri.query().unwrap_or_default();
        Self(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    /// The first value of a parameter; empty if there is none.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(found, _)| found == name).map_or("", |(_, value)| value)
    }

    /// All values of a parameter.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(found, _)| found == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// The search that the parameters describe.
    pub(super) fn wanted(&self) -> BrowseQuery {
        BrowseQuery {
            text: self.get("search").chars().take(TEXT_MAX).collect(),
            within: self.get("in").trim_matches('/').to_owned(),
            os: self.get("os").to_owned(),
            arch: self.get("arch").to_owned(),
            is_signed: self.has("signed"),
            in_use: None,
            group: match self.get("show") {
                "releases" => TagGroup::Releases,
                "builds" => TagGroup::Builds,
                _ => TagGroup::All,
            },
            sorting: match self.get("sort") {
                "name" => BrowseOrder::Name,
                "updated" => BrowseOrder::Updated,
                "pulls" => BrowseOrder::Pulls,
                "stars" => BrowseOrder::Stars,
                _ => BrowseOrder::Relevance,
            },
            offset: self.get("from").parse().unwrap_or_default(),
            limit: PAGE_ENTRIES,
        }
    }
}
