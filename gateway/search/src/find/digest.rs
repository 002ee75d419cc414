//! Searches for a digest, as users copy it: alone, or after the name of an image.

use zot_oci::{DigestAlgorithm, RepositoryName};

/// A digest, or its beginning, that a user searches for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WantedDigest {
    pub(crate) digest: String,
    /// The name before the digest, perhaps with the address of the registry.
    image: Option<String>,
}

impl WantedDigest {
    /// Reads a search in lower case. Returns `None` if it names no digest.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let (image, digest) =
            text.split_once('@').map_or((None, text), |(image, digest)| (Some(image), digest));
        digest.split_once(':')?.0.parse::<DigestAlgorithm>().ok()?;
        let without_tag = |image: &str| match image.rsplit_once(':') {
            Some((name, tag)) if !tag.contains('/') => name.to_owned(),
            _ => image.to_owned(),
        };
        Some(Self { digest: digest.to_owned(), image: image.map(without_tag) })
    }

    /// Whether the user may mean an image of this repository.
    pub(crate) fn admits(&self, name: &RepositoryName) -> bool {
        let Some(image) = &self.image else { return true };
        // People add the registry's address, or leave out the first parts of the name.
        let ends_with = |whole: &str, end: &str| {
            whole.strip_suffix(end).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'))
        };
        ends_with(image, name.as_str()) || ends_with(name.as_str(), image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_may_follow_the_name_of_an_image() {
        for (text, admits) in [
            ("sha256:ab", [true, true]),
            ("app@sha256:ab", [true, true]),
            ("pp@sha256:ab", [false, false]),
            ("registry.example:5000/team/app@sha256:ab", [true, true]),
            ("registry.example:5000/team/app:v1@sha256:ab", [true, true]),
            ("team/app:v1@sha512:ab", [true, true]),
            ("other@sha256:ab", [false, false]),
            ("@sha256:ab", [false, false]),
        ] {
            let wanted = WantedDigest::read(text).unwrap();
            assert!(wanted.digest.ends_with(":ab"), "{text}");
            assert_eq!(
                ["app", "team/app"].map(|name| wanted.admits(&name.parse().unwrap())),
                admits,
                "{text}"
            );
        }
        for text in ["app", "app:v1", "md5:ab", "app@v1", ":v1", "sha256"] {
            assert_eq!(WantedDigest::read(text), None, "{text}");
        }
    }
}
