//! `zot apply`: makes the registry match a file.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use reqwest::Method;
use serde_json::Value;
use zot_config::{Secret, read_document};
use zot_process::output;

use crate::{
    ApiCommand,
    client::ApiClient,
    confirm,
    report::{CommandReport, cell, entries},
};

/// The keys of a webhook that a file may take from another file, such as `secretFile`.
const SECRET_KEYS: [&str; 3] = ["url", "secret", "authorization"];

/// The arguments of the command.
#[derive(Debug, Args)]
pub struct ApplyArguments {
    /// The file with `projects` and `roles`. `zot project export` writes one.
    file: PathBuf,
    /// Check and show the changes, and make none.
    #[arg(long)]
    dry_run: bool,
    /// Also remove what the file omits: the settings or the robots of its projects, whole projects
    /// that have no images, or roles.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = ["settings", "robots", "projects", "roles"])]
    prune: Vec<String>,
    /// Let new projects take over existing repositories. For administrators.
    #[arg(long)]
    adopt: bool,
    /// Do not ask before changes that expose or remove something. Without a terminal, or if `$CI`
    /// is set, the command never asks.
    #[arg(long, short)]
    yes: bool,
}

impl ApiCommand for ApplyArguments {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        let mut document = read_document(&self.file)?;
        let projects = document.get_mut("projects").and_then(Value::as_array_mut);
        for project in projects.into_iter().flatten() {
            read_secret_files(project, &self.file)?;
        }
        let prune = Some(self.prune.join(",")).filter(|kinds| !kinds.is_empty());
        let call = client.call(Method::POST, &["apply"]).query("prune", prune.as_deref());
        let call = call.flag("adopt", self.adopt).body(&document);
        let send = |is_dry_run: bool| {
            let sent = call.clone().flag("dryRun", is_dry_run).send();
            sent.with_context(|| format!("apply {}", self.file.display()))
        };
        // Scripts read standard output.
        output::print_stderr(format_args!("Registry: {}", client.base));
        if !self.dry_run
            && !self.yes
            && let Some(mut terminal) = confirm::terminal(client)
        {
            confirm::ask_if_risky(client, &document, &mut terminal, &|| send(true))?;
        }
        let result = send(self.dry_run)?;
        let text = describe(&result);
        Ok(CommandReport::new(result, text))
    }
}

/// Replaces keys such as `secretFile` in a project's webhooks by the content of their files, whose
/// paths are relative to `document`.
pub(crate) fn read_secret_files(project: &mut Value, document: &Path) -> anyhow::Result<()> {
    let webhooks = project.get_mut("webhooks").and_then(Value::as_array_mut);
    for webhook in webhooks.into_iter().flatten().filter_map(Value::as_object_mut) {
        for key in SECRET_KEYS {
            let Some(path) = webhook.remove(&format!("{key}File")) else { continue };
            let path = path.as_str().with_context(|| format!("`{key}File` must be a path"))?;
            let secret = Secret::from_file(&document.parent().unwrap_or(document).join(path))?;
            if webhook.insert(key.to_owned(), secret.reveal().into()).is_some() {
                bail!("a webhook has both `{key}` and `{key}File`: remove one");
            }
        }
    }
    Ok(())
}

/// The changes as a diff, under the names of their projects.
fn describe(result: &Value) -> String {
    let (mut lines, mut last) = (Vec::new(), None);
    for change in entries(&result["changes"]) {
        if last.replace(&change["project"]) != Some(&change["project"]) {
            lines.push(match change["project"].as_str() {
                Some("") => "roles:".to_owned(),
                _ => format!("project {}:", cell(&change["project"])),
            });
        }
        lines.push(describe_change(change));
    }
    lines.extend(entries(&result["notes"]).map(|note| format!("note: {}", cell(note))));
    let count = entries(&result["changes"]).count();
    let changes = if count == 1 { "1 change".to_owned() } else { format!("{count} changes") };
    lines.push(match count {
        0 => "No changes.".to_owned(),
        _ if result["dryRun"] == true => format!("Dry run: {changes} to make."),
        _ => format!("Made {changes}."),
    });
    lines.join("\n") + "\n"
}

fn describe_change(change: &Value) -> String {
    let action = cell(&change["action"]);
    let (kind, verb) = action.split_once('.').unwrap_or((action.as_str(), ""));
    let sign = match verb {
        "create" | "add" => '+',
        "delete" | "remove" => '-',
        _ => '~',
    };
    let subject = match (kind, verb) {
        ("project", "update") => cell(&change["target"]),
        _ if change["target"] == "" => kind.to_owned(),
        _ => format!("{kind} {}", cell(&change["target"])),
    };
    match (verb, change["detail"] == "") {
        ("disable" | "enable", _) => format!("  {sign} {subject}: {verb}d"),
        (_, true) => format!("  {sign} {subject}"),
        (_, false) => format!("  {sign} {subject}: {}", cell(&change["detail"])),
    }
}
