//! The JSON forms of results. `schemas.json` describes them.

use serde_json::{Value, json};
use zot_config::ByteSize;
use zot_contract::{QuotaKind, QuotaStatus, RetentionPreview, WebhookDelivery};
use zot_projects::{AuditEntry, AuditPage, ProjectAction, RoleEntry, UtcTime};

use crate::views::{CallerOverview, ProjectRetentionPreview, ProjectView, RobotView, SinkView};

fn time(unix_ms: u64) -> UtcTime {
    UtcTime::of_unix_seconds(unix_ms / 1000)
}

pub(super) fn overview(overview: &CallerOverview) -> Value {
    json!({
        "mayCreateProjects": overview.may_create,
        "isAdministrator": overview.is_admin,
        "mayAdminister": overview.may_administer,
        "readsAuditLog": overview.reads_audit_log,
        "personalNamespace": overview.personal_namespace,
        "limits": overview.limits,
        "robotIssuers": overview.issuers,
    })
}

pub(super) fn project(view: &ProjectView) -> Value {
    let mut project = json!(view.project);
    // A list that the caller may not see is absent, and not empty.
    if let Some(keys) = project.as_object_mut().filter(|_| !view.sees_settings) {
        keys.retain(|_, value| !value.is_array());
    }
    json!({
        "project": project,
        "info": view.info,
        "effectiveVisibility": view.visibility,
        "effectiveQuotaBytes": view.quota.map(ByteSize::bytes),
        "actions": view.actions.iter().collect::<Vec<ProjectAction>>(),
        "roles": view.roles,
        "warnings": view.warnings,
    })
}

pub(super) fn robot(view: &RobotView) -> Value {
    let secrets = view.robot.secrets.iter();
    let secrets = secrets.map(|it| json!({"createdAt": it.created_at, "expiresAt": it.expires_at}));
    let mut shown = json!({
        "robot": view.robot,
        "login": view.login,
        "info": view.info,
        "secrets": secrets.collect::<Value>(),
        "lastUsedAt": view.last_used,
        "warnings": view.warnings,
    });
    if let Some(secret) = &view.secret {
        shown["secret"] = secret.reveal().into();
    }
    shown
}

pub(super) fn role(entry: &RoleEntry) -> Value {
    json!({ "role": entry.role, "info": entry.info })
}

pub(super) fn usage(quotas: &[QuotaStatus]) -> Value {
    let quota = |quota: &QuotaStatus| {
        json!({
            "kind": if quota.kind == QuotaKind::Project { "project" } else { "group" },
            "name": quota.name,
            "usedBytes": quota.used_bytes,
            "limitBytes": quota.limit_bytes,
            "manifestBytes": quota.manifest_bytes,
            "manifestLimitBytes": quota.manifest_limit_bytes,
        })
    };
    json!({ "quotas": quotas.iter().map(quota).collect::<Value>() })
}

pub(super) fn preview(page: &ProjectRetentionPreview) -> Value {
    let repositories = page.repositories.iter();
    let repositories = repositories.map(|(name, it)| repository_preview(name.as_str(), it));
    json!({ "repositories": repositories.collect::<Value>(), "next": page.next })
}

fn repository_preview(name: &str, preview: &RetentionPreview) -> Value {
    let entry = |removal: &zot_contract::RetentionRemoval| {
        json!({
            "tag": removal.tag.as_ref().map(|tag| tag.as_str()),
            "digest": removal.digest.to_string(),
            "reason": removal.reason,
            "pushedAt": time(removal.pushed_unix_ms),
            "bytes": removal.bytes,
        })
    };
    json!({
        "name": name,
        "removals": preview.removals.iter().map(entry).collect::<Value>(),
        "inUse": preview.in_use.iter().map(entry).collect::<Value>(),
        "keptInUse": preview.kept_in_use,
        "removedTags": preview.removed_tags,
        "removedUntagged": preview.removed_untagged,
        "keptTags": preview.kept_tags,
        "bytes": preview.bytes,
        "heldUntil": preview.held_until_unix_ms.map(time),
        "nextRunAt": preview.next_run_unix_ms.map(time),
        "enabled": preview.is_enabled,
        "fileRules": preview.file_rules,
        "projectRules": preview.project_rules,
    })
}

pub(super) fn delivery(delivery: &WebhookDelivery) -> Value {
    json!({
        "time": time(delivery.unix_ms),
        "eventId": delivery.event_id,
        "eventType": delivery.event_type,
        "repository": delivery.repository,
        "reference": delivery.reference,
        "outcome": delivery.outcome.as_str(),
        "attempts": delivery.attempts,
        "durationMs": delivery.duration_ms,
        "response": delivery.response,
    })
}

pub(super) fn deliveries(deliveries: &[WebhookDelivery]) -> Value {
    json!({ "deliveries": deliveries.iter().map(delivery).collect::<Value>() })
}

pub(super) fn sink(sink: &SinkView) -> Value {
    json!({
        "number": sink.number,
        "address": sink.address,
        "format": sink.format,
        "types": sink.types,
        "repositories": sink.repositories,
    })
}

pub(super) fn audit(page: &AuditPage) -> Value {
    json!({ "entries": page.entries, "next": page.next.map(|cursor| cursor.to_string()) })
}

pub(super) fn change(entry: &AuditEntry) -> Value {
    json!({
        "project": entry.project,
        "action": entry.action,
        "target": entry.target,
        "detail": entry.detail,
    })
}
