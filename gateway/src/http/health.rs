//! The health endpoints for supervisors and load balancers.

use std::{
    borrow::Cow,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU8, Ordering},
    },
    time::Instant,
};

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use zot_process::MaintenanceMode;

use super::{error::HttpRefusal, response::render::response};

/// The stages of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthStage {
    /// It listens, but serves no requests yet.
    Starting,
    /// It serves requests.
    Ready,
    /// It finishes the requests in progress and wants no new ones.
    Draining,
}

/// Returns what a process waits for before it can serve requests, if anything.
pub type Lacks = Box<dyn Fn() -> Option<Cow<'static, str>> + Send + Sync>;

/// The health of a process; clones share it.
#[derive(Clone)]
pub struct Health {
    stage: Arc<AtomicU8>,
    /// Cancelled when it drains.
    drains: CancellationToken,
    /// The current step of the start.
    doing: Arc<Mutex<Cow<'static, str>>>,
    /// Returns which of the services that the process depends on do not respond, if there are any.
    lacks: Arc<OnceLock<Lacks>>,
    /// When it was first noticed that one does not.
    unsupplied_since: Arc<Mutex<Option<Instant>>>,
    maintenance: MaintenanceMode,
}

impl Health {
    /// The health of a process that starts, and depends on no other service.
    pub fn new() -> Self {
        Self {
            stage: Arc::default(),
            drains: CancellationToken::new(),
            doing: Arc::default(),
            lacks: Arc::default(),
            unsupplied_since: Arc::default(),
            maintenance: MaintenanceMode::default(),
        }
    }

    /// Refuses requests while `maintenance` is on.
    #[must_use]
    pub fn with_maintenance(self, maintenance: MaintenanceMode) -> Self {
        Self { maintenance, ..self }
    }

    /// Refuses a request during maintenance, unless it is a probe whose failure would restart the
    /// process. Load balancers probe Distribution at `/`, so that is refused too.
    pub(super) fn refuse_in_maintenance(&self, path: &str) -> Result<(), HttpRefusal> {
        if self.maintenance.is_on() && !matches!(path, "/livez" | "/startupz") {
            return Err(HttpRefusal::in_maintenance());
        }
        Ok(())
    }

    /// Sets the current step of the start.
    pub fn is_doing(&self, what: impl Into<Cow<'static, str>>) {
        *self.doing.lock() = what.into();
    }

    /// Makes the process ready only while `lacks`, which is called each time, returns nothing. A
    /// second call of this changes nothing.
    pub fn needs(&self, lacks: Lacks) {
        self.lacks.set(lacks).ok();
    }

    /// Enters a stage.
    pub fn enter(&self, stage: HealthStage) {
        self.stage.store(stage as u8, Ordering::Release);
        if stage == HealthStage::Draining {
            self.drains.cancel();
        }
    }

    /// Whether requests are welcome: all is open, and what it depends on is there.
    pub fn is_ready(&self) -> bool {
        self.stage() == HealthStage::Ready && self.unsupplied_since().is_none()
    }

    /// Since when the services that the process depends on do not respond; nothing if they do.
    pub fn unsupplied_since(&self) -> Option<Instant> {
        let lacks = self.lacks();
        let mut since = self.unsupplied_since.lock();
        *since = lacks.map(|_| since.unwrap_or_else(Instant::now));
        *since
    }

    fn lacks(&self) -> Option<Cow<'static, str>> {
        self.lacks.get().and_then(|lacks| lacks())
    }

    /// Waits until it drains.
    pub async fn draining(&self) {
        self.drains.cancelled().await;
    }

    /// The current stage.
    pub fn stage(&self) -> HealthStage {
        match self.stage.load(Ordering::Acquire) {
            0 => HealthStage::Starting,
            1 => HealthStage::Ready,
            _ => HealthStage::Draining,
        }
    }
}

impl Default for Health {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Health").field(&self.stage()).finish()
    }
}

/// `/livez`: 200 as long as the process responds.
pub(super) fn live() -> Response {
    text_response(StatusCode::OK, Cow::Borrowed("ok"))
}

/// `/startupz`: 200 as soon as the process has started.
pub(super) fn started(health: &Health) -> Response {
    probe_response(health, health.stage() >= HealthStage::Ready)
}

/// `/readyz`: 200 while the process wants requests.
pub(super) fn ready(health: &Health) -> Response {
    probe_response(health, health.is_ready())
}

fn probe_response(health: &Health, yes: bool) -> Response {
    let no = StatusCode::SERVICE_UNAVAILABLE;
    match health.stage() {
        _ if yes => live(),
        HealthStage::Starting => {
            text_response(no, format!("starting: {}", health.doing.lock()).into())
        }
        HealthStage::Ready => text_response(
            no,
            health.lacks().map_or("not ready".into(), |lacks| format!("not ready: {lacks}").into()),
        ),
        HealthStage::Draining => text_response(no, "not ready: it is stopping".into()),
    }
}

fn text_response(status: StatusCode, text: Cow<'static, str>) -> Response {
    const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
    let mut text_response = response(status, text);
    text_response.headers_mut().insert(header::CONTENT_TYPE, TEXT);
    text_response
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;

    #[test]
    fn each_stage_answers_for_itself() {
        let health = Health::new();
        let statuses = |health: &Health| {
            [live(), started(health), ready(health)]
                .map(|text_response| text_response.status().as_u16())
        };
        assert_eq!(statuses(&health), [200, 503, 503]);
        health.enter(HealthStage::Ready);
        assert_eq!(statuses(&health.clone()), [200, 200, 200]);
        health.enter(HealthStage::Draining);
        assert_eq!(statuses(&health), [200, 200, 503]);
    }

    #[test]
    fn a_process_that_lacks_what_it_needs_wants_no_requests() {
        let there = Arc::new(AtomicBool::new(false));
        let needed = Arc::clone(&there);
        let health = Health::new();
        health.needs(Box::new(move || {
            (!needed.load(Ordering::Relaxed)).then_some("no node answers".into())
        }));
        health.enter(HealthStage::Ready);
        assert_eq!(
            (started(&health).status(), ready(&health).status()),
            (StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE)
        );
        let since = health.unsupplied_since().unwrap();
        assert_eq!(health.unsupplied_since(), Some(since));
        there.store(true, Ordering::Relaxed);
        assert_eq!((ready(&health).status(), health.unsupplied_since()), (StatusCode::OK, None));
    }
}
