//! Users, on the wire.

use zot_contract::{
    ApiKey, FoundUser, GatewayValue, SessionMark, TrustedKey, UserRecord, UserRevision,
};

use super::{FromWire, IntoWire, MalformedMessage, Parsed, parse};
use crate::v1;

same_fields! {
    FoundUser { revision, record }
    UserRecord {
        groups, api_keys, starred as "repository", bookmarked as "repository",
        sessions_valid_from_unix_ms, trusted_keys, sessions, gateway_values,
    }
    TrustedKey { store, content, added_unix_ms, added_by }
    SessionMark { key as "key of a session", begun_unix_ms }
    GatewayValue { key as "key of a gateway's value", value, expires_unix_ms }
}

message_fields!(ApiKey as ApiKey);

impl IntoWire<Option<v1::UserRecord>> for &UserRecord {
    fn into_wire(self) -> Option<v1::UserRecord> {
        Some(self.clone().into())
    }
}

impl IntoWire<u64> for UserRevision {
    fn into_wire(self) -> u64 {
        self.0
    }
}

impl FromWire<u64> for UserRevision {
    fn from_wire(wire: u64, _: &'static str) -> Parsed<Self> {
        Ok(Self(wire))
    }
}

impl From<ApiKey> for v1::ApiKey {
    fn from(key: ApiKey) -> Self {
        Self {
            id: key.id.to_string(),
            label: key.label,
            secret_sha256: key.secret_sha256.into_wire(),
            scopes: key.scopes,
            created_unix_ms: key.created_unix_ms,
            expires_unix_ms: key.expires_unix_ms,
            last_used_unix_ms: key.last_used_unix_ms,
            user_agent: key.user_agent,
        }
    }
}

impl TryFrom<v1::ApiKey> for ApiKey {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ApiKey) -> Result<Self, MalformedMessage> {
        Ok(Self {
            id: parse("id of an API key", &wire.id)?,
            label: wire.label,
            secret_sha256: FromWire::from_wire(wire.secret_sha256, "hash of an API key")?,
            scopes: wire.scopes,
            created_unix_ms: wire.created_unix_ms,
            expires_unix_ms: wire.expires_unix_ms,
            last_used_unix_ms: wire.last_used_unix_ms,
            user_agent: wire.user_agent,
        })
    }
}
