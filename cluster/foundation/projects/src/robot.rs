//! Robot accounts.

use std::fmt;

use serde::{Deserialize, Serialize};
use zot_config::{
    ConfigProblem, KeyPath,
    http::auth::BearerOidc,
    projects::{
        DESCRIPTION_BYTES_MAX, ProjectAction, SHORT_NAME_BYTES_MAX, bytes_added_by_braces,
        is_short_name, pattern_problems,
    },
};

use crate::{robot_subject::RobotSubject, time::UtcTime};

/// The beginning of every robot's login name. Shells do not expand it.
pub const ROBOT_PREFIX: &str = "robot+";

/// The most secrets of a robot: the current one, and the one before during a rotation.
pub const ROBOT_SECRETS_MAX: usize = 2;

/// The most scopes, and the most identity token subjects, of a robot.
pub const ROBOT_ENTRIES_MAX: usize = 16;

/// The most bytes that braces may add to all patterns of a robot.
const BRACE_BYTES_MAX: usize = 16 << 10;

/// An account for a machine, which belongs to a project.
///
/// Its serde form is that of the HTTP API, which neither shows nor accepts the secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RobotAccount {
    /// Its name in the project.
    pub name: String,
    /// The purpose of the robot.
    pub description: String,
    /// Its permissions.
    pub scopes: Vec<RobotScope>,
    /// The time from which it cannot log in; never if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<UtcTime>,
    /// Whether it cannot log in for now.
    pub disabled: bool,
    /// The identity tokens that log in as this robot.
    pub subjects: Vec<RobotSubject>,
    /// Its secrets, the newest last.
    #[serde(skip)]
    pub secrets: Vec<RobotSecret>,
}

/// Actions of a robot on some repositories of its project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RobotScope {
    /// The allowed actions.
    pub actions: Vec<ProjectAction>,
    /// Patterns of repository names, without the project's name; the whole project if empty.
    pub repositories: Vec<String>,
}

/// The stored form of a robot's secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RobotSecret {
    /// The SHA-256 of the secret.
    #[serde(with = "hex")]
    pub hash: [u8; 32],
    /// The time of its creation.
    pub created_at: UtcTime,
    /// The end of its validity after a rotation; that of the robot if absent.
    pub expires_at: Option<UtcTime>,
}

impl fmt::Debug for RobotSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RobotSecret").field("created_at", &self.created_at).finish_non_exhaustive()
    }
}

impl RobotSecret {
    /// Whether the secret is still valid.
    pub fn is_valid_at(&self, now: UtcTime) -> bool {
        self.expires_at.is_none_or(|end| now < end)
    }
}

/// The name with which a robot logs in: `robot+PROJECT+NAME`.
pub fn robot_login(project: &str, name: &str) -> String {
    format!("{ROBOT_PREFIX}{project}+{name}")
}

/// The project and the name in a robot's login name.
pub fn split_robot_login(login: &str) -> Option<(&str, &str)> {
    login.strip_prefix(ROBOT_PREFIX)?.split_once('+')
}

impl RobotAccount {
    /// Whether the robot is neither disabled nor expired.
    pub fn is_active_at(&self, now: UtcTime) -> bool {
        !self.disabled && self.expires_at.is_none_or(|end| now < end)
    }

    /// The reasons why some of its subjects do not log in, or may admit strangers.
    pub fn warnings(&self, issuers: &[BearerOidc]) -> Vec<String> {
        self.subjects.iter().filter_map(|subject| subject.warning(issuers)).collect()
    }

    /// The reasons why the robot cannot be saved, whatever the registry's limits and issuers are.
    pub fn problems(&self) -> Vec<ConfigProblem> {
        let mut problems = Vec::new();
        let mut require = |holds: bool, path: KeyPath, message: String| {
            if !holds {
                problems.push(ConfigProblem { path, message });
            }
        };
        require(
            is_short_name(&self.name),
            KeyPath::of("name"),
            format!(
                "must be 1 to {SHORT_NAME_BYTES_MAX} lower-case letters and digits, joined by `.`, `_` or `-`"
            ),
        );
        require(
            self.description.len() <= DESCRIPTION_BYTES_MAX
                && !self.description.contains(char::is_control),
            KeyPath::of("description"),
            format!("must be one line of at most {DESCRIPTION_BYTES_MAX} bytes"),
        );
        require(
            (1..=ROBOT_ENTRIES_MAX).contains(&self.scopes.len()),
            KeyPath::of("scopes"),
            format!(
                "must have 1 to {ROBOT_ENTRIES_MAX} entries, such as {{\"actions\": [\"read\"]}}"
            ),
        );
        require(
            self.subjects.len() <= ROBOT_ENTRIES_MAX,
            KeyPath::of("subjects"),
            format!("has more than {ROBOT_ENTRIES_MAX} entries"),
        );
        require(
            self.secrets.len() <= ROBOT_SECRETS_MAX,
            KeyPath::of("secrets"),
            format!("has more than {ROBOT_SECRETS_MAX} entries"),
        );
        for (index, subject) in self.subjects.iter().enumerate() {
            require(
                !subject.issuer.is_empty() && !subject.subject.is_empty(),
                KeyPath::of("subjects").index(index),
                "needs an `issuer` and a `subject`".to_owned(),
            );
        }
        let mut patterns = self.scopes.iter().flat_map(|scope| &scope.repositories);
        if bytes_added_by_braces(&mut patterns) > BRACE_BYTES_MAX {
            let message = "have too many alternatives in the braces of their patterns: use wildcards, or list the names as patterns of their own".to_owned();
            problems.push(ConfigProblem { path: KeyPath::of("scopes"), message });
            return problems;
        }
        for (index, scope) in self.scopes.iter().enumerate().take(ROBOT_ENTRIES_MAX) {
            let path = KeyPath::of("scopes").index(index);
            if scope.actions.is_empty() {
                let message = "is required: name actions such as `read`".to_owned();
                problems.push(ConfigProblem { path: path.key("actions"), message });
            }
            problems.extend(pattern_problems(&scope.repositories, &path.key("repositories")));
        }
        problems
    }
}
