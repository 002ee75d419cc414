//! A sink whose certificates may be renewed while the process runs.

use std::sync::Arc;

use tokio::sync::Mutex;
use zot_config::extensions::EventSink;
use zot_macros::boxed;
use zot_runtime::file_watch::FileWatch;

use crate::{CloudEvent, CloudEventSink, OpenSinkError, SendError, prepare};

/// A sink that is prepared again when a file of `tlsconfig` has changed.
#[derive(Debug)]
pub(crate) struct RenewedSink {
    settings: EventSink,
    files: FileWatch,
    current: Mutex<Arc<dyn CloudEventSink>>,
}

impl RenewedSink {
    pub(crate) fn open(settings: &EventSink) -> Result<Self, OpenSinkError> {
        let files =
            settings.tls.iter().flat_map(|tls| [&tls.ca_cert_file, &tls.cert_file, &tls.key_file]);
        let files = FileWatch::new(files.flatten().cloned().collect());
        Ok(Self { current: Mutex::new(prepare(settings)?), settings: settings.clone(), files })
    }

    /// The sink with the newest files. If they cannot be used, that is an error once, and the
    /// former ones stay until the next change.
    async fn current(&self) -> Result<Arc<dyn CloudEventSink>, OpenSinkError> {
        let mut current = self.current.lock().await;
        if !self.files.is_current() {
            self.files.trying();
            *current = prepare(&self.settings)?;
        }
        Ok(Arc::clone(&current))
    }
}

#[boxed]
impl CloudEventSink for RenewedSink {
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError> {
        let sink = self.current().await.map_err(SendError::failed)?;
        sink.send(event).await
    }
}
