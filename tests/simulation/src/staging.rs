//! A second writer: a staging registry on a copy of the metadata and the cluster's own bucket.
//! Nobody uses it. To its cleanup, every later push to the cluster is garbage.

use std::time::Duration;

use tokio::time::sleep;
use zot_maintenance::BytesReaper;
use zot_services::SeededRandom;
use zot_storage::WallClock;

use crate::{
    history::History,
    stores::{Stores, Way},
};

/// The pause between two runs of its cleanup, and before its supervisor starts it again.
const PAUSE: Duration = Duration::from_millis(700);

/// Copies the metadata at some time, and runs a registry on the copy from then on.
pub(crate) async fn run(stores: Stores, random: SeededRandom, wall: WallClock, history: History) {
    sleep(random.milliseconds(2000..9000)).await;
    let (copy, way) = (stores.with_copied_metadata(), Way::new(random.fork()));
    history.note("the metadata is copied for staging");
    // A copy may be so fresh that it has the last heartbeat of every node.
    sleep(random.milliseconds(0..2000)).await;
    loop {
        match copy.guarded(copy.engine(&way, wall.clone()), &way).await {
            Ok(engine) => {
                let reaper = BytesReaper::new(&engine);
                loop {
                    sleep(PAUSE).await;
                    let reaped = reaper.reap(copy.places()).await;
                    if matches!(reaped, Err(zot_storage::Error::SecondWriter(_))) {
                        break;
                    }
                }
                engine.close(PAUSE).await.ok();
            }
            Err(_) => history.note("staging refuses to start"),
        }
        sleep(PAUSE).await;
    }
}
