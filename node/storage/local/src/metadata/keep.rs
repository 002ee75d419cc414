//! Removes all rows that a rebuild reads from image layouts. User records, projects and the
//! reports of images in use stay, because they exist only here.

use std::{fs, io, panic::AssertUnwindSafe, path::Path};

use futures::FutureExt;
use zot_macros::boxed;
use zot_ports::{
    Error, Result,
    metadata::{IMAGE_USE_ROWS, RowCondition},
};
use zot_runtime::telemetry::chain;

use super::{RedbMetadata, RowRange, Transaction, file::journal_path};
use crate::{
    blobs::{FileDurability, remove},
    metadata::MetadataStore,
};

/// The number of users copied at a time.
const USERS_AT_A_TIME: usize = 100;

/// Removes all rows except those of users and projects from the database at `path`. If the file is
/// damaged, these are lost too, and a warning says so.
#[boxed]
pub async fn keep_users(path: &Path) -> Result<()> {
    if !fs::exists(path).map_err(Error::file("look for", path))? {
        return Ok(());
    }
    let beside = path.with_extension("users");
    remove(&beside)?;
    // redb may panic on a damaged file.
    let copied = AssertUnwindSafe(copy(path, &beside)).catch_unwind().await;
    match copied
        .unwrap_or_else(|_| Err(Error::damaged(path.display().to_string(), "reading it panicked")))
    {
        // The old journal stays in place, but its seal does not match the new database.
        Ok(()) => fs::rename(&beside, path).map_err(Error::file("replace", path))?,
        Err(error @ (Error::File { .. } | Error::InUse { .. })) => return Err(error),
        Err(error) => {
            tracing::warn!(error = %chain(&error), "the metadata file is damaged: user records are lost, including API keys, and so are projects");
            remove(&beside)?;
            remove(path)?;
            remove(&journal_path(path))?;
        }
    }
    remove(&journal_path(&beside))?;
    path.parent().map_or(Ok(()), |directory| FileDurability::new(true).sync_directory(directory))
}

/// Copies all users. If the copy cannot be written, the error is [`Error::File`], because the
/// original is not damaged.
async fn copy(from: &Path, to: &Path) -> Result<()> {
    let from = RedbMetadata::open(from, true)?;
    let read = surviving_rows(&from).await;
    from.close().await?;
    write(to, read?).await.map_err(|error| Error::file("write", to)(io::Error::other(error)))
}

async fn surviving_rows(from: &dyn MetadataStore) -> Result<Transaction> {
    let mut kept = Transaction::new();
    for range in [
        RowRange::Users(None),
        RowRange::Projects(String::new(), String::new()),
        RowRange::Progress(IMAGE_USE_ROWS.to_owned(), None),
    ] {
        let mut rows = from.scan_all(range, USERS_AT_A_TIME);
        while let Some((key, row)) = rows.next().await? {
            kept.put(key, RowCondition::Anything, row.value);
        }
    }
    Ok(kept)
}

/// Writes all rows in one commit. The first commit of a new file is saved at once; later ones would
/// be in its journal, which does not come along.
async fn write(to: &Path, rows: Transaction) -> Result<()> {
    let to = RedbMetadata::open(to, true)?;
    let written = to.commit(rows).await;
    to.close().await.and(written.map(drop))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::RowKey;

    fn user(number: usize) -> RowKey {
        RowKey::User(format!("user-{number}").parse().unwrap())
    }

    #[tokio::test]
    async fn users_are_kept_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata.redb");
        keep_users(&path).await.unwrap();
        assert!(!path.exists());
        let metadata = RedbMetadata::open(&path, true).unwrap();
        let mut transaction = Transaction::new();
        transaction.put(RowKey::Repository("a".parse().unwrap()), RowCondition::Absent, "x");
        transaction.put(RowKey::Schema, RowCondition::Absent, "x");
        (0..=2 * USERS_AT_A_TIME).for_each(|number| {
            transaction.put(user(number), RowCondition::Absent, number.to_string())
        });
        metadata.commit(transaction).await.unwrap();
        metadata.close().await.unwrap();
        keep_users(&path).await.unwrap();
        let metadata = RedbMetadata::open(&path, true).unwrap();
        assert_eq!(metadata.get(&RowKey::Schema).await.unwrap(), None);
        assert_eq!(metadata.scan(&RowRange::Repositories(None), 10).await.unwrap(), []);
        for number in 0..=2 * USERS_AT_A_TIME {
            assert_eq!(
                metadata.get(&user(number)).await.unwrap().unwrap().value,
                number.to_string()
            );
        }
    }

    #[tokio::test]
    async fn a_copy_that_cannot_be_written_is_no_damage_of_the_original() {
        let directory = tempfile::tempdir().unwrap();
        let [from, to] =
            ["metadata.redb", "metadata.users"].map(|name| directory.path().join(name));
        RedbMetadata::open(&from, true).unwrap().close().await.unwrap();
        fs::write(&to, "no database".repeat(1000)).unwrap();
        assert!(matches!(copy(&from, &to).await, Err(Error::File { .. })));
    }

    #[tokio::test]
    async fn a_damaged_file_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("metadata.redb");
        fs::write(&path, "no database".repeat(1000)).unwrap();
        keep_users(&path).await.unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
