//! Maps the name of a repository to its name at a target.

use zot_config::extensions::ReplicationTarget;
use zot_oci::RepositoryName;
use zot_registry_client::PeerError;

use crate::peer::ImageSelection;

/// The most spellings of a flattened name that are tried: all, for up to 12 separators.
const SPELLINGS_MAX: u128 = 1 << 12;

/// The settings `destination` and `replaceSlashWith`.
#[derive(Debug)]
pub(super) struct TargetNames {
    /// The prefix, with its slash.
    prefix: String,
    separator: Option<String>,
}

impl TargetNames {
    pub(super) fn new(config: &ReplicationTarget) -> Self {
        let prefix = config.destination.as_ref().map(|it| format!("{}/", it.trim_matches('/')));
        Self { prefix: prefix.unwrap_or_default(), separator: config.replace_slash_with.clone() }
    }

    /// Returns the name at the target.
    ///
    /// Of the selected names that would share it, only the first spelling has it, whether that
    /// repository exists or not. So all nodes agree, and a new repository never displaces another.
    pub(super) fn map(
        &self,
        name: &RepositoryName,
        selection: &ImageSelection,
    ) -> Result<RepositoryName, PeerError> {
        let prefix = &self.prefix;
        let separator = self.separator.as_deref().unwrap_or("/");
        let flat = name.as_str().replace('/', separator);
        let mut spellings = spellings(&flat, separator).filter(|it| selection.has(it));
        let owner = if self.separator.is_some() { spellings.next() } else { Some(name.clone()) };
        if owner.as_ref() == Some(name) {
            return format!("{prefix}{flat}").parse().map_err(PeerError::failed);
        }
        let owner = owner.map_or("another name".to_owned(), |owner| owner.to_string());
        Err(PeerError::failed(format!(
            "{name} would be {prefix}{flat} at the target, which is reserved for {owner}; set `replaceSlashWith` to a separator that no name contains, or narrow `repositories`"
        )))
    }
}

/// Returns the names that become `flat`, beginning with the one that has only slashes.
fn spellings(flat: &str, separator: &str) -> impl Iterator<Item = RepositoryName> {
    let count = u32::try_from(flat.matches(separator).count()).unwrap_or(u32::MAX);
    // Each bit of `kept` stands for a separator that is no slash.
    (0..2_u128.saturating_pow(count).min(SPELLINGS_MAX)).filter_map(move |mut kept| {
        let mut parts = flat.split(separator);
        let mut name = parts.next()?.to_owned();
        for part in parts {
            name.extend([if kept & 1 == 1 { separator } else { "/" }, part]);
            kept >>= 1;
        }
        name.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_selected_names_share_a_name_at_the_target() {
        for (separator, pattern, name, expected) in [
            (None, "**", "a/b-c", Some("acme/a/b-c")),
            (Some("_"), "**", "a/b-c/d", Some("acme/a_b-c_d")),
            (Some("-"), "**", "a/b/c", Some("acme/a-b-c")),
            (Some("-"), "**", "a/b-c", None),
            (Some("-"), "a/*", "a/b-c", Some("acme/a-b-c")),
            (Some("-"), "*/*", "a/b-c", None),
            (Some("-"), "*/*", "a-b/c", Some("acme/a-b-c")),
            (Some("--"), "**", "a/b-c", Some("acme/a--b-c")),
        ] {
            let names =
                TargetNames { prefix: "acme/".to_owned(), separator: separator.map(Into::into) };
            let selection = ImageSelection::new(&[pattern.to_owned()], &[]).unwrap();
            let mapped = names.map(&name.parse().unwrap(), &selection).ok();
            assert_eq!(mapped.as_ref().map(RepositoryName::as_str), expected, "{name}, {pattern}");
        }
    }
}
