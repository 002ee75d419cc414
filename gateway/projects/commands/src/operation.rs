//! Runs an administrative operation through the management API.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use reqwest::{Method, Response, header::CONTENT_TYPE};
use tokio::time::timeout;
use zot_admin::{AdminEvent, AdminMessage, AdminOperation, SILENCE_MAX};
use zot_process::escape;

use crate::client::{ApiClient, refusal, send_failure};

/// The longest operation. Heartbeats show sooner that one hangs.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The longest line of a response.
const LINE_BYTES_MAX: usize = 16 << 20;

impl ApiClient {
    /// Runs an operation, and calls `take` with each of its events.
    pub async fn run_operation(
        &self,
        operation: &AdminOperation,
        take: &mut (dyn FnMut(AdminEvent) + Send),
    ) -> anyhow::Result<()> {
        let base = &self.base;
        let mut response = self.start(operation).await?;
        let cut_off = || {
            format!(
                "lost the connection to {base}, which ends the operation: run the command again"
            )
        };
        let mut received = Vec::new();
        loop {
            let chunk = timeout(SILENCE_MAX, response.chunk()).await.with_context(cut_off)?;
            received.extend(chunk.with_context(cut_off)?.with_context(cut_off)?);
            let complete = received.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            for line in received[..complete].split_inclusive(|byte| *byte == b'\n') {
                let message = serde_json::from_slice(line).with_context(|| {
                    format!("read a response of {base}: use the release of the registry")
                })?;
                match message {
                    AdminMessage::Event(event) => take(event),
                    AdminMessage::Heartbeat {} => {}
                    AdminMessage::Done {} => return Ok(()),
                    AdminMessage::Failed(reason) => bail!("{}", escape::line(&reason)),
                }
            }
            received.drain(..complete);
            if received.len() > LINE_BYTES_MAX {
                bail!("{base} sent a line of more than {LINE_BYTES_MAX} bytes");
            }
        }
    }

    async fn start(&self, operation: &AdminOperation) -> anyhow::Result<Response> {
        let base = &self.base;
        let (route, _) = operation.remote().context("this command needs the configuration file")?;
        let path: Vec<&str> = route.path.split('/').skip(1).collect();
        let parameters = operation.parameters();
        let call = if route.method == "GET" {
            let call = self.call(Method::GET, &path);
            parameters.iter().fold(call, |call, (name, value)| call.query(name, value.as_str()))
        } else {
            self.call(Method::POST, &path).body(&parameters.into())
        };
        let sending = timeout(SILENCE_MAX, call.request()?.timeout(OPERATION_TIMEOUT).send());
        let sent = sending.await.map_err(|_| anyhow!("{base} does not respond"))?;
        let sent = sent.map_err(reqwest::Error::without_url);
        let response = sent.map_err(|error| send_failure(base, error.into()))?;
        let status = response.status();
        // A proxy may add a `charset`.
        let media_type = response.headers().get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
        if status.is_success() && media_type.is_some_and(|it| it.starts_with("application/jsonl")) {
            return Ok(response);
        }
        let body = timeout(SILENCE_MAX, first_json(response)).await;
        Err(refusal(base, status, &body.ok().flatten().unwrap_or_default()))
    }
}

/// Reads a short JSON body.
async fn first_json(mut response: Response) -> Option<serde_json::Value> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.ok()?.filter(|_| body.len() < LINE_BYTES_MAX) {
        body.extend(chunk);
    }
    serde_json::from_slice(&body).ok()
}
