//! `zot webhook` and `zot sink`: the webhooks of projects, and the event sinks of the file.

use std::path::PathBuf;

use anyhow::bail;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Value, json};
use zot_config::Secret;

use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell, given, require_change},
};

/// The subcommands for the webhooks of a project.
#[derive(Debug, Subcommand)]
pub enum WebhookCommand {
    /// List the webhooks of a project, and whether they work.
    List {
        /// The project.
        project: String,
    },
    /// Add a webhook to a project.
    Add {
        /// The settings.
        #[command(flatten)]
        settings: WebhookSettings,
        /// The URL that receives the events.
        url: String,
    },
    /// Change, disable or enable a webhook.
    Set {
        /// The settings.
        #[command(flatten)]
        settings: WebhookSettings,
        /// The URL that receives the events.
        #[arg(long)]
        url: Option<String>,
    },
    /// Remove a webhook.
    Remove(WebhookName),
    /// Send a test event. Fails unless the receiver accepts it.
    Test(WebhookName),
    /// List the recent deliveries, the newest first.
    Deliveries(WebhookName),
}

/// The subcommands for the sinks of the file. They are for administrators.
#[derive(Debug, Subcommand)]
pub enum SinkCommand {
    /// List the sinks of `extensions.events`.
    List,
    /// Send a test event. Fails unless the receiver accepts it.
    Test {
        /// The sink's number in the list.
        number: String,
    },
    /// List the recent deliveries, the newest first.
    Deliveries {
        /// The sink's number in the list.
        number: String,
    },
}

/// A webhook of a project.
#[derive(Debug, Args)]
pub struct WebhookName {
    /// The project.
    project: String,
    /// The webhook's name in the project.
    name: String,
}

/// The settings of a webhook.
#[derive(Debug, Args)]
pub struct WebhookSettings {
    #[command(flatten)]
    webhook: WebhookName,
    /// The format of the events, such as `cloudevents`, `harbor` or `distribution`.
    #[arg(long)]
    format: Option<String>,
    /// Send only these event types, such as `image.updated,image.deleted`.
    #[arg(long, value_delimiter = ',')]
    types: Vec<String>,
    /// Send only the events of repositories that match, such as `web/**`; may be repeated.
    #[arg(long, value_name = "PATTERN")]
    repositories: Vec<String>,
    /// A file with the key that signs each request.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// A file with the value of the `Authorization` header.
    #[arg(long, value_name = "FILE")]
    authorization_file: Option<PathBuf>,
    /// Send no events for now.
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Send events again.
    #[arg(long)]
    enable: bool,
}

impl WebhookSettings {
    fn keys(&self, url: Option<&String>) -> anyhow::Result<Value> {
        let read = |file: &Option<PathBuf>| -> anyhow::Result<Value> {
            let secret = file.as_deref().map(Secret::from_file).transpose()?;
            Ok(json!(secret.as_ref().map(Secret::reveal)))
        };
        Ok(given([
            ("url", json!(url)),
            ("format", json!(self.format)),
            ("types", json!(self.types)),
            ("repositories", json!(self.repositories)),
            ("secret", read(&self.secret_file)?),
            ("authorization", read(&self.authorization_file)?),
            ("enable", json!((self.disable || self.enable).then_some(self.enable))),
        ]))
    }
}

impl ApiCommand for WebhookCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        Ok(match self {
            Self::List { project } => list(client, project)?,
            Self::Add { settings, url } => {
                let WebhookName { project, name } = &settings.webhook;
                let mut keys = settings.keys(Some(url))?;
                keys["name"] = json!(name);
                let call = client.call(Method::POST, &["projects", project, "webhooks"]);
                CommandReport::line(call.body(&keys).send()?, &format!("Added webhook {name}."))
            }
            Self::Set { settings, url } => {
                let WebhookName { project, name } = &settings.webhook;
                let call = client.call(Method::PATCH, &["projects", project, "webhooks", name]);
                let changed = call.body(require_change(&settings.keys(url.as_ref())?)?).send()?;
                CommandReport::line(changed, &format!("Saved webhook {name}."))
            }
            Self::Remove(WebhookName { project, name }) => {
                let call = client.call(Method::DELETE, &["projects", project, "webhooks", name]);
                CommandReport::line(call.send()?, &format!("Removed webhook {name}."))
            }
            Self::Test(WebhookName { project, name }) => {
                test(client, &["projects", project, "webhooks", name, "test"])?
            }
            Self::Deliveries(WebhookName { project, name }) => {
                deliveries(client, &["projects", project, "webhooks", name, "deliveries"])?
            }
        })
    }
}

impl ApiCommand for SinkCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        match self {
            Self::List => {
                let sinks = client.get(&["sinks"])?["sinks"].take();
                let heading = ["NUMBER", "ADDRESS", "FORMAT", "TYPES", "REPOSITORIES"];
                Ok(CommandReport::table(sinks, heading, |sink| {
                    ["number", "address", "format", "types", "repositories"]
                        .map(|key| cell(&sink[key]))
                }))
            }
            Self::Test { number } => test(client, &["sinks", number, "test"]),
            Self::Deliveries { number } => deliveries(client, &["sinks", number, "deliveries"]),
        }
    }
}

/// Lists webhooks. Each gets the key `lastDelivery`, unless its deliveries cannot be read.
fn list(client: &ApiClient, project: &str) -> anyhow::Result<CommandReport> {
    let mut webhooks = client.get(&["projects", project])?["project"]["webhooks"].take();
    let Some(listed) = webhooks.as_array_mut() else {
        bail!("this needs the action `viewSettings` in the project");
    };
    for webhook in listed {
        let name = webhook["name"].as_str().unwrap_or_default();
        if let Ok(recent) = client.get(&["projects", project, "webhooks", name, "deliveries"]) {
            webhook["lastDelivery"] = recent["deliveries"][0].clone();
        }
    }
    let heading = ["NAME", "URL", "FORMAT", "TYPES", "REPOSITORIES", "STATUS"];
    Ok(CommandReport::table(webhooks, heading, |webhook| {
        let [name, url, format, types, repositories] =
            ["name", "url", "format", "types", "repositories"].map(|key| cell(&webhook[key]));
        [name, url, format, types, repositories, status(webhook)]
    }))
}

/// The result of the last delivery, whose response also names a pause.
fn status(webhook: &Value) -> String {
    match webhook.get("lastDelivery") {
        _ if webhook["enable"] == false => "disabled".to_owned(),
        None => "unknown".to_owned(),
        Some(Value::Null) => "no deliveries yet".to_owned(),
        Some(last) => format!("{}: {}", cell(&last["outcome"]), cell(&last["response"])),
    }
}

fn test(client: &ApiClient, path: &[&str]) -> anyhow::Result<CommandReport> {
    let delivery = client.call(Method::POST, path).send()?;
    let is_good = delivery["outcome"] == "delivered";
    let line =
        format!("Test event {}: {}", cell(&delivery["outcome"]), cell(&delivery["response"]));
    Ok(CommandReport { is_good, ..CommandReport::line(delivery, &line) })
}

fn deliveries(client: &ApiClient, path: &[&str]) -> anyhow::Result<CommandReport> {
    let list = client.get(path)?["deliveries"].take();
    let heading = ["TIME", "TYPE", "REPOSITORY", "REFERENCE", "OUTCOME", "ATTEMPTS", "RESPONSE"];
    Ok(CommandReport::table(list, heading, |delivery| {
        ["time", "eventType", "repository", "reference", "outcome", "attempts", "response"]
            .map(|key| cell(&delivery[key]))
    }))
}
