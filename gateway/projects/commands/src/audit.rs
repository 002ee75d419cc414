//! `zot audit`: the changes to projects, members, robots and roles.

use std::time::SystemTime;

use clap::Args;
use reqwest::Method;

use crate::{
    ApiCommand,
    client::ApiClient,
    report::{CommandReport, cell},
};

/// The largest result page of the API.
const PAGE_ENTRIES_MAX: usize = 1000;

/// The arguments of the command.
#[derive(Debug, Args)]
pub struct AuditArguments {
    /// The project. Without one, administrators and auditors see all changes.
    project: Option<String>,
    /// Only the changes of this user or robot.
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Only this action, such as `member.add`, or these, such as `member`. `image` lists a
    /// project's pushes and deletions.
    #[arg(long)]
    action: Option<String>,
    /// Only the changes to the member, robot, webhook or role of this name.
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// The earliest time: `2027-01-31`, `2027-01-31T12:00:00Z`, or an age such as `7d`.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// The latest time.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// The most entries.
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: usize,
}

impl ApiCommand for AuditArguments {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        let call = match &self.project {
            Some(project) => client.call(Method::GET, &["projects", project, "audit"]),
            None => client.call(Method::GET, &["audit"]),
        };
        let list = call
            .query("actor", self.actor.as_deref())
            .query("action", self.action.as_deref())
            .query("target", self.target.as_deref())
            .query("since", self.since.as_deref().map(time_of_age).as_deref())
            .query("until", self.until.as_deref().map(time_of_age).as_deref())
            .query("limit", Some(&self.limit.min(PAGE_ENTRIES_MAX).to_string()))
            .list("entries", self.limit)?;
        let heading = ["TIME", "ACTOR", "PROJECT", "ACTION", "TARGET", "DETAIL"];
        Ok(CommandReport::table(list.into(), heading, |entry| {
            ["time", "actor", "project", "action", "target", "detail"].map(|key| cell(&entry[key]))
        }))
    }
}

/// Turns an age into a time. The registry reads every other text.
fn time_of_age(text: &str) -> String {
    let Ok(age) = humantime::parse_duration(text) else { return text.to_owned() };
    let time = SystemTime::now().checked_sub(age).unwrap_or(SystemTime::UNIX_EPOCH);
    humantime::format_rfc3339_seconds(time.max(SystemTime::UNIX_EPOCH)).to_string()
}
