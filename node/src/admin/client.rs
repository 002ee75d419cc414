//! The command line's side of the control socket: sends a request to the running process, or opens
//! the stores if none runs.

use std::{io, path::PathBuf};

use tokio::{io::BufReader, net::UnixStream};
use zot_admin::{AdminEvent, AdminOperation, ProcessReport};
use zot_config::Config;
use zot_macros::boxed;

use super::{
    error::ControlError,
    here, socket,
    wire::{self, SocketResponse},
};
use crate::OpenStoreError;

impl From<OpenStoreError> for ControlError {
    fn from(error: OpenStoreError) -> Self {
        match error.locked() {
            Some(directory) => Self::Busy { directory: directory.to_owned() },
            None => Self::Failed(error.into()),
        }
    }
}

/// Has a request executed by the process that runs with this configuration on this host, or here if
/// there is none. Calls `take` with each response.
#[boxed]
pub async fn send_request(
    config: &Config,
    request: &AdminOperation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<(), ControlError> {
    let Some((directory, stream)) = connect(config).await? else {
        return here::execute(config, request, take).await;
    };
    let outcome = call_process(stream, request, take)
        .await
        .map_err(|source| ControlError::Lost { directory, source })?;
    outcome.map_err(|reason| ControlError::Failed(reason.into()))
}

/// Returns the health report of the process that runs with this configuration on this host. Opens no
/// store.
#[boxed]
pub async fn report_health(config: &Config) -> Result<Vec<ProcessReport>, ControlError> {
    let Some((directory, stream)) = connect(config).await? else {
        let reason = if socket::directory(config).is_some() {
            "no registry runs with this file on this host, or it is still starting"
        } else {
            "without `storage.rootDirectory`, the registry has no control socket"
        };
        return Err(ControlError::Failed(reason.into()));
    };
    let mut items = Vec::new();
    let mut take = |event| {
        if let AdminEvent::Item(item) = event {
            items.push(item);
        }
    };
    let outcome = call_process(stream, &AdminOperation::ReportHealth, &mut take)
        .await
        .map_err(|source| ControlError::Lost { directory, source })?;
    outcome.map_err(|reason| ControlError::Failed(reason.into()))?;
    serde_json::from_value(serde_json::Value::Array(items))
        .map_err(|error| ControlError::Failed(error.into()))
}

/// Like [`send_request`], but only until `work` has ended, which takes place here meanwhile. Fails if the
/// request ends before. `afterwards` may name one more operation, whose failure is ignored.
pub(super) async fn send_request_during<T>(
    config: &Config,
    request: &AdminOperation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
    work: impl Future<Output = T>,
    afterwards: fn(&T) -> Option<AdminOperation>,
) -> Result<T, ControlError> {
    let early = || {
        ControlError::Failed(
            "the registry has ended the request early; run the command again".into(),
        )
    };
    let Some((directory, stream)) = connect(config).await? else {
        return here::execute_during(config, request, take, work, afterwards)
            .await?
            .ok_or_else(early);
    };
    let outcome = tokio::select! {
        done = work => Ok(done),
        asked = call_process(stream, request, take) => match asked {
            Ok(outcome) => Err(outcome.map_or_else(|reason| ControlError::Failed(reason.into()), |()| early())),
            Err(source) => Err(ControlError::Lost { directory, source }),
        },
    };
    if let Some(operation) = outcome.as_ref().ok().and_then(afterwards)
        && let Ok(Some((_, stream))) = connect(config).await
    {
        call_process(stream, &operation, &mut |_| {}).await.ok();
    }
    outcome
}

/// Connects to the process, if one listens. Returns the directory of its socket too.
pub(super) async fn connect(
    config: &Config,
) -> Result<Option<(PathBuf, UnixStream)>, ControlError> {
    let Some(directory) = socket::directory(config) else { return Ok(None) };
    match socket::connect(&directory).await {
        Ok(stream) => Ok(stream.map(|stream| (directory, stream))),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Err(ControlError::Forbidden { directory })
        }
        Err(source) => Err(ControlError::Lost { directory, source }),
    }
}

/// Sends a request to a process, and takes its responses. The inner error is the reason that the
/// process gives.
pub(super) async fn call_process(
    stream: UnixStream,
    request: &AdminOperation,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> io::Result<Result<(), String>> {
    let (reader, mut writer) = stream.into_split();
    wire::send(&mut writer, &wire::call(request).map_err(io::Error::other)?).await?;
    let mut reader = BufReader::new(reader);
    loop {
        match wire::receive(&mut reader).await?.ok_or(io::ErrorKind::UnexpectedEof)? {
            SocketResponse::Answer(response) => take(response),
            SocketResponse::Working => {}
            SocketResponse::Done => return Ok(Ok(())),
            SocketResponse::Failed(reason) => return Ok(Err(reason)),
        }
    }
}
