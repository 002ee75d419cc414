//! The logo in the header of the web UI (`extensions.ui.logo`).

use std::path::Path;

use bytes::Bytes;

/// The largest picture, in bytes. Each browser loads it once an hour.
const BYTES_MAX: usize = 256 << 10;

/// The logo in the header of the web UI.
#[derive(Debug, Clone)]
pub struct BrandLogo {
    pub(crate) content: Bytes,
    pub(crate) media_type: &'static str,
}

impl BrandLogo {
    /// Reads a file. Without it, the web UI shows only the name.
    pub(super) fn read(file: &Path) -> Option<Self> {
        let media_type = media_type(file);
        let read = std::fs::read(file).map_err(|error| error.to_string());
        let fitting = read.and_then(|content| match media_type {
            None => Err("it is neither SVG, PNG, JPEG nor WebP".to_owned()),
            Some(_) if content.len() > BYTES_MAX => Err("it is larger than 256 KiB".to_owned()),
            Some(media_type) => Ok(Self { content: content.into(), media_type }),
        });
        fitting
            .inspect_err(|reason| {
                tracing::warn!(file = %file.display(), reason, "`extensions.ui.logo` cannot be used: the web UI shows only the name");
            })
            .ok()
    }
}

fn media_type(file: &Path) -> Option<&'static str> {
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "svg" => Some("image/svg+xml"),
        "png" => Some("image/png"),
        "jpg" | "jpeg" => Some("image/jpeg"),
        "webp" => Some("image/webp"),
        _ => None,
    }
}
