//! The results of vulnerability scans and pull policies.

use serde::{Deserialize, Serialize};

records! {
    /// A known vulnerability in one package of an image.
    #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    pub struct FoundVulnerability {
        /// How bad it is: `CRITICAL`, `HIGH`, `MEDIUM`, `LOW` or `UNKNOWN`.
        pub severity: String,
        /// Its identifier.
        pub id: String,
        /// The package.
        pub package: String,
        /// The version in the image.
        pub installed: String,
        /// The version in which it is fixed; empty if there is none.
        pub fixed: String,
        /// Its title.
        pub title: String,
        /// A page about it.
        pub reference: String,
        /// Whether there may be more, in images of the same index that could not be scanned.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub incomplete: bool,
    }

    /// The verdict of a rule on an image.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub struct CheckedRule {
        /// The digest of the image.
        pub image: String,
        /// Its platform, such as `linux/amd64`; empty if unknown.
        pub platform: String,
        /// The rule: `signature`, `provenance` or `vulnerabilities`.
        pub rule: String,
        /// Whether the rule refuses the image.
        pub refused: bool,
        /// Whether the rule only logs that, and refuses no pull.
        pub dry_run: bool,
        /// Why.
        pub reason: String,
    }

    /// An image that was pulled, and is refused by now.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub struct RefusedImage {
        /// The image, by its tag.
        pub image: String,
        /// The digest of its manifest.
        pub digest: String,
        /// The rule that refuses it.
        pub rule: String,
        /// Why.
        pub reason: String,
        /// When it was pulled last, in milliseconds since the Unix epoch.
        pub pulled_unix_ms: u64,
        /// The user who did it; empty if unknown.
        pub pulled_by: String,
    }
}
