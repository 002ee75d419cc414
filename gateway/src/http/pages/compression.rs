//! Compresses the web UI's pages and assets, which shrinks them to about a fifth.

use std::io::Write as _;

use axum::{
    body::to_bytes,
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use flate2::{Compression, write::GzEncoder};
use zot_contract::RegistryError;

use crate::http::{error::HttpRefusal, response::render::response};

const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// A smaller text fits into few packets anyway.
const BYTES_MIN: u64 = 1 << 10;

/// The largest text. Pages are much smaller.
const BYTES_MAX: usize = 16 << 20;

/// Compresses a text that is in memory, if the browser accepts that.
pub(super) async fn compressed(
    asked: &HeaderMap,
    answer: Response,
) -> Result<Response, HttpRefusal> {
    let length = http_body::Body::size_hint(answer.body()).exact();
    let is_long = length.is_some_and(|length| length >= BYTES_MIN);
    if !(is_long && is_text(answer.headers()) && accepts_gzip(asked)) {
        return Ok(answer);
    }
    let (head, body) = answer.into_parts();
    let text = to_bytes(body, BYTES_MAX).await.map_err(RegistryError::internal)?;
    let mut encoder = GzEncoder::new(Vec::with_capacity(text.len() / 4), Compression::fast());
    let written = encoder.write_all(&text).and_then(|()| encoder.finish());
    let mut answer = response(head.status, written.map_err(RegistryError::internal)?);
    *answer.headers_mut() = head.headers;
    answer.headers_mut().insert(header::CONTENT_ENCODING, GZIP);
    answer.headers_mut().insert(header::VARY, header::ACCEPT_ENCODING.into());
    Ok(answer)
}

/// Whether a response is a page or one of its files, and no download.
fn is_text(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let is_text = kind.is_some_and(|kind| kind.starts_with("text/") || kind.contains("svg"));
    is_text && !headers.contains_key(header::CONTENT_DISPOSITION)
}

fn accepts_gzip(asked: &HeaderMap) -> bool {
    let accepted = asked.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings =
        accepted.filter_map(|value| value.to_str().ok()).flat_map(|all| all.split(','));
    codings.any(|coding| {
        let mut parts = coding.split(';').map(str::trim);
        let is_gzip = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
        is_gzip && !parts.any(|weight| matches!(weight, "q=0" | "q=0.0" | "q=0.00" | "q=0.000"))
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use axum::http::StatusCode;

    use super::*;

    async fn encoded_body(
        encodings: &'static str,
        kind: &'static str,
        text: &str,
    ) -> (bool, Vec<u8>) {
        let asked = [(header::ACCEPT_ENCODING, HeaderValue::from_static(encodings))];
        let mut page = response(StatusCode::OK, text.to_owned());
        page.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        let answer = compressed(&asked.into_iter().collect(), page).await.unwrap();
        let is_compressed = answer.headers().contains_key(header::CONTENT_ENCODING);
        (is_compressed, to_bytes(answer.into_body(), BYTES_MAX).await.unwrap().to_vec())
    }

    #[tokio::test]
    async fn long_texts_are_compressed_for_browsers_that_accept_it() {
        let text = "<li>team/app</li>".repeat(1000);
        let (is_compressed, bytes) = encoded_body("br, GZIP;q=0.8", "text/html", &text).await;
        let mut read = String::new();
        flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut read).unwrap();
        assert!(is_compressed && bytes.len() < text.len() / 5 && read == text);
        for (encodings, kind, text) in [
            ("br", "text/html", &text[..]),
            ("gzip;q=0, br", "text/html", &text),
            ("gzip", "application/octet-stream", &text),
            ("gzip", "text/html", "short"),
        ] {
            assert_eq!(
                encoded_body(encodings, kind, text).await,
                (false, text.as_bytes().to_vec())
            );
        }
    }
}
