//! `/v2/_zot/ext/userprefs`: stars and bookmarks of a user.

use axum::{http::StatusCode, response::Response};
use zot_contract::UserName;
use zot_oci::{ErrorCode, RepositoryName};

use crate::http::{
    context::{HandlerContext, SearchExtension},
    error::HttpRefusal,
    response::render::empty,
};

/// Adds a star or bookmark to a repository, or takes it away.
pub(super) async fn toggle(
    call: &HandlerContext<'_>,
    finder: &SearchExtension,
) -> Result<Response, HttpRefusal> {
    let query = call.query()?;
    let bad = |reason: &str| HttpRefusal::bad_request(ErrorCode::Unsupported, reason);
    let is_star = match query.one("action")? {
        Some("toggleStar") => true,
        Some("toggleBookmark") => false,
        _ => return Err(bad("parameter `action` must be `toggleStar` or `toggleBookmark`")),
    };
    let name = query.one("repo")?.ok_or_else(|| bad("parameter `repo` is missing"))?;
    let name: RepositoryName = name
        .parse()
        .map_err(|_| HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::NameUnknown))?;
    let user: Option<UserName> = call.permit.who.user().and_then(|user| user.parse().ok());
    let Some(user) = user.filter(|_| call.permit.may_read(&name)) else {
        return Err(HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied));
    };
    if is_star && !finder.search.exists(&name).await? {
        return Err(HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::NameUnknown));
    }
    let changed = finder.accounts.change(&user, |record| {
        let marked = if is_star { &mut record.starred } else { &mut record.bookmarked };
        match marked.iter().position(|marked| *marked == name) {
            Some(at) => drop(marked.remove(at)),
            None => marked.push(name.clone()),
        }
        Some(record.clone())
    });
    if let Some(record) = changed.await? {
        finder.search.note_user(&user, &record);
    }
    Ok(empty(StatusCode::OK))
}
