//! Plain HTML responses without scripts, images or styles.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};

use super::render::response;

const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");

/// A page with `title` as its heading. `content` is HTML: texts in it must be [`escaped`].
pub(crate) fn page(status: StatusCode, title: &str, content: &str) -> Response {
    let body = format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\
         <title>{title}</title></head>\n<body><h1>{title}</h1>\n{content}\n</body></html>\n"
    );
    let mut response = response(status, body);
    response.headers_mut().insert(header::CONTENT_TYPE, HTML);
    response
}

/// Escapes a text for HTML, in elements and attributes.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            character if character.is_control() => escaped.push(' '),
            character => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text() {
        assert_eq!(
            escaped("<script>alert('1' & \"2\")</script>\r\n"),
            "&lt;script&gt;alert(&#39;1&#39; &amp; &quot;2&quot;)&lt;/script&gt;  "
        );
    }
}
