//! Logs in to Google: with the key of a service account, as a user of `gcloud`, by another identity
//! provider, or as the service account of this machine.

use std::{env, time::Duration};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use http::{HeaderValue, Request};
use rustls_pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use zot_bucket::{
    BoxError, ResendableBody,
    http::ServiceHttpClient,
    login::{
        AccessToken, AccessTokenCache, LoginError, request_bytes, request_json, request_token,
    },
};

use super::external_account::{ExternalAccount, built};

/// The OAuth scope for reading and writing objects.
const SCOPE: &str = "https://www.googleapis.com/auth/devstorage.read_write";

/// How long a token that a key signs is valid.
const SIGNED_FOR: Duration = Duration::from_secs(3600);

/// The address at which a machine at Google learns about itself.
const METADATA_HOST: &str = "169.254.169.254";

/// The service that signs for accounts without a key here.
const SIGNER: &str = "https://iamcredentials.googleapis.com";

/// An identity, with its current access token.
#[derive(Debug)]
pub(crate) struct GoogleCredentials {
    identity: GoogleIdentity,
    pub(super) tokens: AccessTokenCache,
    /// The service account of this machine, once it is known. Some machines have none.
    machine_account: OnceCell<Option<String>>,
    signer: String,
}

/// The account that the registry uses.
#[derive(Debug)]
enum GoogleIdentity {
    /// A service account with its key.
    Key(ServiceAccountKey),
    /// A user who logged in with `gcloud auth application-default login`. This is the form with the
    /// refresh token.
    User { form: String },
    /// An identity of another provider that Google trusts.
    External(Box<ExternalAccount>),
    /// The service account of this machine or, at GKE, of this pod.
    Machine { host: String },
}

/// The key of a service account.
pub(crate) struct ServiceAccountKey {
    pub(crate) email: String,
    id: String,
    key: RsaKeyPair,
}

impl std::fmt::Debug for ServiceAccountKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServiceAccountKey").field("email", &self.email).finish_non_exhaustive()
    }
}

impl GoogleCredentials {
    /// Parses the content of a credentials file.
    pub(super) fn parse(text: &str) -> Result<Self, BoxError> {
        let identity = GoogleIdentity::parse(text)?;
        let signer = match &identity {
            GoogleIdentity::External(account) => {
                account.service_account().map(|(_, signer)| signer)
            }
            GoogleIdentity::Key(_) | GoogleIdentity::User { .. } => None,
            GoogleIdentity::Machine { .. } => None,
        };
        let signer = signer.unwrap_or(SIGNER).to_owned();
        Ok(Self::new(identity, signer))
    }

    /// The credentials of this machine.
    pub(super) fn of_machine() -> Self {
        let host = env::var("GCE_METADATA_HOST").unwrap_or_else(|_| METADATA_HOST.to_owned());
        Self::new(GoogleIdentity::Machine { host }, SIGNER.to_owned())
    }

    fn new(identity: GoogleIdentity, signer: String) -> Self {
        let (tokens, machine_account) = (AccessTokenCache::default(), OnceCell::new());
        Self { identity, tokens, machine_account, signer }
    }

    /// Returns the value of the header `Authorization`.
    pub(crate) async fn header(
        &self,
        client: &ServiceHttpClient,
    ) -> Result<HeaderValue, LoginError> {
        self.tokens.header(self.identity.token(client)).await
    }

    /// Returns the address of the service account, if this is the login of one.
    pub(crate) async fn service_account(
        &self,
        client: &ServiceHttpClient,
    ) -> Result<Option<&str>, LoginError> {
        match &self.identity {
            GoogleIdentity::Key(key) => Ok(Some(&key.email)),
            GoogleIdentity::User { .. } => Ok(None),
            GoogleIdentity::External(account) => {
                Ok(account.service_account().map(|(email, _)| email))
            }
            GoogleIdentity::Machine { host } => {
                let find = || async {
                    let email = request_bytes(client, machine_request(host, "email")?).await?;
                    // A pod without a service account gets the name of its pool.
                    let email = String::from_utf8_lossy(&email).trim().to_owned();
                    Ok(Some(email).filter(|email| email.contains('@')))
                };
                Ok(self.machine_account.get_or_try_init(find).await?.as_deref())
            }
        }
    }

    /// Signs a message as a service account. Without its key, Google does that.
    pub(crate) async fn sign(
        &self,
        client: &ServiceHttpClient,
        account: &str,
        message: &[u8],
    ) -> Result<Vec<u8>, LoginError> {
        let url = format!("{}/v1/projects/-/serviceAccounts/{account}:signBlob", self.signer);
        let failed =
            |source: BoxError| LoginError { place: url.clone(), is_temporary: false, source };
        if let GoogleIdentity::Key(key) = &self.identity {
            return key.sign(message).map_err(failed);
        }
        let body = json!({"payload": BASE64_STANDARD.encode(message)}).to_string();
        let request = Request::post(&url)
            .header("content-type", "application/json")
            .header("authorization", self.header(client).await?)
            .body(ResendableBody::from(bytes::Bytes::from(body)));
        let response = request_json(client, built(request, &url)?).await?;
        let signature = response.get("signedBlob").and_then(Value::as_str);
        let signature = signature.ok_or_else(|| failed("the response has no signature".into()))?;
        BASE64_STANDARD.decode(signature).map_err(|error| failed(error.into()))
    }
}

/// Asks this machine about its service account.
fn machine_request(host: &str, what: &str) -> Result<Request<ResendableBody>, LoginError> {
    let url = format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/{what}");
    let request = Request::get(&url).header("metadata-flavor", "Google");
    built(request.body(ResendableBody::from(bytes::Bytes::new())), &url)
}

impl GoogleIdentity {
    fn parse(text: &str) -> Result<Self, BoxError> {
        let file: Value = serde_json::from_str(text)?;
        let field = |name: &str| {
            let value = file.get(name).and_then(Value::as_str);
            value.ok_or_else(|| BoxError::from(format!("`{name}` is missing")))
        };
        match field("type")? {
            "service_account" => {
                let der = PrivatePkcs8KeyDer::from_pem_slice(field("private_key")?.as_bytes())
                    .map_err(|error| format!("`private_key` is not a PEM-encoded key: {error}"))?;
                let key = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der())
                    .map_err(|error| format!("`private_key` is not an RSA key: {error}"))?;
                let (email, id) = (field("client_email")?.to_owned(), field("private_key_id")?);
                Ok(Self::Key(ServiceAccountKey { email, id: id.to_owned(), key }))
            }
            "authorized_user" => {
                let mut form = "grant_type=refresh_token".to_owned();
                for name in ["client_id", "client_secret", "refresh_token"] {
                    form += &format!("&{name}={}", super::escaping::encoded(field(name)?));
                }
                Ok(Self::User { form })
            }
            "external_account" => Ok(Self::External(Box::new(ExternalAccount::parse(&file)?))),
            other => Err(format!(
                "credentials of the type `{other}` are not supported; use a service account key"
            )
            .into()),
        }
    }

    async fn token(&self, client: &ServiceHttpClient) -> Result<AccessToken, LoginError> {
        const USERS: &str = "https://oauth2.googleapis.com/token";
        let request = match self {
            Self::Key(key) => return key.token(),
            Self::External(account) => return account.token(client).await,
            Self::User { form } => {
                let request = Request::post(USERS)
                    .header("content-type", "application/x-www-form-urlencoded")
                    .body(ResendableBody::from(bytes::Bytes::from(form.clone())));
                built(request, USERS)?
            }
            Self::Machine { host } => machine_request(host, "token")?,
        };
        request_token(client, request).await
    }
}

impl ServiceAccountKey {
    /// Signs an access token. Google accepts it as one of its own.
    fn token(&self) -> Result<AccessToken, LoginError> {
        let failed = |source: BoxError| LoginError {
            place: format!("the key of {}", self.email),
            is_temporary: false,
            source,
        };
        let now = zot_timing::now_since_epoch().as_secs();
        let header = json!({"alg": "RS256", "typ": "JWT", "kid": self.id});
        let claims = json!({
            "iss": self.email, "sub": self.email, "scope": SCOPE, "iat": now, "exp": now + SIGNED_FOR.as_secs(),
        });
        let [header, claims] =
            [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.sign(signed.as_bytes()).map_err(failed)?;
        let token = format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
        AccessToken::new(&token, SIGNED_FOR).ok_or_else(|| failed("it cannot sign a token".into()))
    }

    /// Signs a message with RSA and SHA-256.
    pub(crate) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, BoxError> {
        let mut signature = vec![0; self.key.public_modulus_len()];
        self.key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature)?;
        Ok(signature)
    }
}

#[cfg(test)]
mod tests {
    use std::{process::Command, sync::Arc, time::SystemTime};

    use zot_bucket::http::CertificateTrust;
    use zot_services::{GoogleStorage, needs};

    use super::*;
    use crate::google::{GoogleLinks, GoogleLogin};

    #[test]
    fn wrong_credentials_are_named() {
        let refused =
            |file: Value| GoogleIdentity::parse(&file.to_string()).unwrap_err().to_string();
        assert_eq!(refused(json!({})), "`type` is missing");
        assert!(
            refused(json!({"type": "gdch_service_account"})).contains("`gdch_service_account`")
        );
        assert_eq!(refused(json!({"type": "external_account"})), "`audience` is missing");
        let mut key =
            json!({"type": "service_account", "client_email": "a@b", "private_key_id": "1"});
        assert_eq!(refused(key.clone()), "`private_key` is missing");
        key["private_key"] = "secret".into();
        assert!(refused(key).starts_with("`private_key` is not a PEM-encoded key"));
    }

    #[tokio::test]
    #[ignore = "needs curl"]
    async fn a_machine_without_a_key_has_its_links_signed() {
        let server = GoogleStorage::start("images");
        let host = server.endpoint().trim_start_matches("http://").to_owned();
        let machine = GoogleCredentials::new(GoogleIdentity::Machine { host }, server.endpoint());
        let login = GoogleLogin::new(machine, None);
        let client =
            ServiceHttpClient::new(CertificateTrust::Nobody, Duration::from_secs(10)).unwrap();
        let links = GoogleLinks::new(Arc::new(login), client, server.endpoint(), "images".into());
        let link = links.sign("absent", SystemTime::now(), Duration::from_secs(60)).await.unwrap();
        let status = |url: &str| {
            let mut asked = Command::new(needs::program("curl"));
            asked.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", url]);
            String::from_utf8(asked.output().unwrap().stdout).unwrap()
        };
        assert_eq!(status(&link), "404", "the signature is right, and there is no such object");
        assert_eq!(status(&link.replace("absent", "another")), "403");
    }

    #[test]
    fn the_login_of_a_user_is_a_form() {
        let file = json!({"type": "authorized_user", "client_id": "a b", "client_secret": "c&d", "refresh_token": "1//e"});
        let GoogleIdentity::User { form } = GoogleIdentity::parse(&file.to_string()).unwrap()
        else {
            panic!("a user")
        };
        assert_eq!(
            form,
            "grant_type=refresh_token&client_id=a%20b&client_secret=c%26d&refresh_token=1%2F%2Fe"
        );
    }
}
