//! Keeps the last forecast of removals.

use std::{fmt, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use zot_cluster::RemovalForecast;
use zot_contract::BoxError;
use zot_runtime::{
    tasks::{BackgroundTasks, DeduplicatedTasks},
    telemetry::chain,
};

/// How long a forecast is good.
const GOOD_FOR: Duration = Duration::from_secs(30);

/// How long a caller waits for the first forecast. Later, it gets the last one at once.
const WAIT: Duration = Duration::from_millis(15);

/// The last forecast, and the one that is being made.
pub(crate) struct ForecastCache {
    last: Mutex<Option<(Instant, RemovalForecast)>>,
    next: DeduplicatedTasks<(), ()>,
}

impl ForecastCache {
    /// Forecasts are made among `tasks`.
    pub(crate) fn new(tasks: BackgroundTasks) -> Self {
        let next = DeduplicatedTasks::new("forecast-removals", tasks);
        Self { last: Mutex::default(), next }
    }

    /// Returns the newest forecast. If that is old, starts `renewal`, which stores the next one.
    pub(super) async fn latest(&self, renewal: BoxFuture<'static, ()>) -> Option<RemovalForecast> {
        let is_good = self.last.lock().as_ref().is_some_and(|(made, _)| made.elapsed() < GOOD_FOR);
        let last = || self.last.lock().as_ref().map(|(_, forecast)| forecast.clone());
        if !is_good {
            let next = self.next.begin((), renewal);
            if last().is_none() {
                timeout(WAIT, next.result()).await.ok();
            }
        }
        last()
    }

    /// Forgets the last forecast, because the policies have changed.
    pub(crate) fn forget(&self) {
        *self.last.lock() = None;
    }

    pub(super) fn store(&self, forecast: Result<RemovalForecast, BoxError>) {
        match forecast {
            Ok(forecast) => *self.last.lock() = Some((Instant::now(), forecast)),
            Err(error) => {
                tracing::warn!(error = %chain(&*error), "could not forecast what garbage collection will remove")
            }
        }
    }
}

impl fmt::Debug for ForecastCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ForecastCache").field("last", &self.last).finish_non_exhaustive()
    }
}
