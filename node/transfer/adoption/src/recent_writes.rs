//! Looks for signs that Distribution still runs. It takes no lock, so only its writes show it.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_ports::{
    Error, Result,
    distribution::{DistributionTree, REPOSITORIES, REPOSITORY_PARTS},
};

use super::pass::REPOSITORIES_AT_A_TIME;

/// How long the tree must have been unchanged, in minutes.
const UNCHANGED_MINUTES_MIN: u64 = 60;

/// Fails if a link or an upload was written lately, or seems to be from the future.
pub(super) async fn expect_none(tree: &dyn DistributionTree, now_unix_ms: u64) -> Result<()> {
    let names = stream::iter(tree.repositories(usize::MAX).await?);
    let writes = names.map(|name| last_write(tree, name)).buffer_unordered(REPOSITORIES_AT_A_TIME);
    let writes: Vec<(u64, String)> = writes.try_collect().await?;
    let Some((unix_ms, name)) = writes.into_iter().max() else { return Ok(()) };
    let minutes = now_unix_ms.saturating_sub(unix_ms) / 60_000;
    if minutes >= UNCHANGED_MINUTES_MIN {
        return Ok(());
    }
    Err(Error::remote(
        format!("release `{}`", tree.location()),
        format!(
            "Distribution may still run, and would lose its images: it wrote to `{}` {minutes} min ago. Stop it, and add \
             `--source-stopped`, or wait until nothing was written for {UNCHANGED_MINUTES_MIN} min",
            name.escape_debug()
        ),
    ))
}

/// Returns the time of a repository's newest file, and its name.
async fn last_write(tree: &dyn DistributionTree, name: String) -> Result<(u64, String)> {
    let mut last = 0;
    for part in REPOSITORY_PARTS {
        let files = tree.list(&format!("{REPOSITORIES}/{name}/{part}"), "").await?;
        last = files.iter().map(|file| file.modified_unix_ms).fold(last, u64::max);
    }
    Ok((last, name))
}
