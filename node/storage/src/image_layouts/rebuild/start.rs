//! Finds image layouts that another tool changed while this registry was not running, by the stamps
//! of their indexes.

use std::{collections::HashMap, future::ready};

use futures::{StreamExt, stream};
use zot_oci::RepositoryName;
use zot_ports::layouts::IndexStamp;
use zot_runtime::telemetry::chain;

use super::{IndexComparisonDepth, LayoutImporter, TakenOver};
use crate::{
    Result,
    tables::{RepositoryTable, rows::AgreedIndex},
};

/// Rows read at a time.
const ROWS_AT_A_TIME: usize = 1000;

/// Layouts read at a time.
const LAYOUTS_AT_A_TIME: usize = 16;

impl LayoutImporter {
    /// Takes over the changes in all layouts whose index has a different stamp than the rows.
    /// Returns whether there were any.
    ///
    /// A layout that cannot be read is left for later: its changes are taken over before its index
    /// is next written.
    pub(crate) async fn take_over_all(
        &self,
        layouts: Vec<(RepositoryName, Option<IndexStamp>)>,
    ) -> Result<bool> {
        let agreed = self.stamps().await?;
        let changed =
            layouts.into_iter().filter(|(name, stamp)| agreed.get(name) != stamp.as_ref());
        Ok(self.take_over_each(changed.map(|(name, _)| name)).await.0)
    }

    /// Takes over the changes in the layouts of these repositories, as far as they can be read.
    /// Returns whether there were any, and an error if one cannot be read.
    pub(crate) async fn take_over_each(
        &self,
        names: impl Iterator<Item = RepositoryName>,
    ) -> (bool, Result<()>) {
        let taking_over = stream::iter(names).map(async |name| {
            self.take_over(&name, IndexComparisonDepth::Quick).await.inspect_err(|error| {
                tracing::warn!(repository = %name, error = %chain(error), "could not adopt changes in an image layout; next try when its repository changes");
            })
        });
        let sum = |(any, all): (bool, Result<()>), one: Result<TakenOver>| match one {
            Ok(taken) => ready((any || taken.any, all)),
            Err(error) => ready((any, all.and(Err(error)))),
        };
        taking_over.buffer_unordered(LAYOUTS_AT_A_TIME).fold((false, Ok(())), sum).await
    }

    /// The stamps in the rows.
    async fn stamps(&self) -> Result<HashMap<RepositoryName, IndexStamp>> {
        let mut stamps = HashMap::new();
        let mut rows = self.content.metadata.rows(RepositoryTable::after(None), ROWS_AT_A_TIME);
        while let Some((name, row)) = rows.next().await? {
            stamps
                .extend(row.index.as_ref().and_then(AgreedIndex::stamp).map(|stamp| (name, stamp)));
        }
        Ok(stamps)
    }
}
