//! `zot scrub`: verifies all content on request.

use std::sync::atomic::{AtomicUsize, Ordering};

use zot_admin::{AdminProgress, AdminResponses, CheckedImage};
use zot_contract::BoxError;
use zot_maintenance::{ImageHealth, ScrubbedImage, Scrubber};

use super::execute::NodeAdministration;

/// Progress is reported in so many steps.
const STEPS: usize = 1000;

impl NodeAdministration {
    /// Reads and hashes everything that is stored.
    pub(super) async fn scrub(&self, responses: &AdminResponses) -> Result<(), BoxError> {
        for store in self.node.stores() {
            // None of these steps is short in a shared store with many images.
            responses.progress(AdminProgress {
                doing: "measuring the content".to_owned(),
                ..AdminProgress::default()
            });
            let last_step = AtomicUsize::new(usize::MAX);
            let on_progress = |done: usize, all: usize| {
                let step = done / (all / STEPS).max(1);
                if last_step.swap(step, Ordering::Relaxed) != step {
                    responses.progress(if done < all {
                        AdminProgress {
                            doing: "checking content".to_owned(),
                            done: done as u64,
                            all: all as u64,
                        }
                    } else {
                        AdminProgress {
                            doing: "listing the images".to_owned(),
                            ..AdminProgress::default()
                        }
                    });
                }
            };
            let (_, images) = Scrubber::new(&store.engine).scrub_now(&on_progress).await?;
            for image in images {
                responses.item(&checked_image(image)).await?;
            }
        }
        Ok(())
    }
}

fn checked_image(ScrubbedImage { repository, tag, health }: ScrubbedImage) -> CheckedImage {
    let (status, affected_blob, error) = match health {
        ImageHealth::Good => ("ok", String::new(), String::new()),
        ImageHealth::Damaged(blob, flaw) => ("affected", blob.hex(), flaw.to_string()),
        ImageHealth::Unreadable(blob, reason) => ("unreadable", blob.hex(), reason),
    };
    CheckedImage {
        image_name: repository.to_string(),
        tag,
        status: status.to_owned(),
        affected_blob,
        error,
    }
}
