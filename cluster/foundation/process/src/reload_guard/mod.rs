//! Refuses to reload a configuration file that may be half written.
//!
//! A full disk or a broken connection truncates a file. In YAML and TOML, the rest is often valid,
//! and lacks a login, an access rule or the tags to keep. Such a file looks like one whose last
//! lines were deleted on purpose, so it applies only if it is safe either way: if these lines did
//! nothing but grant access.

mod lost_lines;
mod revocation;
#[cfg(test)]
mod tests;

use std::{
    fmt,
    path::{Path, PathBuf},
};

use zot_config::{
    Config, ConfigError, ConfigFormat, LoadedConfig,
    distribution::DistributionVariables,
    http::{AuthConfig, HttpConfig},
};

use self::{lost_lines::LostLines, revocation::is_one_revocation};

/// As the last line, it states that a file is complete.
const END_MARKER: &str = "# end";

/// Why a valid file is not reloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReloadRefusal {
    /// It would turn authentication off.
    NoAuthentication,
    /// It would turn access control off.
    NoAccessControl,
    /// It lacks the end of the running file.
    Truncated,
}

impl fmt::Display for ReloadRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAuthentication => f.write_str(
                "it has no authentication (`auth`); write the whole file again, or restart to turn authentication off",
            ),
            Self::NoAccessControl => f.write_str(
                "it has no `accessControl`; write the whole file again, or restart to turn access control off",
            ),
            Self::Truncated => write!(
                f,
                "it lacks the last lines of the running file, and may be truncated; write the whole file again. If it is complete, add the last line `{END_MARKER}`, or restart"
            ),
        }
    }
}

/// Compares each new version of a configuration file with the running one.
#[derive(Clone)]
pub(crate) struct ReloadGuard {
    path: PathBuf,
    variables: DistributionVariables,
    /// The settings of the running file, with those that wait for a restart.
    config: Config,
    /// The text of the running file.
    text: String,
    /// That text with the last lines that it has lost since. A transfer that stalls twice must not
    /// bring back half of them.
    longest_text: String,
}

impl ReloadGuard {
    /// Begins with the text of the running file, which is empty if it is unknown.
    pub(crate) fn new(path: &Path, text: String) -> Self {
        let (path, variables) = (path.to_owned(), DistributionVariables::of_process());
        let config = Config::parse_with(&path, &text, &variables);
        let config = config.map(|loaded| loaded.config).unwrap_or_default();
        Self { path, variables, config, longest_text: text.clone(), text }
    }

    /// Parses a version of the file.
    pub(crate) fn parse(&self, text: &str) -> Result<LoadedConfig, ConfigError> {
        Config::parse_with(&self.path, text, &self.variables)
    }

    /// Makes `text`, whose settings are `new`, the running file, unless it must wait for a restart.
    /// `in_use` is the configuration that the process serves with.
    pub(crate) fn admit(
        &mut self,
        in_use: &Config,
        text: &str,
        new: &Config,
    ) -> Result<(), ReloadRefusal> {
        if ends_authentication(&in_use.http, &new.http.auth) {
            return Err(ReloadRefusal::NoAuthentication);
        }
        if in_use.http.access_control.is_some() && new.http.access_control.is_none() {
            return Err(ReloadRefusal::NoAccessControl);
        }
        if *new != self.config && self.is_truncated(text, new) {
            return Err(ReloadRefusal::Truncated);
        }
        if !self.longest_text.starts_with(text) {
            text.clone_into(&mut self.longest_text);
        }
        text.clone_into(&mut self.text);
        self.config.clone_from(new);
        Ok(())
    }

    /// Whether the file seems to have lost its end, and more with it than one grant.
    fn is_truncated(&self, text: &str, new: &Config) -> bool {
        // Truncated JSON is a syntax error.
        let is_json = ConfigFormat::of(&self.path) == Some(ConfigFormat::Json)
            || text.trim_start().starts_with('{');
        if is_json || has_end_marker(text) {
            return false;
        }
        if has_end_marker(&self.longest_text) {
            return true;
        }
        match self.longest_text.strip_prefix(text) {
            Some("") => false,
            Some(rest) => {
                let is_at_line_end = text.ends_with('\n') || rest.starts_with(['\r', '\n']);
                !is_at_line_end || !is_one_revocation(&self.config, new)
            }
            None => self.is_truncated_edit(text, new),
        }
    }

    /// The same for a file that was also edited. Its whole text is unknown, but probably ends as
    /// the running file does.
    fn is_truncated_edit(&self, text: &str, new: &Config) -> bool {
        let Some(lost) = LostLines::between(&self.text, text) else { return false };
        if lost.is_within_line {
            return true;
        }
        match self.parse(&format!("{text}\n{}\n", lost.lines.join("\n"))) {
            Ok(whole) => whole.config != *new && !is_one_revocation(&whole.config, new),
            // The edit has replaced some of these lines.
            Err(_) => lost.lines.len() > lost.replacements,
        }
    }
}

/// Whether `auth` is absent, or leaves no way to log in. The CA of client certificates stays,
/// because a reload does not change `http.tls`.
fn ends_authentication(in_use: &HttpConfig, auth: &AuthConfig) -> bool {
    let reloaded = HttpConfig { auth: auth.clone(), ..in_use.clone() };
    in_use.has_logins()
        && in_use.auth != *auth
        && (*auth == AuthConfig::default() || !reloaded.has_logins())
}

fn has_end_marker(text: &str) -> bool {
    text.trim_end().lines().next_back() == Some(END_MARKER)
}
