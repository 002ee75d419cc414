//! Images, as users name them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use zot_contract::BoxError;
use zot_oci::{ManifestReference, RepositoryName, Tag};

records! {
    /// A repository, or one of its tags.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct ImageName {
        /// The repository.
        pub repository: RepositoryName,
        /// The tag.
        pub tag: Option<Tag>,
    }

    /// An image by its tag or its digest.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct ImageReference {
        /// The repository.
        pub repository: RepositoryName,
        /// The tag or the digest.
        pub reference: ManifestReference,
    }
}

impl FromStr for ImageName {
    type Err = BoxError;

    /// Parses `apps/web` or `apps/web:v1`.
    fn from_str(text: &str) -> Result<Self, BoxError> {
        Ok(match text.split_once(':') {
            Some((repository, tag)) => {
                Self { repository: repository.parse()?, tag: Some(tag.parse()?) }
            }
            None => Self { repository: text.parse()?, tag: None },
        })
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.repository)?;
        self.tag.as_ref().map_or(Ok(()), |tag| write!(f, ":{tag}"))
    }
}

impl FromStr for ImageReference {
    type Err = BoxError;

    /// Parses `apps/web:v1` or `apps/web@sha256:…`.
    fn from_str(text: &str) -> Result<Self, BoxError> {
        let (repository, reference) = text.split_once('@').or_else(|| text.split_once(':')).ok_or(
            "expected a tag or a digest, like `library/alpine:3` or `library/alpine@sha256:…`",
        )?;
        Ok(Self { repository: repository.parse()?, reference: reference.parse()? })
    }
}
