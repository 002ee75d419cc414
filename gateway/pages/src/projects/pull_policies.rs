//! The fields of a pull policy.

use maud::{Markup, html};
use serde_json::json;

use crate::fields::FormFields;

pub(super) fn policy_fields(policy: FormFields<'_>) -> Markup {
    let has = |key: &str| policy.0[key].as_array().is_some_and(|list| !list.is_empty());
    let rules = [
        ("signature", "Signatures", ""),
        ("provenance", "Provenance", ""),
        ("vulnerabilities", "Vulnerabilities", ""),
    ];
    html! {
        div.fields { (policy.repositories()) }
        (policy.flag("requireSignature", "Require a trusted signature", ""))
        (policy.optional("vulnerabilities", "Block vulnerable images", &vulnerability_fields))
        details.more open[has("signedBy") || has("provenance") || has("dryRun")] {
            summary { "Keyless signers, provenance and dry run" }
            (policy.list("signedBy", "keyless signer", &json!({}), &signer_fields))
            (policy.list("provenance", "allowed builder", &json!({}), &provenance_fields))
            (policy.set("dryRun", "Only log what these rules would block", &rules))
            p { a href="/in-use?blocked=on" { "Workloads that the saved policies would block" } }
        }
    }
}

fn vulnerability_fields(rule: FormFields<'_>) -> Markup {
    let severities = [
        ("critical", "critical"),
        ("high", "high or worse"),
        ("medium", "medium or worse"),
        ("low", "low or worse"),
        ("unknown", "any"),
    ];
    let exception = |exception: FormFields<'_>| {
        html! {
            div.fields {
                (exception.text("id", "Vulnerability", "Such as CVE-2026-1234"))
                (exception.date("until", "Allowed until", ""))
                (exception.text("reason", "Reason", ""))
            }
        }
    };
    html! {
        div.fields {
            (rule.select("refuseFrom", "Severity", &severities))
            (rule.select("notScanned", "Images that are not scanned", &[("serve", "can be pulled"), ("refuse", "are blocked")]))
        }
        (rule.flag("onlyFixable", "Only if a fix exists", ""))
        (rule.list("except", "exception", &json!({}), &exception))
    }
}

fn signer_fields(signer: FormFields<'_>) -> Markup {
    html! {
        div.fields {
            (signer.text("issuer", "Issuer", "Such as https://token.actions.githubusercontent.com"))
            (signer.text("identity", "Identity", "An email address or a workflow"))
            (signer.text("owner", "Source owner", "GitHub needs this or the repository"))
            (signer.text("repository", "Source repository", "Optional"))
            (signer.text("ref", "Branch or tag", "Optional, such as refs/tags/v*"))
        }
    }
}

fn provenance_fields(provenance: FormFields<'_>) -> Markup {
    html! {
        div.fields {
            (provenance.text("builder", "Builder", ""))
            (provenance.text("source", "Source", "Such as https://github.com/acme/*"))
        }
    }
}
