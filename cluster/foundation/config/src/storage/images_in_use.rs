//! `storage.imagesInUse`: how long the reports of sources count.

use std::time::Duration;

use crate::setting::section::section;

section! {
    /// The protection of images that sources report as in use.
    pub struct ImagesInUseConfig {
        /// Time for which an image stays after the first report that no longer names it.
        "gracePeriod" => grace_period: Duration = Duration::from_secs(7 * 24 * 60 * 60);
        /// Time without a report after which a source is shown as silent.
        "silentAfter" => silent_after: Duration = Duration::from_secs(60 * 60);
    }
}
