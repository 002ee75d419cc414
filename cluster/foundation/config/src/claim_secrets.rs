//! The cluster secret with which members authenticate each other, and the previous one during a
//! rotation.

use crate::cluster::ClusterConfig;
use crate::key_path::KeyPath;
use crate::report::{ConfigProblem, ConfigReport};
use crate::setting::secret::Secret;
use crate::source::{ConfigError, read};

/// The minimum length of each secret.
const SECRET_CHARS_MIN: usize = 16;

/// Begins the last line of `claimKeyFile` if that holds the old secret.
const OLD: &str = "old:";

/// Secrets from the examples of zot and of this registry, which anyone can read.
const PUBLISHED: [&str; 3] =
    ["loremipsumdolors", "sixteen-letters!", "replace this by a secret of your own"];

impl ClusterConfig {
    /// The secrets that members accept, the newest first: the current one, and the old one while
    /// the configuration names it.
    ///
    /// # Errors
    /// `claimKeyFile` cannot be read, or a secret in it is too short.
    pub fn claim_secrets(&self) -> Result<Vec<Secret>, ConfigError> {
        let Some(file) = &self.claim_key_file else {
            let current = self.claim_key.as_ref().unwrap_or(&self.hash_key);
            return Ok([Some(current), self.old_claim_key.as_ref()]
                .into_iter()
                .flatten()
                .cloned()
                .collect());
        };
        let secrets = of_file(read(file)?.trim());
        if secrets.iter().any(is_short) {
            let message = format!(
                "must contain a secret of at least {SECRET_CHARS_MIN} characters. An optional second line begins with `{OLD}` and contains the previous secret"
            );
            let problems = vec![ConfigProblem { path: KeyPath::root(), message }];
            return Err(ConfigError::Invalid { path: file.clone(), problems });
        }
        Ok(secrets)
    }

    pub(crate) fn check_claim_secrets(&self, path: &KeyPath, report: &ConfigReport) {
        let (key, old) = (path.key("claimKey"), path.key("oldClaimKey"));
        if self.claim_key_file.is_some() {
            if self.claim_key.is_some() {
                report.problem(
                    &path.key("claimKeyFile"),
                    "cannot be used with `claimKey`: keep one of the two",
                );
            }
            if self.old_claim_key.is_some() {
                report.problem(
                    &old,
                    format!("requires `claimKey`: in `claimKeyFile`, put the old secret on a second line that begins with `{OLD}`"),
                );
            }
        }
        for (path, secret) in [(&key, &self.claim_key), (&old, &self.old_claim_key)] {
            if secret.as_ref().is_some_and(is_short) {
                report.problem(path, format!("must have at least {SECRET_CHARS_MIN} characters"));
            }
        }
        let (path, secret) = match (&self.claim_key, &self.claim_key_file) {
            (Some(secret), _) => (key, secret),
            (None, None) => (path.key("hashKey"), &self.hash_key),
            (None, Some(_)) => return,
        };
        if PUBLISHED.contains(&secret.reveal()) {
            let message = "is published with the examples: anyone who reaches the nodes can read and change all images with it. Set `claimKey` or \
                           `claimKeyFile` to a secret of your own";
            report.warning(&path, message);
        }
    }
}

/// Splits the text of `claimKeyFile`. A secret may have several lines itself, as tools break long
/// ones.
fn of_file(text: &str) -> Vec<Secret> {
    let old =
        text.rsplit_once('\n').and_then(|(current, last)| Some((current, last.strip_prefix(OLD)?)));
    match old {
        Some((current, old)) => vec![Secret::new(current.trim()), Secret::new(old.trim())],
        None => vec![Secret::new(text)],
    }
}

fn is_short(secret: &Secret) -> bool {
    secret.reveal().chars().count() < SECRET_CHARS_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_holds_one_secret_or_also_the_old_one() {
        let read = |text: &str| {
            of_file(text.trim()).iter().map(|secret| secret.reveal().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(read("the new secret of ours\n"), ["the new secret of ours"]);
        for text in
            ["the new secret\nold: the old secret\n", "the new secret\r\nold:the old secret"]
        {
            assert_eq!(read(text), ["the new secret", "the old secret"]);
        }
        assert_eq!(
            read("bG9uZyBzZWNyZXQ\nYnJva2VuIGluIHR3bw==\n"),
            ["bG9uZyBzZWNyZXQ\nYnJva2VuIGluIHR3bw=="],
            "one secret of two lines"
        );
        assert_eq!(read("old: is how it begins"), ["old: is how it begins"]);
    }
}
