//! Which images wait, and for how long (`content[].cooldown`).

use std::{collections::HashSet, time::Duration};

use zot_config::{
    InvalidRepositoryPattern,
    extensions::{CooldownException, CooldownNewTags, SyncContent},
};
use zot_oci::Digest;
use zot_timing::milliseconds;
use zot_trust::WantedSigner;

use super::record::{CooldownState, WaitingImage};

/// How often a tag is looked up during a cooldown if nobody wants it.
const LOOKUPS: u32 = 24;
/// The shortest pause between two such checks.
const PAUSE_MIN: Duration = Duration::from_secs(300);

/// The time that is left for an image that comes only if it is accepted or trusted.
pub(crate) const ENDLESS_MS: u64 = u64::MAX;

/// The cooldown of each entry of `content`.
#[derive(Debug)]
pub(crate) struct CooldownRules(Vec<Option<CooldownRule>>);

/// The cooldown of some repositories.
#[derive(Debug)]
pub(crate) struct CooldownRule {
    pub(crate) cooldown: Duration,
    pub(crate) new_tags: CooldownNewTags,
    pub(crate) exceptions: Vec<CooldownException>,
    pub(crate) is_dry_run: bool,
    /// Whether a tag moves to the newest image that is old enough, though others have replaced it.
    pub(crate) serves_replaced: bool,
    pub(crate) trusted: Option<TrustedImageRule>,
}

/// The images that come sooner than others, or alone (`cooldownTrusted`).
#[derive(Debug)]
pub(crate) struct TrustedImageRule {
    pub(crate) signer: WantedSigner,
    cooldown: Duration,
    is_only: bool,
}

impl CooldownRules {
    pub(crate) fn new(content: &[SyncContent]) -> Result<Self, InvalidRepositoryPattern> {
        content.iter().map(CooldownRule::new).collect::<Result<_, _>>().map(Self)
    }

    /// Whether an entry has one.
    pub(crate) fn are_any(&self) -> bool {
        self.0.iter().any(Option::is_some)
    }

    /// Returns the cooldown of an entry, if it has one.
    pub(crate) fn get(&self, entry: usize) -> Option<&CooldownRule> {
        self.0.get(entry)?.as_ref()
    }
}

impl CooldownRule {
    fn new(content: &SyncContent) -> Result<Option<Self>, InvalidRepositoryPattern> {
        let Some(cooldown) = content.cooldown.filter(|cooldown| !cooldown.is_zero()) else {
            return Ok(None);
        };
        let exceptions = content.cooldown_except.iter().map(|text| CooldownException::new(text));
        Ok(Some(Self {
            cooldown,
            new_tags: content.cooldown_new_tags,
            exceptions: exceptions.collect::<Result<_, _>>()?,
            is_dry_run: content.cooldown_dry_run,
            serves_replaced: content.cooldown_serve_replaced,
            trusted: content.cooldown_trusted.as_ref().map(|trusted| TrustedImageRule {
                signer: (&trusted.rules()).into(),
                cooldown: trusted.cooldown.unwrap_or(cooldown),
                is_only: trusted.only,
            }),
        }))
    }

    /// Whether only trusted images come by themselves.
    pub(crate) fn needs_trust(&self) -> bool {
        self.trusted.as_ref().is_some_and(|trusted| trusted.is_only)
    }

    /// Whether clients get an image at once under a tag that was never here.
    pub(crate) fn serves_new_tag(&self, is_trusted: bool) -> bool {
        self.new_tags == CooldownNewTags::Serve && (is_trusted || !self.needs_trust())
    }

    /// Returns how long an image waits, in milliseconds.
    pub(crate) fn wait_ms(&self, is_trusted: bool) -> u64 {
        match &self.trusted {
            Some(trusted) if is_trusted => milliseconds(trusted.cooldown),
            Some(trusted) if trusted.is_only => ENDLESS_MS,
            _ => milliseconds(self.cooldown),
        }
    }

    /// Whether a tag moves so often that it never gets a new image.
    pub(crate) fn is_frozen(&self, state: &CooldownState) -> bool {
        !self.serves_replaced && state.is_frozen(self.cooldown)
    }

    /// Returns the newest image that is old enough although the tag has moved on, if the rule serves
    /// such images. `withdrawn` has the withdrawn images of all tags of the repository.
    pub(crate) fn newest_aged(
        &self,
        state: &CooldownState,
        has_former: bool,
        withdrawn: &HashSet<Digest>,
    ) -> Option<Digest> {
        let is_served =
            self.serves_replaced && (has_former || self.new_tags != CooldownNewTags::Refuse);
        let (_, replaced) = state.images.split_last().filter(|_| is_served)?;
        let is_aged = |image: &&WaitingImage| {
            let waited_ms =
                if withdrawn.contains(&image.digest) { image.stood_ms } else { image.known_ms };
            !image.is_outdated && self.left_ms(image, waited_ms) == 0
        };
        replaced.iter().rev().find(is_aged).map(|image| image.digest)
    }

    /// Whether an image that a newer one has replaced is still refused by its digest.
    pub(crate) fn holds_replaced(&self, state: &CooldownState) -> bool {
        let mut replaced = state.images.iter().rev().skip(1);
        replaced.any(|image| !image.is_withdrawn && self.left_ms(image, image.known_ms) > 0)
    }

    /// Whether it is time to look a tag up that nobody wanted.
    pub(crate) fn is_lookup_due(&self, state: &CooldownState, now_unix_ms: u64) -> bool {
        let pause = milliseconds((self.cooldown / LOOKUPS).max(PAUSE_MIN));
        // After the clock went back, too.
        now_unix_ms.abs_diff(state.looked_unix_ms) >= pause
    }

    /// Returns the time from which on a tag may follow to its new image, if it points to that one
    /// until then. Returns nothing if an administrator has to accept the image.
    pub(crate) fn until_unix_ms(
        &self,
        state: &CooldownState,
        now_unix_ms: u64,
        has_former: bool,
    ) -> Option<u64> {
        let waits_by_time = has_former || self.new_tags != CooldownNewTags::Refuse;
        let left = state.current().map_or(0, |image| self.left_ms(image, image.stood_ms));
        (waits_by_time && left != ENDLESS_MS).then(|| now_unix_ms.saturating_add(left))
    }

    pub(crate) fn left_ms(&self, image: &WaitingImage, waited_ms: u64) -> u64 {
        match self.wait_ms(image.is_trusted) {
            ENDLESS_MS => ENDLESS_MS,
            wait_ms => wait_ms.saturating_sub(waited_ms),
        }
    }

    /// How long clients do not get an image by its digest. Other images may have the tag meanwhile:
    /// a client that names a digest of yesterday means it.
    pub(crate) fn left_by_digest_ms(
        &self,
        state: &CooldownState,
        image: &WaitingImage,
        now_unix_ms: u64,
    ) -> u64 {
        let known_ms = state.known_ms(image, now_unix_ms, self.cooldown);
        self.left_ms(image, known_ms.max(image.stood_ms))
    }
}
