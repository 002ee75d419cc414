//! The tag filter of scheduled sync (`content[].tags`).

use regex::Regex;
use semver::Version;
use zot_config::extensions::{SyncContent, SyncTags};
use zot_oci::Tag;

/// The conditions of one entry of `content`. A tag must meet all of them.
#[derive(Debug, Default)]
pub(super) struct TagFilter {
    wanted: Option<Regex>,
    unwanted: Option<Regex>,
    is_version: bool,
}

impl TagFilter {
    pub(super) fn new(content: &SyncContent) -> Result<Self, regex::Error> {
        let Some(SyncTags { regex, exclude_regex, semver }) = &content.tags else {
            return Ok(Self::default());
        };
        let compile = |regex: &Option<String>| regex.as_deref().map(Regex::new).transpose();
        Ok(Self { wanted: compile(regex)?, unwanted: compile(exclude_regex)?, is_version: *semver })
    }

    /// Whether a tag is copied. Like zot's, the expressions may match any part of it.
    pub(super) fn admits(&self, tag: &Tag) -> bool {
        let tag = tag.as_str();
        self.wanted.as_ref().is_none_or(|wanted| wanted.is_match(tag))
            && !self.unwanted.as_ref().is_some_and(|unwanted| unwanted.is_match(tag))
            && (!self.is_version || is_version(tag))
    }
}

/// Whether a tag is a semantic version. Like zot, this accepts a leading `v`, leading zeros, and
/// versions of one or two numbers.
fn is_version(tag: &str) -> bool {
    let text = tag.strip_prefix('v').unwrap_or(tag);
    let (numbers, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let (rest, build) = rest.split_at(rest.find('+').unwrap_or(rest.len()));
    let mut numbers: Vec<&str> = numbers.split('.').map(unpadded).collect();
    if numbers.len() > 3 {
        return false;
    }
    numbers.resize(3, "0");
    let label = rest
        .strip_prefix('-')
        .map(|label| label.split('.').map(unpadded).collect::<Vec<_>>().join("."));
    let label = label.map_or_else(String::new, |label| format!("-{label}"));
    Version::parse(&format!("{}{label}{build}", numbers.join("."))).is_ok()
}

/// A number without leading zeros, or the text if it is no number.
fn unpadded(part: &str) -> &str {
    let is_number = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    match part.trim_start_matches('0') {
        "" if is_number => "0",
        number if is_number => number,
        _ => part,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(tags: SyncTags, from: &[&str]) -> Vec<String> {
        let filter =
            TagFilter::new(&SyncContent { tags: Some(tags), ..SyncContent::default() }).unwrap();
        let tags = from.iter().map(|tag| tag.parse::<Tag>().unwrap());
        tags.filter(|tag| filter.admits(tag)).map(|tag| tag.to_string()).collect()
    }

    #[test]
    fn a_tag_meets_every_condition() {
        let tags = ["4.1", "4.1-arm64", "v14.4", "latest"];
        assert_eq!(admitted(SyncTags::default(), &tags), tags);
        let regex = |regex: &str| Some(regex.to_owned());
        assert_eq!(
            admitted(SyncTags { regex: regex("4.*"), ..SyncTags::default() }, &tags),
            tags[..3]
        );
        let conditions = SyncTags {
            regex: regex("^4"),
            exclude_regex: regex(".*-(amd64|arm64)$"),
            semver: true,
        };
        assert_eq!(admitted(conditions, &tags), ["4.1"]);
    }

    #[test]
    fn versions_are_read_as_leniently_as_zot_reads_them() {
        for version in [
            "1",
            "v1.2",
            "1.2.3",
            "1.2.3-rc.1",
            "1.2.3-rc.01",
            "v2024.01.05",
            "1.2-alpine",
            "0.0.0",
        ] {
            assert!(is_version(version), "{version}");
        }
        for other in ["latest", "1.2.3.4", "v", "1.x", "V1.2", "1.2.", "release-1.2", "1.2_3"] {
            assert!(!is_version(other), "{other}");
        }
    }
}
