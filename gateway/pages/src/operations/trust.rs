//! The keys that are trusted.

use maud::{Markup, html};

use crate::{format, frame::PageFrame};

/// A key or certificate whose signatures are trusted.
#[derive(Debug, Default)]
pub struct TrustedKeyView {
    /// The path at which it is removed.
    pub path: String,
    /// The name that an administrator gave it, or the beginning of its identifier.
    pub name: String,
    /// The tool that makes such signatures.
    pub tool: String,
    /// When it was added, in milliseconds since the Unix epoch.
    pub added_unix_ms: i64,
    /// The user who added it; empty if unknown.
    pub added_by: String,
}

/// The trusted keys, with a form that adds one.
pub(super) fn trusted_keys(frame: &PageFrame, keys: &[TrustedKeyView], may_change: bool) -> Markup {
    html! {
        h2 id="keys" { "Trusted signers" }
        @if keys.is_empty() { p { "No key is trusted yet, so every signer is unknown." } }
        @else {
            div.wide {
                table.stack {
                    thead { tr { th { "Name" } th { "Tool" } th { "Added" } th { span.unseen { "Actions" } } } }
                    tbody {
                        @for key in keys {
                            tr {
                                td.name { (key.name) }
                                td { (key.tool) }
                                td { (format::ago(key.added_unix_ms, frame.now_unix_ms)) @if !key.added_by.is_empty() { " by " (key.added_by) } }
                                td { @if may_change { button.danger data-delete=(key.path) data-name={ "the key " (key.name) } aria-label={ "Remove the key " (key.name) } hidden { "Remove" } } }
                            }
                        }
                    }
                }
            }
        }
        @if may_change { (form()) }
    }
}

fn form() -> Markup {
    html! {
        form.narrow data-trust {
            h3 { "Add a cosign public key" }
            label { "Name to show next to signed images" input name="name" required maxlength="60"; }
            label { "Public key" textarea name="key" rows="4" required placeholder="-----BEGIN PUBLIC KEY-----" {} }
            p.error role="alert" hidden {}
            button.main { "Trust this key" }
        }
        noscript { p { "Adding and removing keys needs JavaScript." } }
    }
}
