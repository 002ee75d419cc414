//! Pulls from repositories that have pull policies.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::body::Body;
use serde_json::{Value, json};
use zot_auth::authz::AccessPolicy;
use zot_config::Config;
use zot_contract::{
    MemoryRegistry, Registry,
    suite::{SuiteClient, content::ManifestBuilder},
};
use zot_findings::{ScanReport, Severity, Vulnerability};
use zot_oci::Digest;
use zot_projects::{ProjectDirectory, ProjectSnapshot};
use zot_services::wait;

use super::access::{
    known, password,
    projects::{put_project, section},
};
use crate::sandbox::{
    GatewaySandbox, RecordingRegistry, SandboxResponse, SandboxSettings, SimulatedAnswer,
};

/// A gateway with rules for vulnerabilities, from which `alice` is exempt.
struct RuledGateway {
    sandbox: GatewaySandbox,
    memory: Arc<MemoryRegistry>,
    recording: Arc<RecordingRegistry>,
    client: SuiteClient,
}

impl RuledGateway {
    async fn new(rule: Value) -> Self {
        Self::with_projects(rule, ProjectDirectory::off()).await
    }

    async fn with_projects(rule: Value, projects: ProjectDirectory) -> Self {
        let rules = json!({
            "repositories": { "**": { "defaultPolicy": ["read"], "vulnerabilities": rule } },
            "adminPolicy": { "users": ["alice"], "actions": ["readVulnerable"] },
        });
        // Rules about users need an authentication method.
        let tls = json!({ "cert": "/c", "key": "/k", "cacert": "/a" });
        let config = json!({
            "storage": { "rootDirectory": "/r" },
            "http": { "accessControl": rules, "tls": tls },
            "extensions": { "search": { "cve": {} } },
        });
        let config = Config::parse(Path::new("c.json"), &config.to_string()).unwrap().config;
        let policy = AccessPolicy::compile(&config.http.access_control.unwrap()).unwrap();
        let memory = Arc::new(MemoryRegistry::default());
        let recording = Arc::new(RecordingRegistry::new(memory.clone(), SimulatedAnswer::Given));
        let registry: Arc<dyn Registry> = recording.clone();
        let client = SuiteClient::new(&registry, "app");
        let access = known().governed(policy.with_projects(projects));
        let sandbox = GatewaySandbox::with(SandboxSettings {
            registry,
            access,
            ..SandboxSettings::default()
        })
        .await;
        Self { sandbox, memory, recording, client }
    }

    /// Pushes an image with these vulnerabilities, or one that is not scanned.
    async fn push(&self, tag: &str, found: Option<&[Severity]>) -> ManifestBuilder {
        let image = self.client.image(tag.len() as u64).await;
        self.client.put(image.push(&[tag])).await.unwrap();
        if let Some(found) = found {
            let vulnerability = |severity: &Severity| Vulnerability {
                id: format!("CVE-{}", severity.name()),
                severity: *severity,
                ..Vulnerability::default()
            };
            let vulnerabilities = found.iter().map(vulnerability).collect();
            let report = ScanReport { vulnerabilities, ..ScanReport::default() };
            self.memory.note_scan(image.descriptor().digest, report.pack().into());
        }
        image
    }

    async fn pull(&self, user: &'static str, reference: &str) -> SandboxResponse {
        let path = format!("/v2/app/manifests/{reference}");
        let request = self.sandbox.request("GET", &path).header("authorization", password(user));
        self.sandbox.send(request.body(Body::empty()).unwrap()).await
    }
}

#[tokio::test]
async fn a_refusal_names_the_vulnerability_and_a_better_tag() {
    let gateway = RuledGateway::new(json!({ "refuseFrom": "high" })).await;
    let weak = gateway.push("weak", Some(&[Severity::Critical, Severity::Low])).await;
    gateway.push("good1", Some(&[Severity::Medium])).await;
    let refused = gateway.pull("bob", "weak").await;
    let body = String::from_utf8_lossy(&refused.body).into_owned();
    assert_eq!(refused.status, 403, "{body}");
    assert!(
        body.contains("CVE-CRITICAL") && !body.contains("CVE-LOW") && body.contains("is good1"),
        "{body}"
    );
    assert_eq!(gateway.pull("bob", "good1").await.status, 200);
    assert_eq!(gateway.pull("alice", "weak").await.status, 200, "she has `readVulnerable`");
    let index = ManifestBuilder::index(&[weak.descriptor()]);
    gateway.client.put(index.push(&["all"])).await.unwrap();
    assert_eq!(gateway.pull("bob", "all").await.status, 403, "all of its images are refused");
    let unknown = weak.descriptor();
    let unknown = zot_oci::Descriptor { digest: Digest::sha256(b"elsewhere"), ..unknown };
    let index = ManifestBuilder::index(&[weak.descriptor(), unknown]);
    gateway.client.put(index.push(&["more"])).await.unwrap();
    assert_eq!(gateway.pull("bob", "more").await.status, 200, "one of its images is not here yet");
}

#[tokio::test]
async fn an_image_without_a_scan_is_served_unless_the_rule_says_otherwise() {
    for (policy, status) in [("serve", 200), ("refuse", 403)] {
        let gateway = RuledGateway::new(json!({ "notScanned": policy })).await;
        gateway.push("new", None).await;
        assert_eq!(gateway.pull("bob", "new").await.status, status, "{policy}");
    }
}

#[tokio::test]
async fn a_refused_pull_does_not_count_as_one() {
    wait::until("four pulls end while their verdict is cached", count_pulls).await;
}

/// Checks the calls of refused and allowed pulls. Returns false if the verdict expired meanwhile.
async fn count_pulls() -> bool {
    let gateway = RuledGateway::new(json!({})).await;
    gateway.push("weak", Some(&[Severity::Critical])).await;
    gateway.push("good1", Some(&[])).await;
    gateway.recording.calls.lock().clear();
    assert_eq!(gateway.pull("bob", "weak").await.status, 403);
    let is_first_internal = |gateway: &RuledGateway| gateway.recording.calls.lock()[0].is_internal;
    assert!(is_first_internal(&gateway));
    let begun = Instant::now();
    assert_eq!(gateway.pull("bob", "good1").await.status, 200);
    let counted = gateway.recording.calls.lock().pop().unwrap();
    assert!(!counted.is_internal && counted.subject.name() == "bob");
    // The next pulls know that, and cost one call.
    for _ in 0..3 {
        gateway.recording.calls.lock().clear();
        assert_eq!(gateway.pull("bob", "good1").await.status, 200);
        let calls = gateway.recording.calls.lock().len();
        if calls > 1 && begun.elapsed() >= Duration::from_secs(3) {
            return false;
        }
        assert_eq!(calls, 1);
    }
    true
}

#[tokio::test]
async fn a_project_only_adds_to_the_policy_of_the_file() {
    let config = section(json!({ "roles": [{ "name": "fixer", "actions": ["readVulnerable"] }] }));
    // The file refuses critical vulnerabilities. Each row has the statuses for a member who is
    // exempt, for `alice` whom the file exempts, and for others.
    let lenient =
        json!({ "except": [{ "id": "CVE-CRITICAL", "until": "2999-01-01", "reason": "x" }] });
    for (rule, of_high) in [(json!({ "refuseFrom": "high" }), [200, 200, 403]), (lenient, [200; 3])]
    {
        let project = put_project(json!({
            "name": "app",
            "visibility": "internal",
            "members": [{ "user": "fixer", "role": "fixer" }],
            "pullPolicies": [{ "vulnerabilities": rule }],
        }));
        let projects = ProjectDirectory::fixed(ProjectSnapshot::of_file(&config).with(&[project]));
        let gateway = RuledGateway::with_projects(json!({}), projects).await;
        gateway.push("critical", Some(&[Severity::Critical])).await;
        gateway.push("high", Some(&[Severity::High])).await;
        gateway.push("low", Some(&[Severity::Low])).await;
        // The second round is served from the cached verdicts.
        let rows = [("critical", [403, 200, 403]), ("high", of_high), ("low", [200; 3])];
        for (tag, statuses) in rows.repeat(2) {
            for (user, status) in ["fixer", "alice", "bob"].into_iter().zip(statuses) {
                assert_eq!(gateway.pull(user, tag).await.status, status, "{tag} by {user}");
            }
        }
    }
}
