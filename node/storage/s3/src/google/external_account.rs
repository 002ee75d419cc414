//! Credentials of the type `external_account` (Workload Identity Federation): Google trusts another
//! identity provider, such as that of a Kubernetes cluster elsewhere. The registry exchanges a token
//! of that provider for one of Google.

use std::{fs, path::PathBuf, time::SystemTime};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use serde_json::{Value, json};
use zot_bucket::{
    BoxError, ResendableBody,
    http::ServiceHttpClient,
    login::{AccessToken, LoginError, request_bytes, request_json, request_token},
};

use super::escaping::encoded;

/// The scope of tokens. The account's roles determine its permissions.
const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// The end of the URL at which Google gives tokens of a service account.
const IMPERSONATES: &str = ":generateAccessToken";

/// An identity of another provider that Google trusts.
#[derive(Debug)]
pub(super) struct ExternalAccount {
    token_url: String,
    /// The form of the exchange, without the token of the provider.
    form: String,
    source: ProviderTokenSource,
    /// The field of JSON that has the token. Without one, the whole text is the token.
    field: Option<String>,
    /// The URL at which the identity gets a token of a service account.
    impersonation: Option<String>,
}

/// The place of the provider's current token.
#[derive(Debug)]
enum ProviderTokenSource {
    File(PathBuf),
    Url { url: String, headers: HeaderMap },
}

fn text<'a>(file: &'a Value, name: &str) -> Result<&'a str, BoxError> {
    let value = file.pointer(&format!("/{}", name.replace('.', "/"))).and_then(Value::as_str);
    value.ok_or_else(|| format!("`{name}` is missing").into())
}

impl ExternalAccount {
    /// Reads the file that `gcloud iam workload-identity-pools create-cred-config` writes.
    pub(super) fn parse(file: &Value) -> Result<Self, BoxError> {
        let mut form = format!(
            "grant_type={}&requested_token_type={}&scope={}",
            encoded("urn:ietf:params:oauth:grant-type:token-exchange"),
            encoded("urn:ietf:params:oauth:token-type:access_token"),
            encoded(SCOPE)
        );
        for name in ["audience", "subject_token_type"] {
            form += &format!("&{name}={}", encoded(text(file, name)?));
        }
        let is_json = text(file, "credential_source.format.type").is_ok_and(|kind| kind == "json");
        let field = "credential_source.format.subject_token_field_name";
        let impersonation = text(file, "service_account_impersonation_url").ok();
        if let Some(url) = impersonation.filter(|url| !url.ends_with(IMPERSONATES)) {
            return Err(format!("`service_account_impersonation_url` is `{url}`, which does not end with `{IMPERSONATES}`").into());
        }
        Ok(Self {
            token_url: text(file, "token_url")?.to_owned(),
            form,
            source: ProviderTokenSource::parse(&file["credential_source"])?,
            field: if is_json { Some(text(file, field)?.to_owned()) } else { None },
            impersonation: impersonation.map(str::to_owned),
        })
    }

    /// The service account that the identity acts as, with the address of the service that signs for
    /// it.
    pub(super) fn service_account(&self) -> Option<(&str, &str)> {
        let url = self.impersonation.as_deref()?.strip_suffix(IMPERSONATES)?;
        let (before, email) = url.rsplit_once('/')?;
        let host = before.find("://").and_then(|scheme| before[scheme + 3..].find('/'));
        let end = before.find("://")? + 3 + host?;
        Some((email, before.get(..end)?))
    }

    /// Requests an access token.
    pub(super) async fn token(
        &self,
        client: &ServiceHttpClient,
    ) -> Result<AccessToken, LoginError> {
        let subject = self.provider_token(client).await?;
        let form = format!("{}&subject_token={}", self.form, encoded(&subject));
        let request = Request::post(&self.token_url)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(ResendableBody::from(Bytes::from(form)));
        let exchanged = request_token(client, built(request, &self.token_url)?).await?;
        let Some(url) = &self.impersonation else { return Ok(exchanged) };
        let body = json!({"scope": [SCOPE], "lifetime": "3600s"}).to_string();
        let request = Request::post(url)
            .header("content-type", "application/json")
            .header("authorization", exchanged.header())
            .body(ResendableBody::from(Bytes::from(body)));
        let response = request_json(client, built(request, url)?).await?;
        impersonated(&response).ok_or_else(|| wrong(url, "the response has no access token".into()))
    }

    /// Reads the current token of the provider, which renews it.
    async fn provider_token(&self, client: &ServiceHttpClient) -> Result<String, LoginError> {
        let (place, token) = match &self.source {
            ProviderTokenSource::File(path) => {
                let place = format!("`{}`", path.display());
                let read = fs::read_to_string(path).map_err(|error| wrong(&place, error.into()))?;
                (place, read)
            }
            ProviderTokenSource::Url { url, headers } => {
                let mut request = built(Request::get(url).body(Bytes::new().into()), url)?;
                request.headers_mut().extend(headers.clone());
                let response = request_bytes(client, request).await?;
                (url.clone(), String::from_utf8_lossy(&response).into_owned())
            }
        };
        let Some(field) = &self.field else { return Ok(token.trim().to_owned()) };
        let found: Value =
            serde_json::from_str(&token).map_err(|error| wrong(&place, error.into()))?;
        let token = found.get(field).and_then(Value::as_str);
        let missing = || wrong(&place, format!("there is no field `{field}`").into());
        token.map(str::to_owned).ok_or_else(missing)
    }
}

impl ProviderTokenSource {
    fn parse(source: &Value) -> Result<Self, BoxError> {
        for (name, what) in [
            ("environment_id", "Amazon's machines"),
            ("executable", "programs"),
            ("certificate", "certificates"),
        ] {
            if source.get(name).is_some() {
                return Err(format!(
                    "tokens of {what} (`credential_source.{name}`) are not supported; use a token in a file or at a URL"
                )
                .into());
            }
        }
        if let Ok(path) = text(source, "file") {
            return Ok(Self::File(path.into()));
        }
        let url = text(source, "url")
            .map_err(|_| "`credential_source` has neither `file` nor `url`")?
            .to_owned();
        let mut headers = HeaderMap::new();
        for (name, value) in source["headers"].as_object().into_iter().flatten() {
            let value = HeaderValue::from_str(value.as_str().unwrap_or_default())?;
            headers.insert(HeaderName::try_from(name.as_str())?, value);
        }
        Ok(Self::Url { url, headers })
    }
}

/// Reads the response with a token of a service account.
fn impersonated(response: &Value) -> Option<AccessToken> {
    let end = humantime::parse_rfc3339(response.get("expireTime")?.as_str()?).ok()?;
    let left = end.duration_since(SystemTime::now()).ok()?;
    AccessToken::new(response.get("accessToken")?.as_str()?, left)
}

fn wrong(place: &str, source: BoxError) -> LoginError {
    LoginError { place: place.to_owned(), is_temporary: false, source }
}

/// Names the URL if a request cannot be made for it.
pub(super) fn built<T>(request: http::Result<T>, url: &str) -> Result<T, LoginError> {
    request.map_err(|error| wrong(url, error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(source: Value) -> Value {
        json!({
            "type": "external_account", "audience": "//iam.googleapis.com/a", "subject_token_type": "urn:jwt",
            "token_url": "http://127.0.0.1:1/token", "credential_source": source,
            "service_account_impersonation_url": "http://127.0.0.1:1/v1/projects/-/serviceAccounts/a@b:generateAccessToken",
        })
    }

    #[test]
    fn sources_that_are_not_supported_are_named() {
        let refused = |source| ExternalAccount::parse(&file(source)).unwrap_err().to_string();
        for (source, named) in [
            (json!({"environment_id": "aws1", "url": "x"}), "Amazon's machines"),
            (json!({"executable": {"command": "x"}}), "programs"),
            (json!({"certificate": {}}), "certificates"),
            (json!({}), "neither `file` nor `url`"),
        ] {
            assert!(refused(source).contains(named), "{named}");
        }
        let no_field = json!({"file": "/t", "format": {"type": "json"}});
        assert!(refused(no_field).contains("subject_token_field_name` is missing"));
    }

    #[test]
    fn the_service_account_is_in_the_url() {
        let account = ExternalAccount::parse(&file(json!({"file": "/t"}))).unwrap();
        assert_eq!(account.service_account(), Some(("a@b", "http://127.0.0.1:1")));
        let mut alone = file(json!({"file": "/t"}));
        alone.as_object_mut().unwrap().remove("service_account_impersonation_url");
        assert_eq!(ExternalAccount::parse(&alone).unwrap().service_account(), None);
    }
}
