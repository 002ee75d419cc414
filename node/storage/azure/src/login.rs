//! Authenticates to Azure: with an account key, a shared access signature, or a Microsoft Entra
//! identity.

use std::{env, fs, path::PathBuf};

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode};
use percent_encoding::utf8_percent_encode;
use zot_bucket::{
    BoxError, ResendableBody,
    http::ServiceHttpClient,
    login::{AccessToken, AccessTokenCache, LoginError, request_token},
};
use zot_config::storage::{AzureConfig, AzureCredentials};

use crate::{escaping::ESCAPED, signature::AccountKey};

/// The service that tokens are for.
const RESOURCE: &str = "https://storage.azure.com";

/// The address of Entra, if the environment names no other.
const AUTHORITY: &str = "https://login.microsoftonline.com";

/// The address at which a machine at Azure gets its tokens.
const MACHINE: &str = "http://169.254.169.254/metadata/identity/oauth2/token";

/// The credentials for all requests.
#[derive(Debug)]
pub(crate) enum AzureLogin {
    /// The key of the account signs each request.
    Key(Box<AccountKey>),
    /// This signature is a part of each URL.
    Signature(String),
    /// Requests have an access token.
    Token(Box<EntraIdentity>, AccessTokenCache),
}

/// A Microsoft Entra identity that may use the account.
#[derive(Debug)]
pub(crate) enum EntraIdentity {
    /// An application with a secret.
    Application { url: String, client: String, secret: String },
    /// A pod whose cluster Entra trusts. The file has a token of the cluster, which is renewed.
    Workload { url: String, client: String, token_file: PathBuf },
    /// This machine. Some of Azure's services ask for a header.
    Machine { url: String, header: Option<String> },
}

impl AzureLogin {
    /// Finds the login of a configuration. Returns the wrong key with the error.
    pub(crate) fn of(config: &AzureConfig) -> Result<Self, (&'static str, BoxError)> {
        let credentials = config.credentials.clone();
        let shared = config.shared_access_signature();
        let key = config
            .account_key
            .clone()
            .or_else(|| credentials.as_ref().and_then(|found| found.account_key.clone()));
        match (credentials, key, shared) {
            (Some(found), _, _) if found.kind == "client_secret" => {
                Ok(Self::token(EntraIdentity::application(&found)))
            }
            (Some(found), None, None) if found.kind == "default_credentials" => {
                Ok(Self::token(EntraIdentity::of_environment(|name| env::var(name).ok())))
            }
            (_, Some(key), _) => {
                let key = AccountKey::read(key.reveal());
                key.map(|key| Self::Key(Box::new(key)))
                    .ok_or(("accountkey", "is not a Base64-encoded account key".into()))
            }
            (_, None, Some(signature)) => Ok(Self::Signature(signature)),
            (_, None, None) => {
                Ok(Self::token(EntraIdentity::of_environment(|name| env::var(name).ok())))
            }
        }
    }

    fn token(identity: EntraIdentity) -> Self {
        Self::Token(Box::new(identity), AccessTokenCache::default())
    }

    /// Returns the value of the header `Authorization`, if requests need an access token.
    pub(crate) async fn header(
        &self,
        client: &ServiceHttpClient,
    ) -> Result<Option<HeaderValue>, LoginError> {
        match self {
            Self::Token(identity, tokens) => tokens.header(identity.token(client)).await.map(Some),
            Self::Key(_) | Self::Signature(_) => Ok(None),
        }
    }

    /// Drops a token that Azure rejected with 401. Returns whether the next request gets another one.
    pub(crate) async fn reject(&self, token: Option<HeaderValue>) -> bool {
        match (self, token) {
            (Self::Token(_, tokens), Some(token)) => tokens.reject(&token).await,
            _ => false,
        }
    }
}

fn token_url(authority: Option<String>, tenant: &str) -> String {
    let authority = authority.unwrap_or_else(|| AUTHORITY.to_owned());
    format!("{}/{tenant}/oauth2/v2.0/token", authority.trim_end_matches('/'))
}

impl EntraIdentity {
    fn application(credentials: &AzureCredentials) -> Self {
        let tenant = credentials.tenant_id.clone().unwrap_or_default();
        Self::Application {
            url: token_url(env::var("AZURE_AUTHORITY_HOST").ok(), &tenant),
            client: credentials.client_id.clone().unwrap_or_default(),
            secret: credentials
                .secret
                .as_ref()
                .map(|secret| secret.reveal().to_owned())
                .unwrap_or_default(),
        }
    }

    /// Finds the identity where Azure's own libraries look, in the same order.
    fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let client = variable("AZURE_CLIENT_ID");
        if let (Some(client), Some(tenant)) = (client.clone(), variable("AZURE_TENANT_ID")) {
            let url = token_url(variable("AZURE_AUTHORITY_HOST"), &tenant);
            if let Some(secret) = variable("AZURE_CLIENT_SECRET") {
                return Self::Application { url, client, secret };
            }
            if let Some(token_file) = variable("AZURE_FEDERATED_TOKEN_FILE") {
                return Self::Workload { url, client, token_file: token_file.into() };
            }
        }
        let which = client.map(|id| format!("&client_id={id}")).unwrap_or_default();
        match (variable("IDENTITY_ENDPOINT"), variable("IDENTITY_HEADER")) {
            (Some(url), Some(header)) => Self::Machine {
                url: format!("{url}?api-version=2019-08-01&resource={RESOURCE}{which}"),
                header: Some(header),
            },
            _ => Self::Machine {
                url: format!("{MACHINE}?api-version=2018-02-01&resource={RESOURCE}{which}"),
                header: None,
            },
        }
    }

    async fn token(&self, client: &ServiceHttpClient) -> Result<AccessToken, LoginError> {
        let failed = |place: String| {
            move |source: BoxError| LoginError { place, is_temporary: false, source }
        };
        let request = match self {
            Self::Application { url, client, secret } => {
                post(url, &[("client_id", client), ("client_secret", secret)])
            }
            Self::Workload { url, client, token_file } => {
                let token = fs::read_to_string(token_file)
                    .map_err(|error| failed(format!("`{}`", token_file.display()))(error.into()))?;
                let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
                post(
                    url,
                    &[
                        ("client_id", client),
                        ("client_assertion_type", kind),
                        ("client_assertion", token.trim()),
                    ],
                )
            }
            Self::Machine { url, header } => {
                let request = Request::get(url).header("metadata", "true");
                let request = match header {
                    Some(header) => request.header("x-identity-header", header),
                    None => request,
                };
                request.body(ResendableBody::from(Bytes::new()))
            }
        };
        let request = request.map_err(|error| failed("Azure".to_owned())(error.into()))?;
        request_token(client, request).await.map_err(|mut error| {
            // A machine's identity endpoint responds so while it is being updated.
            let is_updating =
                matches!(error.status(), Some(StatusCode::NOT_FOUND | StatusCode::GONE));
            error.is_temporary |= is_updating && matches!(self, Self::Machine { .. });
            error
        })
    }
}

/// Requests a token for storage with a form.
fn post(url: &str, fields: &[(&str, &str)]) -> http::Result<Request<ResendableBody>> {
    let scope = format!("{RESOURCE}/.default");
    let mut form = "grant_type=client_credentials".to_owned();
    for (name, value) in fields.iter().chain([&("scope", scope.as_str())]) {
        form += &format!("&{name}={}", utf8_percent_encode(value, ESCAPED));
    }
    Request::post(url)
        .header("content-type", "application/x-www-form-urlencoded")
        .body(ResendableBody::from(Bytes::from(form)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_names_the_identity() {
        let of = |variables: &[(&str, &str)]| {
            let find = |name: &str| {
                let found = variables.iter().find(|(found, _)| *found == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            format!("{:?}", EntraIdentity::of_environment(find))
        };
        let ids = [("AZURE_TENANT_ID", "t"), ("AZURE_CLIENT_ID", "c")];
        let with = |more: &[(&'static str, &'static str)]| of(&[&ids, more].concat());
        assert!(with(&[("AZURE_CLIENT_SECRET", "s")]).starts_with(
            "Application { url: \"https://login.microsoftonline.com/t/oauth2/v2.0/token\""
        ));
        let workload = [
            ("AZURE_FEDERATED_TOKEN_FILE", "/f"),
            ("AZURE_AUTHORITY_HOST", "https://login.example/"),
        ];
        assert!(with(&workload).starts_with(
            "Workload { url: \"https://login.example/t/oauth2/v2.0/token\", client: \"c\""
        ));
        assert!(with(&[]).contains("169.254.169.254") && with(&[]).contains("&client_id=c"));
        let service = [("IDENTITY_ENDPOINT", "http://here/msi"), ("IDENTITY_HEADER", "h")];
        assert!(of(&service).starts_with("Machine { url: \"http://here/msi?api-version=2019"));
    }
}
