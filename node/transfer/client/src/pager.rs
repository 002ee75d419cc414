//! Reads a list page by page: the catalog, or the tags of a repository (distribution-spec, "Listing
//! Tags").

use http::{HeaderMap, header::LINK};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Response;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use crate::{connection::read_body, error::PeerError};

/// How many entries are asked for at a time. Registries may send fewer, or all.
const ENTRIES: usize = 1000;
/// The most result pages that are read of one list.
pub(crate) const PAGES_MAX: usize = 1000;
/// The longest page, in bytes.
const PAGE_BYTES_MAX: usize = 32 << 20;

/// The most bytes of all result pages of a list, which are in memory together.
const LIST_BYTES_MAX: usize = 128 << 20;

/// A result page of a list.
#[derive(Deserialize)]
pub(crate) struct ListResponse {
    /// Tools in Go write `null` for an empty list.
    #[serde(default, alias = "repositories", alias = "tags")]
    entries: Option<Vec<String>>,
}

/// Returns all entries of the list at `path`, or fails. `get` requests a result page by its path and
/// query, and returns the response with the deadline for its body.
///
/// Unless the first request `has_page_size`, only the registry's links lead to further pages.
pub(crate) async fn read_list<F: Future<Output = Result<(Response, Instant), PeerError>>>(
    path: &str,
    has_page_size: bool,
    get: impl Fn(String) -> F,
) -> Result<Vec<String>, PeerError> {
    let mut all = Vec::<String>::new();
    let mut page_path = if has_page_size { format!("{path}?n={ENTRIES}") } else { path.to_owned() };
    let mut bytes_left = LIST_BYTES_MAX;
    for number in 0..PAGES_MAX {
        let (response, deadline) = match get(page_path.clone()).await {
            Err(error) if error.is_absent_or_denied() && number > 0 => {
                return Err(missing_page(&page_path));
            }
            response => response?,
        };
        let next = next_page(response.headers()).map(|query| format!("{path}?{query}"));
        let body = timeout_at(deadline, read_body(response, PAGE_BYTES_MAX.min(bytes_left))).await;
        let body = body.map_err(PeerError::failed)??;
        bytes_left -= body.len();
        let page: ListResponse = serde_json::from_slice(&body).map_err(PeerError::failed)?;
        let entries = page.entries.unwrap_or_default();
        let last = entries.last().cloned();
        // Registries that ignore `n` and `last` send the same page again.
        if has_page_size && last.is_some() && last.as_ref() == all.last() {
            return Ok(all);
        }
        let is_full = has_page_size && entries.len() >= ENTRIES;
        all.extend(entries);
        page_path = match (next, last) {
            // A result page may be empty because the registry shows nothing of it to this user.
            (Some(next), _) if !has_page_size || next != page_path => next,
            (None, Some(last)) if is_full => {
                format!("{path}?n={ENTRIES}&last={}", utf8_percent_encode(&last, NON_ALPHANUMERIC))
            }
            _ => return Ok(all),
        };
    }
    Err(too_many_pages())
}

/// The error for a list whose next result page the registry does not serve. The list exists.
pub(crate) fn missing_page(path: &str) -> PeerError {
    PeerError::failed(format!("{path} is refused or missing"))
}

/// The error for a list that has not ended after [`PAGES_MAX`] result pages.
pub(crate) fn too_many_pages() -> PeerError {
    PeerError::failed(format!("the list has more than {PAGES_MAX} result pages"))
}

/// Returns the query of the next result page: `</v2/…?QUERY>; rel="next"` (RFC 8288). There may be
/// other links, in the same header or in others.
pub(crate) fn next_page(headers: &HeaderMap) -> Option<String> {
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
