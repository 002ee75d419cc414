//! A presigned URL from which a client can read a blob directly.

use std::{fmt, str::FromStr};

/// An absolute HTTP URL with which anyone can read a blob for a limited time. Send it only to the
/// client that requested the blob: its query contains a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct BlobUrl(String);

/// The text is not an absolute HTTP URL.
#[derive(Debug, thiserror::Error)]
#[error("it is not an absolute URL of http or https")]
pub struct InvalidBlobUrl;

impl BlobUrl {
    /// Returns the URL, including the secret.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for BlobUrl {
    type Err = InvalidBlobUrl;

    fn from_str(text: &str) -> Result<Self, InvalidBlobUrl> {
        let rest = text
            .strip_prefix("https://")
            .or_else(|| text.strip_prefix("http://"))
            .ok_or(InvalidBlobUrl)?;
        let has_host = !rest.is_empty() && !rest.starts_with(['/', '?', '#', ':', '@']);
        // Only characters that a header can have are valid in a URL.
        if has_host && rest.bytes().all(|byte| byte.is_ascii_graphic()) {
            Ok(Self(text.to_owned()))
        } else {
            Err(InvalidBlobUrl)
        }
    }
}

impl fmt::Debug for BlobUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.split('?').next().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absolute_urls_of_http_are_taken() {
        for good in
            ["http://h/b", "https://h:8333/b/k?X-Amz-Signature=1", "https://[::1]/x", "http://h"]
        {
            assert_eq!(good.parse::<BlobUrl>().unwrap().as_str(), good);
        }
        for bad in [
            "",
            "/b",
            "//h/b",
            "h/b",
            "ftp://h/b",
            "http://",
            "http:///b",
            "https://?x",
            "http://h/a b",
            "http://h/\r\nx: y",
            "http://h/ä",
        ] {
            assert!(bad.parse::<BlobUrl>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn its_key_is_not_shown() {
        let url: BlobUrl = "https://h/b?X-Amz-Signature=secret".parse().unwrap();
        assert_eq!(format!("{url:?}"), "https://h/b");
    }
}
