//! `zot member`: the members of a project.

use anyhow::bail;
use clap::Subcommand;
use reqwest::Method;
use serde_json::json;

use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell, entries},
};

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// List the members of a project.
    List {
        /// The project.
        project: String,
    },
    /// Add a user or a group to a project, or change its role.
    Add {
        /// The project.
        project: String,
        /// The user, or with `--group` the group.
        name: String,
        /// The role; `zot role list` shows all.
        #[arg(long)]
        role: String,
        /// The name is that of a group.
        #[arg(long)]
        group: bool,
        /// Limit the role to repositories that match, such as `web/**`; may be repeated.
        #[arg(long, value_name = "PATTERN")]
        repositories: Vec<String>,
    },
    /// Remove a user or a group from a project.
    Remove {
        /// The project.
        project: String,
        /// The user, or with `--group` the group.
        name: String,
        /// The name is that of a group.
        #[arg(long)]
        group: bool,
    },
}

impl ApiCommand for MemberCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        let kind = |is_group: bool| if is_group { "group" } else { "user" };
        Ok(match self {
            Self::List { project } => {
                let members = client.get(&["projects", project])?["project"]["members"].take();
                if members.is_null() {
                    bail!("this needs the action `viewSettings` in the project");
                }
                CommandReport::table(members, ["USER", "GROUP", "ROLE", "REPOSITORIES"], |member| {
                    ["user", "group", "role", "repositories"].map(|key| cell(&member[key]))
                })
            }
            Self::Add { project, name, role, group, repositories } => {
                let member =
                    json!({(kind(*group)): name, "role": role, "repositories": repositories});
                let call = client.call(Method::POST, &["projects", project, "members"]);
                let line = format!("{name} has the role {role} in {project}.");
                CommandReport::line(call.body(&member).send()?, &line)
            }
            Self::Remove { project, name, group } => {
                let call = client.call(Method::DELETE, &["projects", project, "members"]);
                let removed = call.query(kind(*group), Some(name)).send()?;
                let mut line = format!("Removed {name} from {project}.");
                // Users who have removed themselves no longer see the robots.
                let robots = client.get(&["projects", project, "robots"]).unwrap_or_default();
                let own = entries(&robots["robots"]).filter(|it| it["info"]["createdBy"] == *name);
                let own: Vec<String> = own.map(|it| cell(&it["robot"]["name"])).collect();
                if !own.is_empty() && !group {
                    line += &format!(
                        " Their robots keep working, so rotate or delete them: {}",
                        own.join(", ")
                    );
                }
                CommandReport::line(removed, &line)
            }
        })
    }
}
