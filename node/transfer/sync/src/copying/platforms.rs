//! The platforms of an image that scheduled sync copies (`platforms`). The index stays unchanged,
//! and other platforms are fetched on demand.

use std::collections::{HashMap, HashSet};

use serde::Deserialize;
use zot_config::extensions::{SyncContent, SyncRegistry};
use zot_oci::{Descriptor, Digest};

/// The annotation with which BuildKit says to which image of the index an attestation belongs.
const ATTESTED: &str = "vnd.docker.reference.digest";
/// The platform of attestations.
const UNKNOWN: &str = "unknown";

/// The platforms to copy; all if there are none.
#[derive(Debug, Clone, Default)]
pub(super) struct PlatformFilter(Vec<Vec<String>>);

/// The part of an index that lists the platforms.
#[derive(Deserialize)]
struct IndexPlatforms {
    manifests: Vec<PlatformIndexEntry>,
}

#[derive(Deserialize)]
struct PlatformIndexEntry {
    digest: String,
    platform: Option<ManifestPlatform>,
}

/// The platform of an image (image-spec, "Image Index").
#[derive(Deserialize)]
struct ManifestPlatform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    variant: Option<String>,
}

impl PlatformFilter {
    /// Reads the platforms of an entry of `content`, which go before those of the registry.
    pub(super) fn new(registry: &SyncRegistry, content: &SyncContent) -> Self {
        let wanted = content
            .platforms
            .as_ref()
            .unwrap_or(&registry.platforms)
            .iter()
            .filter(|platform| !platform.is_empty());
        Self(
            wanted
                .map(|platform| {
                    platform.to_ascii_lowercase().split('/').map(str::to_owned).collect()
                })
                .collect(),
        )
    }

    /// Returns the manifests that are copied, of those that an index lists: the wanted platforms
    /// with their attestations, and what has no platform.
    pub(super) fn of_index<'a>(
        &self,
        index: &[u8],
        children: &'a [Descriptor],
    ) -> Vec<&'a Descriptor> {
        let parsed = if self.0.is_empty() {
            None
        } else {
            serde_json::from_slice::<IndexPlatforms>(index).ok()
        };
        let Some(parsed) = parsed else { return children.iter().collect() };
        let entries = parsed
            .manifests
            .into_iter()
            .filter_map(|entry| Some((entry.digest.parse().ok()?, entry.platform?)));
        let platforms: HashMap<Digest, ManifestPlatform> = entries.collect();
        let is_wanted = |child: &Descriptor| {
            platforms.get(&child.digest).is_none_or(|platform| self.includes(platform))
        };
        let wanted: HashSet<String> = children
            .iter()
            .filter(|child| is_wanted(child))
            .map(|child| child.digest.to_string())
            .collect();
        let is_attested = |child: &Descriptor| {
            let is_attestation =
                platforms.get(&child.digest).is_some_and(|platform| platform.os == UNKNOWN);
            is_attestation
                && child.annotations.get(ATTESTED).is_some_and(|image| wanted.contains(image))
        };
        children.iter().filter(|child| is_wanted(child) || is_attested(child)).collect()
    }

    /// Whether a platform is copied. A single word is an architecture or a system, and without a
    /// variant all are meant.
    fn includes(&self, platform: &ManifestPlatform) -> bool {
        let variant = platform.variant.as_deref().filter(|variant| !variant.is_empty()).unwrap_or(
            match &*platform.architecture {
                "arm" => "v7",
                "arm64" => "v8",
                "amd64" => "v1",
                _ => "",
            },
        );
        self.0.iter().any(|wanted| match wanted.as_slice() {
            [word] => *word == platform.architecture || *word == platform.os,
            [os, architecture] => *os == platform.os && *architecture == platform.architecture,
            [os, architecture, wanted, ..] => {
                *os == platform.os && *architecture == platform.architecture && wanted == variant
            }
            [] => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_wanted_platforms_are_copied_with_their_attestations() {
        let images = [
            ("linux", "amd64", None),
            ("linux", "arm64", Some("v8")),
            ("linux", "arm", Some("v6")),
            ("linux", "arm", Some("v7")),
            ("windows", "amd64", None),
        ];
        let digest = |name: &str| Digest::sha256(name.as_bytes()).to_string();
        let name = |(os, architecture, variant): &(&str, &str, Option<&str>)| {
            format!("{os}/{architecture}{}", variant.unwrap_or_default())
        };
        let mut manifests = vec![json!({"mediaType": "a/b", "digest": digest("other"), "size": 1})];
        for image in &images {
            let (os, architecture, variant) = image;
            let platform = json!({"os": os, "architecture": architecture, "variant": variant});
            manifests.push(json!({"mediaType": "a/b", "digest": digest(&name(image)), "size": 1, "platform": platform}));
            let (platform, annotations) = (
                json!({"os": "unknown", "architecture": "unknown"}),
                json!({ATTESTED: digest(&name(image))}),
            );
            let attestation = digest(&format!("of {}", name(image)));
            manifests.push(json!({"mediaType": "a/b", "digest": attestation, "size": 1, "platform": platform, "annotations": annotations}));
        }
        let children: Vec<Descriptor> = serde_json::from_value(json!(manifests)).unwrap();
        let index = json!({"manifests": manifests}).to_string();
        for (wanted, expected) in [
            (&["linux/amd64"][..], &["linux/amd64"][..]),
            (&["AMD64"], &["linux/amd64", "windows/amd64"]),
            (&["windows", "linux/arm/v7"], &["linux/armv7", "windows/amd64"]),
            (&["linux/arm64", "linux/arm"], &["linux/arm64v8", "linux/armv6", "linux/armv7"]),
            (&["linux/arm64/v8", "linux/amd64/v1"], &["linux/amd64", "linux/arm64v8"]),
            (&["plan9/386"], &[]),
        ] {
            let registry = SyncRegistry {
                platforms: wanted.iter().map(|platform| (*platform).to_owned()).collect(),
                ..SyncRegistry::default()
            };
            let found = PlatformFilter::new(&registry, &SyncContent::default())
                .of_index(index.as_bytes(), &children);
            let found: Vec<String> = found.iter().map(|child| child.digest.to_string()).collect();
            let expected =
                expected.iter().flat_map(|image| [digest(image), digest(&format!("of {image}"))]);
            assert_eq!(
                found,
                std::iter::once(digest("other")).chain(expected).collect::<Vec<_>>(),
                "{wanted:?}"
            );
            let all = SyncContent { platforms: Some(Vec::new()), ..SyncContent::default() };
            assert_eq!(
                PlatformFilter::new(&registry, &all).of_index(index.as_bytes(), &children).len(),
                children.len()
            );
        }
    }
}
