//! `zot rules`: shows which images the pull policies in `http.accessControl` allow, and why.

use std::{process::ExitCode, time::SystemTime};

use clap::Subcommand;
use serde_json::Value;
use zot_admin::{AdminOperation, CheckedRule, ImageReference, RefusedImage};
use zot_contract::BoxError;
use zot_process::table::align;

use super::target_arguments::TargetArguments;
use crate::readable::ago;

/// The commands on pull policies.
#[derive(Debug, Subcommand)]
pub(crate) enum RulesCommand {
    /// Check an image against the pull policies, and show the reasons. Fails if one refuses it. The
    /// registry need not use the configuration file yet, so you can try out policies.
    Check {
        #[command(flatten)]
        control: TargetArguments,
        /// The image, by tag or digest; without either, the one tagged `latest`.
        #[arg(value_name = "REPOSITORY[:TAG]", value_parser = image_or_latest)]
        image: ImageReference,
    },
    /// List the images that users have pulled and that pull policies now refuse, because of a new
    /// vulnerability or a removed key.
    Refused(TargetArguments),
}

/// Parses an image. Without a tag or a digest, it is the one tagged `latest`.
fn image_or_latest(text: &str) -> Result<ImageReference, BoxError> {
    if text.contains(['@', ':']) { text.parse() } else { format!("{text}:latest").parse() }
}

/// Runs a command.
pub(crate) fn run(command: RulesCommand) -> ExitCode {
    match command {
        RulesCommand::Check { control, image } => {
            let ImageReference { repository, reference } = image;
            let check = AdminOperation::CheckRules { repository, reference };
            let refuses = |rule: &Value| rule["refused"] == true && rule["dryRun"] == false;
            super::run_judged(
                &control,
                &check,
                |rules| draw(&rules),
                |rules| !rules.iter().any(refuses),
            )
        }
        RulesCommand::Refused(control) => {
            let draw = |images: Vec<RefusedImage>| draw_refused(&images, SystemTime::now());
            super::run(&control, &AdminOperation::ListRefusedImages, draw)
        }
    }
}

fn draw(rules: &[CheckedRule]) -> String {
    if rules.is_empty() {
        return "no pull policy applies to this repository\n".to_owned();
    }
    let mut rows = vec![["PLATFORM", "RULE", "VERDICT", "REASON"].map(str::to_owned)];
    rows.extend(rules.iter().map(
        |CheckedRule { platform, rule, refused, dry_run, reason, .. }| {
            let verdict = match (refused, dry_run) {
                (false, _) => "allowed",
                (true, false) => "refused",
                (true, true) => "allowed (dry run)",
            };
            let platform = if platform.is_empty() { "-" } else { platform };
            [platform.to_owned(), rule.clone(), verdict.to_owned(), reason.clone()]
        },
    ));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

fn draw_refused(images: &[RefusedImage], now: SystemTime) -> String {
    if images.is_empty() {
        return "no image that was pulled is refused\n".to_owned();
    }
    let mut rows = vec![["IMAGE", "PULLED", "BY", "RULE", "REASON"].map(str::to_owned)];
    rows.extend(images.iter().map(|refused| {
        let RefusedImage { image, pulled_unix_ms, pulled_by, rule, reason, .. } = refused;
        let by = if pulled_by.is_empty() { "-" } else { pulled_by };
        let pulled = ago(*pulled_unix_ms, now);
        [image.clone(), pulled, by.to_owned(), rule.clone(), reason.clone()]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn the_table_says_what_a_dry_run_would_refuse() {
        let rule = |rule: &str, refused, dry_run, reason: &str| CheckedRule {
            image: String::new(),
            platform: "linux/amd64".to_owned(),
            rule: rule.to_owned(),
            refused,
            dry_run,
            reason: reason.to_owned(),
        };
        let rules = [
            rule("signature", false, false, "signed by ann"),
            rule("vulnerabilities", true, true, "CVE-2026-1"),
        ];
        let expected = "\
PLATFORM     RULE             VERDICT            REASON
linux/amd64  signature        allowed            signed by ann
linux/amd64  vulnerabilities  allowed (dry run)  CVE-2026-1
";
        assert_eq!(draw(&rules), expected);
        assert_eq!(draw(&[]), "no pull policy applies to this repository\n");
    }

    #[test]
    fn the_list_names_who_pulled_an_image_last() {
        let image = RefusedImage {
            image: "app:v1".to_owned(),
            digest: String::new(),
            rule: "vulnerabilities".to_owned(),
            reason: "CVE-2026-1".to_owned(),
            pulled_unix_ms: 0,
            pulled_by: "bob".to_owned(),
        };
        let expected = "\
IMAGE   PULLED   BY   RULE             REASON
app:v1  3 h ago  bob  vulnerabilities  CVE-2026-1
";
        let now = UNIX_EPOCH + Duration::from_secs(3 * 60 * 60);
        assert_eq!(draw_refused(&[image], now), expected);
    }

    #[test]
    fn an_image_has_a_tag_or_a_digest() {
        let named = |text: &str| {
            image_or_latest(text)
                .map(|image| image.reference.to_string())
                .map_err(|it| it.to_string())
        };
        let digest = format!("sha256:{}", "0".repeat(64));
        assert_eq!(named("team/app").as_deref(), Ok("latest"));
        assert_eq!(named("team/app:v1").as_deref(), Ok("v1"));
        assert_eq!(named(&format!("team/app@{digest}")), Ok(digest));
        assert!(named("Team").is_err());
    }
}
