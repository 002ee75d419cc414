//! `zot project`: projects and their settings.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Value, json};
use zot_config::read_document;

use crate::{
    ApiCommand,
    apply::read_secret_files,
    client::ApiClient,
    report::{CommandReport, cell, entries, require_change, size},
    yaml,
};

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum ProjectCommand {
    /// List the projects that you can see.
    List,
    /// Show the settings, members and policies of a project.
    Show {
        /// The project.
        project: String,
    },
    /// Create a project. Unless you are an administrator, you become an owner.
    Create {
        /// The first path component of its repositories, such as `team-a`.
        project: String,
        /// A user who gets the role `owner`; may be repeated.
        #[arg(long, value_name = "USER")]
        owner: Vec<String>,
        /// Take over existing repositories under this name. For administrators.
        #[arg(long)]
        adopt: bool,
        /// The settings.
        #[command(flatten)]
        settings: ProjectSettings,
    },
    /// Change some settings of a project.
    Set {
        /// The project.
        project: String,
        /// Fail if the project has changed since `zot project show` printed this revision.
        #[arg(long, value_name = "N")]
        revision: Option<u64>,
        /// Show which images the key `retention` of `--from` would remove, and save nothing.
        #[arg(long, requires = "from", conflicts_with_all = ["description", "visibility", "quota"])]
        dry_run: bool,
        /// The settings.
        #[command(flatten)]
        settings: ProjectSettings,
    },
    /// Delete a project and its robots. Never deletes an image.
    Delete {
        /// The project.
        project: String,
        /// Leave its images to the rules of the configuration file. For administrators.
        #[arg(long)]
        keep_images: bool,
    },
    /// Show the storage that a project uses, and its quota.
    Usage {
        /// The project.
        project: String,
    },
    /// Show which images retention would remove.
    PreviewRetention {
        /// The project.
        project: String,
        /// Try the key `retention` of this YAML or JSON file instead of the saved policies.
        #[arg(long, value_name = "FILE")]
        from: Option<PathBuf>,
    },
    /// Print projects with their members, robots and roles for `zot apply`, without secrets.
    Export {
        /// The project; all whose settings you see if absent.
        project: Option<String>,
    },
}

/// The settings of a project.
#[derive(Debug, Args)]
pub struct ProjectSettings {
    /// The purpose of the project.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The clients that may pull without being members: none, all users, or everybody.
    #[arg(long, value_parser = ["private", "internal", "public"])]
    visibility: Option<String>,
    /// The storage quota, such as `100GB`, or `default`. For administrators.
    #[arg(long, value_name = "SIZE")]
    quota: Option<String>,
    /// A YAML or JSON file with keys of a project, such as `retention` and `immutableTags`.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
}

impl ProjectSettings {
    fn keys(&self) -> anyhow::Result<Value> {
        let mut keys = self.from.as_deref().map_or_else(|| Ok(json!({})), read_keys)?;
        for (key, value) in [("description", &self.description), ("visibility", &self.visibility)] {
            if let Some(value) = value {
                keys[key] = json!(value);
            }
        }
        if let Some(quota) = &self.quota {
            keys["quota"] = json!(Some(quota).filter(|quota| *quota != "default"));
        }
        Ok(keys)
    }
}

fn read_keys(file: &Path) -> anyhow::Result<Value> {
    let mut keys = read_document(file)?;
    anyhow::ensure!(keys.is_object(), "{}: expected keys such as `retention`", file.display());
    read_secret_files(&mut keys, file)?;
    Ok(keys)
}

impl ApiCommand for ProjectCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        Ok(match self {
            Self::List => list(client)?,
            Self::Show { project } => show(client.get(&["projects", project])?),
            Self::Create { project, owner, adopt, settings } => {
                let mut keys = settings.keys()?;
                let owners = owner.iter().map(|user| json!({"user": user, "role": "owner"}));
                keys["members"] = owners.chain(entries(&keys["members"]).cloned()).collect();
                keys["name"] = json!(project);
                let call = client.call(Method::POST, &["projects"]).flag("adopt", *adopt);
                CommandReport::line(
                    call.body(&keys).send()?,
                    &format!("Created project {project}."),
                )
            }
            Self::Set { project, dry_run: true, settings, .. } => {
                preview(client, project, settings.from.as_deref())?
            }
            Self::Set { project, revision, dry_run: false, settings } => {
                let call = client.call(Method::PATCH, &["projects", project]).revision(*revision);
                let changed = call.body(require_change(&settings.keys()?)?).send()?;
                CommandReport::line(changed, &format!("Saved project {project}."))
            }
            Self::Delete { project, keep_images } => {
                let call = client.call(Method::DELETE, &["projects", project]);
                let deleted = call.flag("keepImages", *keep_images).send()?;
                CommandReport::line(deleted, &format!("Deleted project {project}."))
            }
            Self::Usage { project } => {
                let quotas = client.get(&["projects", project, "usage"])?["quotas"].take();
                CommandReport::table(
                    quotas,
                    ["KIND", "NAME", "USED", "QUOTA", "MANIFESTS", "ALLOWANCE"],
                    |quota| {
                        let used = size(&quota["usedBytes"], "not counted yet");
                        [
                            cell(&quota["kind"]),
                            cell(&quota["name"]),
                            used,
                            size(&quota["limitBytes"], "none"),
                            size(&quota["manifestBytes"], "-"),
                            size(&quota["manifestLimitBytes"], "none"),
                        ]
                    },
                )
            }
            Self::PreviewRetention { project, from } => preview(client, project, from.as_deref())?,
            Self::Export { project } => {
                let call = client.call(Method::GET, &["export"]);
                let document = call.query("project", project.as_deref()).send()?;
                let text = yaml::write(&document);
                CommandReport::new(document, text)
            }
        })
    }
}

fn list(client: &ApiClient) -> anyhow::Result<CommandReport> {
    let views = client.call(Method::GET, &["projects"]).list("projects", usize::MAX)?;
    let heading = ["PROJECT", "VISIBILITY", "YOUR ROLES", "QUOTA", "DESCRIPTION"];
    Ok(CommandReport::table(views.into(), heading, |view| {
        [
            cell(&view["project"]["name"]),
            cell(&view["effectiveVisibility"]),
            cell(&view["roles"]),
            size(&view["effectiveQuotaBytes"], "none"),
            cell(&view["project"]["description"]),
        ]
    }))
}

fn show(view: Value) -> CommandReport {
    let origin = match view["info"]["source"].as_str() {
        Some("file") => "read-only: defined in the configuration file".to_owned(),
        _ => format!("revision {}", view["info"]["revision"]),
    };
    let mut project = view["project"].clone();
    if let Some(keys) = project.as_object_mut() {
        keys.retain(|_, value| cell(value) != "-");
        // `zot apply` refuses an empty list of patterns.
        let members = keys.get_mut("members").and_then(Value::as_array_mut);
        for member in members.into_iter().flatten().filter_map(Value::as_object_mut) {
            member.retain(|_, value| *value != json!([]));
        }
    }
    let text =
        format!("# {origin}; your actions: {}\n{}", cell(&view["actions"]), yaml::write(&project));
    CommandReport::new(view, text)
}

fn preview(
    client: &ApiClient,
    project: &str,
    from: Option<&Path>,
) -> anyhow::Result<CommandReport> {
    let mut proposal = json!({});
    if let Some(file) = from {
        let policies = read_document(file)?.get("retention").cloned();
        proposal["retention"] =
            policies.with_context(|| format!("{} has no key `retention`", file.display()))?;
    }
    let call = client.call(Method::POST, &["projects", project, "retention", "preview"]);
    let repositories = call.body(&proposal).list("repositories", usize::MAX)?;
    let removals = repositories.iter().flat_map(|repository| {
        entries(&repository["removals"]).map(|removal| json!([repository["name"], removal]))
    });
    let heading = ["REPOSITORY", "TAG", "PUSHED", "REASON"];
    let mut text = CommandReport::table(removals.collect(), heading, |row| {
        let name = if row[1]["tag"].is_null() { &row[1]["digest"] } else { &row[1]["tag"] };
        [cell(&row[0]), cell(name), cell(&row[1]["pushedAt"]), cell(&row[1]["reason"])]
    })
    .text;
    let sum = |key: &str| repositories.iter().filter_map(|it| it[key].as_u64()).sum::<u64>();
    text += &format!(
        "Tags removed: {}, kept: {}. Untagged images removed: {}. Space freed: {}.\n",
        sum("removedTags"),
        sum("keptTags"),
        sum("removedUntagged"),
        size(&sum("bytes").into(), "")
    );
    if sum("keptInUse") > 0 {
        text += &format!("Kept only because they are in use: {}.\n", sum("keptInUse"));
    }
    if repositories.iter().any(|it| it["enabled"] == false) {
        text += "Nothing is removed while garbage collection is off, or retention is a dry run.\n";
    }
    Ok(CommandReport::new(repositories.into(), text))
}
