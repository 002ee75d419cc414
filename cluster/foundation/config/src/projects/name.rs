//! The names of projects, roles, robots and webhooks.

use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// The longest name of a role, a robot, a webhook, or a component of a project's name.
pub const SHORT_NAME_BYTES_MAX: usize = 64;

/// The most path components in the name of a project.
pub const PROJECT_COMPONENTS_MAX: usize = 3;

/// The longest description.
pub const DESCRIPTION_BYTES_MAX: usize = 1000;

/// Whether a text is one component of a repository name, and short enough.
#[must_use]
pub fn is_short_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|byte| byte == b'-');
    name.len() <= SHORT_NAME_BYTES_MAX
        && name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && name.split(is_plain).all(is_separator)
}

/// Whether a text can be the name of a project.
#[must_use]
pub fn is_project_name(name: &str) -> bool {
    name.split('/').count() <= PROJECT_COMPONENTS_MAX && name.split('/').all(is_short_name)
}

/// The part of a repository's name below a project, which is empty for the project's own name.
/// `None` if the repository is not in the project.
#[must_use]
pub fn below_project<'a>(project: &str, repository: &'a str) -> Option<&'a str> {
    let rest = repository.strip_prefix(project)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

fn grammar() -> String {
    format!("1 to {SHORT_NAME_BYTES_MAX} lower-case letters and digits, joined by `.`, `_` or `-`")
}

pub(super) fn check_short_name(name: &str, path: &KeyPath, report: &ConfigReport) {
    if !is_short_name(name) {
        report.problem(path, format!("must be {}", grammar()));
    }
}

pub(super) fn check_project_name(name: &str, path: &KeyPath, report: &ConfigReport) {
    if !is_project_name(name) {
        let message = format!(
            "must be {}, such as `team-a`; up to {PROJECT_COMPONENTS_MAX} of these may be joined by `/`",
            grammar()
        );
        report.problem(path, message);
    }
}

pub(super) fn check_description(text: &str, path: &KeyPath, report: &ConfigReport) {
    if text.len() > DESCRIPTION_BYTES_MAX || text.contains(char::is_control) {
        report.problem(path, format!("must be one line of at most {DESCRIPTION_BYTES_MAX} bytes"));
    }
}
