//! The images of a migration.

use std::collections::{BTreeMap, BTreeSet};

use zot_oci::{Digest, RepositoryName};

/// The repositories and digests to copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MigrationSelection {
    /// The repositories whose tags are copied; all of the catalog if there are none.
    pub repositories: BTreeSet<RepositoryName>,
    /// Images that are copied too, and kept without a tag. No registry API lists those.
    pub digests: BTreeMap<RepositoryName, BTreeSet<Digest>>,
}

/// A line of a digest list names no image.
#[derive(Debug, thiserror::Error)]
#[error("line {line} is not `REPOSITORY@DIGEST`: {reason}")]
pub struct InvalidDigestList {
    line: usize,
    reason: String,
}

impl MigrationSelection {
    /// Adds the images of a list. A line is `[HOST/]REPOSITORY[:TAG]@DIGEST`, as Kubernetes shows it,
    /// with the `host` of the source. Empty lines and those that begin with `#` are skipped.
    ///
    /// # Errors
    /// A line is anything else.
    pub fn add_digests(&mut self, list: &str, host: &str) -> Result<(), InvalidDigestList> {
        for (index, text) in list.lines().map(str::trim).enumerate() {
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let invalid = |reason: String| InvalidDigestList { line: index + 1, reason };
            let (name, digest) =
                text.split_once('@').ok_or_else(|| invalid("it has no `@`".to_owned()))?;
            let name = name.strip_prefix(host).and_then(|it| it.strip_prefix('/')).unwrap_or(name);
            let name =
                name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |it| it.0);
            let name =
                name.parse::<RepositoryName>().map_err(|error| invalid(error.to_string()))?;
            let digest = digest.parse::<Digest>().map_err(|error| invalid(error.to_string()))?;
            self.digests.entry(name).or_default().insert(digest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_host_and_a_tag_are_no_part_of_the_name(host in "(old:5000/)?", tag in "(:v1)?", name in "[a-n]{1,4}(/[a-z]{1,4})?") {
            let (mut selection, digest) = (MigrationSelection::default(), Digest::sha256(b"x"));
            selection.add_digests(&format!("# pinned\n\n {host}{name}{tag}@{digest}\r\n"), "old:5000").unwrap();
            prop_assert_eq!(selection.digests, BTreeMap::from([(name.parse().unwrap(), BTreeSet::from([digest]))]));
        }

        #[test]
        fn any_other_line_is_named(text in "[^#\\s@][^\\n@]*(@[a-z0-9:]{0,9})?") {
            let refused = MigrationSelection::default().add_digests(&format!("\n{text}"), "old");
            prop_assert_eq!(refused.unwrap_err().line, 2);
        }
    }
}
