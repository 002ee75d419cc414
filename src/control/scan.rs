//! `zot scan`: shows the known vulnerabilities of an image.

use std::process::ExitCode;

use clap::Args;
use serde_json::Value;
use zot_admin::{AdminOperation, FoundVulnerability, ImageName};
use zot_process::table::align;

use super::target_arguments::TargetArguments;

/// The longest title in the table, in characters.
const TITLE_MAX: usize = 60;

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct ScanArguments {
    #[command(flatten)]
    control: TargetArguments,
    /// The image; without a tag, the one tagged `latest`.
    #[arg(value_name = "REPOSITORY[:TAG]")]
    image: ImageName,
}

/// Runs the command. Fails if a part of the image could not be scanned.
pub(crate) fn run(arguments: &ScanArguments) -> ExitCode {
    let image = arguments.image.clone();
    let is_complete = |found: &[Value]| found.iter().all(|found| found["incomplete"] != true);
    super::run_judged(
        &arguments.control,
        &AdminOperation::ScanImage { image },
        |found| draw(&found),
        is_complete,
    )
}

fn draw(found: &[FoundVulnerability]) -> String {
    if found.is_empty() {
        return "no known vulnerabilities\n".to_owned();
    }
    let mut rows = vec![
        ["SEVERITY", "VULNERABILITY", "PACKAGE", "INSTALLED", "FIXED IN", "TITLE"]
            .map(str::to_owned),
    ];
    rows.extend(found.iter().map(
        |FoundVulnerability { severity, id, package, installed, fixed, title, .. }| {
            let title: String = title.chars().take(TITLE_MAX).collect();
            [severity.clone(), id.clone(), package.clone(), installed.clone(), fixed.clone(), title]
        },
    ));
    let mut text = String::new();
    align(&mut text, &rows);
    let mut ids: Vec<&str> = found.iter().map(|found| found.id.as_str()).collect();
    ids.sort_unstable();
    ids.dedup();
    let known = if ids.len() == 1 { "vulnerability" } else { "vulnerabilities" };
    text + &format!("\n{} {known}\n", ids.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_names_the_version_that_helps() {
        let found = FoundVulnerability {
            severity: "HIGH".to_owned(),
            id: "CVE-2026-1".to_owned(),
            package: "openssl".to_owned(),
            installed: "3.0.1".to_owned(),
            fixed: "3.0.2".to_owned(),
            title: "a fault".to_owned(),
            reference: String::new(),
            incomplete: false,
        };
        let expected = "\
SEVERITY  VULNERABILITY  PACKAGE  INSTALLED  FIXED IN  TITLE
HIGH      CVE-2026-1     openssl  3.0.1      3.0.2     a fault

1 vulnerability
";
        assert_eq!(draw(&[found]), expected);
        assert_eq!(draw(&[]), "no known vulnerabilities\n");
    }
}
