//! The time of a registry's last complete backup, which it keeps for `zot doctor`.

use zot_macros::boxed;
use zot_ports::Result;
use zot_storage::{
    ContentStore,
    tables::{LastBackupTable, rows::ProgressRow},
};

/// Records that a backup of a store has been completed just now.
#[boxed]
pub async fn record_backup(content: &ContentStore) -> Result<()> {
    let row = ProgressRow { ended_unix_ms: content.wall.unix_ms(), ..ProgressRow::default() };
    content.metadata.apply([LastBackupTable::key().put(&row)]).await.map(drop)
}

/// Returns when the last backup of a store was completed, in milliseconds since the Unix epoch.
#[boxed]
pub async fn last_backup_unix_ms(content: &ContentStore) -> Result<Option<u64>> {
    let row = content.metadata.value(LastBackupTable::key()).await?;
    Ok(row.map(|row| row.ended_unix_ms))
}
