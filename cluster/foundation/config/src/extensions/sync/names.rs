//! Maps upstream repository names to local ones.

use super::SyncContent;
use crate::repository_pattern::{InvalidRepositoryPattern, PatternUse, RepositoryPattern};

/// The characters that begin the variable part of a pattern.
const WILDCARDS: [char; 5] = ['*', '?', '[', '{', '\\'];

/// The rules that map names here to upstream names.
#[derive(Debug, Clone)]
pub struct RepositoryNames(Vec<RepositoryNameMapping>);

/// One entry of `content`.
#[derive(Debug, Clone)]
struct RepositoryNameMapping {
    /// The upstream names that the rule is for.
    pattern: RepositoryPattern,
    /// The only one of them, if the pattern has no wildcard.
    exact: Option<String>,
    /// The prefix before the first wildcard.
    literal: String,
    /// The prefix that upstream names have and names here lack: `literal`, or empty.
    stripped: String,
    /// The prefix of names here: empty, or ending with a slash.
    destination: String,
}

/// A pattern of repository names is not valid.
#[derive(Debug, thiserror::Error)]
#[error("read the pattern `{prefix}`")]
pub struct InvalidPrefix {
    prefix: String,
    #[source]
    source: InvalidRepositoryPattern,
}

impl RepositoryNames {
    /// Reads the rules from `content`. Without any, all names are the same.
    pub fn new(content: &[SyncContent]) -> Result<Self, InvalidPrefix> {
        content.iter().map(RepositoryNameMapping::new).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the name here of an upstream repository, and the number of the rule that covers it.
    /// The first rule that fits decides.
    pub fn here(&self, there: &str) -> Option<(String, usize)> {
        if self.0.is_empty() {
            return Some((there.to_owned(), 0));
        }
        let (number, rule) =
            self.0.iter().enumerate().find(|(_, rule)| rule.pattern.matches(there))?;
        Some((rule.here(there)?, number))
    }

    /// Returns the upstream repositories that the rules name exactly.
    pub fn exact(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|rule| rule.exact.clone())
    }

    /// Returns whether a rule is a pattern, which needs a list of all upstream repositories.
    pub fn has_patterns(&self) -> bool {
        self.0.iter().any(|rule| rule.exact.is_none())
    }

    /// Returns pairs of upstream and local name prefixes. Clients that replace one with the other
    /// find each repository here. A rule whose names differ in part of a component has none.
    pub fn beginnings(&self) -> Vec<Option<(String, String)>> {
        if self.0.is_empty() {
            vec![Some(Default::default())]
        } else {
            self.0.iter().map(RepositoryNameMapping::beginnings).collect()
        }
    }

    /// Whether a repository here may come from either of two upstreams with these rules. One with a
    /// `destination` of its own is distinct from one whose names may be any.
    pub fn share(&self, other: &Self, here: &str) -> bool {
        self.destination_of(here)
            .is_some_and(|destination| other.destination_of(here) == Some(destination))
    }

    /// Returns a repository here that may come from either of two registries, if there is one.
    pub(super) fn shared_with(&self, other: &Self) -> Option<String> {
        self.examples().into_iter().chain(other.examples()).find(|here| self.share(other, here))
    }

    /// Returns names here that the rules give to repositories.
    fn examples(&self) -> Vec<String> {
        let beginnings: Vec<&str> = if self.0.is_empty() {
            vec![""]
        } else {
            self.0.iter().map(|rule| rule.literal.as_str()).collect()
        };
        let there = beginnings.iter().flat_map(|beginning| {
            ["", "app", "team/app", "/app"].map(|rest| format!("{beginning}{rest}"))
        });
        there
            .filter_map(|there| self.here(&there))
            .map(|(here, _)| here)
            .filter(|here| !here.is_empty())
            .collect()
    }

    /// Returns the `destination` of the rule that covers a repository here.
    pub(super) fn destination_of(&self, here: &str) -> Option<&str> {
        if self.0.is_empty() {
            Some("")
        } else {
            self.0
                .iter()
                .find(|rule| rule.there(here).is_some())
                .map(|rule| rule.destination.as_str())
        }
    }

    /// Returns the number of the rule that covers a repository here.
    pub fn rule(&self, here: &str) -> Option<usize> {
        self.0.iter().position(|rule| rule.there(here).is_some())
    }

    /// Returns the upstream name of a repository here, if a rule covers it. The first rule that
    /// fits decides.
    pub fn there(&self, here: &str) -> Option<String> {
        if self.0.is_empty() {
            Some(here.to_owned())
        } else {
            self.0.iter().find_map(|rule| rule.there(here))
        }
    }
}

impl RepositoryNameMapping {
    fn new(content: &SyncContent) -> Result<Self, InvalidPrefix> {
        let prefix = content.prefix.strip_prefix('/').unwrap_or(&content.prefix);
        let pattern = RepositoryPattern::new(prefix, PatternUse::List)
            .map_err(|source| InvalidPrefix { prefix: content.prefix.clone(), source })?;
        let literal = prefix.split(WILDCARDS).next().unwrap_or_default();
        let destination = match content.destination.as_deref().unwrap_or_default().trim_matches('/')
        {
            "" => String::new(),
            destination => format!("{destination}/"),
        };
        let exact = (literal == prefix).then(|| prefix.to_owned());
        let stripped = if content.strip_prefix { literal.to_owned() } else { String::new() };
        Ok(Self { pattern, exact, literal: literal.to_owned(), stripped, destination })
    }

    fn here(&self, there: &str) -> Option<String> {
        // `a/**` is for `a` too, of which nothing is left without the prefix.
        let rest = if there == trim_slash(&self.stripped) {
            ""
        } else {
            there.strip_prefix(&self.stripped)?
        };
        Some(trim_slash(&format!("{}{rest}", self.destination)).to_owned())
            .filter(|here| !here.is_empty())
    }

    fn there(&self, here: &str) -> Option<String> {
        // A prefix that names a single repository leaves nothing of its name: the repository is at
        // the destination itself.
        let rest = if trim_slash(&self.destination) == here {
            ""
        } else {
            here.strip_prefix(&self.destination)?
        };
        let there = format!("{}{rest}", self.stripped);
        let there = trim_slash(&there);
        (self.pattern.matches(there) && !there.is_empty()).then(|| there.to_owned())
    }

    /// Returns the beginnings, of whole components, that names there and here have instead of each
    /// other. The rest of the names is the same.
    fn beginnings(&self) -> Option<(String, String)> {
        let Self { exact, literal, stripped, destination, .. } = self;
        if *literal == *stripped {
            let is_expressible = exact.is_some() || literal.is_empty() || literal.ends_with('/');
            return is_expressible
                .then(|| (trim_slash(literal).to_owned(), trim_slash(destination).to_owned()));
        }
        let parent = if exact.is_some() {
            literal.as_str()
        } else {
            literal.rsplit_once('/').map_or("", |(parent, _)| parent)
        };
        Some((
            trim_slash(parent).to_owned(),
            trim_slash(&format!("{destination}{parent}")).to_owned(),
        ))
    }
}

/// A prefix without the slash at its end.
fn trim_slash(prefix: &str) -> &str {
    prefix.trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(prefix: &str, destination: &str, strip_prefix: bool) -> SyncContent {
        SyncContent {
            prefix: prefix.to_owned(),
            destination: Some(destination.to_owned()),
            strip_prefix,
            ..SyncContent::default()
        }
    }

    fn there(content: &[SyncContent], here: &str) -> Option<String> {
        RepositoryNames::new(content).unwrap().there(here)
    }

    fn here(content: &[SyncContent], there: &str) -> Option<(String, usize)> {
        RepositoryNames::new(content).unwrap().here(there)
    }

    #[test]
    fn repositories_are_found_where_zot_puts_them() {
        for (prefix, destination, strip, name, expected) in [
            ("zot-fold/alpine", "/alpine", false, "alpine/zot-fold/alpine", "zot-fold/alpine"),
            ("zot-fold/alpine", "/", false, "zot-fold/alpine", "zot-fold/alpine"),
            ("zot-fold/alpine", "/alpine", true, "alpine", "zot-fold/alpine"),
            ("zot-fold/*", "/", true, "alpine", "zot-fold/alpine"),
            ("zot-fold/**", "/", true, "alpine", "zot-fold/alpine"),
            ("/repo1/**", "/localrepo", true, "localrepo/repo", "repo1/repo"),
            ("/repo1/**", "/localrepo", true, "localrepo", "repo1"),
            ("team/**", "", false, "team", "team"),
            ("**", "", false, "a/b", "a/b"),
            ("repo*", "/all", true, "all/1", "repo1"),
        ] {
            let content = [content(prefix, destination, strip)];
            let case = format!("{prefix} at {destination}, stripped: {strip}");
            assert_eq!(there(&content, name).as_deref(), Some(expected), "{case}");
            assert_eq!(here(&content, expected), Some((name.to_owned(), 0)), "{case}");
        }
    }

    #[test]
    fn what_no_entry_is_for_is_not_asked_for() {
        let entries = [content("library/*", "/hub", true), content("team/**", "", false)];
        assert_eq!(there(&entries, "hub/alpine").as_deref(), Some("library/alpine"));
        assert_eq!(there(&entries, "team/a/b").as_deref(), Some("team/a/b"));
        for here in ["alpine", "hub", "hub/a/b", "hubs/alpine", "teams/a", "library/alpine"] {
            assert_eq!(there(&entries, here), None, "{here}");
        }
        assert_eq!(there(&[], "a/b").as_deref(), Some("a/b"), "without entries all are");
    }

    #[test]
    fn programs_that_replace_the_beginning_of_a_name_find_it_here() {
        for (prefix, destination, strip, expected) in [
            ("**", "/docker.io", false, Some(("", "docker.io"))),
            ("library/*", "/hub", true, Some(("library", "hub"))),
            ("library/*", "/hub", false, Some(("library", "hub/library"))),
            ("team/app", "/", false, Some(("team/app", "team/app"))),
            ("team/app", "/app", true, Some(("team/app", "app"))),
            ("team/app-*", "/x", false, Some(("team", "x/team"))),
            ("team/app-*", "/x", true, None),
        ] {
            let found = RepositoryNames::new(&[content(prefix, destination, strip)])
                .unwrap()
                .beginnings()
                .remove(0);
            let expected = expected.map(|(there, here)| (there.to_owned(), here.to_owned()));
            assert_eq!(found, expected, "{prefix} at {destination}, stripped: {strip}");
        }
        assert_eq!(RepositoryNames::new(&[]).unwrap().beginnings(), [Some(Default::default())]);
    }

    #[test]
    fn registries_whose_repositories_get_the_same_names_are_found() {
        let names = |entries: &[(&str, &str, bool)]| {
            let content: Vec<_> = entries
                .iter()
                .map(|(prefix, destination, strip)| content(prefix, destination, *strip))
                .collect();
            RepositoryNames::new(&content).unwrap()
        };
        for (one, other, expected) in [
            (&[][..], &[][..], Some("app")),
            (&[("**", "/", false)], &[], Some("app")),
            (&[("library/*", "", false)], &[("**", "/", true)], Some("library/app")),
            (&[("library/nginx", "", false)], &[("**", "", false)], Some("library/nginx")),
            (&[("one/**", "/all", true)], &[("two/*", "all", true)], Some("all/app")),
            (&[("repo*", "", false)], &[("**", "", false)], Some("repo")),
            (&[("library/*", "", false)], &[("team/**", "", false)], None),
            (&[("**", "/hub", false)], &[("**", "/quay", false)], None),
            (&[("**", "/hub", false)], &[], None),
            (&[("library/nginx", "", false)], &[("library/redis", "", false)], None),
        ] {
            let (one, other) = (names(one), names(other));
            assert_eq!(one.shared_with(&other).as_deref(), expected, "{one:?} {other:?}");
            assert_eq!(other.shared_with(&one).is_some(), expected.is_some());
        }
    }

    #[test]
    fn the_first_entry_that_fits_decides() {
        let entries = [content("a/*", "/x", true), content("**", "/x", false)];
        assert_eq!(there(&entries, "x/b").as_deref(), Some("a/b"));
        assert_eq!(there(&entries, "x/b/c").as_deref(), Some("b/c"));
        assert_eq!(here(&entries, "a/b"), Some(("x/b".to_owned(), 0)));
        assert_eq!(here(&entries, "b/c"), Some(("x/b/c".to_owned(), 1)));
    }

    #[test]
    fn only_patterns_need_a_list_of_all_repositories() {
        let names = RepositoryNames::new(&[content("/library/alpine", "", false)]).unwrap();
        assert_eq!(names.exact().collect::<Vec<_>>(), ["library/alpine"]);
        assert!(
            !names.has_patterns()
                && RepositoryNames::new(&[content("library/*", "", false)]).unwrap().has_patterns()
        );
    }
}
