//! zui, zot's own web UI, served from a directory that holds its build (`extensions.ui.directory`).

use std::{
    io,
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use percent_encoding::percent_decode_str;

use crate::http::response::render::response;

/// The page that shows every address of the interface.
const INDEX: &str = "index.html";

/// The interface writes styles into its page, and shows images that it makes itself.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self' 'unsafe-inline'; style-src 'self' 'unsafe-inline'; font-src 'self'; connect-src 'self'; img-src 'self' data:; manifest-src 'self'; base-uri 'self'; frame-ancestors 'none'",
);

/// A directory with files for browsers.
#[derive(Debug, Clone)]
pub(crate) struct WebUiDirectory(Arc<Path>);

impl WebUiDirectory {
    pub(crate) fn new(path: Arc<Path>) -> Self {
        Self(path)
    }

    /// Responds with the file at a path. An address without a file is one that the interface shows
    /// itself.
    pub(super) async fn show(&self, path: &str) -> io::Result<Response> {
        let (name, content) = match self.file(path) {
            Some(file) => match tokio::fs::read(&file).await {
                Ok(content) => (file, content),
                Err(_) => self.index().await?,
            },
            None => self.index().await?,
        };
        let mut response = response(StatusCode::OK, content);
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type(&name)));
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, POLICY);
        response.headers_mut().insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
        // The names of the other files change with their content.
        let kept = if name.ends_with(INDEX) { "no-cache" } else { "max-age=3600" };
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static(kept));
        Ok(response)
    }

    async fn index(&self) -> io::Result<(PathBuf, Vec<u8>)> {
        let file = self.0.join(INDEX);
        let content = tokio::fs::read(&file).await?;
        Ok((file, content))
    }

    /// The file at a path, if the path stays in the directory.
    fn file(&self, path: &str) -> Option<PathBuf> {
        let path =
            percent_decode_str(path.trim_start_matches('/')).decode_utf8().ok()?.into_owned();
        let path = Path::new(&path);
        let stays = path.components().all(|component| matches!(component, Component::Normal(_)));
        (stays && path.extension().is_some()).then(|| self.0.join(path))
    }
}

fn media_type(file: &Path) -> &'static str {
    match file.extension().and_then(|extension| extension.to_str()).unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" | "map" | "webmanifest" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        "ico" => "image/x-icon",
        "woff" => "font/woff",
        "woff2" => "font/woff2",
        "txt" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leaves_the_directory() {
        let directory = WebUiDirectory::new(Path::new("/ui").into());
        assert_eq!(directory.file("/assets/a.js"), Some("/ui/assets/a.js".into()));
        for path in [
            "/../etc/passwd.txt",
            "/a/../../b.js",
            "/%2e%2e/b.js",
            "//etc/../x.js",
            "/home",
            "/a%00/../b",
            "/..%2fb.js",
        ] {
            assert_eq!(directory.file(path), None, "{path}");
        }
    }
}
