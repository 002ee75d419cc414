//! Writes the event that a robot account expires soon.
//!
//! The node that owns the project's name does this. A record in the event's transaction keeps
//! restarts and other nodes from writing it again.

use std::{collections::HashSet, sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_oci::RepositoryName;
use zot_projects::{ProjectSnapshot, UtcTime};
use zot_runtime::telemetry::chain;

use crate::StorageNode;

/// How long before its expiry a robot's event is sent.
const NOTICE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The longest and the shortest pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// A robot's login name, the revision that created it, and its expiry.
type RobotExpiry = (Arc<str>, u64, UtcTime);

/// Announces expiries until the future is dropped.
pub(super) async fn keep_announcing(node: &StorageNode) {
    let projects = &node.events().projects;
    let (mut snapshots, mut announced) = (projects.changes(), HashSet::new());
    loop {
        snapshots.mark_unchanged();
        let snapshot = projects.current();
        announced = announce(node, &snapshot, &announced).await;
        sleep(PAUSE).await;
        timeout(CHECK_EVERY, snapshots.changed()).await.ok();
    }
}

/// Announces the expiries that are due and not `known`. Returns those that are due and announced.
async fn announce(
    node: &StorageNode,
    snapshot: &ProjectSnapshot,
    known: &HashSet<RobotExpiry>,
) -> HashSet<RobotExpiry> {
    let (now, mut announced) = (UtcTime::now(), HashSet::new());
    let robots: Vec<_> = snapshot.robots().filter(|it| it.robot.is_active_at(now)).collect();
    for entry in robots {
        let Some(end) = entry.robot.expires_at.filter(|end| *end <= now.after(NOTICE)) else {
            continue;
        };
        let Ok(project) = entry.project.parse::<RepositoryName>() else { continue };
        let (robot, created) = (&entry.login, entry.info.created_revision);
        let expiry = (Arc::clone(robot), created, end);
        if known.contains(&expiry) {
            announced.insert(expiry);
        } else if node.owns(&project) {
            let events = &node.store_of(&project).engine.events;
            match events.announce_expiry(&project, robot, created, end.unix_seconds() * 1000).await
            {
                Ok(is_announced) => announced.extend(is_announced.then_some(expiry)),
                Err(error) => {
                    tracing::warn!(%robot, error = %chain(&error), "could not write the event that a robot account expires; retrying");
                    break;
                }
            }
        }
    }
    announced
}
