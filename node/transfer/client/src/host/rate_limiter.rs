//! Limits the requests per second to a host (`reqPerSec`). Client pulls take priority over
//! scheduled sync.

use std::{num::NonZeroU32, time::Duration};

use governor::{
    DefaultDirectRateLimiter, Quota, RateLimiter,
    clock::{Clock as _, DefaultClock},
};
use tokio::{sync::watch, time::sleep};
use zot_runtime::fairness::{FairLimits, FairSemaphore, QueueFull};

/// Spreads requests over time.
#[derive(Debug)]
pub(super) struct HostRateLimiter {
    limiter: DefaultDirectRateLimiter,
    clock: DefaultClock,
    /// How many clients wait.
    clients: watch::Sender<usize>,
    /// Chooses the client that gets the next request.
    turn: FairSemaphore,
}

impl HostRateLimiter {
    /// Allows so many requests per second. Returns nothing if that is no limit.
    pub(super) fn new(per_second: f64) -> Option<Self> {
        let clock = DefaultClock::default();
        let limiter = RateLimiter::direct_with_clock(quota(per_second)?, clock.clone());
        let turn = FairSemaphore::new("upstream_requests", FairLimits::new(1));
        Some(Self { limiter, clock, turn, clients: watch::Sender::new(0) })
    }

    /// Waits until a request may be sent for a client.
    pub(super) async fn admit_client(&self) -> Result<(), QueueFull> {
        let _waiting = WaitingClient::new(&self.clients);
        let _turn = self.turn.acquire().await?;
        self.limiter.until_ready().await;
        Ok(())
    }

    /// Waits until a request may be sent for which no client waits.
    pub(super) async fn admit_copy(&self) {
        let mut clients = self.clients.subscribe();
        loop {
            // The sender is in `self`, so this cannot fail.
            clients.wait_for(|waiting| *waiting == 0).await.ok();
            match self.limiter.check() {
                Ok(()) => return,
                Err(refused) => sleep(refused.wait_time_from(self.clock.now())).await,
            }
        }
    }
}

/// A client that waits until this is dropped.
struct WaitingClient<'a>(&'a watch::Sender<usize>);

impl<'a> WaitingClient<'a> {
    fn new(clients: &'a watch::Sender<usize>) -> Self {
        clients.send_modify(|waiting| *waiting += 1);
        Self(clients)
    }
}

impl Drop for WaitingClient<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}

/// Returns a limit of requests per second, which may be below one.
fn quota(per_second: f64) -> Option<Quota> {
    let period = Duration::try_from_secs_f64(per_second.recip()).ok()?;
    // The requests of one second may come at once.
    let burst = NonZeroU32::new(per_second as u32).unwrap_or(NonZeroU32::MIN);
    Some(Quota::with_period(period)?.allow_burst(burst))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_client_goes_before_copies_that_wait_for_longer() {
        let pace = HostRateLimiter::new(50.0).unwrap();
        // If this thread is held up for 20 ms, the next request is allowed before both wait.
        let waiting = (0..100).find_map(|_| {
            while pace.limiter.check().is_ok() {}
            let (mut copy, mut client) =
                (Box::pin(pace.admit_copy()), Box::pin(pace.admit_client()));
            let both_wait =
                (&mut copy).now_or_never().is_none() && (&mut client).now_or_never().is_none();
            both_wait.then_some((copy, client))
        });
        let (mut copy, mut client) = waiting.expect("requests over the limit wait");
        tokio::select! {
            biased;
            () = &mut copy => panic!("the copy went first"),
            admitted = &mut client => admitted.unwrap(),
        }
        drop(client);
        copy.await;
    }
}
