//! The values of an attribute. Active Directory sends a long list in parts:
//! `memberOf;range=0-1499`, and the last one as `memberOf;range=1500-*`.

use ldap3::SearchEntry;

/// The values in one response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LdapAttributeValues {
    pub(super) texts: Vec<String>,
    /// The index of the first value that the response lacks.
    pub(super) next: Option<usize>,
}

impl LdapAttributeValues {
    pub(super) fn of(entry: &SearchEntry, attribute: &str) -> Self {
        let mut found = Self::default();
        for (name, values) in &entry.attrs {
            if let Some(options) = options(name, attribute) {
                found.texts.extend(values.iter().cloned());
                found.next = found.next.or(next(options));
            }
        }
        found
    }
}

/// The options after the attribute's name in a response, if it is this attribute. Directories write
/// names as in their schema, in any case.
fn options<'a>(name: &'a str, attribute: &str) -> Option<&'a str> {
    let (found, options) = name.split_at_checked(attribute.len())?;
    let is_the_attribute =
        found.eq_ignore_ascii_case(attribute) && (options.is_empty() || range(options).is_some());
    is_the_attribute.then_some(options)
}

fn range(options: &str) -> Option<(&str, &str)> {
    let (word, range) = options.strip_prefix(';')?.split_once('=')?;
    range.split_once('-').filter(|_| word.eq_ignore_ascii_case("range"))
}

fn next(options: &str) -> Option<usize> {
    let (_, last) = range(options)?;
    last.parse::<usize>().ok()?.checked_add(1)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn values(attributes: &[(&str, &[&str])]) -> (Vec<String>, Option<usize>) {
        let attrs = attributes.iter().map(|(name, values)| {
            ((*name).to_owned(), values.iter().map(ToString::to_string).collect())
        });
        let entry =
            SearchEntry { dn: String::new(), attrs: attrs.collect(), bin_attrs: HashMap::new() };
        let found = LdapAttributeValues::of(&entry, "memberOf");
        (found.texts, found.next)
    }

    #[test]
    fn parts_say_where_the_next_one_begins() {
        let both = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(
            values(&[("memberof", &["a", "b"]), ("memberOfAll", &["c"]), ("mail", &["d"])]),
            (both.clone(), None)
        );
        assert_eq!(
            values(&[("memberOf", &[]), ("memberOf;range=0-1499", &["a", "b"])]),
            (both.clone(), Some(1500))
        );
        assert_eq!(values(&[("MEMBEROF;Range=1500-*", &["a", "b"])]), (both, None));
        for other in ["memberOf;lang-de", "memberOf;range", "memberOf;range=5", "member"] {
            assert_eq!(values(&[(other, &["a"])]), (vec![], None), "{other}");
        }
        assert_eq!(values(&[("memberOf;range=0-99999999999999999999999", &["a"])]).1, None);
    }
}
