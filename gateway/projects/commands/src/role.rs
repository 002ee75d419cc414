//! `zot role`: named lists of actions.

use clap::Subcommand;
use reqwest::Method;
use serde_json::json;

use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell, given, require_change},
};

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List all roles with their actions.
    List,
    /// Create a role. For administrators.
    Create {
        /// The role.
        name: String,
        /// Its actions, such as `read,create`.
        #[arg(long, required = true, value_delimiter = ',')]
        actions: Vec<String>,
        /// The purpose of the role.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Change a role, for all members who have it. For administrators.
    Set {
        /// The role.
        name: String,
        /// All its actions, such as `read,create`.
        #[arg(long, value_delimiter = ',')]
        actions: Vec<String>,
        /// The purpose of the role.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
    },
    /// Delete a role that no member has. For administrators.
    Delete {
        /// The role.
        name: String,
    },
}

impl ApiCommand for RoleCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        Ok(match self {
            Self::List => {
                let roles = client.get(&["roles"])?["roles"].take();
                CommandReport::table(roles, ["ROLE", "SOURCE", "ACTIONS"], |view| {
                    let role = &view["role"];
                    [&role["name"], &view["info"]["source"], &role["actions"]].map(cell)
                })
            }
            Self::Create { name, actions, description } => {
                let mut role =
                    given([("actions", json!(actions)), ("description", json!(description))]);
                role["name"] = json!(name);
                let created = client.call(Method::POST, &["roles"]).body(&role).send()?;
                CommandReport::line(created, &format!("Created role {name}."))
            }
            Self::Set { name, actions, description } => {
                let keys =
                    given([("actions", json!(actions)), ("description", json!(description))]);
                let call =
                    client.call(Method::PATCH, &["roles", name]).body(require_change(&keys)?);
                CommandReport::line(call.send()?, &format!("Saved role {name}."))
            }
            Self::Delete { name } => {
                let deleted = client.call(Method::DELETE, &["roles", name]).send()?;
                CommandReport::line(deleted, &format!("Deleted role {name}."))
            }
        })
    }
}
