//! `/v2/_zot/ext/mgmt`: the version, and the authentication methods, which the login page shows.

use std::collections::BTreeMap;

use axum::response::Response;
use serde::Serialize;
use zot_config::{
    DIST_SPEC_VERSION,
    http::{HttpConfig, auth::LoginWay},
};
use zot_runtime::version;

use crate::http::{context::HandlerContext, header::JSON, response::render::json};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ManagementResponse<'a> {
    dist_spec_version: &'static str,
    commit: &'static str,
    release_tag: &'static str,
    binary_type: &'static str,
    http: ManagementHttp<'a>,
}

#[derive(Serialize)]
struct ManagementHttp<'a> {
    auth: ManagementAuth<'a>,
}

/// The authentication methods. Those that are not configured are left out, and their settings are
/// secret.
#[derive(Default, Serialize)]
struct ManagementAuth<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    htpasswd: Option<ManagementHtpasswd>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bearer: Option<ManagementBearer<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    openid: Option<ManagementOpenId<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    apikey: Option<bool>,
}

#[derive(Serialize)]
struct ManagementHtpasswd {}

#[derive(Serialize)]
struct ManagementBearer<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    realm: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<&'a str>,
}

#[derive(Serialize)]
struct ManagementOpenId<'a> {
    providers: BTreeMap<&'a str, ManagementProvider<'a>>,
}

#[derive(Serialize)]
struct ManagementProvider<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
}

/// The response for a configuration, as JSON.
pub(crate) fn management(http: &HttpConfig) -> String {
    let mut ways = ManagementAuth::default();
    for way in http.login_ways() {
        match way {
            // zot's web UI shows one form for both.
            LoginWay::Ldap(_) | LoginWay::Htpasswd(_) => {
                ways.htpasswd = Some(ManagementHtpasswd {});
            }
            LoginWay::ApiKey => ways.apikey = Some(true),
            LoginWay::Bearer(bearer) => {
                let (realm, service) = (bearer.realm.as_deref(), bearer.service.as_deref());
                ways.bearer = Some(ManagementBearer { realm, service });
            }
            LoginWay::OpenId(openid) => {
                let providers = openid.providers.iter().map(|(key, provider)| {
                    (key.as_str(), ManagementProvider { name: provider.name.as_deref() })
                });
                ways.openid = Some(ManagementOpenId { providers: providers.collect() });
            }
            // A browser sends its certificate before any page.
            LoginWay::Certificate(_) => {}
        }
    }
    let management = ManagementResponse {
        dist_spec_version: DIST_SPEC_VERSION,
        commit: version::commit(),
        release_tag: concat!("v", env!("CARGO_PKG_VERSION")),
        binary_type: "-mgmt-search-userprefs",
        http: ManagementHttp { auth: ways },
    };
    // Texts always serialise; the fallback only keeps this free of a panic.
    serde_json::to_string(&management).unwrap_or_default()
}

/// Shows the version and the authentication methods, to anyone.
pub(super) fn show(call: &HandlerContext<'_>) -> Response {
    json(JSON, call.options.management.clone())
}
