//! `zot robot`: robot accounts and their secrets.

use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Map, Value, json};

use crate::{
    ApiCommand,
    client::{ApiCall, ApiClient},
    report::{CommandReport, cell, entries, given, require_change},
};

/// The longest lifetime of a robot that expires.
const LIFETIME_MAX: Duration = Duration::from_secs(1000 * 365 * 24 * 60 * 60);

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum RobotCommand {
    /// List the robots of a project.
    List {
        /// The project.
        project: String,
    },
    /// Create a robot, and print its secret once.
    Create(RobotSettings),
    /// Change, disable or enable a robot. Its secrets stay valid.
    Set(RobotSettings),
    /// Print a new secret for a robot. The previous one stays valid for a while.
    Rotate {
        /// The robot.
        #[command(flatten)]
        robot: RobotName,
        /// How long the previous secret stays valid, 7d by default; `0s` if it has leaked.
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        grace: Option<Duration>,
    },
    /// Invalidate the previous secret of a robot now.
    Retire(RobotName),
    /// Delete a robot.
    Delete(RobotName),
}

/// A robot of a project.
#[derive(Debug, Args)]
pub struct RobotName {
    /// The project.
    project: String,
    /// The robot's name in the project.
    name: String,
}

/// The settings of a robot.
#[derive(Debug, Args)]
pub struct RobotSettings {
    #[command(flatten)]
    robot: RobotName,
    /// Its actions, such as `read,create,update`. They replace all its scopes.
    #[arg(long, value_delimiter = ',')]
    actions: Vec<String>,
    /// Limit the actions to repositories that match, such as `web/**`; may be repeated.
    #[arg(long, value_name = "PATTERN", requires = "actions")]
    repositories: Vec<String>,
    /// Its expiry: a lifetime such as `90d`, a date such as `2027-01-31`, or `never`.
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
    /// The purpose of the robot.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// Log in with identity tokens of this issuer. A new robot then gets no secret.
    #[arg(long, value_name = "URL", requires = "subject")]
    issuer: Option<String>,
    /// The claim `sub` of these tokens, such as `repo:acme@*/app@*:ref:refs/tags/*`.
    #[arg(long, requires = "issuer")]
    subject: Option<String>,
    /// A further claim that the tokens must have; may be repeated.
    #[arg(long, value_name = "NAME=VALUE", requires = "issuer")]
    claim: Vec<String>,
    /// Refuse its logins for now.
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Accept its logins again.
    #[arg(long)]
    enable: bool,
}

impl RobotName {
    fn call<'a>(&self, client: &'a ApiClient, method: Method, rest: &[&str]) -> ApiCall<'a> {
        let path: &[&str] = &["projects", &self.project, "robots", &self.name];
        client.call(method, &[path, rest].concat())
    }
}

impl RobotSettings {
    fn keys(&self) -> anyhow::Result<Value> {
        let mut claims = Map::new();
        for claim in &self.claim {
            let (name, value) = claim.split_once('=').context("write `--claim NAME=VALUE`")?;
            claims.insert(name.to_owned(), value.into());
        }
        let scope = json!([{"actions": self.actions, "repositories": self.repositories}]);
        let subject = json!([{"issuer": self.issuer, "subject": self.subject, "claims": claims}]);
        let mut keys = given([
            ("description", json!(self.description)),
            ("scopes", json!((!self.actions.is_empty()).then_some(scope))),
            ("subjects", json!(self.issuer.is_some().then_some(subject))),
            ("disabled", json!((self.disable || self.enable).then_some(self.disable))),
        ]);
        if let Some(when) = &self.expires {
            keys["expiresAt"] = expiry(when);
        }
        Ok(keys)
    }
}

/// Turns a lifetime into a time. The registry reads every other text.
fn expiry(when: &str) -> Value {
    match humantime::parse_duration(when) {
        Ok(lifetime) => {
            let end = SystemTime::now() + lifetime.min(LIFETIME_MAX);
            humantime::format_rfc3339_seconds(end).to_string().into()
        }
        Err(_) if when == "never" => Value::Null,
        Err(_) => when.into(),
    }
}

impl ApiCommand for RobotCommand {
    fn run(&self, client: &ApiClient) -> anyhow::Result<CommandReport> {
        Ok(match self {
            Self::List { project } => {
                let robots = client.get(&["projects", project, "robots"])?["robots"].take();
                let heading = [
                    "LOGIN",
                    "SCOPES",
                    "EXPIRES",
                    "LAST USED",
                    "CREATED BY",
                    "SECRETS",
                    "DISABLED",
                ];
                CommandReport::table(robots, heading, row)
            }
            Self::Create(settings) => {
                anyhow::ensure!(
                    !settings.actions.is_empty(),
                    "set the robot's permissions: `--actions read` pulls, and `--actions read,create,update` also pushes"
                );
                let (RobotName { project, name }, mut keys) = (&settings.robot, settings.keys()?);
                keys["name"] = json!(name);
                let call = client.call(Method::POST, &["projects", project, "robots"]);
                credentials(client, call.body(&keys).send()?)
            }
            Self::Set(settings) => {
                let call = settings.robot.call(client, Method::PATCH, &[]);
                let changed = call.body(require_change(&settings.keys()?)?).send()?;
                CommandReport::line(changed, &format!("Saved robot {}.", settings.robot.name))
            }
            Self::Rotate { robot, grace } => {
                let body = given([("grace", json!(grace.map(|it| format!("{}s", it.as_secs()))))]);
                credentials(
                    client,
                    robot.call(client, Method::POST, &["secrets"]).body(&body).send()?,
                )
            }
            Self::Retire(robot) => {
                let retired =
                    robot.call(client, Method::DELETE, &["secrets", "previous"]).send()?;
                let line = format!("Robot {} has no previous secret now.", robot.name);
                CommandReport::line(retired, &line)
            }
            Self::Delete(robot) => {
                let deleted = robot.call(client, Method::DELETE, &[]).send()?;
                CommandReport::line(deleted, &format!("Deleted robot {}.", robot.name))
            }
        })
    }
}

fn row(view: &Value) -> [String; 7] {
    let robot = &view["robot"];
    let scopes =
        entries(&robot["scopes"]).map(|scope| match cell(&scope["repositories"]).as_str() {
            "-" => cell(&scope["actions"]),
            patterns => format!("{} in {patterns}", cell(&scope["actions"])),
        });
    [
        cell(&view["login"]),
        scopes.collect::<Vec<_>>().join("; "),
        cell(&robot["expiresAt"]),
        cell(&view["lastUsedAt"]),
        cell(&view["info"]["createdBy"]),
        entries(&view["secrets"]).count().to_string(),
        if robot["disabled"] == true { "yes" } else { "no" }.to_owned(),
    ]
}

/// The login of a robot, with the secret if the response has one.
fn credentials(client: &ApiClient, view: Value) -> CommandReport {
    let login = cell(&view["login"]);
    let mut text = format!("Login:   {login}\n");
    if let Some(end) = view["robot"].get("expiresAt") {
        text += &format!("Expires: {}\n", cell(end));
    }
    if let Some(secret) = view.get("secret") {
        text +=
            &format!("Secret:  {}\n\nSave the secret now: it is not shown again.\n", cell(secret));
    }
    if entries(&view["secrets"]).count() > 1 {
        let end = cell(&view["secrets"][0]["expiresAt"]);
        text +=
            &format!("The previous secret is valid until {end}, or until `zot robot retire`.\n");
    }
    text += &format!("Log in with: docker login {} -u {login} --password-stdin\n", client.host);
    CommandReport::new(view, text)
}
