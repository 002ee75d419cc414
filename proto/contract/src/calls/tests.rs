//! Tests of the generated gate.

use parking_lot::Mutex;
use zot_oci::{Digest, RepositoryName};

use crate::{
    BlobInfo, CallContext, CallScope, MemoryRegistry, PageRequest, Registry, RegistryCall,
    RegistryError, RegistryGate, Result, UserRecord,
    suite::{RegistryFixture, registry_suite},
};

/// Records the calls that it forwards.
#[derive(Debug, Default)]
struct RecordingGate {
    memory: MemoryRegistry,
    calls: Mutex<Vec<String>>,
}

impl RegistryGate for RecordingGate {
    fn admit(&self, _: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let scope = match call.scope {
            CallScope::Repository(repository) => repository.as_str(),
            CallScope::User(user) => user.as_str(),
            CallScope::Registry => "*",
        };
        self.calls.lock().push(format!("{} {scope}", call.method.name()));
        Ok(&self.memory)
    }
}

/// Serves one call itself, and rejects all others.
#[derive(Debug)]
struct OverridingGate;

impl RegistryGate for OverridingGate {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Err(RegistryError::Moved { view: 1 })
    }

    async fn stat_blob(&self, _: &CallContext, _: &RepositoryName, _: &Digest) -> Result<BlobInfo> {
        Ok(BlobInfo { size: 7 })
    }
}

#[tokio::test]
async fn a_gate_that_overrides_nothing_keeps_the_contract() {
    registry_suite(async || RegistryFixture::new(RecordingGate::default())).await;
}

#[tokio::test]
async fn each_call_reaches_the_gate_under_its_own_name() {
    let gate = RecordingGate::default();
    let registry: &dyn Registry = &gate;
    let (cx, page) = (CallContext::internal(), PageRequest::first(1));
    let (app, user) = ("app".parse().unwrap(), "alice".parse().unwrap());
    registry.list_images(&cx, &app, &page).await.ok();
    registry.list_past_tags(&cx, &app, None).await.ok();
    registry.find_scans(&cx, &app, &[], false).await.ok();
    registry.find_user(&cx, &user).await.unwrap();
    registry.save_user(&cx, &user, None, &UserRecord::default()).await.unwrap();
    registry.list_users(&cx, &page).await.unwrap();
    let expected = [
        "ListImages app",
        "ListPastTags app",
        "FindScans app",
        "FindUser alice",
        "SaveUser alice",
        "ListUsers *",
    ];
    assert_eq!(*gate.calls.lock(), expected);
}

#[tokio::test]
async fn an_overridden_method_bypasses_admission() {
    let registry: &dyn Registry = &OverridingGate;
    let (cx, app, digest) = (CallContext::internal(), "app".parse().unwrap(), Digest::sha256(b""));
    assert_eq!(registry.stat_blob(&cx, &app, &digest).await.unwrap().size, 7);
    let rejected = registry.delete_blob(&cx, &app, &digest).await;
    assert!(matches!(rejected, Err(RegistryError::Moved { view: 1 })), "{rejected:?}");
}
