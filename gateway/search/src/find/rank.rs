//! How well a repository's name matches a search: zot's order, by which its web UI shows results.

/// Returns the rank of a repository; smaller is better. It is `None` if the name does not match.
pub(crate) fn rank(query: &str, name: &str) -> Option<usize> {
    let (query, name) = (query.trim_matches('/'), name.trim_matches('/'));
    if query == name {
        return Some(0);
    }
    if query.split('/').count() > name.split('/').count() {
        return None;
    }
    let (parent, last) = name.rsplit_once('/').unwrap_or(("", name));
    let Some((wanted_parent, wanted)) = query.rsplit_once('/') else {
        let first = name.split('/').next().unwrap_or_default();
        let in_last = last.find(query).map(|at| at + 1);
        return in_last
            .or_else(|| first.find(query).map(|at| (at + 1) * 10))
            .or_else(|| anywhere(query, name));
    };
    let is_below = parent == wanted_parent
        || parent.strip_prefix(wanted_parent).is_some_and(|rest| rest.starts_with('/'));
    let in_last = last.find(wanted).filter(|_| is_below).map(|at| at + 1);
    in_last.or_else(|| anywhere(query, name))
}

fn anywhere(query: &str, name: &str) -> Option<usize> {
    if name.starts_with(query) { Some(10) } else { name.find(query).map(|at| (at + 1) * 100) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_rank_as_with_zot() {
        let cases = [
            ("foo", "foo", Some(0)),
            ("/foo/", "foo", Some(0)),
            ("", "foo", Some(1)),
            ("foo/bar/epo", "foo/bar/baz/repo", Some(2)),
            ("foo/bar/b", "foo/bar/baz/repo", Some(10)),
            ("bar/ba", "foo/bar/baz/repo", Some(500)),
            ("epo", "foo/bar/repo", Some(2)),
            ("oo", "foo/bar", Some(20)),
            ("mid", "a/middle/c", Some(300)),
            ("a/b/c", "a/b", None),
            ("x", "foo/bar", None),
        ];
        for (query, name, expected) in cases {
            assert_eq!(rank(query, name), expected, "{query} in {name}");
        }
    }
}
