//! `zot scrub`: verifies all content on request.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde::{Deserialize, Serialize};
use zot_maintenance::{ImageHealth, ScrubbedImage, Scrubber};

use super::{
    ControlProgress,
    execute::{BoxError, ControlExecutor},
    response::ControlResponseSender,
};

/// Progress is reported in so many steps.
const STEPS: usize = 1000;

/// An image after a check, with zot's names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckedImage {
    /// The repository.
    pub image_name: String,
    /// The tag, or the manifest's digest if it has none.
    pub tag: String,
    /// `ok`, `affected`, or `unreadable` if it is unknown whether the image is damaged.
    pub status: String,
    /// The blob or manifest that is damaged or could not be read, as the digest's value without its
    /// algorithm; empty if there is none.
    pub affected_blob: String,
    /// The damage, or the reason why the content could not be read; empty if there is none.
    pub error: String,
}

impl ControlExecutor {
    /// Reads and hashes everything that is stored.
    pub(super) async fn scrub(&self, responses: &ControlResponseSender) -> Result<(), BoxError> {
        for store in self.node.stores() {
            // None of these steps is short in a shared store with many images.
            responses.progress(ControlProgress {
                doing: "measuring the content".to_owned(),
                ..ControlProgress::default()
            });
            let last_step = AtomicUsize::new(usize::MAX);
            let on_progress = |done: usize, all: usize| {
                let step = done / (all / STEPS).max(1);
                if last_step.swap(step, Ordering::Relaxed) != step {
                    responses.progress(if done < all {
                        ControlProgress {
                            doing: "checking content".to_owned(),
                            done: done as u64,
                            all: all as u64,
                        }
                    } else {
                        ControlProgress {
                            doing: "listing the images".to_owned(),
                            ..ControlProgress::default()
                        }
                    });
                }
            };
            let (_, images) = Scrubber::new(&store.engine).scrub_now(&on_progress).await?;
            for image in images {
                responses.item(&CheckedImage::from(image)).await?;
            }
        }
        Ok(())
    }
}

impl From<ScrubbedImage> for CheckedImage {
    fn from(ScrubbedImage { repository, tag, health }: ScrubbedImage) -> Self {
        let (status, affected_blob, error) = match health {
            ImageHealth::Good => ("ok", String::new(), String::new()),
            ImageHealth::Damaged(blob, flaw) => ("affected", blob.hex(), flaw.to_string()),
            ImageHealth::Unreadable(blob, reason) => ("unreadable", blob.hex(), reason),
        };
        Self {
            image_name: repository.to_string(),
            tag,
            status: status.to_owned(),
            affected_blob,
            error,
        }
    }
}
