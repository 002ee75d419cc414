//! A registry that records for which user it is called. It can fail instead of responding.

use std::{fmt, sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_contract::{
    BoxError, CallContext, OutOfReach, Registry, RegistryCall, RegistryError, RegistryGate,
    RegistryMethod, Result, Work,
};

/// The responses to reading blobs and users, and to finishing uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimulatedAnswer {
    Given,
    /// The storage refuses.
    Refused,
    /// This node does not reach the storage.
    CutOff,
    /// The call succeeds, but its response is lost.
    Lost,
}

/// A registry that records its calls and passes them on.
pub(crate) struct RecordingRegistry {
    inner: Arc<dyn Registry>,
    answers: SimulatedAnswer,
    pub(crate) calls: Mutex<Vec<CallContext>>,
}

impl RecordingRegistry {
    pub(crate) fn new(inner: Arc<dyn Registry>, answers: SimulatedAnswer) -> Self {
        Self { inner, answers, calls: Mutex::default() }
    }
}

fn refused(source: impl Into<BoxError>) -> RegistryError {
    RegistryError::Unavailable {
        what: "storage",
        retry_after: Duration::from_secs(7),
        source: source.into(),
    }
}

impl fmt::Debug for RecordingRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecordingRegistry").field(&self.inner).finish()
    }
}

impl RegistryGate for RecordingRegistry {
    fn admit(&self, cx: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        self.calls.lock().push(cx.clone());
        Ok(&*self.inner)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        _: &CallContext,
        call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        use RegistryMethod::{FindUser, FinishUpload, StatBlob};
        if !matches!(call.method, StatBlob | FinishUpload | FindUser) {
            return work;
        }
        let answers = self.answers;
        Box::pin(async move {
            let answer = work.await;
            match answers {
                SimulatedAnswer::Given => answer,
                SimulatedAnswer::Refused => Err(refused("scripted")),
                SimulatedAnswer::CutOff => Err(refused(OutOfReach::new("scripted"))),
                SimulatedAnswer::Lost => panic!("scripted"),
            }
        })
    }
}
