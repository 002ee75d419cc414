//! The sinks and webhooks of a node, and the call that tests one.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use uuid::Uuid;
use zot_config::{
    Config,
    extensions::{SinkKind, WebhookHosts},
};
use zot_contract::{
    CallContext, Registry, RegistryCall, RegistryError, RegistryGate, WebhookDelivery,
};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::{ProjectDirectory, ProjectEntry, ProjectVisibility, WebhookEntry};
use zot_storage::{Engine, Event, EventKind, EventRouter};
use zot_timing::now_unix_ms;

use super::{
    format::EventFormat,
    history::{self, DeliveryHistory},
    receiver::{EventReceiver, ReceivingProject},
    routing::{FilteringRouter, SinkFilter, WebhookFilter},
};
use crate::{OpenStoreError, stores::OpenedStore};

/// The type of a project's webhook in metrics.
pub(super) const PROJECT_KIND: &str = "project";

/// The most connections to webhooks whose last delivery failed. Other webhooks never wait.
const RETRIES_AT_A_TIME: usize = 256;

/// The sinks and webhooks of a node.
#[derive(Debug)]
pub(crate) struct EventHub {
    pub(super) projects: ProjectDirectory,
    pub(super) history: Arc<DeliveryHistory>,
    /// The default store first. It has the recent deliveries.
    pub(super) stores: Vec<Engine>,
    retries: Arc<Semaphore>,
    configured: Mutex<ConfiguredSinks>,
}

/// The part that a reload replaces.
#[derive(Debug, Default)]
struct ConfiguredSinks {
    receivers: Vec<Arc<EventReceiver>>,
    format: EventFormat,
}

/// A registry that serves the test of a webhook.
#[derive(Debug)]
struct WebhookTests {
    registry: Arc<dyn Registry>,
    hub: Arc<EventHub>,
}

impl EventHub {
    /// Prepares the sinks of a configuration, and makes the stores write events for them.
    pub(crate) fn open(
        config: &Config,
        projects: &ProjectDirectory,
        stores: &[OpenedStore],
    ) -> Result<Arc<Self>, OpenStoreError> {
        Self::of(config, projects, stores.iter().map(|it| it.engine.clone()).collect())
    }

    pub(super) fn of(
        config: &Config,
        projects: &ProjectDirectory,
        stores: Vec<Engine>,
    ) -> Result<Arc<Self>, OpenStoreError> {
        let hub = Self {
            projects: projects.clone(),
            history: Arc::default(),
            stores,
            retries: Arc::new(Semaphore::new(RETRIES_AT_A_TIME)),
            configured: Mutex::default(),
        };
        hub.configure(config)?;
        Ok(Arc::new(hub))
    }

    /// Replaces the sinks.
    pub(crate) fn configure(&self, config: &Config) -> Result<(), OpenStoreError> {
        let (format, mut receivers, mut sinks) = (EventFormat::of(config), BTreeMap::new(), vec![]);
        for (index, settings) in config.extensions.event_sinks().iter().enumerate() {
            let unusable = |error: zot_events::OpenSinkError| {
                OpenStoreError::new(format!("extensions.events.sinks[{index}]"), error)
            };
            sinks.push(SinkFilter::of(settings).map_err(unusable)?);
            let sink = zot_events::open(settings).map_err(unusable)?;
            let (id, place) = (zot_events::identifier(settings), zot_events::place(settings));
            let kind = settings.kind.map(SinkKind::name).unwrap_or_default();
            let mut receiver =
                EventReceiver::new(id, kind, place, format.for_sink(settings.clone()), sink);
            receiver.history = Arc::clone(&self.history);
            receivers.entry(id).or_insert_with(|| Arc::new(receiver));
        }
        // A directory holds the default store, which would then never be dropped.
        let projects = self.projects.is_enabled().then(|| self.projects.clone());
        let router = (!sinks.is_empty() || projects.is_some())
            .then(|| Arc::new(FilteringRouter::new(sinks, projects)) as Arc<dyn EventRouter>);
        let receivers = receivers.into_values().collect();
        *self.configured.lock() = ConfiguredSinks { receivers, format };
        self.stores.iter().for_each(|store| store.events.replace_event_router(router.clone()));
        Ok(())
    }

    /// Wraps `registry`, so that it tests webhooks.
    pub(crate) fn around(self: &Arc<Self>, registry: Arc<dyn Registry>) -> Arc<dyn Registry> {
        Arc::new(WebhookTests { registry, hub: Arc::clone(self) })
    }

    /// The sinks and webhooks to which this node cannot send events, each with its last response.
    pub(crate) fn failing(&self) -> Vec<(String, String)> {
        let mut failing = Vec::new();
        for sink in self.sinks() {
            let gone = sink.is_gone().then(|| "it wants no more events".to_owned());
            failing
                .extend(self.history.failure(sink.id).or(gone).map(|it| (sink.place.clone(), it)));
        }
        let snapshot = self.projects.current();
        for project in snapshot.projects() {
            for entry in project.webhooks().filter(|entry| entry.webhook.enable) {
                failing
                    .extend(self.history.failure(entry.id).map(|it| (place(project, entry), it)));
            }
        }
        failing
    }

    /// The sinks of the file.
    pub(super) fn sinks(&self) -> Vec<Arc<EventReceiver>> {
        self.configured.lock().receivers.clone()
    }

    /// Prepares a webhook of a project.
    pub(super) fn open_webhook(
        &self,
        project: &Arc<ProjectEntry>,
        entry: WebhookEntry<'_>,
        hosts: &WebhookHosts,
    ) -> Arc<EventReceiver> {
        let settings = zot_events::webhook_settings(entry.webhook);
        let sink = zot_events::open_restricted(&settings, hosts);
        let mut format = self.configured.lock().format.for_sink(settings);
        format.is_public = project.visibility == ProjectVisibility::Public;
        let mut receiver =
            EventReceiver::new(entry.id, PROJECT_KIND, place(project, entry), format, sink);
        receiver.history = Arc::clone(&self.history);
        let (projects, retries) = (self.projects.clone(), Arc::clone(&self.retries));
        let filter = WebhookFilter { id: entry.id, project: Arc::clone(project), projects };
        receiver.project =
            Some(ReceivingProject { filter, retries, records: self.stores.first().cloned() });
        Arc::new(receiver)
    }

    /// Finds a sink, or a webhook of the project that has this name.
    async fn find(
        &self,
        project: &str,
        id: u64,
    ) -> Result<Option<Arc<EventReceiver>>, RegistryError> {
        let sink = self.sinks().into_iter().find(|sink| sink.id == id);
        if sink.is_some() || !self.projects.is_enabled() {
            return Ok(sink);
        }
        // The user may have saved the webhook a moment ago, at another process.
        let snapshot = self.projects.refresh().await?;
        let Some(project) = snapshot.project(project) else { return Ok(None) };
        let hosts = &snapshot.config().limits.webhook_hosts;
        let entry = project.webhooks().find(|entry| entry.id == id);
        Ok(entry.map(|entry| self.open_webhook(project, entry, hosts)))
    }
}

/// Names a webhook in logs, without secrets.
pub(super) fn place(project: &ProjectEntry, entry: WebhookEntry<'_>) -> String {
    let (name, origin) = (&entry.webhook.name, entry.webhook.origin());
    format!("{origin} (webhook {name} of the project {})", project.name())
}

impl WebhookTests {
    #[boxed]
    async fn test(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        webhook: u64,
    ) -> Result<Option<WebhookDelivery>, RegistryError> {
        let Some(receiver) = self.hub.find(repository.as_str(), webhook).await? else {
            return Ok(None);
        };
        let event = Event {
            id: Uuid::new_v4().to_string(),
            unix_ms: now_unix_ms(),
            repository: repository.clone(),
            number: 0,
            kind: EventKind::Test,
            actor: cx.subject.name().to_owned(),
            client: None,
        };
        let message = receiver.format.message(&event, None).map_err(RegistryError::internal)?;
        let message = message.ok_or_else(|| RegistryError::internal("no test event"))?;
        let delivery = receiver.test(&event, &message).await;
        if let Some(default) = self.hub.stores.first() {
            history::save(default, webhook, std::slice::from_ref(&delivery)).await;
        }
        Ok(Some(delivery))
    }
}

impl RegistryGate for WebhookTests {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry, RegistryError> {
        Ok(&*self.registry)
    }

    async fn test_webhook(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        webhook: u64,
    ) -> Result<Option<WebhookDelivery>, RegistryError> {
        self.test(cx, repository, webhook).await
    }
}
