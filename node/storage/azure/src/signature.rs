//! Signs requests and URLs with an account key.

use aws_lc_rs::hmac;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::{HeaderMap, Method, header};

/// The key of a storage account, or one that Azure lends for presigned URLs.
pub(crate) struct AccountKey(hmac::Key);

impl std::fmt::Debug for AccountKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AccountKey")
    }
}

impl AccountKey {
    /// Reads a key in Base64, as Azure shows it.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(text.trim()).ok().filter(|bytes| !bytes.is_empty())?;
        Some(Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// Returns the signature of a text, in Base64.
    pub(crate) fn sign(&self, text: &str) -> String {
        BASE64_STANDARD.encode(hmac::sign(&self.0, text.as_bytes()))
    }
}

/// Returns the text of a request that the key of an account signs. `path` is escaped as in the URL,
/// `query` is not.
pub(crate) fn signed_text(
    account: &str,
    method: &Method,
    path: &str,
    query: &[(&str, String)],
    headers: &HeaderMap,
) -> String {
    let value = |name: &header::HeaderName| {
        headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    };
    let length = Some(value(&header::CONTENT_LENGTH)).filter(|length| *length != "0");
    let mut text = method.to_string();
    for line in [
        value(&header::CONTENT_ENCODING),
        value(&header::CONTENT_LANGUAGE),
        length.unwrap_or_default(),
        "", // Content-MD5
        value(&header::CONTENT_TYPE),
        "", // Date: `x-ms-date` is below.
        value(&header::IF_MODIFIED_SINCE),
        value(&header::IF_MATCH),
        value(&header::IF_NONE_MATCH),
        value(&header::IF_UNMODIFIED_SINCE),
        value(&header::RANGE),
    ] {
        text += "\n";
        text += line;
    }
    text += "\n";
    let mut azures: Vec<_> =
        headers.iter().filter(|(name, _)| name.as_str().starts_with("x-ms-")).collect();
    azures.sort_by_key(|(name, _)| name.as_str());
    for (name, value) in azures {
        text += &format!("{name}:{}\n", value.to_str().unwrap_or_default().trim());
    }
    text += &format!("/{account}{path}");
    let mut query: Vec<_> =
        query.iter().map(|(name, value)| (name.to_ascii_lowercase(), value)).collect();
    query.sort();
    for (name, value) in query {
        text += &format!("\n{name}:{value}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in Microsoft's "Authorize with Shared Key".
    #[test]
    fn a_request_is_signed_as_the_manual_says() {
        let headers = HeaderMap::from_iter(
            [("x-ms-date", "Fri, 26 Jun 2015 23:39:12 GMT"), ("x-ms-version", "2015-02-21")]
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())),
        );
        let query = [
            ("comp", "metadata".to_owned()),
            ("restype", "container".to_owned()),
            ("timeout", "20".to_owned()),
        ];
        assert_eq!(
            signed_text("myaccount", &Method::GET, "/mycontainer", &query, &headers),
            "GET\n\n\n\n\n\n\n\n\n\n\n\nx-ms-date:Fri, 26 Jun 2015 23:39:12 GMT\nx-ms-version:2015-02-21\n/myaccount/mycontainer\ncomp:metadata\nrestype:container\ntimeout:20"
        );
    }
}
