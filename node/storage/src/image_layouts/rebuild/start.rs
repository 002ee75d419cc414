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
    /// Returns the layouts whose index has a different stamp than the rows.
    pub(crate) async fn changed_layouts(
        &self,
        layouts: Vec<(RepositoryName, Option<IndexStamp>)>,
    ) -> Result<Vec<RepositoryName>> {
        let agreed = self.stamps().await?;
        let changed =
            layouts.into_iter().filter(|(name, stamp)| agreed.get(name) != stamp.as_ref());
        Ok(changed.map(|(name, _)| name).collect())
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

    /// Takes over those layouts that change no tag, while the immutable tag rules are unknown. Returns
    /// whether there were changes, and the other layouts.
    pub(crate) async fn take_over_without_rules(
        &self,
        names: Vec<RepositoryName>,
    ) -> (bool, Vec<RepositoryName>) {
        let mut any = false;
        let mut postponed = Vec::new();
        for name in names {
            match self.take_over(&name, IndexComparisonDepth::Quick).await {
                Ok(taken) => any |= taken.any,
                Err(_) => postponed.push(name),
            }
        }
        (any, postponed)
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
