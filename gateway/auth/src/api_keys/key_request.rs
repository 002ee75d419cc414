//! The JSON for creating and listing keys, as zot has it.

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error as _, MapAccess, Visitor},
};
use zot_config::Secret;
use zot_contract::ApiKey;

use super::{
    date,
    public_key::{InvalidPublicKey, SshPublicKey},
    scope::{self, InvalidScope},
};

/// A request for a new key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiKeyRequest {
    /// Its label.
    pub label: String,
    /// Its scopes; without any, the key has all permissions of its owner.
    pub scopes: Vec<String>,
    /// The time at which it expires, in milliseconds since the Unix epoch.
    pub expires_unix_ms: Option<u64>,
    /// The public key of a client, which then needs no secret.
    pub public_key: Option<SshPublicKey>,
    /// The proof that the user has the private key; empty if there is none.
    pub signature: String,
}

/// The request is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidApiKeyRequest {
    /// The JSON is malformed, or has an unknown field.
    #[error("invalid request body: {0}")]
    Json(serde_json::Error),
    /// The expiry is malformed.
    #[error("`expirationDate` is neither an RFC 3339 nor an RFC 1123 time")]
    Date,
    /// The expiry is in the past.
    #[error("`expirationDate` is in the past")]
    Past,
    /// A scope is malformed.
    #[error(transparent)]
    Scope(#[from] InvalidScope),
    /// The public key is malformed.
    #[error(transparent)]
    PublicKey(#[from] InvalidPublicKey),
    /// There is a signature without its key.
    #[error("`signature` needs `publicKey`")]
    Signature,
}

/// The fields of a request.
const FIELDS: &[&str] = &["label", "scopes", "expirationDate", "publicKey", "signature"];

/// The body of a request. Field names match in any letter case, as in Go. An unknown or repeated
/// field is an error, because ignoring it could create a key with fewer limits than intended.
#[derive(Default)]
struct ApiKeyRequestBody {
    label: Option<String>,
    scopes: Option<Vec<String>>,
    expiration_date: Option<String>,
    public_key: Option<String>,
    signature: Option<String>,
}

struct BodyVisitor;

impl<'de> Deserialize<'de> for ApiKeyRequestBody {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(BodyVisitor)
    }
}

impl<'de> Visitor<'de> for BodyVisitor {
    type Value = ApiKeyRequestBody;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a JSON object with `label`, `scopes` and `expirationDate`")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let (mut body, mut seen) = (ApiKeyRequestBody::default(), Vec::new());
        while let Some(name) = map.next_key::<String>()? {
            let field = FIELDS.iter().copied().find(|field| field.eq_ignore_ascii_case(&name));
            match field {
                Some(field) if seen.contains(&Some(field)) => {
                    return Err(M::Error::duplicate_field(field));
                }
                Some("label") => body.label = map.next_value()?,
                Some("scopes") => body.scopes = map.next_value()?,
                Some("expirationDate") => body.expiration_date = map.next_value()?,
                Some("publicKey") => body.public_key = map.next_value()?,
                Some("signature") => body.signature = map.next_value()?,
                _ => return Err(M::Error::unknown_field(&name, FIELDS)),
            }
            seen.push(field);
        }
        Ok(body)
    }
}

impl ApiKeyRequest {
    /// Parses the body of a request.
    ///
    /// # Errors
    /// The request is invalid.
    pub fn read(body: &[u8], now_unix_ms: u64) -> Result<Self, InvalidApiKeyRequest> {
        let written: ApiKeyRequestBody =
            serde_json::from_slice(body).map_err(InvalidApiKeyRequest::Json)?;
        let scopes = written.scopes.unwrap_or_default();
        scopes.iter().try_for_each(|text| scope::validate(text))?;
        let expires = written.expiration_date.filter(|text| !text.is_empty());
        let expires_unix_ms =
            expires.map(|text| date::parse(&text).ok_or(InvalidApiKeyRequest::Date)).transpose()?;
        if expires_unix_ms.is_some_and(|expires| expires <= now_unix_ms) {
            return Err(InvalidApiKeyRequest::Past);
        }
        let public_key = written.public_key.map(|text| text.parse()).transpose()?;
        if written.signature.is_some() && public_key.is_none() {
            return Err(InvalidApiKeyRequest::Signature);
        }
        let (label, signature) =
            (written.label.unwrap_or_default(), written.signature.unwrap_or_default());
        Ok(Self { label, scopes, expires_unix_ms, public_key, signature })
    }
}

/// The description of a key, without the secret.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyDescription {
    created_at: String,
    expiration_date: String,
    is_expired: bool,
    creator_ua: String,
    generated_by: &'static str,
    last_used: String,
    label: String,
    scopes: Option<Vec<String>>,
    uuid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    api_key: Option<String>,
}

impl KeyDescription {
    /// The description of `key` at a time.
    pub fn of(key: &ApiKey, now_unix_ms: u64) -> Self {
        Self {
            created_at: date::show(Some(key.created_unix_ms)),
            expiration_date: date::show(key.expires_unix_ms),
            is_expired: is_expired(key, now_unix_ms),
            creator_ua: key.user_agent.clone(),
            generated_by: "manual",
            last_used: date::show(key.last_used_unix_ms),
            label: key.label.clone(),
            scopes: (!key.scopes.is_empty()).then(|| key.scopes.clone()),
            uuid: key.id.to_string(),
            api_key: None,
        }
    }

    /// Adds the secret, for the one response that has it.
    #[must_use]
    pub fn with_secret(self, secret: &Secret) -> Self {
        Self { api_key: Some(secret.reveal().to_owned()), ..self }
    }
}

pub(super) fn is_expired(key: &ApiKey, now_unix_ms: u64) -> bool {
    key.expires_unix_ms.is_some_and(|expires| expires <= now_unix_ms)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_wish_is_read() {
        let body = br#"{"label": "ci", "scopes": ["a/**:read"], "expirationDate": "2030-01-02T03:04:05Z"}"#;
        let wish = ApiKeyRequest::read(body, 0).unwrap();
        assert_eq!((wish.label.as_str(), wish.expires_unix_ms), ("ci", Some(1_893_553_445_000)));
        for body in ["{}", r#"{"label": null, "scopes": null, "expirationDate": ""}"#] {
            assert_eq!(ApiKeyRequest::read(body.as_bytes(), 0).unwrap(), ApiKeyRequest::default());
        }
    }

    #[test]
    fn requests_of_zui_and_of_go_clients_are_read() {
        let of_zui = br#"{"label":"ci","expirationDate":"2030-01-02T04:04:05.000+01:00"}"#;
        let request = ApiKeyRequest::read(of_zui, 0).unwrap();
        assert_eq!(request.expires_unix_ms, Some(1_893_553_445_000));
        let of_go = br#"{"Label":"ci","SCOPES":["a"],"ExpirationDate":"2030-01-02T03:04:05Z"}"#;
        let expected = ApiKeyRequest { scopes: vec!["a".to_owned()], ..request };
        assert_eq!(ApiKeyRequest::read(of_go, 0).unwrap(), expected);
    }

    #[test]
    fn unknown_and_repeated_fields_are_named() {
        for (body, message) in [
            (r#"{"scope": ["a"]}"#, "unknown field `scope`, expected one of `label`, `scopes`"),
            (r#"{"expiration_date": null}"#, "unknown field `expiration_date`"),
            (r#"{"scopes": ["a"], "Scopes": null}"#, "duplicate field `scopes`"),
            ("[null, null, null]", "expected a JSON object"),
        ] {
            let error = ApiKeyRequest::read(body.as_bytes(), 0).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn what_cannot_be_made_is_refused() {
        for body in [
            "",
            "[]x",
            r#"{"label": 1}"#,
            r#"{"scopes": "a"}"#,
            r#"{"scopes": ["a:write"]}"#,
            r#"{"scopes": [""]}"#,
            r#"{"expirationDate": "tomorrow"}"#,
            r#"{"expirationDate": "2020-01-01T00:00:00Z"}"#,
        ] {
            assert!(ApiKeyRequest::read(body.as_bytes(), 1_700_000_000_000).is_err(), "{body}");
        }
    }

    #[test]
    fn a_key_is_described_as_zot_does_it() {
        let key = ApiKey {
            id: Uuid::nil(),
            label: "ci".to_owned(),
            secret_sha256: [1; 32],
            scopes: Vec::new(),
            created_unix_ms: 1_893_553_445_000,
            expires_unix_ms: None,
            last_used_unix_ms: None,
            user_agent: "curl".to_owned(),
        };
        let mut expected = json!({
            "createdAt": "2030-01-02T03:04:05Z", "expirationDate": "0001-01-01T00:00:00Z", "isExpired": false, "creatorUa": "curl",
            "generatedBy": "manual", "lastUsed": "0001-01-01T00:00:00Z", "label": "ci", "scopes": null, "uuid": Uuid::nil().to_string(),
        });
        assert_eq!(serde_json::to_value(KeyDescription::of(&key, 0)).unwrap(), expected);
        expected["apiKey"] = "zak_1".into();
        assert_eq!(
            serde_json::to_value(KeyDescription::of(&key, 0).with_secret(&Secret::new("zak_1")))
                .unwrap(),
            expected
        );
    }
}
