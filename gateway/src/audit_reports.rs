//! Recent audit log entries of this gateway. It reports them to all nodes, so that the Operations
//! page shows the changes of all gateways, whichever gateway serves it.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use serde::Deserialize;
use tokio::time::{Instant, sleep};
use zot_cluster::{AuditedChange, CHANGES_MAX};
use zot_runtime::tasks::spawn_blocking;

use crate::cluster_registry::ClusterRegistry;

/// The end of the log that is read.
const READ_BYTES: u64 = 256 << 10;

/// The longest path that is shown.
const OBJECT_BYTES_MAX: usize = 300;

/// How often to check the log for new lines.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How often the same changes are reported again, to nodes that started meanwhile.
const REPEAT_EVERY: Duration = Duration::from_secs(60);

/// A line of the log.
#[derive(Deserialize)]
struct StoredAuditLine {
    time: String,
    #[serde(default)]
    subject: String,
    action: String,
    object: String,
    status: u32,
    #[serde(default, rename = "requestId")]
    request: String,
}

/// Reports recent entries in the log to all nodes, until the future is dropped.
pub(crate) async fn report_changes(cluster: ClusterRegistry, log: PathBuf) {
    let (mut reported, mut last) = (None, Instant::now());
    loop {
        let state = state(&log).await;
        if state != reported || last.elapsed() >= REPEAT_EVERY {
            (reported, last) = (state, Instant::now());
            let changes = read_last_changes(log.clone()).await;
            if !changes.is_empty() {
                cluster.report_audit(&changes).await;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The length of a file with the time of its last change.
async fn state(file: &Path) -> Option<(u64, SystemTime)> {
    let metadata = tokio::fs::metadata(file).await.ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

/// Reads the recent entries in the log, newest first. There are none if it cannot be read.
pub(crate) async fn read_last_changes(log: PathBuf) -> Vec<AuditedChange> {
    let read = spawn_blocking(move || last_changes(&log)).await;
    read.ok().and_then(Result::ok).unwrap_or_default()
}

fn last_changes(file: &Path) -> io::Result<Vec<AuditedChange>> {
    let mut file = File::open(file)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(READ_BYTES)))?;
    let mut end = Vec::new();
    file.take(READ_BYTES).read_to_end(&mut end)?;
    let text = String::from_utf8_lossy(&end);
    // The first line may have lost its beginning, and events of other kinds have other fields.
    let lines = text.lines().rev().filter_map(|line| serde_json::from_str(line).ok());
    // A push of an image has many uploads, and then a manifest.
    let lines = lines.filter(|line: &StoredAuditLine| {
        line.status >= 400 || !line.object.contains("/blobs/uploads/")
    });
    let change = |line: StoredAuditLine| {
        let StoredAuditLine { time, subject: user, action, mut object, status, request } = line;
        object.truncate(object.floor_char_boundary(OBJECT_BYTES_MAX));
        AuditedChange { time, request, user, action, object, status }
    };
    Ok(lines.take(CHANGES_MAX).map(change).collect())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_last_changes_come_from_the_end_of_the_log() {
        let mut log = tempfile::NamedTempFile::new().unwrap();
        for number in 0..2000 {
            writeln!(log, r#"{{"time":"2026-12-23T05:15:00.1Z","subject":"ann","action":"PUT","object":"/v2/{number}","status":201}}"#).unwrap();
        }
        writeln!(log, r#"{{"message":"restored a tag"}}"#).unwrap();
        let changes = last_changes(log.path()).unwrap();
        let expected = AuditedChange {
            time: "2026-12-23T05:15:00.1Z".to_owned(),
            request: String::new(),
            user: "ann".to_owned(),
            action: "PUT".to_owned(),
            object: "/v2/1999".to_owned(),
            status: 201,
        };
        assert_eq!((changes.len(), &changes[0]), (CHANGES_MAX, &expected));
    }
}
