//! Keeps tags that a cooldown would refuse out of tag lists, and starts their cooldown: no client
//! pulls a tag that it does not see.

use std::{cmp::Reverse, collections::HashSet, sync::Arc};

use zot_contract::{CallContext, RegistryError};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::RepositoryCooldowns;
use crate::{
    cooldown::rule::CooldownRule, images::UpstreamImages, tags::LookedUp,
    upstream::UpstreamRepository,
};

/// How many of the highest versions of a list begin to wait, and how many of the tags that the list
/// before did not have. Each costs a request now, and some more during its cooldown.
const HIGHEST_MAX: usize = 16;
const ADDED_MAX: usize = 64;
/// How often a listed tag is looked up again, so that its record does not expire.
const RENEWED_AFTER_MS: u64 = 24 * 60 * 60 * 1000;

/// Knows which tags of an upstream repository clients can pull although they are not here.
pub(crate) struct TagAdmission<'a> {
    images: &'a UpstreamImages,
    source: &'a UpstreamRepository,
    repository: &'a RepositoryName,
    /// Without a rule, all can be pulled.
    rule: Option<&'a CooldownRule>,
    records: RepositoryCooldowns,
    withdrawn: HashSet<Digest>,
    now_unix_ms: u64,
}

impl TagAdmission<'_> {
    /// Whether a pull of a tag that is not here would succeed.
    pub(crate) fn admits(&self, tag: &Tag) -> bool {
        let Self { images, source, repository, now_unix_ms: now, .. } = *self;
        let Some(rule) = self.rule else { return true };
        let waiting = self.records.tags.get(tag).and_then(|it| Some((it, it.current()?.digest)));
        let is_admitted = match waiting {
            None => rule.serves_new_tag(false),
            Some((state, digest)) => {
                let mut state = state.clone();
                state.see(&digest, now, rule.cooldown);
                rule.until_unix_ms(&state, now, false).is_some_and(|until| until <= now)
                    || rule.newest_aged(&state, false, &self.withdrawn).is_some()
                    || self.records.accepted.contains(&digest)
            }
        };
        is_admitted
            || rule.excepts_tag(source, repository, tag)
            || images.last_digest(&LookedUp::at(source, repository, tag)).is_some()
    }

    /// Whether a listed tag has to be looked up, because it does not wait yet, or has for long.
    fn needs_lookup(&self, tag: &Tag) -> bool {
        match self.records.tags.get(tag).filter(|state| state.is_there) {
            Some(state) => self.now_unix_ms.abs_diff(state.wanted_unix_ms) >= RENEWED_AFTER_MS,
            None => !self.admits(tag),
        }
    }
}

impl UpstreamImages {
    /// Reads what decides whether the tags of `source` are listed.
    pub(crate) async fn tag_admission<'a>(
        &'a self,
        source: &'a UpstreamRepository,
        repository: &'a RepositoryName,
    ) -> Result<TagAdmission<'a>, RegistryError> {
        let rule = source.cooldown(repository).filter(|rule| !rule.is_dry_run);
        let records = match rule {
            Some(_) => self.cooldowns.read_all(repository).await?,
            None => RepositoryCooldowns::default(),
        };
        let withdrawn = records.withdrawn();
        let now_unix_ms = self.cooldowns.records.now_unix_ms();
        Ok(TagAdmission { images: self, source, repository, rule, records, withdrawn, now_unix_ms })
    }

    /// Starts the cooldown of the newest `listed` tags that would be refused. Both lists are sorted.
    /// After a failure, the next list tries again.
    pub(crate) async fn start_cooldowns(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        listed: &[Tag],
        before: Option<&[Tag]>,
    ) {
        let Ok(admission) = self.tag_admission(source, repository).await else { return };
        if admission.rule.is_none_or(|rule| rule.serves_new_tag(false)) {
            return;
        }
        for tag in newest(listed, before) {
            let cx = CallContext::internal();
            let reference = ManifestReference::Tag(tag.clone());
            if !admission.needs_lookup(&tag)
                || self.registry.stat_manifest(&cx, repository, &reference).await.is_ok()
            {
                continue;
            }
            let Ok(found) = self.digest_there(source, repository, &reference).await else { return };
            if let Some(digest) = found
                && matches!(self.hold_back(source, repository, &tag, &digest).await, Ok(None))
            {
                self.tags.note(&LookedUp::at(source, repository, &tag), Some(digest));
            }
        }
    }
}

/// Returns the highest versions of a sorted list, and the tags that the list `before` lacks.
fn newest(listed: &[Tag], before: Option<&[Tag]>) -> Vec<Tag> {
    let mut images: Vec<&Tag> =
        listed.iter().filter(|tag| tag.digest_in_name().is_none()).collect();
    // Releases go first, so that builds of commits do not take their places.
    images.sort_by_cached_key(|&tag| Reverse((tag.is_release(), tag.version())));
    let (highest, others) = images.split_at(images.len().min(HIGHEST_MAX));
    let is_added = |tag: &&&Tag| before.is_some_and(|before| before.binary_search(**tag).is_err());
    let added = others.iter().filter(is_added).take(ADDED_MAX);
    highest.iter().chain(added).map(|tag| (*tag).clone()).collect()
}
