//! The messages between sites: JSON, to `POST /v2/<name>/_zot/replication`. Unknown fields are
//! ignored, so that sites can run different releases.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zot_image_use::{SiteUse, UseQuery};
use zot_oci::{Digest, ManifestReference, MediaType};
use zot_storage::{ChangeCursor, KnownChange, StampedChange};

/// The most tags and manifests that a message names.
pub(super) const REFERENCES_MAX: usize = 100;
/// The longest name of a site or a user in a change, in bytes, and the most sites that it names.
const NAME_BYTES_MAX: usize = 1024;
const SITES_MAX: usize = 256;
/// How far ahead of this machine's clock a change may be, in milliseconds: a century. No clock is
/// that wrong, and every change that is accepted can be replaced.
const AHEAD_MAX_MS: u64 = 100 * 365 * 24 * 60 * 60 * 1000;

/// A message of another site.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SiteMessage {
    /// The name that the sender gives itself. It chooses settings, and proves nothing.
    pub(super) site: String,
    pub(super) request: SiteRequest,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum SiteRequest {
    /// Asks for the last changes of these tags and manifests.
    Read(Vec<ManifestReference>),
    /// Asks for a result page of all last changes.
    List(ChangeCursor),
    /// Says that there are changes to read. The sender repeats it until they are taken.
    Notice(ChangeNotice),
    /// Asks for the images in use.
    Use(UseQuery),
}

/// Tags and manifests that changed at a site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChangeNotice {
    /// Any may have changed if this is absent.
    pub(super) references: Option<Vec<ManifestReference>>,
    /// Distinguishes a retry from a notification of later changes of the same tags.
    pub(super) number: u64,
}

/// The response to a [`SiteMessage`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SiteResponse {
    /// The name of the site that responds.
    pub(super) site: String,
    /// The time of its machine.
    pub(super) now_unix_ms: u64,
    pub(super) result: SiteResult,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum SiteResult {
    /// The response to [`SiteRequest::Read`] and [`SiteRequest::List`].
    Changes(ChangePage),
    /// The response to [`SiteRequest::Use`].
    Use(SiteUse),
    /// The changes of a notice are being fetched.
    Pending,
    /// They are taken, except for these.
    Taken(Vec<FailedChange>),
    /// The configuration does not share this repository in this direction.
    NotShared,
    /// The changes of this repository could not be read, for this reason.
    Failed(String),
    /// No message can be handled at the moment, for this reason.
    Unavailable(String),
}

/// Some last changes of a repository.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ChangePage {
    pub(super) changes: Vec<ChangeEntry>,
    /// The cursor of the next result page, if there is one.
    pub(super) next: Option<ChangeCursor>,
    /// Whether the site shares only some tags.
    pub(super) is_partial: bool,
}

/// A change that could not be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FailedChange {
    pub(super) reference: ManifestReference,
    pub(super) reason: String,
}

/// A [`KnownChange`] in a message.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ChangeEntry {
    reference: ManifestReference,
    /// Null for a deletion. It may not be left out.
    #[serde(deserialize_with = "Option::deserialize")]
    digest: Option<Digest>,
    stored_as: Option<MediaType>,
    time: u64,
    is_estimated: bool,
    site: String,
    replaced: BTreeMap<String, u64>,
    user: String,
    made_unix_ms: u64,
    subject: Option<Digest>,
}

impl From<KnownChange> for ChangeEntry {
    fn from(KnownChange { change, stored_as }: KnownChange) -> Self {
        let StampedChange {
            reference,
            digest,
            time,
            is_estimated,
            site,
            replaced,
            user,
            made_unix_ms,
            subject,
        } = change;
        Self {
            reference,
            digest,
            stored_as,
            time,
            is_estimated,
            site,
            replaced,
            user,
            made_unix_ms,
            subject,
        }
    }
}

impl ChangeEntry {
    /// Returns the change, unless no site can have made it.
    pub(super) fn checked(self, now_unix_ms: u64) -> Result<KnownChange, FailedChange> {
        let Self {
            reference,
            digest,
            subject,
            time,
            is_estimated,
            site,
            replaced,
            user,
            made_unix_ms,
            ..
        } = self;

        let is_long = |name: &String| name.len() > NAME_BYTES_MAX;
        let fault = match &reference {
            ManifestReference::Digest(own) if digest.is_some_and(|digest| digest != *own) => {
                Some("it names two manifests")
            }
            _ if time > now_unix_ms.saturating_add(AHEAD_MAX_MS) => {
                Some("its time is more than a century ahead")
            }
            _ if replaced.len() > SITES_MAX
                || replaced.keys().chain([&site, &user]).any(is_long) =>
            {
                Some("it has too many names, or one that is too long")
            }
            _ => None,
        };
        if let Some(fault) = fault {
            return Err(FailedChange {
                reference,
                reason: format!("the change is invalid: {fault}"),
            });
        }

        Ok(KnownChange {
            change: StampedChange {
                reference,
                digest,
                time,
                is_estimated,
                site,
                replaced,
                user,
                made_unix_ms,
                subject,
            },
            stored_as: self.stored_as,
        })
    }
}

/// Reads bytes as a message and as a response, for `tests/fuzz`.
#[cfg(any(test, fuzzing))]
pub fn read_any(bytes: &[u8]) {
    serde_json::from_slice::<SiteMessage>(bytes).ok();
    if let Ok(SiteResponse { result: SiteResult::Changes(page), .. }) =
        serde_json::from_slice(bytes)
    {
        let changes: Vec<_> = page.changes.into_iter().flat_map(|entry| entry.checked(0)).collect();
        for pair in changes.windows(2) {
            let one = &pair[0].change;
            let other = &pair[1].change;
            assert!(!(one.is_later_than(other) && other.is_later_than(one)));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn entry(change: impl FnOnce(&mut Value)) -> Result<KnownChange, String> {
        let digest = Digest::sha256(b"a").to_string();
        let mut entry = json!({
            "reference": digest, "digest": digest, "time": 5, "isEstimated": false, "site": "west",
            "replaced": {}, "user": "alice", "madeUnixMs": 5, "ofALaterRelease": 1,
        });
        change(&mut entry);
        let entry: ChangeEntry =
            serde_json::from_value(entry).map_err(|error| error.to_string())?;
        entry.checked(1000).map_err(|failed| failed.reason)
    }

    #[test]
    fn changes_that_no_site_can_have_made_are_refused() {
        assert_eq!(entry(|_| {}).unwrap().change.user, "alice");
        let refused = |change: fn(&mut Value)| entry(change).unwrap_err();
        assert!(refused(|entry| entry["time"] = u64::MAX.into()).contains("a century ahead"));
        let other = refused(|entry| entry["digest"] = Digest::sha256(b"b").to_string().into());
        assert!(other.contains("two manifests"));
        assert!(refused(|entry| entry["user"] = "a".repeat(2000).into()).contains("too long"));
        // It would be read as a deletion.
        let lacking = refused(|entry| drop(entry.as_object_mut().unwrap().remove("digest")));
        assert!(lacking.contains("missing field `digest`"));
    }
}
