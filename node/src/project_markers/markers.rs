//! Keeps the markers of all stores in step with the projects, and closes lost projects.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    time::{sleep, timeout},
};
use zot_config::{Config, projects::below_project};
use zot_contract::{BoxError, RegistryError, Result};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::{ProjectDirectory, ProjectMarker, ProjectSnapshot, RecordSource};
use zot_runtime::telemetry::chain;

use super::store::MarkedStore;
use crate::{OpenStoreError, stores::OpenedStore};

/// How long a call waits for the first comparison after the start.
const COMPARED_WITHIN: Duration = Duration::from_secs(3);

/// The time within which every gateway knows a new placeholder.
const FOLLOWED_WITHIN: Duration = Duration::from_secs(2);

/// How often placeholders are planned again, if other writers come first.
const ATTEMPTS_MAX: usize = 20;

/// The markers in the stores of a node.
#[derive(Debug)]
pub(crate) struct ProjectMarkers {
    pub(super) projects: ProjectDirectory,
    stores: Vec<MarkedStore>,
    is_clustered: bool,
    /// Whether the markers have been compared with the rows since the start.
    is_compared: watch::Sender<bool>,
    /// Held while markers are listed or changed.
    updating: Mutex<()>,
    /// Held while the unconfirmed markers change. Storing a placeholder may take `updating`.
    closing: Mutex<()>,
}

impl ProjectMarkers {
    /// Reads the markers of `stores`, unless projects are off. `routes` has the number of each route's
    /// store. Changes nothing.
    #[boxed]
    pub(crate) async fn open(
        config: &Config,
        projects: &ProjectDirectory,
        stores: &[OpenedStore],
        routes: &BTreeMap<String, usize>,
    ) -> std::result::Result<Option<Arc<Self>>, OpenStoreError> {
        if !projects.is_enabled() {
            return Ok(None);
        }
        let mut marked = Vec::new();
        for (number, store) in stores.iter().enumerate() {
            let own =
                routes.iter().filter(|(_, it)| **it == number).map(|(route, _)| route.clone());
            let own = (number > 0).then(|| own.collect());
            let markers = MarkedStore::new(store.location(), store.markers.clone(), own);
            markers.list().await.map_err(|error| OpenStoreError::new(store.location(), error))?;
            marked.push(markers);
        }
        Ok(Some(Arc::new(Self::new(projects, marked, config.cluster.is_some()))))
    }

    pub(super) fn new(
        projects: &ProjectDirectory,
        stores: Vec<MarkedStore>,
        is_clustered: bool,
    ) -> Self {
        let snapshot = projects.current();
        // Another node may have stored a placeholder that no gateway knows yet.
        let is_unconfirmed = |marker: &ProjectMarker| {
            marker.is_absent_from(&snapshot) || is_clustered && is_closed(marker, &snapshot)
        };
        let markers = stores.iter().flat_map(MarkedStore::known);
        projects.set_unconfirmed(markers.filter(is_unconfirmed).collect());
        Self {
            projects: projects.clone(),
            stores,
            is_clustered,
            is_compared: watch::Sender::new(false),
            updating: Mutex::default(),
            closing: Mutex::default(),
        }
    }

    /// Whether the project of a repository is unconfirmed; without a repository, whether any is.
    pub(super) fn is_unconfirmed(&self, repository: Option<&RepositoryName>) -> bool {
        // A gateway that has started since the loss knows only the projects of its file.
        if self.is_clustered && self.projects.has_lost_rows() {
            let Some(name) = repository else { return true };
            let snapshot = self.projects.current();
            let project = snapshot.project_of(name.as_str());
            if project.is_some_and(|(entry, _)| entry.info.source == RecordSource::Api) {
                return true;
            }
        }
        self.projects.unconfirmed().iter().any(|marker| {
            repository.is_none_or(|name| below_project(&marker.project, name.as_str()).is_some())
        })
    }

    /// Fails if a gateway may have authorized a call without knowing the project of its repository.
    #[boxed]
    pub(super) async fn expect_confirmed(&self, repository: Option<&RepositoryName>) -> Result<()> {
        let mut is_compared = self.is_compared.subscribe();
        drop(timeout(COMPARED_WITHIN, is_compared.wait_for(|is_compared| *is_compared)).await);
        if self.is_unconfirmed(repository) {
            return Err(unavailable(
                "the store has the marker of a project that may be lost".into(),
            ));
        }
        Ok(())
    }

    /// The marker of a repository's project, if a store lacks it.
    pub(super) fn missing_marker(&self, repository: &RepositoryName) -> Option<ProjectMarker> {
        let snapshot = self.projects.current();
        let marker = ProjectMarker::of(snapshot.project_of(repository.as_str())?.0)?;
        self.stores.iter().any(|store| store.lacks(&marker)).then_some(marker)
    }

    /// Writes a marker to the stores that lack it.
    #[boxed]
    pub(super) async fn add(&self, marker: ProjectMarker) -> Result<()> {
        for store in &self.stores {
            store.add(marker.clone()).await.map_err(unavailable)?;
        }
        Ok(())
    }

    /// Reads the markers again, which other processes and lifecycle rules change too.
    #[boxed]
    pub(super) async fn list(&self) {
        let _updating = self.updating.lock().await;
        for store in &self.stores {
            if let Err(error) = store.list().await {
                tracing::debug!(error = %chain(&*error), "could not list the markers of projects");
            }
        }
    }

    /// Writes the markers of new projects, and removes those of deleted ones. Returns the newest
    /// snapshot, and the markers of the projects that it has lost.
    #[boxed]
    pub(super) async fn update(&self) -> Result<(Arc<ProjectSnapshot>, Vec<ProjectMarker>)> {
        let _updating = self.updating.lock().await;
        // First, so that the snapshot is at least as new as every marker.
        let known: Vec<_> = self.stores.iter().map(MarkedStore::known).collect();
        let (snapshot, mut lost) = (self.projects.refresh().await?, Vec::new());
        for (store, known) in self.stores.iter().zip(&known) {
            let mut comparison = self.projects.compare_markers(&snapshot, known).await?;
            lost.append(&mut comparison.lost);
            store.apply(comparison).await;
        }
        lost.sort();
        lost.dedup();
        Ok((snapshot, lost))
    }

    /// Updates the markers, and stores a placeholder for each lost project. Those projects stay
    /// unconfirmed until [`Self::confirm`].
    #[boxed]
    pub(crate) async fn close_lost(&self) -> Result<()> {
        let _closing = self.closing.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            let (mut snapshot, mut lost) = self.update().await?;
            if !lost.is_empty() {
                // The node that has deleted a project may have removed its marker since.
                self.list().await;
                (snapshot, lost) = self.update().await?;
            }
            let mut unconfirmed = self.projects.unconfirmed().to_vec();
            unconfirmed.retain(|marker| is_closed(marker, &snapshot));
            unconfirmed.extend(lost.iter().cloned());
            self.projects.set_unconfirmed(unconfirmed);
            self.is_compared.send_replace(true);
            if lost.is_empty() {
                return Ok(());
            }
            // The next attempt finds out whether they were stored.
            self.projects.store_placeholders(&snapshot, &lost).await?;
        }
        Err(unavailable("the projects change all the time".into()))
    }

    /// Leaves closed projects to their placeholders, once the gateways have had time to read them.
    #[boxed]
    pub(super) async fn confirm(&self) {
        let _closing = self.closing.lock().await;
        let (mut unconfirmed, snapshot) =
            (self.projects.unconfirmed().to_vec(), self.projects.current());
        if !unconfirmed.is_empty() {
            sleep(FOLLOWED_WITHIN).await;
            unconfirmed.retain(|marker| !is_closed(marker, &snapshot));
            self.projects.set_unconfirmed(unconfirmed);
        }
    }
}

fn is_closed(marker: &ProjectMarker, snapshot: &ProjectSnapshot) -> bool {
    snapshot.project(&marker.project).is_some_and(|entry| entry.info.is_placeholder)
}

fn unavailable(source: BoxError) -> RegistryError {
    RegistryError::Unavailable { what: "project", retry_after: FOLLOWED_WITHIN, source }
}
