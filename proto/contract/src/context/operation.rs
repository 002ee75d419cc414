//! Identifies a change that a client requested once and that the cluster may attempt several times.

use std::{
    fmt,
    str::FromStr,
    time::{SystemTime, UNIX_EPOCH},
};

use uuid::Uuid;

/// A change that the caller may request again, from another node, if it gets no response. If one
/// attempt has changed something or got a response, the other attempts do not change it again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperationAttempt {
    /// The identifier, which is the same in all attempts.
    pub id: OperationId,
    /// Whether there may have been an earlier attempt.
    pub again: bool,
}

/// The last write to an upload, which lets a repeated attempt find its own bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastUploadWrite {
    /// The operation.
    pub operation: OperationId,
    /// The size of the upload before the write, in bytes.
    pub from: u64,
}

impl LastUploadWrite {
    /// Returns the offset at which an operation writes to an upload that has `end` bytes. If the
    /// last write was another attempt at the same operation, this is the offset at which that
    /// attempt began: the bytes since then are the operation's own.
    pub fn from(last: Option<Self>, operation: Option<OperationAttempt>, end: u64) -> u64 {
        match (last, operation) {
            // The first attempt may arrive last.
            (Some(last), Some(operation)) if last.operation == operation.id => last.from.min(end),
            _ => end,
        }
    }
}

/// Identifies an operation. Identifiers sort by the time at which their operations began, as far as
/// the clocks of the callers agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OperationId(Uuid);

impl OperationId {
    /// Creates a unique identifier for an operation that begins now.
    pub fn new() -> Self {
        Self::begun_at(SystemTime::now())
    }

    fn begun_at(now: SystemTime) -> Self {
        let unix_ms = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
        let [random @ .., _, _, _, _, _, _] = Uuid::new_v4().into_bytes();
        Self(uuid::Builder::from_unix_timestamp_millis(unix_ms, &random).into_uuid())
    }

    /// Decodes an identifier.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, uuid::Error> {
        Uuid::from_slice(bytes).map(Self)
    }

    /// Returns the bytes. They sort like identifiers.
    pub fn as_bytes(&self) -> &[u8; 16] {
        self.0.as_bytes()
    }

    /// Returns when the operation began, by the caller's clock.
    pub fn begun_unix_ms(&self) -> u64 {
        (self.0.as_u128() >> 80) as u64
    }
}

impl Default for OperationId {
    fn default() -> Self {
        Self::new()
    }
}

impl FromStr for OperationId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, uuid::Error> {
        Uuid::try_parse(text).map(Self)
    }
}

impl fmt::Display for OperationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn operations_sort_by_when_they_were_begun() {
        let at = |unix_ms| OperationId::begun_at(UNIX_EPOCH + Duration::from_millis(unix_ms));
        let begun = [0, 1, 0xffff, 1_795_858_688_123].map(at);
        assert!(begun.is_sorted());
        assert_eq!(
            begun.map(|operation| operation.begun_unix_ms()),
            [0, 1, 0xffff, 1_795_858_688_123]
        );
        assert_ne!(at(7), at(7));
        let bytes = begun.map(|operation| *operation.as_bytes());
        assert!(bytes.is_sorted());
        assert_eq!(bytes.map(|bytes| OperationId::from_bytes(&bytes).unwrap()), begun);
        assert!(OperationId::from_bytes(b"short").is_err());
        let texts = begun.map(|operation| operation.to_string());
        assert!(texts.is_sorted());
        assert_eq!(texts.map(|text| text.parse::<OperationId>().unwrap()), begun);
    }
}
