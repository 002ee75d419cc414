//! Lets `tests/fuzz` compare images with generated layers.

use tokio_util::sync::CancellationToken;

use super::{FileChanges, layer, tree};

/// Compares an image of two layers with itself. Returns nothing if a layer cannot be read.
pub fn compare(lower: &[u8], upper: &[u8], files_max: usize) -> Option<FileChanges> {
    let read = |layer: &[u8]| layer::read(layer, files_max, &CancellationToken::new()).ok();
    let (lower, upper) = (read(lower)?, read(upper)?);
    assert!(lower.len() <= files_max && upper.len() <= files_max);
    let image = || tree::ImageFileTree::default().with(&lower).with(&upper);
    Some(tree::differences(&image(), &image()))
}
