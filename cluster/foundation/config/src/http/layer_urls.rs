//! `http.layerUrls`: the URLs from which pushed manifests may tell clients to download content.

use regex::Regex;

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// Restricts the `urls` in pushed manifests, such as those of foreign layers. A pattern may
    /// match any part of a URL.
    pub struct LayerUrls {
        /// Regular expressions, one of which a URL must match; any URL if there is none.
        "allow" => allow: Vec<String> = Vec::new();
        /// Regular expressions that a URL must not match.
        "deny" => deny: Vec<String> = Vec::new();
    }
}

/// The compiled form of [`LayerUrls`].
#[derive(Debug)]
pub struct LayerUrlFilter {
    /// The patterns to allow and to deny. Without them, because one is invalid, nothing is allowed.
    patterns: Option<(Vec<Regex>, Vec<Regex>)>,
}

impl LayerUrls {
    /// Compiles the patterns, if there are any.
    #[must_use]
    pub fn filter(&self) -> Option<LayerUrlFilter> {
        let compile = |patterns: &[String]| -> Option<Vec<Regex>> {
            patterns.iter().map(|pattern| Regex::new(pattern).ok()).collect()
        };
        (*self != Self::default())
            .then(|| LayerUrlFilter { patterns: compile(&self.allow).zip(compile(&self.deny)) })
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        pattern::check_regexes(&self.allow, &path.key("allow"), report);
        pattern::check_regexes(&self.deny, &path.key("deny"), report);
    }
}

impl LayerUrlFilter {
    /// Whether a manifest may have a URL. It must be one of HTTP, and have no fragment: a pattern
    /// could match there, and clients do not send it.
    #[must_use]
    pub fn allows(&self, url: &str) -> bool {
        let Some((allow, deny)) = &self.patterns else { return false };
        let is_http = url.split_once("://").is_some_and(|(scheme, _)| {
            scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
        });
        let matches = |patterns: &[Regex]| patterns.iter().any(|pattern| pattern.is_match(url));
        is_http && !url.contains('#') && (allow.is_empty() || matches(allow)) && !matches(deny)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_must_be_allowed_and_not_denied() {
        let (host, beta) = (r"^https://cdn\.example/", "/beta/");
        for (allow, deny, url, expected) in [
            (Some(host), Some(beta), "https://cdn.example/a", true),
            (Some(host), Some(beta), "https://cdn.example/beta/a", false),
            (Some(host), None, "https://other.example/a", false),
            (None, Some(beta), "http://other.example/a", true),
            (None, Some(beta), "file:///a", false),
            (Some("cdn"), None, "https://other.example/#cdn", false),
            (None, Some("("), "https://cdn.example/a", false),
        ] {
            let list = |pattern: Option<&str>| pattern.into_iter().map(str::to_owned).collect();
            let filter = LayerUrls { allow: list(allow), deny: list(deny) }.filter().unwrap();
            assert_eq!(filter.allows(url), expected, "{allow:?}, {deny:?}, {url}");
        }
        assert!(LayerUrls::default().filter().is_none());
    }
}
