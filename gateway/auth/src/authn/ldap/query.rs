//! The search for a user, and the user in its result.

use ldap3::{Scope, SearchEntry, ldap_escape, parse_filter};
use zot_config::http::auth::LdapConfig as Settings;

use super::values::LdapAttributeValues;

/// The maximum length of a name to search for, in bytes.
const NAME_BYTES_MAX: usize = 1024;
/// The maximum number of groups of one user.
pub(super) const GROUPS_MAX: usize = 10_000;

/// The settings of the search.
#[derive(Debug, Clone)]
pub(super) struct LdapUserQuery {
    pub(super) base: String,
    pub(super) scope: Scope,
    /// The attribute with the name that users log in with.
    name_attribute: String,
    /// The additional filter, in parentheses.
    condition: Option<String>,
    pub(super) group_attribute: Option<String>,
}

/// The settings of the search are malformed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuery {
    /// `userAttribute` is no attribute.
    #[error("`{0}` is not an attribute name")]
    Attribute(String),
    /// `userFilter` is no filter.
    #[error("`{0}` is not an RFC 4515 filter")]
    Filter(String),
}

/// The one entry of a user.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LdapUser {
    pub(super) dn: String,
    /// The name in the directory's spelling.
    pub(super) name: String,
    pub(super) groups: Vec<String>,
    /// The index of the first group that the directory has not sent yet, if there is one.
    pub(super) further_groups: Option<usize>,
}

impl LdapUserQuery {
    pub(super) fn new(settings: &Settings) -> Result<Self, InvalidQuery> {
        let query = Self {
            base: settings.base_dn.clone(),
            scope: if settings.subtree_search { Scope::Subtree } else { Scope::OneLevel },
            name_attribute: settings.user_attribute.clone(),
            condition: settings
                .user_filter
                .as_deref()
                .map(str::trim)
                .filter(|filter| !filter.is_empty())
                .map(in_parentheses),
            group_attribute: settings
                .user_group_attribute
                .clone()
                .filter(|attribute| !attribute.is_empty()),
        };
        for attribute in
            [Some(&query.name_attribute), query.group_attribute.as_ref()].into_iter().flatten()
        {
            if !is_attribute(attribute) {
                return Err(InvalidQuery::Attribute(attribute.clone()));
            }
        }
        match &query.condition {
            Some(condition) if parse_filter(condition).is_err() => {
                Err(InvalidQuery::Filter(condition.clone()))
            }
            _ => Ok(query),
        }
    }

    /// The filter for a user's name; none for names that no user can have.
    pub(super) fn filter(&self, name: &str) -> Option<String> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return None;
        }
        let named = format!("({}={})", self.name_attribute, ldap_escape(name));
        Some(match &self.condition {
            Some(condition) => format!("(&{named}{condition})"),
            None => named,
        })
    }

    /// The attributes that the directory sends.
    pub(super) fn attributes(&self) -> Vec<&str> {
        [Some(&self.name_attribute), self.group_attribute.as_ref()]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .collect()
    }

    /// The user whose name was typed as `typed`, if exactly one was found.
    pub(super) fn found(&self, typed: &str, mut entries: Vec<SearchEntry>) -> Option<LdapUser> {
        let entry = entries.pop().filter(|_| entries.is_empty())?;
        if entry.dn.is_empty() {
            return None;
        }
        let name = self.own_spelling(typed, &entry);
        let groups = self
            .group_attribute
            .as_ref()
            .map(|attribute| LdapAttributeValues::of(&entry, attribute))
            .unwrap_or_default();
        Some(LdapUser { name, groups: groups.texts, further_groups: groups.next, dn: entry.dn })
    }

    /// The name that was typed as `typed`, as its entry writes it.
    pub(super) fn own_spelling(&self, typed: &str, entry: &SearchEntry) -> String {
        let folded = typed.to_lowercase();
        let names = LdapAttributeValues::of(entry, &self.name_attribute).texts;
        names
            .iter()
            .find(|name| name.to_lowercase() == folded)
            .or(names.first())
            .map_or(typed, String::as_str)
            .to_owned()
    }
}

fn in_parentheses(filter: &str) -> String {
    if filter.starts_with('(') { filter.to_owned() } else { format!("({filter})") }
}

fn is_attribute(name: &str) -> bool {
    !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.;".contains(&byte))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn settings(filter: Option<&str>) -> Settings {
        Settings {
            base_dn: "ou=people,dc=example".to_owned(),
            user_attribute: "uid".to_owned(),
            user_filter: filter.map(str::to_owned),
            user_group_attribute: Some("memberOf".to_owned()),
            ..Settings::default()
        }
    }

    fn filter(condition: Option<&str>, name: &str) -> Option<String> {
        LdapUserQuery::new(&settings(condition)).unwrap().filter(name)
    }

    fn entry(names: &[&str], groups: &[&str]) -> SearchEntry {
        let owned = |values: &[&str]| values.iter().map(ToString::to_string).collect();
        let attrs = HashMap::from([
            ("UID".to_owned(), owned(names)),
            ("memberof".to_owned(), owned(groups)),
        ]);
        SearchEntry {
            dn: "uid=a,ou=people,dc=example".to_owned(),
            attrs,
            bin_attrs: HashMap::new(),
        }
    }

    #[test]
    fn a_condition_is_taken_with_and_without_parentheses() {
        assert_eq!(filter(None, "alice").unwrap(), "(uid=alice)");
        assert_eq!(filter(Some(""), "alice").unwrap(), "(uid=alice)");
        for condition in ["objectClass=person", "(objectClass=person)", " objectClass=person "] {
            assert_eq!(
                filter(Some(condition), "alice").unwrap(),
                "(&(uid=alice)(objectClass=person))"
            );
        }
        assert_eq!(filter(Some("|(a=1)(b=2)"), "alice").unwrap(), "(&(uid=alice)(|(a=1)(b=2)))");
    }

    #[test]
    fn a_name_stays_a_value_whatever_it_is_made_of() {
        for (name, escaped) in [
            ("*", r"\2a"),
            ("alice)(uid=*", r"alice\29\28uid=\2a"),
            ("a\\2a", r"a\5c2a"),
            ("a\0", r"a\00"),
            ("*)(|(objectClass=*)", r"\2a\29\28|\28objectClass=\2a\29"),
            ("ä", "ä"),
        ] {
            let made = filter(None, name).unwrap();
            assert_eq!(made, format!("(uid={escaped})"));
            assert!(parse_filter(&made).is_ok(), "{made}");
        }
    }

    #[test]
    fn a_name_that_is_nobodys_is_not_looked_for() {
        assert_eq!(filter(None, ""), None);
        assert_eq!(filter(None, &"a".repeat(NAME_BYTES_MAX + 1)), None);
    }

    #[test]
    fn what_cannot_be_asked_is_refused() {
        let invalid = |settings: &Settings| LdapUserQuery::new(settings).unwrap_err();
        for condition in ["(uid=", "(&(a=b)", "a=b)(", "(a=b))", "nonsense"] {
            assert!(
                matches!(invalid(&settings(Some(condition))), InvalidQuery::Filter(_)),
                "{condition}"
            );
        }
        for attribute in ["", "uid=*)(a", "a b"] {
            let settings = Settings { user_attribute: attribute.to_owned(), ..settings(None) };
            assert_eq!(invalid(&settings), InvalidQuery::Attribute(attribute.to_owned()));
        }
    }

    #[test]
    fn a_user_is_called_as_the_directory_writes_it() {
        let query = LdapUserQuery::new(&settings(None)).unwrap();
        let found = |typed: &str, names: &[&str]| {
            query.found(typed, vec![entry(names, &["cn=a", "cn=b"])]).unwrap()
        };
        assert_eq!(found("ALICE", &["alice"]).name, "alice");
        assert_eq!(found("al", &["alice", "AL"]).name, "AL");
        assert_eq!(
            found(" alice", &["alice", "al"]).name,
            "alice",
            "spaces count for nothing in a directory"
        );
        assert_eq!(found("alice", &[]).name, "alice", "it may not be told");
        assert_eq!(found("alice", &["alice"]).groups, ["cn=a", "cn=b"]);
    }

    #[test]
    fn more_than_one_is_nobody() {
        let query = LdapUserQuery::new(&settings(None)).unwrap();
        assert_eq!(query.found("alice", vec![]), None);
        assert_eq!(
            query.found("alice", vec![entry(&["alice"], &[]), entry(&["alice"], &[])]),
            None
        );
    }
}
