//! Lets `tests/fuzz` try redirect destinations after a login.

use url::Url;

use super::{LoginQuery, destination::LoginDestinations};

/// Returns where a browser goes after a login that it begins with a query.
pub fn destination(own: &Url, query: &str) -> Option<String> {
    LoginDestinations::new(own.clone(), [])
        .check(LoginQuery::parse(Some(query)).one("callback_ui")?)
}
