//! Reads the last changes of a repository's tags and manifests.
//!
//! Not every writer writes stamps: there are images from before replication was configured, and
//! image layouts that other tools change. The time of such a change is estimated.

use std::{collections::BTreeMap, fmt, str::FromStr};

use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::metadata::{ConflictRetries, RowCondition, RowSet, TableRow};

use super::{KnownChange, OwnSite, ReplicationLog, StampedChange, change::stamp_key};
use crate::{
    Result,
    private_marks::PrivateMarks,
    tables::{ManifestTable, StampTable, TagTable, image_key, rows::ImageOrigin},
};

/// Rows read for one result page of changes.
const PAGE: usize = 250;

/// How much earlier than its push the estimated time of a tag is, in milliseconds. A tag from a
/// backup must lose against its own deletion, whose stamp follows that of the push at once and was
/// taken from another clock.
const ESTIMATED_EARLIER_MS: u64 = 60_000;

/// A position in the list of a repository's changes: first tags, then manifests, then deletions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeCursor {
    /// After this tag.
    Tags(Option<String>),
    /// After this manifest.
    Manifests(Option<Digest>),
    /// After the stamp with this name.
    Deletions(Option<String>),
}

/// A text is no [`ChangeCursor`].
#[derive(Debug, thiserror::Error)]
#[error("it is not a position in a list of changes")]
pub struct InvalidChangeCursor;

/// The state of a tag or a manifest here.
#[derive(Debug)]
pub(crate) struct StampedState {
    pub(crate) last: Option<StampedChange>,
    /// Whether the tag or the manifest is as the last change pushed it.
    pub(crate) is_stored: bool,
    /// The condition that no other change comes between.
    pub(crate) unchanged: RowCondition,
}

impl ReplicationLog {
    /// Returns the last change of each of these tags and manifests that has had one, in their order.
    pub(crate) async fn last_changes(
        &self,
        repository: &RepositoryName,
        references: &[ManifestReference],
    ) -> Result<Vec<KnownChange>> {
        let Some(site) = self.site.as_deref() else { return Ok(Vec::new()) };

        // After a rebuild, only the mark shows that these images are copies from a private upstream.
        if PrivateMarks(&*self.content.metadata).upstream(repository).await?.is_some() {
            return Ok(Vec::new());
        }
        let mut known = Vec::with_capacity(references.len());
        let states = self.stamped_states(site, repository, references).await?;
        let stored = |state: &StampedState| state.last.as_ref()?.digest.filter(|_| state.is_stored);
        let mut digests: Vec<Digest> = states.iter().filter_map(stored).collect();
        digests.sort_unstable();
        digests.dedup();
        let rows = self
            .content
            .metadata
            .read_many(digests.iter().map(|digest| ManifestTable::key(repository, digest)))
            .await?;
        let mut media_types = BTreeMap::new();
        for (digest, row) in digests.iter().zip(rows) {
            if let Some(row) = row {
                media_types.insert(*digest, row.info(*digest)?.media_type);
            }
        }
        for state in states {
            let stored_as = stored(&state).and_then(|digest| media_types.get(&digest).cloned());
            known.extend(state.last.map(|change| KnownChange { change, stored_as }));
        }
        Ok(known)
    }

    /// Returns some last changes of a repository, and where to continue; `None` at the end. Images
    /// that were removed without a change are left out.
    pub(crate) async fn all_changes(
        &self,
        repository: &RepositoryName,
        from: ChangeCursor,
    ) -> Result<(Vec<KnownChange>, Option<ChangeCursor>)> {
        let (mut references, mut next) = (Vec::new(), Some(from));
        // A small repository needs one result page.
        while let Some(cursor) = next.take() {
            let is_full;
            (is_full, next) = self.list_references(repository, cursor, &mut references).await?;
            if is_full {
                break;
            }
        }
        // A manifest that came back as part of an index is in two lists.
        let mut seen = std::collections::HashSet::new();
        references.retain(|reference| seen.insert(reference.clone()));
        let mut known = self.last_changes(repository, &references).await?;
        known.retain(|known| known.stored_as.is_some() || known.change.digest.is_none());
        Ok((known, next))
    }

    /// Returns the repositories that have stamps. Those without images are in no other list.
    #[boxed]
    pub async fn stamped_repositories(&self) -> Result<Vec<RepositoryName>> {
        let mut names = Vec::<RepositoryName>::new();
        loop {
            // This character follows the one that ends the name.
            let after = names.last().map(|name| format!("{name}$"));
            match self
                .content
                .metadata
                .ids(StampTable::starting_with("", after.as_deref()), 1)
                .next()
                .await?
            {
                Some((name, _)) => names.push(name),
                None => return Ok(names),
            }
        }
    }

    /// Adds the references of one range of rows. Returns whether it was a full page, and the next
    /// position.
    async fn list_references(
        &self,
        repository: &RepositoryName,
        cursor: ChangeCursor,
        references: &mut Vec<ManifestReference>,
    ) -> Result<(bool, Option<ChangeCursor>)> {
        let (count, last, following) = match cursor {
            ChangeCursor::Tags(after) => {
                let tags = self
                    .content
                    .metadata
                    .ids(TagTable::after(repository, after), PAGE)
                    .page()
                    .await?;
                references.extend(tags.iter().map(|(_, tag)| tag.clone().into()));
                let last = ChangeCursor::Tags(tags.last().map(|(_, tag)| tag.to_string()));
                (tags.len(), last, Some(ChangeCursor::Manifests(None)))
            }
            ChangeCursor::Manifests(after) => {
                let manifests = self
                    .content
                    .metadata
                    .ids(ManifestTable::after(repository, after), PAGE)
                    .page()
                    .await?;
                references
                    .extend(manifests.iter().map(|(_, digest)| ManifestReference::from(*digest)));
                let last = ChangeCursor::Manifests(manifests.last().map(|(_, digest)| *digest));
                (manifests.len(), last, Some(ChangeCursor::Deletions(None)))
            }
            ChangeCursor::Deletions(after) => {
                let range = StampTable::starting_with(&format!("{repository}#"), after.as_deref());
                let stamps = self.content.metadata.rows(range, PAGE).page().await?;
                let deleted = stamps.iter().filter(|(_, stamp)| stamp.digest.is_none());
                references.extend(
                    deleted.filter_map(|((_, name), _)| {
                        name.get(1..)?.parse::<ManifestReference>().ok()
                    }),
                );
                (
                    stamps.len(),
                    ChangeCursor::Deletions(stamps.last().map(|((_, name), _)| name.clone())),
                    None,
                )
            }
        };
        Ok(if count == PAGE { (true, Some(last)) } else { (false, following) })
    }

    /// Reads the state of tags and manifests, in their order.
    pub(crate) async fn stamped_states(
        &self,
        site: &OwnSite,
        repository: &RepositoryName,
        references: &[ManifestReference],
    ) -> Result<Vec<StampedState>> {
        let read_stamps = || {
            self.content
                .metadata
                .read_many(references.iter().map(|reference| stamp_key(repository, reference)))
        };
        let versions = |stamps: &[Option<TableRow<StampTable>>]| {
            Vec::from_iter(stamps.iter().map(|stamp| stamp.as_ref().map(|it| it.version)))
        };
        let mut attempts = ConflictRetries::default();
        // Stores do not read several rows at one instant. A tag beside the stamp of another change
        // would look like a new push.
        let mut stamps = read_stamps().await?;
        loop {
            let rows = self
                .content
                .metadata
                .read_set(
                    references.iter().map(|reference| image_key(repository, reference)).collect(),
                )
                .await?;
            let mut states = Vec::with_capacity(references.len());
            let mut is_doubtful = false;
            for (reference, stamp) in references.iter().zip(&stamps) {
                let stored = estimated(site, repository, reference, &rows)?;
                let (state, is_guessed) = state_of(reference, stamp.as_ref(), stored)?;
                is_doubtful |= is_guessed;
                states.push(state);
            }
            if !is_doubtful {
                return Ok(states);
            }
            let again = read_stamps().await?;
            if versions(&again) == versions(&stamps) {
                return Ok(states);
            }
            stamps = again;
            attempts.again().await?;
        }
    }
}

/// Combines the stamp and the row of a tag or a manifest. Also returns whether they disagree.
fn state_of(
    reference: &ManifestReference,
    stamp: Option<&TableRow<StampTable>>,
    stored: Option<StampedChange>,
) -> Result<(StampedState, bool)> {
    let unchanged = RowCondition::unchanged(stamp.map(|row| row.version));
    let stamped = stamp.map(|row| row.value.clone().change(reference.clone())).transpose()?;
    let agree =
        stamped.as_ref().and_then(|it| it.digest) == stored.as_ref().and_then(|it| it.digest);
    let (last, is_stored) = match (stamped, stored) {
        (stamped, None) => (stamped, false),
        (Some(stamped), Some(_)) if agree => (Some(stamped), true),
        // A deleted manifest came back as part of a tag or an index. That is no push of its own.
        (Some(stamped), Some(_)) if matches!(reference, ManifestReference::Digest(_)) => {
            (Some(stamped), false)
        }
        (Some(stamped), Some(stored)) => (Some(stored.following(&stamped)), true),
        (None, stored) => (stored, true),
    };
    Ok((StampedState { last, is_stored, unchanged }, !agree))
}

/// Returns the push that the row of a tag or a manifest shows. Copies of upstream images are not
/// replicated.
fn estimated(
    site: &OwnSite,
    repository: &RepositoryName,
    reference: &ManifestReference,
    rows: &RowSet,
) -> Result<Option<StampedChange>> {
    let (origin, digest, made_unix_ms, user, subject, arrival) = match reference {
        ManifestReference::Tag(tag) => {
            let Some(TableRow { value: row, .. }) = rows.get(TagTable::key(repository, tag))?
            else {
                return Ok(None);
            };
            (row.provenance(), row.target()?, row.pushed_unix_ms, row.pushed_by, None, row.arrival)
        }
        ManifestReference::Digest(digest) => {
            let Some(TableRow { value: row, .. }) =
                rows.get(ManifestTable::key(repository, digest))?
            else {
                return Ok(None);
            };
            let subject = row.subject.as_ref().map(Digest::try_from).transpose()?;
            (row.provenance(), *digest, row.pushed_unix_ms, row.pushed_by, subject, row.arrival)
        }
    };
    let change = StampedChange { user, made_unix_ms, subject, ..unordered(reference, digest) };
    Ok(match origin {
        ImageOrigin::Copied => None,
        ImageOrigin::Pushed => Some(change.estimated_at(site).after_arrival(arrival)),
        // Image layouts do not say when a tag was pushed.
        ImageOrigin::Unknown => Some(change),
    })
}

/// A push that is earlier than all others.
fn unordered(reference: &ManifestReference, digest: Digest) -> StampedChange {
    StampedChange {
        reference: reference.clone(),
        digest: Some(digest),
        time: 0,
        is_estimated: true,
        site: String::new(),
        replaced: BTreeMap::new(),
        user: String::new(),
        made_unix_ms: 0,
        subject: None,
    }
}

impl StampedChange {
    /// Leaves out the time of a push if this site got it as an estimate. Other sites would take it
    /// for exact.
    pub(super) fn after_arrival(self, arrival: Option<crate::tables::rows::ImageArrival>) -> Self {
        let is_exact = arrival.is_none_or(|arrival| arrival.is_push_time_exact);
        Self { made_unix_ms: if is_exact { self.made_unix_ms } else { 0 }, ..self }
    }

    /// Gives a push without a stamp its position in the order. A manifest is the same everywhere, so it
    /// comes before every deletion.
    pub(super) fn estimated_at(self, site: &OwnSite) -> Self {
        let (time, site) = match self.reference {
            ManifestReference::Tag(_) => {
                (self.made_unix_ms.saturating_sub(ESTIMATED_EARLIER_MS), site.name.clone())
            }
            ManifestReference::Digest(_) => (0, String::new()),
        };
        Self { time, site, is_estimated: true, ..self }
    }

    /// Puts this change after `last`, which it replaces knowingly.
    pub(super) fn following(self, last: &Self) -> Self {
        let mut replaced = last.replaced.clone();
        replaced.insert(last.site.clone(), last.time);
        Self { time: self.time.max(last.time.saturating_add(1)), replaced, ..self }
    }
}

zot_oci::serde_as_text!(ChangeCursor);

impl Default for ChangeCursor {
    fn default() -> Self {
        Self::Tags(None)
    }
}

impl fmt::Display for ChangeCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (list, after) = match self {
            Self::Tags(after) => ("tags", after.clone()),
            Self::Manifests(after) => ("manifests", after.map(|digest| digest.to_string())),
            Self::Deletions(after) => ("deletions", after.clone()),
        };
        write!(f, "{list}/{}", after.unwrap_or_default())
    }
}

impl FromStr for ChangeCursor {
    type Err = InvalidChangeCursor;

    fn from_str(text: &str) -> std::result::Result<Self, InvalidChangeCursor> {
        let (list, after) = text.split_once('/').ok_or(InvalidChangeCursor)?;
        let after = Some(after).filter(|after| !after.is_empty());
        let is_name = |name: &str| name.get(1..).is_some_and(is_reference);
        match list {
            "tags" if after.is_none_or(is_reference) => Ok(Self::Tags(after.map(str::to_owned))),
            "manifests" => {
                after.map(str::parse).transpose().map(Self::Manifests).or(Err(InvalidChangeCursor))
            }
            "deletions" if after.is_none_or(is_name) => {
                Ok(Self::Deletions(after.map(str::to_owned)))
            }
            _ => Err(InvalidChangeCursor),
        }
    }
}

fn is_reference(text: &str) -> bool {
    text.parse::<ManifestReference>().is_ok()
}
