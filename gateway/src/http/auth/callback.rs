//! `GET /zot/auth/callback/<provider>`: the browser returns here from the identity provider.

use axum::{http::StatusCode, response::Response};

use super::{login::redirect, page};
use crate::http::{context::HandlerContext, error::LoginTrouble};

/// Completes a login: 302 to the page that asked for it, or 201 if there is none.
pub(crate) async fn end(call: &HandlerContext<'_>, provider: &str) -> Response {
    match call.access.end_login(provider, call.head.uri.query(), call.headers()).await {
        Ok((session, outcome)) => {
            tracing::info!(request = %call.cx.request, user = session.user, provider, "{} logged in at {provider}", session.user);
            redirect(outcome.location, outcome.cookies, StatusCode::CREATED)
        }
        Err(error) => {
            page::trouble(&LoginTrouble::logged(&error, &call.cx.request), &call.cx.request)
        }
    }
}
