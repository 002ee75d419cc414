//! The background work of a directory: it follows the rows and the file, and stores robots' uses.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{sync::watch, time::sleep};
use zot_config::Config;
use zot_contract::Result;
use zot_macros::boxed;

use crate::{
    directory::{ProjectDirectory, describe},
    entry::RobotEntry,
    time::UtcTime,
    uses::read_last_uses,
};

/// The pause between two refreshes, which leaves most of the two seconds for the calls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The same before the first snapshot, for which the process waits.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of failed refreshes in a row at which the log reports them.
const FAILURES_LOGGED_AT: u32 = 10;

/// The pause between two writes of robots' last uses.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);

impl ProjectDirectory {
    /// Keeps the snapshot current until the future is dropped. Returns at once if projects are off.
    #[boxed]
    pub async fn follow(self, configurations: watch::Receiver<Arc<Config>>) {
        if self.follows() {
            let refreshing = self.keep_refreshing(configurations);
            tokio::join!(refreshing, self.keep_saving_uses(), self.pauses().watch());
        }
    }

    /// Notes that a robot has logged in. It does no I/O.
    pub fn note_use(&self, robot: &RobotEntry) {
        if self.follows() {
            self.pending_uses().note(robot);
        }
    }

    /// The last use of each robot of a project that has been used, by name. A use within ten minutes
    /// after the one before is not recorded.
    ///
    /// # Errors
    /// The rows cannot be read.
    #[boxed]
    pub async fn last_uses(&self, project: &str) -> Result<BTreeMap<String, UtcTime>> {
        if !self.follows() {
            return Ok(BTreeMap::new());
        }
        // Reading does not depend on it.
        self.save_uses().await.ok();
        let snapshot = self.current();
        read_last_uses(self.rows()?, &snapshot, project).await
    }

    async fn save_uses(&self) -> Result<()> {
        let snapshot = self.current();
        self.pending_uses().save(self.rows()?, &snapshot).await
    }

    async fn keep_saving_uses(&self) {
        loop {
            sleep(SAVE_INTERVAL).await;
            if let Err(error) = self.save_uses().await {
                tracing::debug!(error = describe(&error), "could not store the last use of robots");
            }
        }
    }

    async fn keep_refreshing(&self, mut configurations: watch::Receiver<Arc<Config>>) {
        configurations.mark_changed();
        let mut failures = 0_u32;
        loop {
            if configurations.has_changed().unwrap_or(false) {
                self.reconfigure(&configurations.borrow_and_update().projects);
            }
            match self.refresh().await {
                Ok(_) => {
                    if std::mem::take(&mut failures) >= FAILURES_LOGGED_AT {
                        tracing::info!("the projects are current again");
                    }
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    if failures == FAILURES_LOGGED_AT {
                        tracing::warn!(
                            error = describe(&error),
                            "cannot read the projects, retrying; changes are refused, and pulls use the last known ones"
                        );
                    }
                }
            }
            sleep(if self.age().is_some() { POLL_INTERVAL } else { FIRST_POLL_INTERVAL }).await;
        }
    }
}
