//! Logs callers of the internal plane whose secret is wrong or old. They may call several times a
//! second, so the log is rate-limited.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_cluster::{CallerKnows, UntrustedCaller};
use zot_timing::ExpiringCache;

/// The least time between two log lines about refused calls.
const REFUSALS_LOGGED_EVERY: Duration = Duration::from_secs(60);
/// The least time between two log lines about a host that has only an old secret.
const OLD_SECRETS_LOGGED_EVERY: Duration = Duration::from_secs(3600);
/// The most such hosts that are remembered.
const HOSTS_MAX: usize = 1024;

/// The callers that were logged lately.
pub(super) struct CallerLog {
    refused: Mutex<Option<Instant>>,
    outdated: Mutex<ExpiringCache<IpAddr, ()>>,
}

impl Default for CallerLog {
    fn default() -> Self {
        Self { refused: Mutex::default(), outdated: Mutex::new(ExpiringCache::new(HOSTS_MAX)) }
    }
}

impl CallerLog {
    /// Logs a caller if an administrator has to do something about it.
    pub(super) fn note(
        &self,
        caller: Option<SocketAddr>,
        admitted: Result<CallerKnows, UntrustedCaller>,
    ) {
        match (admitted, caller) {
            (Ok(CallerKnows::OldSecret), Some(caller)) if self.is_due(caller.ip()) => {
                let host = caller.ip();
                tracing::warn!(%host, "a process on {host} has only the old cluster secret, which is being retired: update its `cluster.claimKeyFile`");
            }
            (Err(why), _) => self.refuse(caller, why),
            (Ok(_), _) => {}
        }
    }

    fn is_due(&self, host: IpAddr) -> bool {
        self.outdated.lock().insert_if_room(host, (), OLD_SECRETS_LOGGED_EVERY)
    }

    fn refuse(&self, caller: Option<SocketAddr>, why: UntrustedCaller) {
        let mut last = self.refused.lock();
        if last.is_none_or(|last| last.elapsed() > REFUSALS_LOGGED_EVERY) {
            *last = Some(Instant::now());
            let host = caller
                .map_or_else(|| "an unknown host".to_owned(), |caller| caller.ip().to_string());
            tracing::warn!(host, "refused a call from {host} on the internal plane: {why}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_host_with_an_old_secret_is_logged_once_an_hour() {
        let (log, hosts) =
            (CallerLog::default(), ["192.0.2.1", "192.0.2.2"].map(|host| host.parse().unwrap()));
        let due = || hosts.map(|host| log.is_due(host));
        assert_eq!((due(), due()), ([true; 2], [false; 2]));
        tokio::time::advance(OLD_SECRETS_LOGGED_EVERY).await;
        assert_eq!((due(), due()), ([true; 2], [false; 2]));
    }
}
