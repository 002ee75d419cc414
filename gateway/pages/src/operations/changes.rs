//! Recent audit log entries: changes and denials.

use maud::{Markup, html};
use zot_cluster::AuditedChange;
use zot_oci::Digest;

use crate::{format, link};

/// Recent entries in the audit logs of all gateways.
pub(super) fn last_changes(changes: &[AuditedChange], now_unix_ms: i64) -> Markup {
    html! {
        h2 id="changes" { "Audit log" }
        @if changes.is_empty() { p { "The audit log is empty." } }
        @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Change" } th { "User" } th { "When" } } }
                    tbody {
                        @for change in changes {
                            tr {
                                td.name.long { (what(change)) }
                                td { (change.user) }
                                td { (format::ago(format::unix_ms(&change.time), now_unix_ms)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Says what a request did. Other requests than pushes and deletions of images are shown as they
/// were sent.
fn what(change: &AuditedChange) -> Markup {
    let AuditedChange { action, object, status, .. } = change;
    let manifest = object.strip_prefix("/v2/").and_then(|path| path.rsplit_once("/manifests/"));
    let restored = object.strip_prefix("/v2/").and_then(|path| path.rsplit_once("/_zot/restored/"));
    let restored = restored.map(|(name, rest)| (name, rest.split('?').next().unwrap_or(rest)));
    let manifest = restored.or(manifest);
    let verb = match action.as_str() {
        "PUT" if restored.is_some() => Some("Restored"),
        "PUT" => Some("Pushed"),
        "DELETE" => Some("Deleted"),
        _ => None,
    };
    html! {
        @if let (Some((name, reference)), Some(verb), 200..300) = (manifest, verb, *status) {
            (verb) " " a href=(link::repository(name)) { (name) }
            @match reference.parse::<Digest>() {
                Ok(digest) => { "@" code title=(reference) { (format::short(&digest)) } }
                Err(_) => { ":" (reference) }
            }
        } @else {
            @match status {
                401 | 403 => { span.badge.removed { "denied" } " " },
                0 => { span.badge.doubtful { "aborted" } " " },
                400.. => { span.badge.removed { "refused" } " " },
                _ => {}
            }
            code { (action) " " (object) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_sentences_and_denials_stand_out() {
        let shown = |action: &str, object: &str, status| {
            let (action, object) = (action.to_owned(), object.to_owned());
            what(&AuditedChange { action, object, status, ..AuditedChange::default() }).0
        };
        let pushed = shown("PUT", "/v2/team/app/manifests/v1", 201);
        assert_eq!(pushed, "Pushed <a href=\"/image/team%2Fapp\">team/app</a>:v1");
        let denied = shown("DELETE", "/v2/team/app/manifests/v1", 403);
        assert!(denied.contains("denied") && denied.contains("DELETE /v2/team/app"), "{denied}");
        assert!(shown("POST", "/zot/auth/<b>", 201).contains("&lt;b&gt;"));
    }
}
