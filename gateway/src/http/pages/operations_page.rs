//! The Operations page for administrators.

use axum::{http::StatusCode, response::Response};
use tokio::time::Instant;
use zot_admin::{AdminOperation, HealthDiagnosis, HealthFinding, collect_items};
use zot_cluster::AuditedChange;
use zot_contract::{TrustedKey, UserName};
use zot_oci::Digest;
use zot_pages::{OperationsPage, TrustedKeyView};
use zot_process::process_report;
use zot_trust::{TrustStore, as_text, key_label};

use super::{page, show::BrowserRequest};
use crate::{audit_reports::read_last_changes, http::error::HttpRefusal};

/// The checks whose causes add nothing confidential to the rest of the page.
const OPEN_CHECKS: &[&str] = &[
    "backup",
    "disk",
    "job",
    "lost-project",
    "node",
    "quorum",
    "quota",
    "replication",
    "retention-hold",
    "upstream",
];

impl BrowserRequest<'_> {
    pub(super) async fn operations(&self) -> Result<Response, HttpRefusal> {
        let diagnosing = self.call.administration.execute(AdminOperation::Diagnose.into());
        let (mut overview, diagnoses) = tokio::join!(
            (self.call.storage_overview)(),
            collect_items::<HealthDiagnosis>(diagnosing)
        );
        let diagnoses =
            diagnoses.unwrap_or_else(|reason| vec![HealthDiagnosis::unchecked(&reason)]);
        if overview.has_losses() {
            let names = self.with_index(|index| index.repository_names()).await;
            overview.note_lost(names.unwrap_or_default());
        }
        let keys = match self.call.signatures {
            Some(signatures) => {
                let keys = UserName::of_trusted_keys();
                let record = signatures.accounts.find_since(&keys, Instant::now()).await?;
                let keys = record.into_iter().flat_map(|record| record.trusted_keys.clone());
                Some(keys.map(|key| trusted_key(&key)).collect())
            }
            None => None,
        };
        let mut changes = overview.changes();
        let own = self.pages.audit.clone();
        let has_log = own.is_some() || !changes.is_empty();
        if let Some(log) = own {
            // Nodes learn them a moment later.
            changes.extend(read_last_changes(log).await);
        }
        let changes = has_log.then(|| AuditedChange::last_of(changes));
        let mut findings: Vec<_> =
            diagnoses.into_iter().flat_map(|diagnosis| diagnosis.findings).collect();
        if !self.call.permit.may_inspect() {
            findings.iter_mut().for_each(withhold_cause);
            findings.dedup();
        }
        // Behind a load balancer, each refresh of the page may come from another gateway.
        let gateway = self.call.claims.map(|_| {
            if self.call.permit.may_inspect() {
                format!("the gateway on {}", process_report().host)
            } else {
                "one gateway".to_owned()
            }
        });
        let shown = OperationsPage {
            findings,
            overview,
            consumers: self
                .call
                .consumers
                .map(|it| it.top(Instant::now().into_std()))
                .unwrap_or_default(),
            gateway,
            keys,
            changes,
            may_change: self.call.permit.may_administer(),
        };
        Ok(page(StatusCode::OK, zot_pages::operations(&self.frame(), &shown)))
    }
}

/// Without access control, everybody can open the page, but the API refuses them the diagnosis. They
/// learn what kind of thing is wrong, but no cause that may quote the file or name internal services.
fn withhold_cause(finding: &mut HealthFinding) {
    if !OPEN_CHECKS.contains(&finding.check.as_str()) {
        finding.cause = format!(
            "the check `{}` has a finding, whose cause `zot doctor CONFIG` shows",
            finding.check
        );
        finding.processes.clear();
    }
}

fn trusted_key(key: &TrustedKey) -> TrustedKeyView {
    let is_cosign = key.store == TrustStore::Cosign.name();
    let tool = if is_cosign { "cosign" } else { "notation" };
    let id = Digest::sha256(&key.content);
    TrustedKeyView {
        path: format!("/v2/_zot/ext/{tool}?id={id}"),
        name: if is_cosign {
            key_label(&as_text(&key.content))
        } else {
            format!("certificate ({})", key.store)
        },
        tool: tool.to_owned(),
        added_unix_ms: key.added_unix_ms.cast_signed(),
        added_by: key.added_by.clone(),
    }
}
