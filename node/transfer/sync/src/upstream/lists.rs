//! Lists from an upstream: its repositories, and the tags of one of them (distribution-spec,
//! "Listing Tags").

use std::time::Duration;

use http::{HeaderMap, header::LINK};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::time::timeout_at;
use zot_oci::{RepositoryName, Tag};

use super::{
    CacheChain, UpstreamDeadlines, UpstreamRegistry, UpstreamRepository,
    client::read_body,
    request::{UpstreamRequest, UpstreamRequestKind},
};
use crate::failure::UpstreamFailure;

/// How many entries are asked for at a time. Registries may send fewer, or all.
const ENTRIES: usize = 1000;
/// How long a result page may take that a client waits for. The next client gets a late list.
const PAGE_PATIENCE: Duration = Duration::from_secs(30);
/// The most result pages that are read of one list.
pub(super) const PAGES_MAX: usize = 1000;
/// The longest page, in bytes.
pub(super) const PAGE_BYTES_MAX: usize = 32 << 20;

/// The most bytes of all result pages of a list, which are in memory together.
const LIST_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 128 << 20 };

/// A result page of a list.
#[derive(Deserialize)]
pub(super) struct UpstreamListPage {
    /// Tools in Go write `null` for an empty list.
    #[serde(default, alias = "repositories", alias = "tags")]
    pub(super) entries: Option<Vec<String>>,
}

impl UpstreamRegistry {
    /// Returns the names of all repositories. Registries on the internet mostly refuse that.
    pub(crate) async fn repositories(
        &self,
        trail: &CacheChain,
    ) -> Result<Vec<RepositoryName>, UpstreamFailure> {
        let names = self.list(UpstreamRequestKind::Repositories, "", "_catalog", trail).await?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }

    pub(super) async fn list(
        &self,
        kind: UpstreamRequestKind,
        repository: &str,
        path: &str,
        trail: &CacheChain,
    ) -> Result<Vec<String>, UpstreamFailure> {
        let (mut all, mut query) = (Vec::<String>::new(), format!("n={ENTRIES}"));
        let mut left = LIST_BYTES_MAX;
        for number in 0..PAGES_MAX {
            let patience = if trail.is_for_copies() || trail.is_of_sites() {
                UpstreamDeadlines::scheduled()
            } else {
                UpstreamDeadlines::new(PAGE_PATIENCE, false)
            };
            let question = UpstreamRequest {
                kind,
                repository,
                what: if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") },
                from: 0,
                patience,
                trail,
            };
            let response = match self.request(&question).await {
                // Distribution refuses an `n` above its `catalog.maxentries`.
                Err(UpstreamFailure::Absent)
                    if kind == UpstreamRequestKind::Repositories && number == 0 =>
                {
                    query.clear();
                    continue;
                }
                response => response?.0,
            };
            let next = next_page(response.headers());
            let read =
                timeout_at(trail.deadline(patience), read_body(response, PAGE_BYTES_MAX.min(left)))
                    .await;
            let read = read.map_err(UpstreamFailure::unavailable)??;
            left -= read.len();
            let page: UpstreamListPage =
                serde_json::from_slice(&read).map_err(UpstreamFailure::unavailable)?;
            let entries = page.entries.unwrap_or_default();
            let last = entries.last().cloned();
            // Registries that ignore the query send the same page again.
            if last.is_some() && last.as_ref() == all.last() {
                return Ok(all);
            }
            let is_full = entries.len() >= ENTRIES;
            all.extend(entries);
            query = match (next, last) {
                // A result page may be empty because the registry shows nothing of it to this user.
                (Some(next), _) if next != query => next,
                (None, Some(last)) if is_full => {
                    format!("n={ENTRIES}&last={}", utf8_percent_encode(&last, NON_ALPHANUMERIC))
                }
                _ => return Ok(all),
            };
        }
        Err(too_many_pages())
    }
}

impl UpstreamRepository {
    /// Returns all tags of the repository.
    pub(crate) async fn tags(&self) -> Result<Vec<Tag>, UpstreamFailure> {
        let tags = self
            .upstream
            .list(UpstreamRequestKind::Tags, self.name.as_str(), "tags/list", &self.trail)
            .await?;
        Ok(tags.iter().filter_map(|tag| tag.parse().ok()).collect())
    }
}

/// The error for a list that has not ended after [`PAGES_MAX`] result pages.
pub(super) fn too_many_pages() -> UpstreamFailure {
    UpstreamFailure::unavailable(format!("the list has more than {PAGES_MAX} result pages"))
}

/// Returns the query of the next result page: `</v2/…?QUERY>; rel="next"` (RFC 8288). There may be
/// other links, in the same header or in others.
pub(super) fn next_page(headers: &HeaderMap) -> Option<String> {
    let links = headers.get_all(LINK).iter().filter_map(|links| links.to_str().ok());
    // A target may have commas and semicolons, and ends with the first `>`.
    let links =
        links.flat_map(|links| links.split('<').skip(1)).filter_map(|link| link.split_once('>'));
    let mut next = links
        .filter(|(_, parameters)| parameters.split([';', ',']).any(is_next))
        .filter_map(|(target, _)| target.split_once('?'));
    next.next().map(|(_, query)| query.to_owned())
}

/// Whether a parameter of a link says that it leads to the next result page.
fn is_next(parameter: &str) -> bool {
    let Some((name, value)) = parameter.split_once('=') else { return false };
    let relations = value.trim().trim_matches('"');
    name.trim().eq_ignore_ascii_case("rel")
        && relations.split_whitespace().any(|relation| relation.eq_ignore_ascii_case("next"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_found_among_other_links() {
        let next = |links: &[&str]| {
            let mut headers = HeaderMap::new();
            for link in links {
                headers.append(LINK, link.parse().unwrap());
            }
            next_page(&headers)
        };
        for (links, expected) in [
            (&[r#"</v2/a/tags/list?n=1&last=b>; rel="next""#][..], Some("n=1&last=b")),
            (&["<https://r.example/v2/_catalog?last=a,b;c>; rel=next"], Some("last=a,b;c")),
            (&[r#"</v2/?n=1>; rel="first", </v2/?n=2>; title="x"; rel="last NEXT""#], Some("n=2")),
            (&["</help>; rel=help", "</v2/?n=3>;rel=next"], Some("n=3")),
            (&[r#"</v2/?n=1>; rel="prev"; title="next""#], None),
            (&["</v2/_catalog>; rel=next"], None),
            (&["/v2/?n=1; rel=next", "<", ""], None),
        ] {
            assert_eq!(next(links).as_deref(), expected, "{links:?}");
        }
    }
}
