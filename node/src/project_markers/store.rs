//! The markers of one store, as this process knows them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use zot_contract::BoxError;
use zot_projects::{MarkerComparison, ProjectMarker};
use zot_runtime::telemetry::chain;

use crate::stores::MarkerStore;

/// Markers written at a time.
const WRITES_AT_A_TIME: usize = 16;

/// A store with the markers that it had at the last listing, and those written since.
#[derive(Debug)]
pub(super) struct MarkedStore {
    place: String,
    markers: MarkerStore,
    /// The routes that lead here; nothing for the default store, which has all markers.
    routes: Option<Vec<String>>,
    known: Mutex<BTreeSet<ProjectMarker>>,
    /// Whether the log has reported that markers cannot be written.
    is_failing: AtomicBool,
}

impl MarkedStore {
    pub(super) fn new(place: &str, markers: MarkerStore, routes: Option<Vec<String>>) -> Self {
        let (known, is_failing) = (Mutex::default(), AtomicBool::new(false));
        Self { place: place.to_owned(), markers, routes, known, is_failing }
    }

    pub(super) fn known(&self) -> BTreeSet<ProjectMarker> {
        self.known.lock().clone()
    }

    /// Reads which markers the store has.
    pub(super) async fn list(&self) -> Result<(), BoxError> {
        let listed = self.markers.list().await?;
        *self.known.lock() = listed;
        Ok(())
    }

    /// Whether the store should have a marker, and is not known to. The store of a route has those of
    /// its projects, because it may outlast the whole default store.
    pub(super) fn lacks(&self, marker: &ProjectMarker) -> bool {
        let first = marker.project.split('/').next();
        let leads_here = |route: &String| route.strip_prefix('/') == first;
        self.routes.as_ref().is_none_or(|routes| routes.iter().any(leads_here))
            && !self.known.lock().contains(marker)
    }

    /// Writes a marker, if the store lacks it.
    pub(super) async fn add(&self, marker: ProjectMarker) -> Result<(), BoxError> {
        if self.lacks(&marker) {
            self.markers.put(&marker).await?;
            self.known.lock().insert(marker);
        }
        Ok(())
    }

    /// Writes the missing markers, and removes the obsolete ones. A failure only delays that, so
    /// that a store that is read-only or unavailable does not keep lost projects from being closed.
    pub(super) async fn apply(&self, comparison: MarkerComparison) {
        let applied = self.try_apply(comparison).await;
        let was_failing = self.is_failing.swap(applied.is_err(), Ordering::Relaxed);
        if let Some(error) = applied.err().filter(|_| !was_failing) {
            tracing::warn!(
                store = self.place,
                error = %chain(&*error),
                "could not update the markers of projects, retrying; a project without its marker accepts no pushes"
            );
        }
    }

    async fn try_apply(&self, comparison: MarkerComparison) -> Result<(), BoxError> {
        let writes = comparison.missing.into_iter().map(|marker| self.add(marker).boxed());
        let writes: Vec<_> = writes.collect();
        stream::iter(writes).buffer_unordered(WRITES_AT_A_TIME).try_collect::<()>().await?;
        for marker in comparison.obsolete {
            self.markers.delete(&marker).await?;
            self.known.lock().remove(&marker);
        }
        Ok(())
    }
}
