//! The images that a user names for an export.

use std::{collections::BTreeMap, str::FromStr};

use zot_config::{PatternUse, RepositoryPattern};
use zot_oci::{ManifestReference, RepositoryName};

use crate::{ArchiveError, RegistryAccess, Result};

/// Images as users write them: `app`, `app:v1`, `app@sha256:…`, or `team/**`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImageSelection {
    /// All images of the repositories that match.
    Pattern(RepositoryPattern),
    /// All images of a repository.
    Repository(RepositoryName),
    /// One image.
    Image(RepositoryName, ManifestReference),
}

/// The chosen images of a repository.
#[derive(Debug, Default)]
pub(super) struct ChosenImages {
    /// Whether all its images are chosen.
    pub(super) is_whole: bool,
    pub(super) references: Vec<ManifestReference>,
}

impl FromStr for ImageSelection {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let invalid = |error: &dyn ToString| error.to_string();
        let name = |text: &str| text.parse::<RepositoryName>().map_err(|error| invalid(&error));
        match text.split_once('@').or_else(|| text.split_once(':')) {
            Some((repository, reference)) => Ok(Self::Image(
                name(repository)?,
                reference.parse().map_err(|error| invalid(&error))?,
            )),
            None if text.contains(['*', '?', '[', '{']) => {
                let pattern = RepositoryPattern::new(text, PatternUse::List);
                pattern.map(Self::Pattern).map_err(|error| invalid(&error))
            }
            None => name(text).map(Self::Repository),
        }
    }
}

/// Returns the chosen images by repository. Without a selection, all are chosen.
pub(super) async fn choose(
    access: &RegistryAccess,
    selections: &[ImageSelection],
) -> Result<BTreeMap<RepositoryName, ChosenImages>> {
    let is_pattern = |selection| matches!(selection, &ImageSelection::Pattern(_));
    let all = if selections.is_empty() || selections.iter().any(is_pattern) {
        let listed = access.repositories().await;
        listed.map_err(|error| ArchiveError::registry("list the repositories".to_owned(), error))?
    } else {
        Vec::new()
    };
    let mut chosen: BTreeMap<RepositoryName, ChosenImages> = BTreeMap::new();
    let mut whole: Vec<&RepositoryName> = all.iter().filter(|_| selections.is_empty()).collect();
    for selection in selections {
        match selection {
            ImageSelection::Pattern(pattern) => {
                let before = whole.len();
                whole.extend(all.iter().filter(|name| pattern.matches(name.as_str())));
                if whole.len() == before {
                    let pattern = pattern.as_str();
                    return Err(ArchiveError::Refused(format!(
                        "no repository matches `{pattern}`"
                    )));
                }
            }
            ImageSelection::Repository(name) => whole.push(name),
            ImageSelection::Image(name, reference) => {
                chosen.entry(name.clone()).or_default().references.push(reference.clone());
            }
        }
    }
    for name in whole {
        chosen.entry(name.clone()).or_default().is_whole = true;
    }
    Ok(chosen)
}
