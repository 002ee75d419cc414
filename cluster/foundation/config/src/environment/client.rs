//! The variables that tell commands which registry to manage, and how to log in.

use std::env;

use crate::setting::secret::Secret;

/// The settings of commands such as `zot apply` in the environment. Empty variables are absent.
#[derive(Debug)]
pub struct ClientVariables {
    /// `ZOT_REGISTRY`: the URL of the registry.
    pub registry: Option<String>,
    /// `ZOT_USER`: the name of a user or a robot.
    pub user: Option<String>,
    /// `ZOT_PASSWORD`: a password, an API key or the secret of a robot.
    pub password: Option<Secret>,
    /// `ZOT_TOKEN`: an identity token.
    pub token: Option<Secret>,
    /// `CI`, unless it is `false` or `0`: the command runs in a CI job.
    pub is_ci: bool,
}

impl ClientVariables {
    /// Reads the variables of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let read = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        Self {
            registry: read("ZOT_REGISTRY"),
            user: read("ZOT_USER"),
            password: read("ZOT_PASSWORD").map(Secret::new),
            token: read("ZOT_TOKEN").map(Secret::new),
            is_ci: read("CI").is_some_and(|it| it != "0" && !it.eq_ignore_ascii_case("false")),
        }
    }
}
