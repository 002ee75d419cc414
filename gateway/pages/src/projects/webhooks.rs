//! The webhooks of a project, with their recent deliveries.

use maud::{Markup, html};
use serde_json::json;
use zot_config::{JsonForm as _, extensions::SinkEventType};
use zot_contract::{DeliveryOutcome, WebhookDelivery};
use zot_projects::{ProjectAction, ProjectWebhook};

use super::{ProjectPage, patterns};
use crate::{
    fields::{ApiForm, FieldChoice, FormFields, adding},
    format,
    frame::PageFrame,
    icon,
};

const FORMATS: [(&str, &str); 4] = [
    ("cloudevents", "CloudEvents"),
    ("cloudevents-structured", "CloudEvents, structured"),
    ("harbor", "Harbor"),
    ("distribution", "Distribution"),
];

/// What a page shows of a webhook beside its settings.
#[derive(Debug)]
pub struct WebhookState {
    /// Its recent deliveries, if they are known.
    pub deliveries: Option<Vec<WebhookDelivery>>,
    /// Whether the reader may pull what it sends, which editing and enabling it need.
    pub is_editable: bool,
}

pub(super) fn tab(frame: &PageFrame, page: &ProjectPage, states: &[WebhookState]) -> Markup {
    let webhooks = &page.card.project.webhooks;
    html! {
        @if page.may_change(ProjectAction::ManageWebhooks) {
            @if page.limits.webhook_hosts.is_empty() {
                p.notice { "Webhooks can reach no host yet. An administrator lists the allowed ones in " code { "projects.limits.webhookHosts" } "." }
            } @else if !page.grantable.contains(ProjectAction::Read) {
                p.notice { "A webhook sends the names and manifests of images. To add one, you need a role that lets you pull them." }
            } @else { (adding("New webhook", &new_webhook(page))) }
        }
        @if webhooks.is_empty() {
            div.empty { (icon::WEBHOOK) p { "There are no webhooks yet. A webhook notifies another system, such as Argo CD or Flux, of pushes and other events." } }
        }
        @for (index, (webhook, WebhookState { deliveries, is_editable })) in webhooks.iter().zip(states).enumerate() {
            section.panel id={ "webhook-" (webhook.name) } {
                (summary(webhook, deliveries.iter().flatten().next()))
                (page.faults("webhooks", index))
                (changes(page, webhook, *is_editable))
                details.more id={ "deliveries-" (webhook.name) } {
                    summary { "Recent deliveries" }
                    @match deliveries.as_deref() {
                        None => p { "The deliveries cannot be read at the moment." },
                        Some([]) => p.quiet { "There are none yet." },
                        Some(deliveries) => (delivery_table(frame, deliveries)),
                    }
                }
            }
        }
    }
}

fn new_webhook(page: &ProjectPage) -> Markup {
    let path = &(page.api() + "/webhooks");
    ApiForm {
        id: "new-webhook",
        method: "POST",
        path,
        done: "Webhook created",
        ..ApiForm::default()
    }
    .with(
        &webhook_fields(page, FormFields(&json!({}))),
        &html! { button.main { "Create webhook" } },
    )
}

fn webhook_fields(page: &ProjectPage, fields: FormFields<'_>) -> Markup {
    let limits = page.limits.to_json();
    let hosts = limits["webhookHosts"].as_array().into_iter().flatten();
    let hosts: Vec<&str> = hosts.filter_map(serde_json::Value::as_str).collect();
    let types: Vec<FieldChoice<'_>> =
        SinkEventType::ALL.into_iter().map(|kind| (kind.as_str(), kind.as_str(), "")).collect();
    html! {
        div.fields {
            @if fields.0["name"].is_null() { (fields.required("name", "Name", "Such as deploy")) }
            (fields.required("url", "URL", &format!("Allowed hosts: {}", hosts.join(", "))))
            (fields.select("format", "Format", &FORMATS))
        }
        div.fields {
            (fields.repositories())
            (fields.text("secret", "Signing secret", "Optional. Each request gets an HMAC signature"))
            (fields.text("authorization", "Authorization header", "Optional, such as Bearer TOKEN"))
        }
        (fields.set("types", "Events (all if none is selected)", &types))
    }
}

fn summary(webhook: &ProjectWebhook, last: Option<&WebhookDelivery>) -> Markup {
    let types: Vec<&str> = webhook.types.iter().map(|kind| kind.as_str()).collect();
    let format = FORMATS.iter().find(|(name, _)| *name == webhook.format.as_str());
    html! {
        h2 {
            (icon::WEBHOOK) (webhook.name)
            @if !webhook.enable { " " span.badge.removed { "disabled" } }
            @else if let Some(last) = last { " " (outcome(last)) }
        }
        p { code { (webhook.url) } }
        @if let Some(last) = last.filter(|last| webhook.enable && last.outcome != DeliveryOutcome::Delivered) {
            p.doubtful { "Last delivery: " (last.response) }
        }
        dl.facts {
            div { dt { "Format" } dd { (format.map_or(webhook.format.as_str(), |(_, text)| *text)) } }
            div { dt { "Events" } dd { @if types.is_empty() { "all" } @else { (types.join(", ")) } } }
            div { dt { "Applies to" } dd { (patterns(&webhook.repositories)) } }
            div { dt { "Signed" } dd { @if webhook.secret.is_some() { "yes" } @else { "no" } } }
        }
    }
}

fn changes(page: &ProjectPage, webhook: &ProjectWebhook, is_editable: bool) -> Markup {
    let (path, revision) =
        (&format!("{}/webhooks/{}", page.api(), webhook.name), Some(page.card.info.revision));
    let id = |action: &str| format!("{action}-{}", webhook.name);
    let switch = html! {
        input type="hidden" name="enable" data-type="json" value=(!webhook.enable);
        button { @if webhook.enable { "Disable" } @else { "Enable" } }
    };
    let question = format!("Delete the webhook {}?", webhook.name);
    html! {
        div.buttons.drawers {
            @if page.card.actions.contains(ProjectAction::ManageWebhooks) {
                (ApiForm { id: &id("test"), method: "POST", path: &format!("{path}/test"), ..ApiForm::default() }
                    .inline(&html! { button data-opens=(id("deliveries")) { "Send a test" } }))
            }
            @if page.may_change(ProjectAction::ManageWebhooks) {
                @if is_editable {
                    details {
                        summary.button { "Edit" }
                        (ApiForm { id: &id("edit"), method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }
                            .with(&webhook_fields(page, FormFields(&webhook.to_json())), &html! { button.save { "Save" } }))
                    }
                }
                @if is_editable || webhook.enable {
                    (ApiForm { id: &id("switch"), method: "PATCH", path, revision, done: "Saved", ..ApiForm::default() }.inline(&switch))
                }
                (ApiForm { id: &id("delete"), method: "DELETE", path, revision, confirm: Some(&question), done: "Webhook deleted", ..ApiForm::default() }
                    .inline(&html! { button.danger { "Delete" } }))
            }
        }
    }
}

fn outcome(delivery: &WebhookDelivery) -> Markup {
    let is_delivered = delivery.outcome == DeliveryOutcome::Delivered;
    html! { span.badge.added[is_delivered].removed[!is_delivered] { (delivery.outcome.as_str()) } }
}

fn delivery_table(frame: &PageFrame, deliveries: &[WebhookDelivery]) -> Markup {
    html! {
        div.wide {
            table.stack {
                thead { tr { th { "Event" } th { "About" } th { "Response" } th { "Took" } th { "When" } } }
                tbody {
                    @for delivery in deliveries {
                        tr {
                            td.name title=(delivery.event_id) { (outcome(delivery)) " " (delivery.event_type) }
                            td.long { (delivery.repository) " " (delivery.reference) }
                            td.long { (delivery.response) @if delivery.attempts > 1 { ", attempt " (delivery.attempts) } }
                            td { (format::duration(u64::from(delivery.duration_ms))) }
                            td { (format::ago(delivery.unix_ms.cast_signed(), frame.now_unix_ms)) }
                        }
                    }
                }
            }
        }
    }
}
