//! Responses to a request, streamed in the order in which they are produced.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc;
use zot_contract::BoxError;

/// The most responses that wait for the caller to read them.
const WAITING_MAX: usize = 64;

/// A part of the response to a request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ControlResponse {
    /// A part of the result, as the [`ControlRequest`](super::ControlRequest) describes it.
    Item(Value),
    /// How far the work is. It comes often, and may be skipped.
    Progress(ControlProgress),
    /// A remark on the result for people, in a sentence without a full stop.
    Remark(String),
}

/// How far some work is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlProgress {
    /// The current step, for people.
    pub doing: String,
    /// The finished part.
    pub done: u64,
    /// The whole in the same unit; zero if it is unknown.
    pub all: u64,
}

/// Sends the responses to one request.
#[derive(Debug, Clone)]
pub(super) struct ControlResponseSender(mpsc::Sender<ControlResponse>);

impl ControlResponseSender {
    /// Returns responses, and the end at which they arrive.
    pub(super) fn new() -> (Self, mpsc::Receiver<ControlResponse>) {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        (Self(sender), receiver)
    }

    /// Sends a part of the result. Fails if the caller is gone.
    pub(super) async fn item(&self, item: &(impl Serialize + Sync)) -> Result<(), BoxError> {
        self.send(ControlResponse::Item(serde_json::to_value(item)?)).await
    }

    pub(super) async fn remark(&self, remark: impl Into<String>) -> Result<(), BoxError> {
        self.send(ControlResponse::Remark(remark.into())).await
    }

    /// Reports how far the work is, unless the caller still has to read earlier responses.
    pub(super) fn progress(&self, progress: ControlProgress) {
        self.0.try_send(ControlResponse::Progress(progress)).ok();
    }

    /// Waits until the caller is gone.
    pub(super) async fn closed(&self) {
        self.0.closed().await;
    }

    async fn send(&self, response: ControlResponse) -> Result<(), BoxError> {
        self.0.send(response).await.map_err(|_| "the requesting command has exited".into())
    }
}
