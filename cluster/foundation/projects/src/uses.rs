//! The last use of robots. It has rows of its own, so it changes no snapshot.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use zot_contract::{ProjectRowWrite, Result};
use zot_macros::boxed;

use crate::{
    entry::RobotEntry,
    layout::{RobotUseRow, decode, encode, use_prefix},
    robot::split_robot_login,
    rows::{StoredRows, range_of},
    snapshot::ProjectSnapshot,
    time::UtcTime,
};

/// The time after a robot's use in which a process notes no other.
const NOTED_EVERY_SECONDS: u64 = 10 * 60;

/// The uses that are not stored yet, by login name: at most one for each robot.
#[derive(Default)]
pub(crate) struct PendingUses(Mutex<BTreeMap<Arc<str>, RobotUseRow>>);

impl PendingUses {
    pub(crate) fn note(&self, robot: &RobotEntry) {
        let time = UtcTime::now();
        let noted = robot.use_noted.load(Ordering::Relaxed);
        if time.unix_seconds().abs_diff(noted) >= NOTED_EVERY_SECONDS {
            robot.use_noted.store(time.unix_seconds(), Ordering::Relaxed);
            let row = RobotUseRow { created_revision: robot.info.created_revision, time };
            self.0.lock().insert(Arc::clone(&robot.login), row);
        }
    }

    /// Stores the uses of the robots that still exist. After an error, they stay pending.
    #[boxed]
    pub(crate) async fn save(&self, rows: &StoredRows, snapshot: &ProjectSnapshot) -> Result<()> {
        let mut uses = std::mem::take(&mut *self.0.lock());
        uses.retain(|login, _| snapshot.robot(login).is_some());
        let mut writes = Vec::new();
        for (login, row) in &uses {
            let Some((project, name)) = split_robot_login(login) else { continue };
            writes.push(ProjectRowWrite::put(use_prefix(project) + name, encode(row)?));
        }
        let written = rows.write_all(&writes).await;
        if written.is_err() {
            let mut pending = self.0.lock();
            uses.append(&mut pending);
            *pending = uses;
        }
        written
    }
}

/// Reads the last uses of a project's robots, by name.
#[boxed]
pub(crate) async fn read_last_uses(
    rows: &StoredRows,
    snapshot: &ProjectSnapshot,
    project: &str,
) -> Result<BTreeMap<String, UtcTime>> {
    let created: BTreeMap<&str, u64> = snapshot
        .robots_of(project)
        .map(|robot| (robot.robot.name.as_str(), robot.info.created_revision))
        .collect();
    let (mut uses, mut range) = (BTreeMap::new(), range_of(use_prefix(project)));
    let mut more = !created.is_empty();
    while more {
        let page = rows.next_page(&mut range).await?;
        for row in &page.entries {
            let name = row.key.strip_prefix(&range.prefix).unwrap_or_default();
            let RobotUseRow { created_revision, time } = decode(&row.key, &row.value)?;
            if created.get(name) == Some(&created_revision) {
                uses.insert(name.to_owned(), time);
            }
        }
        more = page.more;
    }
    Ok(uses)
}
