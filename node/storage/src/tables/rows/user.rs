//! User rows.

use prost::Message;
use uuid::Uuid;
use zot_contract::{ApiKey, GatewayValue, SessionMark, TrustedKey, UserRecord};
use zot_ports::metadata::RowKey;

use crate::{Error, Result};

/// Row of [`UserTable`](crate::tables::UserTable).
#[derive(Clone, PartialEq, Message)]
pub struct UserRow {
    #[prost(string, repeated, tag = "1")]
    pub groups: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    pub api_keys: Vec<ApiKeyField>,
    #[prost(string, repeated, tag = "3")]
    pub starred: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub bookmarked: Vec<String>,
    #[prost(uint64, tag = "5")]
    pub sessions_valid_from_unix_ms: u64,
    #[prost(message, repeated, tag = "6")]
    pub trusted_keys: Vec<TrustedKeyField>,
    #[prost(message, repeated, tag = "7")]
    pub sessions: Vec<SessionField>,
    #[prost(message, repeated, tag = "8")]
    pub gateway_values: Vec<GatewayValueField>,
}

/// A value that gateways share, within a row.
#[derive(Clone, PartialEq, Message)]
pub struct GatewayValueField {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: bytes::Bytes,
    #[prost(uint64, tag = "3")]
    pub expires_unix_ms: u64,
}

/// A browser session within a row.
#[derive(Clone, PartialEq, Message)]
pub struct SessionField {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub begun_unix_ms: u64,
}

/// A trusted key within a row.
#[derive(Clone, PartialEq, Message)]
pub struct TrustedKeyField {
    #[prost(string, tag = "1")]
    pub store: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub content: bytes::Bytes,
    #[prost(uint64, tag = "3")]
    pub added_unix_ms: u64,
    #[prost(string, tag = "4")]
    pub added_by: String,
}

/// An API key within a row.
#[derive(Clone, PartialEq, Message)]
pub struct ApiKeyField {
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    #[prost(string, tag = "2")]
    pub label: String,
    #[prost(bytes = "vec", tag = "3")]
    pub secret_sha256: Vec<u8>,
    #[prost(string, repeated, tag = "4")]
    pub scopes: Vec<String>,
    #[prost(uint64, tag = "5")]
    pub created_unix_ms: u64,
    #[prost(uint64, optional, tag = "6")]
    pub expires_unix_ms: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    pub last_used_unix_ms: Option<u64>,
    #[prost(string, tag = "8")]
    pub user_agent: String,
}

impl From<&UserRecord> for UserRow {
    fn from(record: &UserRecord) -> Self {
        Self {
            groups: record.groups.clone(),
            api_keys: record.api_keys.iter().map(ApiKeyField::from).collect(),
            starred: record.starred.iter().map(ToString::to_string).collect(),
            bookmarked: record.bookmarked.iter().map(ToString::to_string).collect(),
            sessions_valid_from_unix_ms: record.sessions_valid_from_unix_ms,
            trusted_keys: record.trusted_keys.iter().cloned().map(TrustedKeyField::from).collect(),
            sessions: record.sessions.iter().map(SessionField::from).collect(),
            gateway_values: record.gateway_values.iter().map(GatewayValueField::from).collect(),
        }
    }
}

impl From<&SessionMark> for SessionField {
    fn from(mark: &SessionMark) -> Self {
        Self { key: mark.key.to_vec(), begun_unix_ms: mark.begun_unix_ms }
    }
}

impl From<&GatewayValue> for GatewayValueField {
    fn from(value: &GatewayValue) -> Self {
        let GatewayValue { key, value, expires_unix_ms } = value;
        Self { key: key.to_vec(), value: value.clone(), expires_unix_ms: *expires_unix_ms }
    }
}

impl From<TrustedKey> for TrustedKeyField {
    fn from(key: TrustedKey) -> Self {
        let TrustedKey { store, content, added_unix_ms, added_by } = key;
        Self { store, content, added_unix_ms, added_by }
    }
}

impl From<TrustedKeyField> for TrustedKey {
    fn from(field: TrustedKeyField) -> Self {
        let TrustedKeyField { store, content, added_unix_ms, added_by } = field;
        Self { store, content, added_unix_ms, added_by }
    }
}

impl From<&ApiKey> for ApiKeyField {
    fn from(key: &ApiKey) -> Self {
        Self {
            id: key.id.into_bytes().to_vec(),
            label: key.label.clone(),
            secret_sha256: key.secret_sha256.to_vec(),
            scopes: key.scopes.clone(),
            created_unix_ms: key.created_unix_ms,
            expires_unix_ms: key.expires_unix_ms,
            last_used_unix_ms: key.last_used_unix_ms,
            user_agent: key.user_agent.clone(),
        }
    }
}

/// Converts the row of `key` to the user's record.
/// Returns the record in the row of `key`.
pub fn user_record(row: UserRow, key: &RowKey) -> Result<UserRecord> {
    let damaged = |reason: &'static str| Error::damaged(format!("row of {key:?}"), reason);
    let names = |names: Vec<String>| {
        names.iter().map(|name| name.parse()).collect::<std::result::Result<_, _>>()
    };
    let api_key = |field| {
        api_key(field).ok_or_else(|| damaged("it has an API key without an identity or a hash"))
    };
    Ok(UserRecord {
        groups: row.groups,
        api_keys: row.api_keys.into_iter().map(api_key).collect::<Result<_>>()?,
        starred: names(row.starred)
            .map_err(|_| damaged("it has a star for an invalid repository name"))?,
        bookmarked: names(row.bookmarked)
            .map_err(|_| damaged("it has a bookmark for an invalid repository name"))?,
        sessions_valid_from_unix_ms: row.sessions_valid_from_unix_ms,
        trusted_keys: row.trusted_keys.into_iter().map(TrustedKey::from).collect(),
        sessions: row
            .sessions
            .into_iter()
            .map(session)
            .collect::<Option<_>>()
            .ok_or_else(|| damaged("it has a session without a key"))?,
        gateway_values: row
            .gateway_values
            .into_iter()
            .map(gateway_value)
            .collect::<Option<_>>()
            .ok_or_else(|| damaged("it has a gateway's value without a key"))?,
    })
}

fn session(field: SessionField) -> Option<SessionMark> {
    Some(SessionMark { key: field.key.try_into().ok()?, begun_unix_ms: field.begun_unix_ms })
}

fn gateway_value(field: GatewayValueField) -> Option<GatewayValue> {
    let GatewayValueField { key, value, expires_unix_ms } = field;
    Some(GatewayValue { key: key.try_into().ok()?, value, expires_unix_ms })
}

fn api_key(field: ApiKeyField) -> Option<ApiKey> {
    Some(ApiKey {
        id: Uuid::from_slice(&field.id).ok()?,
        label: field.label,
        secret_sha256: field.secret_sha256.try_into().ok()?,
        scopes: field.scopes,
        created_unix_ms: field.created_unix_ms,
        expires_unix_ms: field.expires_unix_ms,
        last_used_unix_ms: field.last_used_unix_ms,
        user_agent: field.user_agent,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use zot_contract::USER_RECORD_BYTES_MAX;

    use super::*;

    #[test]
    fn a_row_takes_no_more_than_its_record_is_said_to() {
        let largest = ApiKey {
            id: Uuid::max(),
            label: String::new(),
            secret_sha256: [255; 32],
            scopes: vec![String::new(); 3],
            created_unix_ms: u64::MAX,
            expires_unix_ms: Some(u64::MAX),
            last_used_unix_ms: Some(u64::MAX),
            user_agent: "x".to_owned(),
        };
        let mut record = UserRecord {
            groups: vec!["g".to_owned()],
            starred: vec!["a".parse().unwrap()],
            ..UserRecord::default()
        };
        let value = GatewayValue { key: [1; 32], value: "x".into(), expires_unix_ms: u64::MAX };
        while record.size_bytes() < USER_RECORD_BYTES_MAX {
            assert!(UserRow::from(&record).encoded_len() <= record.size_bytes());
            record.api_keys.push(largest.clone());
            record.gateway_values.push(value.clone());
        }
    }

    #[test]
    fn a_key_without_a_hash_is_damage() {
        let key = RowKey::User("alice".parse().unwrap());
        let row = UserRow { api_keys: vec![ApiKeyField::default()], ..UserRow::default() };
        assert!(user_record(row, &key).is_err());
        let row = UserRow { starred: vec!["../a".to_owned()], ..UserRow::default() };
        assert!(user_record(row, &key).is_err());
    }

    fn any_texts() -> impl Strategy<Value = Vec<String>> {
        prop::collection::vec(any::<String>(), 0..3)
    }

    fn any_api_key() -> impl Strategy<Value = ApiKey> {
        let times = (any::<u64>(), any::<Option<u64>>(), any::<Option<u64>>());
        (any::<u128>(), any::<String>(), any::<[u8; 32]>(), any_texts(), times, any::<String>())
            .prop_map(
                |(
                    id,
                    label,
                    secret_sha256,
                    scopes,
                    (created_unix_ms, expires_unix_ms, last_used_unix_ms),
                    user_agent,
                )| ApiKey {
                    id: Uuid::from_u128(id),
                    label,
                    secret_sha256,
                    scopes,
                    created_unix_ms,
                    expires_unix_ms,
                    last_used_unix_ms,
                    user_agent,
                },
            )
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(
            groups in any_texts(),
            api_keys in prop::collection::vec(any_api_key(), 0..3),
            names in prop::collection::vec("[a-z]{1,5}(/[a-z]{1,5})?", 0..3),
            sessions_valid_from_unix_ms in any::<u64>(),
            trusted in prop::collection::vec((any::<String>(), any::<Vec<u8>>(), any::<u64>()), 0..3),
            sessions in prop::collection::vec((any::<[u8; 32]>(), any::<u64>()), 0..3),
            values in prop::collection::vec((any::<[u8; 32]>(), any::<Vec<u8>>(), any::<u64>()), 0..3),
        ) {
            let trusted_key = |(store, content, added_unix_ms): (String, Vec<u8>, u64)| {
                TrustedKey { added_by: store.clone(), store, content: content.into(), added_unix_ms }
            };
            let trusted_keys = trusted.into_iter().map(trusted_key).collect();
            let starred: Vec<_> = names.iter().map(|name| name.parse().unwrap()).collect();
            let bookmarked = starred.iter().rev().cloned().collect();
            let sessions = sessions.into_iter().map(|(key, begun_unix_ms)| SessionMark { key, begun_unix_ms }).collect();
            let gateway_value = |(key, value, expires_unix_ms): ([u8; 32], Vec<u8>, u64)| GatewayValue { key, value: value.into(), expires_unix_ms };
            let gateway_values = values.into_iter().map(gateway_value).collect();
            let written = UserRecord { groups, api_keys, starred, bookmarked, sessions_valid_from_unix_ms, trusted_keys, sessions, gateway_values };
            let row = UserRow::decode(UserRow::from(&written).encode_to_vec().as_slice()).unwrap();
            prop_assert_eq!(user_record(row, &RowKey::User("alice".parse().unwrap())).unwrap(), written);
        }
    }
}
