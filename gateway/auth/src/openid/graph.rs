//! The groups of Microsoft Entra ID users who are in more groups than a token has room for (200).
//!
//! The ID token then says only that there are groups, and Microsoft Graph lists them. The access
//! token of the login opens Graph, because every application has the permission `User.Read` unless
//! an administrator removes it.

use openidconnect::AccessToken;
use serde::Deserialize;
use url::Url;

use super::{claims::GROUPS_MAX, error::LoginProviderFailure, provider_request::get};
use crate::egress::Egress;

/// The list of the user's groups, at the same origin as the description of the user.
const LIST: &str = "/v1.0/me/transitiveMemberOf?$select=id&$top=999";
/// The maximum number of result pages that are fetched.
const PAGES_MAX: usize = 20;
/// The type of groups. The list has directory roles too.
const GROUP: &str = "#microsoft.graph.group";

#[derive(Deserialize)]
struct EntraMembershipPage {
    value: Vec<EntraMembership>,
    #[serde(rename = "@odata.nextLink")]
    next: Option<String>,
}

#[derive(Deserialize)]
struct EntraMembership {
    id: String,
    #[serde(rename = "@odata.type")]
    kind: String,
}

/// The IDs of the user's groups. `info` is the URL of the user's description.
pub(super) async fn groups(
    egress: &Egress,
    info: &Url,
    access: &AccessToken,
) -> Result<Vec<String>, LoginProviderFailure> {
    let mut groups = Vec::new();
    let mut place = info.join(LIST).map_err(LoginProviderFailure::untrusted)?;
    for _ in 0..PAGES_MAX {
        let page: EntraMembershipPage = get(egress, &place, access).await?;
        groups.extend(
            page.value.into_iter().filter(|member| member.kind == GROUP).map(|member| member.id),
        );
        let Some(next) = page.next.filter(|_| groups.len() < GROUPS_MAX) else { break };
        place = Url::parse(&next).map_err(LoginProviderFailure::untrusted)?;
        // The access token must not go anywhere else.
        if place.origin() != info.origin() {
            return Err(LoginProviderFailure::untrusted(
                "the next page of groups is on another host",
            ));
        }
    }
    groups.sort();
    Ok(groups)
}
