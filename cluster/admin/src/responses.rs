//! The messages of a running operation, in the order in which they are produced.

use std::time::Duration;

use futures::{
    StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::{sync::mpsc, time::timeout};
use tokio_util::task::AbortOnDropHandle;
use zot_contract::BoxError;
use zot_runtime::{tasks::spawn, telemetry::chain};

/// The most events that wait for the caller to read them.
const WAITING_MAX: usize = 64;
/// How often an operation that has nothing to report sends a heartbeat.
pub const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);
/// The longest time without a message, after which a caller gives up.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The messages of an operation. The last one is [`AdminMessage::Done`] or
/// [`AdminMessage::Failed`]: a stream that ends without either was cut off.
pub type AdminStream = BoxStream<'static, AdminMessage>;

/// A message of an operation. In JSON, it is an object with one key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AdminMessage {
    /// The operation is still running.
    Heartbeat {},
    /// It has ended, and the result is complete.
    Done {},
    /// It has ended for this reason, and the result is incomplete.
    Failed(String),
    /// It has something to report.
    #[serde(untagged)]
    Event(AdminEvent),
}

/// A report of a running operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AdminEvent {
    /// A part of the result, of the type that the table of operations names.
    Item(Value),
    /// How far the work is. It comes often, and may be skipped.
    Progress(AdminProgress),
    /// A remark on the result for people, in a sentence without a full stop.
    Remark(String),
}

records! {
    /// How far some work is.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub struct AdminProgress {
        /// The current step, for people.
        pub doing: String,
        /// The finished part.
        pub done: u64,
        /// The whole in the same unit; zero if it is unknown.
        pub all: u64,
    }
}

/// Sends the events of one operation.
#[derive(Debug, Clone)]
pub struct AdminResponses(mpsc::Sender<AdminEvent>);

impl AdminResponses {
    /// Returns a sender, and the end at which its events arrive.
    pub fn channel() -> (Self, mpsc::Receiver<AdminEvent>) {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        (Self(sender), receiver)
    }

    /// Sends a part of the result. Fails if the caller is gone.
    pub async fn item(&self, item: &(impl Serialize + Sync)) -> Result<(), BoxError> {
        self.send(AdminEvent::Item(serde_json::to_value(item)?)).await
    }

    /// Sends a remark. Fails if the caller is gone.
    pub async fn remark(&self, remark: impl Into<String>) -> Result<(), BoxError> {
        self.send(AdminEvent::Remark(remark.into())).await
    }

    /// Reports how far the work is, unless the caller still has to read earlier events.
    pub fn progress(&self, progress: AdminProgress) {
        self.0.try_send(AdminEvent::Progress(progress)).ok();
    }

    /// Sends any event. Fails if the caller is gone.
    pub async fn send(&self, event: AdminEvent) -> Result<(), BoxError> {
        self.0.send(event).await.map_err(|_| "the requesting command has exited".into())
    }

    /// Waits until the caller is gone.
    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

/// Runs `work` until it ends, or the stream is dropped. It is a task, because it may hold locks and
/// connections while its caller does not read.
pub fn start_operation(
    work: impl FnOnce(AdminResponses) -> BoxFuture<'static, Result<(), BoxError>>,
) -> AdminStream {
    let (responses, events) = AdminResponses::channel();
    messages(events, AbortOnDropHandle::new(spawn(work(responses))))
}

fn messages(
    events: mpsc::Receiver<AdminEvent>,
    task: AbortOnDropHandle<Result<(), BoxError>>,
) -> AdminStream {
    let next = stream::unfold(Some((events, task)), |running| async move {
        let (mut events, task) = running?;
        let message = match timeout(HEARTBEAT_EVERY, events.recv()).await {
            Ok(Some(event)) => AdminMessage::Event(event),
            Err(_) => AdminMessage::Heartbeat {},
            Ok(None) => {
                let last = match task.await {
                    Ok(Ok(())) => AdminMessage::Done {},
                    Ok(Err(error)) => AdminMessage::Failed(chain(&*error).to_string()),
                    Err(error) => AdminMessage::Failed(error.to_string()),
                };
                return Some((last, None));
            }
        };
        Some((message, Some((events, task))))
    });
    next.boxed()
}

/// Returns the messages of an operation that cannot start.
pub fn failure(reason: impl Into<String>) -> AdminStream {
    stream::iter([AdminMessage::Failed(reason.into())]).boxed()
}

/// Waits for the end of an operation, and returns its items, or the reason why they are incomplete.
pub async fn collect_items<T: DeserializeOwned>(
    mut messages: AdminStream,
) -> Result<Vec<T>, String> {
    let mut items = Vec::new();
    loop {
        match messages.next().await.ok_or("the operation was cut off")? {
            AdminMessage::Event(AdminEvent::Item(item)) => items.push(item),
            AdminMessage::Event(_) | AdminMessage::Heartbeat {} => {}
            AdminMessage::Failed(reason) => return Err(reason),
            AdminMessage::Done {} => {
                return serde_json::from_value(Value::Array(items)).map_err(|it| it.to_string());
            }
        }
    }
}
