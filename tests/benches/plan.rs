//! The load of a run: all sizes, counts and durations of the scenarios in one table.

use std::time::Duration;

pub(crate) const KIB: u64 = 1 << 10;
pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const GIB: u64 = 1 << 30;

/// The limits of a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The number of rounds for each server. The servers take turns.
    pub(crate) rounds: u32,
    /// The duration of the load before the measured window.
    pub(crate) warmup: Duration,
    /// The measured window of a case in one round.
    pub(crate) window: Duration,
    /// A window ends early after it has moved this many bytes, so that the disk does not fill up.
    pub(crate) window_bytes_max: u64,
    /// Blob sizes pushed and pulled.
    pub(crate) blob_bytes: Vec<u64>,
    /// Concurrent clients of pushes and of blob pulls, and of manifest pulls.
    pub(crate) clients: Vec<usize>,
    pub(crate) manifest_clients: Vec<usize>,
    /// The number of names in scenarios that read a few, and the length of a page.
    pub(crate) page: u64,
    /// The numbers of tags in one repository, of sessions, of repositories with a small image each,
    /// and of repositories that receive the same layer.
    pub(crate) tags: u64,
    pub(crate) sessions: u64,
    pub(crate) repositories: u64,
    pub(crate) layer_repositories: u64,
    /// The numbers of images in the stores that are adopted or whose garbage is collected, in
    /// ascending order, and the number of those deleted there.
    pub(crate) stores: Vec<u64>,
    pub(crate) deleted: u64,
    /// The number of machines that pull one image at the same moment, and the size of its layers.
    pub(crate) fleet: usize,
    pub(crate) fleet_layer_bytes: u64,
    /// The number of small images that are copied by schedule.
    pub(crate) scheduled_images: u64,
    /// The size of each of the 16 concurrent transfers, and of the single huge push.
    pub(crate) transfer_bytes: u64,
    pub(crate) huge_bytes: Option<u64>,
    /// The size of the model.
    pub(crate) model_bytes: u64,
    /// The numbers of tags with which pushes are measured for each database, and how long it gets
    /// more and more.
    pub(crate) database_tags: Vec<u64>,
    pub(crate) database_time: Duration,
    /// The most operations and bytes under strace, which counts fsyncs.
    pub(crate) fsync_operations: u64,
    pub(crate) fsync_bytes_max: u64,
    /// The bytes that the reference measurement hashes, receives and writes.
    pub(crate) reference_bytes: u64,
}

impl Plan {
    /// The run whose figures are published.
    pub(crate) fn standard() -> Self {
        Self {
            rounds: 2,
            warmup: Duration::from_millis(300),
            window: Duration::from_secs(2),
            window_bytes_max: 4 * GIB,
            blob_bytes: vec![KIB, MIB, 32 * MIB, 64 * MIB],
            clients: vec![1, 4, 16],
            manifest_clients: vec![1, 4, 16, 64],
            page: 100,
            tags: 10_000,
            sessions: 10_000,
            repositories: 10_000,
            layer_repositories: 1_000,
            stores: vec![10_000, 100_000],
            deleted: 1_000,
            fleet: 64,
            fleet_layer_bytes: 64 * MIB,
            scheduled_images: 200,
            transfer_bytes: 256 * MIB,
            huge_bytes: None,
            model_bytes: 2 * GIB,
            database_tags: vec![1_000, 3_000, 10_000, 30_000, 100_000, 300_000, 1_000_000],
            database_time: Duration::from_secs(60),
            fsync_operations: 64,
            fsync_bytes_max: 256 * MIB,
            reference_bytes: GIB,
        }
    }

    /// All scenarios, with longer windows and one more round.
    pub(crate) fn full() -> Self {
        Self {
            rounds: 3,
            warmup: Duration::from_secs(1),
            window: Duration::from_secs(5),
            window_bytes_max: 8 * GIB,
            stores: vec![10_000, 100_000, 1_000_000],
            huge_bytes: Some(5 * GIB),
            // Enough for a million.
            database_time: Duration::from_secs(2 * 3600),
            reference_bytes: 4 * GIB,
            ..Self::standard()
        }
    }

    /// Every scenario once, with the smallest load.
    pub(crate) fn quick() -> Self {
        Self {
            rounds: 1,
            warmup: Duration::from_millis(20),
            window: Duration::from_millis(100),
            window_bytes_max: 256 * MIB,
            blob_bytes: vec![KIB, 32 * MIB],
            clients: vec![4],
            manifest_clients: vec![4],
            page: 10,
            tags: 200,
            sessions: 100,
            repositories: 100,
            layer_repositories: 30,
            stores: vec![300],
            deleted: 30,
            fleet: 8,
            fleet_layer_bytes: 4 * MIB,
            scheduled_images: 20,
            transfer_bytes: 8 * MIB,
            huge_bytes: None,
            model_bytes: 20 * MIB,
            database_tags: vec![100],
            database_time: Duration::from_secs(60),
            fsync_operations: 4,
            fsync_bytes_max: 128 * MIB,
            reference_bytes: 128 * MIB,
        }
    }
}
