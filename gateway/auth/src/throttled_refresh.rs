//! Reads the newest projects before a client is refused. Otherwise a robot or a member that was
//! added at one gateway would fail at the others until their next poll.
//!
//! This is a rate limit, which `SharedCalls` is not: even a client that is alone waits for the pause.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until, timeout},
};
use zot_contract::{RegistryError, Result};
use zot_macros::boxed;
use zot_projects::{ProjectDirectory, ProjectSnapshot};

/// The pause after a refresh, as a multiple of its duration. However many clients are refused, they
/// use a small part of one connection to the database.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The longest time for which a refusal is held back.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Shares one refresh among all clients that wait for one.
#[derive(Debug, Default)]
pub(crate) struct ThrottledRefresh(Mutex<Option<FinishedRefresh>>);

#[derive(Debug)]
struct FinishedRefresh {
    begun: Instant,
    next: Instant,
    result: std::result::Result<(), Arc<RegistryError>>,
}

impl ThrottledRefresh {
    /// Returns a snapshot with every change that was made before this call.
    #[boxed]
    pub(crate) async fn run(&self, projects: &ProjectDirectory) -> Result<Arc<ProjectSnapshot>> {
        let asked = Instant::now();
        let refresh = async {
            let mut last = self.0.lock().await;
            if let Some(last) = last.as_ref() {
                if last.begun > asked {
                    return last.result.clone();
                }
                if last.next > Instant::now() {
                    sleep_until(last.next).await;
                }
            }
            let begun = Instant::now();
            let result = projects.refresh().await.map(drop).map_err(Arc::new);
            let next = Instant::now() + (begun.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
            *last = Some(FinishedRefresh { begun, next, result: result.clone() });
            result
        };
        let source = match timeout(WAIT_MAX, refresh).await {
            Ok(Ok(())) => return Ok(projects.current()),
            Ok(Err(error)) => error.into(),
            Err(elapsed) => elapsed.into(),
        };
        Err(RegistryError::Unavailable { what: "the project store", retry_after: WAIT_MAX, source })
    }
}
