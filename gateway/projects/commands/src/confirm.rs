//! The question that `zot apply` asks before changes that expose or remove something.
//!
//! It is derived from the changes of a dry run, so it needs nothing that an older registry lacks.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal as _, Write as _},
};

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use zot_config::ClientVariables;
use zot_process::output;

use crate::{
    client::ApiClient,
    report::{cell, entries, print_warnings},
};

/// The visibilities, the narrowest first.
const VISIBILITIES: [&str; 3] = ["private", "internal", "public"];

/// The most projects whose retention is previewed. A preview reads up to 100 repositories.
const PREVIEWS_MAX: usize = 10;

/// The planned changes to one project.
struct ProjectChanges<'a> {
    name: &'a str,
    changes: Vec<&'a Value>,
}

/// The input of the terminal, if somebody can see a question and answer it.
pub(crate) fn terminal(client: &ApiClient) -> Option<Box<dyn BufRead>> {
    // Buildkite, CircleCI and Travis CI give each job a terminal, at which it would wait forever.
    if ClientVariables::of_process().is_ci || !io::stderr().is_terminal() {
        None
    } else if io::stdin().is_terminal() {
        Some(Box::new(BufReader::new(io::stdin())))
    } else if client.has_read_stdin {
        Some(Box::new(BufReader::new(File::open("/dev/tty").ok()?)))
    } else {
        None
    }
}

/// Fails if a `dry_run` of `document` has risky changes and the user declines them, or if the
/// changes are different once the user has agreed.
pub(crate) fn ask_if_risky(
    client: &ApiClient,
    document: &Value,
    terminal: &mut dyn BufRead,
    dry_run: &dyn Fn() -> anyhow::Result<Value>,
) -> anyhow::Result<()> {
    let plan = &dry_run()?;
    let (mut lines, mut previews) = (Vec::new(), 0);
    for project in by_project(plan) {
        // A new project has nothing to expose or to lose.
        if project.with_action("project.create").any(|change| change["detail"] == "") {
            continue;
        }
        let mut risks: Vec<String> = project.changes.iter().copied().filter_map(risk).collect();
        risks.extend(project.lost_members(client)?);
        if project.changes.iter().any(|change| text(change, "action").starts_with("retention.")) {
            previews += 1;
            let preview = (previews <= PREVIEWS_MAX).then(|| project.preview(client, document));
            risks.extend(match preview {
                Some(Ok(preview)) => removals(&preview),
                Some(Err(_)) | None => Some("changes retention, which may remove images".into()),
            });
        }
        lines.extend(risks.iter().map(|risk| format!("  project {}: {risk}", project.name)));
    }
    if lines.is_empty() {
        return Ok(());
    }
    print_warnings(plan);
    output::print_stderr(format_args!("These changes need confirmation:\n{}", lines.join("\n")));
    write!(io::stderr(), "Apply the file to {}? [y/N] ", client.base).context("ask")?;
    let mut reply = String::new();
    terminal.read_line(&mut reply).context("read the reply")?;
    ensure!(
        matches!(reply.trim().to_ascii_lowercase().as_str(), "y" | "yes"),
        "nothing was changed: `--dry-run` lists all changes, and `--yes` makes them without asking"
    );
    // A question can stay open for hours, and pruning deletes what others create meanwhile.
    ensure!(
        outline(plan) == outline(&dry_run()?),
        "nothing was changed, because somebody has changed these projects since the question: run the command again"
    );
    Ok(())
}

/// The changes of a plan without their details, in which a default expiry follows the clock.
fn outline(plan: &Value) -> Vec<[&str; 3]> {
    let changes = entries(&plan["changes"]);
    changes.map(|change| ["project", "action", "target"].map(|key| text(change, key))).collect()
}

fn text<'a>(record: &'a Value, key: &str) -> &'a str {
    record[key].as_str().unwrap_or_default()
}

fn by_project(plan: &Value) -> Vec<ProjectChanges<'_>> {
    let mut projects = BTreeMap::<&str, Vec<&Value>>::new();
    for change in entries(&plan["changes"]) {
        projects.entry(text(change, "project")).or_default().push(change);
    }
    projects.into_iter().map(|(name, changes)| ProjectChanges { name, changes }).collect()
}

/// Describes a change that is risky whatever else changes.
fn risk(change: &Value) -> Option<String> {
    let (target, detail) = (cell(&change["target"]), cell(&change["detail"]));
    match text(change, "action") {
        "project.update" if target == "visibility" => {
            let (old, new) = detail.split_once(" -> ")?;
            let rank = |name: &str| VISIBILITIES.iter().position(|known| *known == name);
            (rank(new) > rank(old)).then(|| format!("widens the visibility from {old} to {new}"))
        }
        "immutableTags.remove" => Some(format!("removes an immutable tag rule ({detail})")),
        "robot.delete" => Some(format!("deletes the robot {target}")),
        "project.delete" => Some(format!("deletes the project ({detail})")),
        _ => None,
    }
}

/// Describes a retention preview that removes something. It may cover only some repositories.
fn removals(preview: &Value) -> Option<String> {
    let sum = |key: &str| -> u64 {
        entries(&preview["repositories"]).filter_map(|repository| repository[key].as_u64()).sum()
    };
    match (sum("removedTags"), sum("removedUntagged")) {
        (0, 0) if preview["next"].is_null() => None,
        (0, 0) => Some("changes retention, which may remove images".to_owned()),
        (tags, untagged) => Some(format!(
            "changes retention, which then removes images (tags: at least {tags}, untagged: at least {untagged})"
        )),
    }
}

impl ProjectChanges<'_> {
    fn with_action(&self, action: &str) -> impl Iterator<Item = &Value> {
        self.changes.iter().copied().filter(move |change| change["action"] == action)
    }

    /// Describes the loss of all owners or members. A new owner may be misspelt, so does not count.
    fn lost_members(&self, client: &ApiClient) -> anyhow::Result<Option<String>> {
        let removed: Vec<&Value> = self.with_action("member.remove").collect();
        let changed = removed.iter().copied().chain(self.with_action("member.update"));
        // A deleted robot also leaves projects that the login cannot read.
        let changed: Vec<&Value> = changed.filter(|it| !is_robot(text(it, "target"))).collect();
        if changed.is_empty() {
            return Ok(None);
        }
        // The detail begins with the former grant, which is `owner in …` for some repositories.
        let was_owner = |change: &&Value| {
            let detail = text(change, "detail");
            detail == "owner" || detail.starts_with("owner;") || detail.starts_with("owner -> ")
        };
        let demoted = changed.into_iter().filter(was_owner);
        let demoted: Vec<&str> = demoted.map(|change| text(change, "target")).collect();
        let stored = client.get(&["projects", self.name])?;
        let members: Vec<&Value> = entries(&stored["project"]["members"]).collect();
        let owners: Vec<String> = members.iter().copied().filter_map(owner_name).collect();
        let keeps_owner = owners.iter().any(|owner| !demoted.contains(&owner.as_str()));
        Ok(if !owners.is_empty() && !keeps_owner {
            Some(format!("removes the last owner ({})", cell(&json!(owners))))
        } else {
            let is_emptied =
                removed.len() == members.len() && self.with_action("member.add").next().is_none();
            is_emptied.then(|| "removes all members".to_owned())
        })
    }

    /// The first result page of what the document's retention policies would remove.
    fn preview(&self, client: &ApiClient, document: &Value) -> anyhow::Result<Value> {
        let listed = entries(&document["projects"]).find(|project| project["name"] == self.name);
        // The registry ignores the case of keys.
        let mut keys = listed.and_then(Value::as_object).into_iter().flatten();
        let policies = keys.find(|(key, _)| key.eq_ignore_ascii_case("retention"));
        let policies = policies.map(|(_, policies)| policies).filter(|it| !it.is_null());
        let proposal = json!({ "retention": policies.unwrap_or(&json!([])) });
        let call = client.call(Method::POST, &["projects", self.name, "retention", "preview"]);
        call.body(&proposal).send()
    }
}

/// The name by which changes refer to a member, if it is a person or group that owns the project.
fn owner_name(member: &Value) -> Option<String> {
    let is_owner = member["role"] == "owner" && entries(&member["repositories"]).next().is_none();
    let (prefix, name) = match member["group"].as_str() {
        Some(group) => ("group:", group),
        None => ("", text(member, "user")),
    };
    (is_owner && !is_robot(name)).then(|| format!("{prefix}{name}"))
}

fn is_robot(member: &str) -> bool {
    member.starts_with("robot+")
}
