//! An event and its JSON form.

use serde::Serialize;
use serde_json::Value;
use zot_timing::rfc3339_millis;

/// The version of the specification.
pub(crate) const SPEC_VERSION: &str = "1.0";
/// The default `source` of events, as zot's.
pub(crate) const SOURCE: &str = "zotregistry.dev";
/// The media type of the data.
pub(crate) const DATA_TYPE: &str = "application/json";

/// An event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CloudEvent {
    /// Identifies the event. It is the same if the event is sent again.
    pub id: String,
    /// The kind of the event, such as `zotregistry.image.updated`.
    pub kind: String,
    /// The registry that sends it, if it has another name than zot's.
    pub source: Option<String>,
    /// When it happened, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The details of the change.
    pub data: Value,
}

/// An event with its attributes (CloudEvents, "JSON Event Format").
#[derive(Serialize)]
struct StructuredEvent<'a> {
    specversion: &'static str,
    id: &'a str,
    source: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
    datacontenttype: &'static str,
    time: String,
    data: &'a Value,
}

impl CloudEvent {
    pub(crate) fn source(&self) -> &str {
        self.source.as_deref().unwrap_or(SOURCE)
    }

    /// The time, as RFC 3339 writes it.
    pub fn time(&self) -> String {
        rfc3339_millis(self.unix_ms).to_string()
    }

    /// The event with its attributes as one JSON document.
    pub(crate) fn structured(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&StructuredEvent {
            specversion: SPEC_VERSION,
            id: &self.id,
            source: self.source(),
            kind: &self.kind,
            datacontenttype: DATA_TYPE,
            time: self.time(),
            data: &self.data,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_document_has_all_attributes() {
        let event = CloudEvent {
            id: "1".to_owned(),
            kind: "zotregistry.repository.created".to_owned(),
            source: None,
            unix_ms: 7,
            data: json!({"name": "app"}),
        };
        let document = r#"{"specversion":"1.0","id":"1","source":"zotregistry.dev","type":"zotregistry.repository.created","datacontenttype":"application/json","time":"1970-01-01T00:00:00.007Z","data":{"name":"app"}}"#;
        assert_eq!(String::from_utf8(event.structured().unwrap()).unwrap(), document);
        assert_eq!(CloudEvent { unix_ms: u64::MAX, ..event }.time(), "9999-12-31T23:59:59.999Z");
    }
}
