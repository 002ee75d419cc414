//! The types and payload formats of events, for the sinks of the file and for projects' webhooks.

use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::setting::word::words;

words! {
    /// The payload format of a sink's events.
    #[derive(Default)]
    pub enum SinkFormat {
        /// CloudEvents in binary mode, as zot sends them.
        #[default]
        "cloudevents" => CloudEvents,
        /// CloudEvents in structured mode: one JSON document with attributes and data.
        "cloudevents-structured" => StructuredCloudEvents,
        /// The webhooks of Harbor.
        "harbor" => Harbor,
        /// The notifications of Distribution.
        "distribution" => Distribution,
    }
}

words! {
    /// The type of an event, without its prefix.
    pub enum SinkEventType {
        /// A repository got its first image.
        "repository.created" => RepositoryCreated,
        /// A tag was created or moved, or a manifest was pushed without a tag.
        "image.updated" => ImageUpdated,
        /// A tag or a manifest was deleted.
        "image.deleted" => ImageDeleted,
        /// An image was scanned for vulnerabilities.
        "image.scanned" => ImageScanned,
        /// A new upstream image entered its cooldown.
        "image.waiting" => ImageWaiting,
        /// An image was rejected for missing annotations.
        "image.lint_failed" => ImageLintFailed,
        /// A robot account expires soon.
        "robot.expiring" => RobotExpiring,
        /// A quota is nearly full.
        "quota.nearly_full" => QuotaNearlyFull,
        /// A quota is full.
        "quota.full" => QuotaFull,
    }
}

impl SinkFormat {
    /// All formats.
    pub const ALL: [Self; 4] =
        [Self::CloudEvents, Self::StructuredCloudEvents, Self::Harbor, Self::Distribution];

    /// Whether the format has events of a type.
    #[must_use]
    pub fn has(self, kind: SinkEventType) -> bool {
        use SinkEventType::{ImageDeleted, ImageScanned, ImageUpdated};
        match self {
            Self::CloudEvents | Self::StructuredCloudEvents => true,
            Self::Harbor => matches!(kind, ImageUpdated | ImageDeleted | ImageScanned),
            Self::Distribution => matches!(kind, ImageUpdated | ImageDeleted),
        }
    }

    /// Checks that the format has all of these types.
    ///
    /// # Errors
    /// A message that names the first type that it lacks.
    pub fn check_types(self, kinds: &[SinkEventType]) -> Result<(), String> {
        let Some(missing) = kinds.iter().find(|kind| !self.has(**kind)) else { return Ok(()) };
        let (format, missing) = (self.as_str(), missing.as_str());
        Err(format!(
            "the format `{format}` has no event `{missing}`: remove it, or use `cloudevents`"
        ))
    }
}

impl SinkEventType {
    /// All types.
    pub const ALL: [Self; 9] = [
        Self::RepositoryCreated,
        Self::ImageUpdated,
        Self::ImageDeleted,
        Self::ImageScanned,
        Self::ImageWaiting,
        Self::ImageLintFailed,
        Self::RobotExpiring,
        Self::QuotaNearlyFull,
        Self::QuotaFull,
    ];
}

/// Reads and writes an enumeration as its word, outside the configuration file too.
macro_rules! as_word {
    ($name:ident, $what:literal) => {
        impl FromStr for $name {
            type Err = String;

            fn from_str(word: &str) -> Result<Self, String> {
                Self::ALL.into_iter().find(|known| known.as_str() == word).ok_or_else(|| {
                    let known = Self::ALL.map(Self::as_str).join(", ");
                    format!("unknown {} {word:?}: use one of {known}", $what)
                })
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
            }
        }
    };
}

as_word!(SinkFormat, "format");
as_word!(SinkEventType, "event type");
