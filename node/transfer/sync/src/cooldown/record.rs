//! The cooldown record of a tag.

use std::{fmt::Display, mem, str::FromStr, time::Duration};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use zot_oci::{Digest, RepositoryName};
use zot_timing::milliseconds;

/// The most images of a tag that are remembered. One that was forgotten begins to wait anew.
const IMAGES_MAX: usize = 32;
/// The most images that are remembered as having been served.
const SERVED_MAX: usize = 4;
/// At most this part of a cooldown counts from one check of a tag to the next.
const STEPS_MIN: u32 = 8;
/// The shortest limit of such a step.
const STEP_MIN: Duration = Duration::from_secs(600);
/// A tag is frozen only after so many new images in a row. Two are a release and its fix.
const FROZEN_AFTER_IMAGES: u32 = 3;

/// The new images of a tag, and how long each has waited; or whether an administrator has accepted
/// an image.
///
/// Times are counted in steps, from one check of the tag to the next, and a step has a limit. So
/// neither a clock that jumps nor a tag that nobody examined can end the wait.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CooldownState {
    /// The images to which the tag pointed there. The last check found the last one.
    pub(crate) images: Vec<WaitingImage>,
    /// Whether the tag still pointed to the last one at the last check.
    pub(crate) is_there: bool,
    /// The last check, in milliseconds since the Unix epoch.
    pub(crate) looked_unix_ms: u64,
    /// The last time that a client or a copy wanted the tag.
    pub(crate) wanted_unix_ms: u64,
    /// When an administrator accepted the image; zero if none did.
    pub(crate) accepted_unix_ms: u64,
    /// When an image was last withdrawn; zero if none was.
    pub(crate) withdrawn_unix_ms: u64,
    /// How long the tag has waited, and for how many images, since one was last old enough.
    held_ms: u64,
    held_images: u32,
    /// The last images that clients got under the tag, as far as others waited meanwhile.
    served: Vec<String>,
    /// The upstream name of the repository. An upstream without a `destination` covers the local
    /// names of all others too, and lacks their tags. Earlier releases did not record it.
    upstream_name: Option<String>,
}

/// A new image of a tag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WaitingImage {
    #[serde(serialize_with = "as_text", deserialize_with = "from_text")]
    pub(crate) digest: Digest,
    /// How long the tag has pointed to it.
    pub(crate) stood_ms: u64,
    /// How long it is known, also while the tag pointed to others.
    pub(crate) known_ms: u64,
    /// Whether it had the signatures of `cooldownTrusted` when a client or a copy wanted it last.
    #[serde(default)]
    pub(crate) is_trusted: bool,
    /// Whether the tag moved back or was deleted during its cooldown. Time no longer admits it.
    #[serde(default)]
    pub(crate) is_withdrawn: bool,
    /// Whether it was withdrawn before the tag returned to it.
    #[serde(default)]
    was_withdrawn: bool,
    /// Whether the tag here must not move to it any more, however old it is.
    #[serde(default)]
    pub(crate) is_outdated: bool,
}

impl CooldownState {
    /// Whether the record is about the upstream repository of this name.
    pub(crate) fn is_of(&self, name: &RepositoryName) -> bool {
        self.upstream_name.as_ref().is_none_or(|own| own == name.as_str())
    }

    /// Notes the upstream repository that has the image. Returns whether that is news.
    pub(crate) fn set_upstream(&mut self, name: &RepositoryName) -> bool {
        self.upstream_name.replace(name.to_string()).is_none_or(|old| old != name.as_str())
    }

    /// The image to which the tag points there, if it waits or has waited.
    pub(crate) fn current(&self) -> Option<&WaitingImage> {
        self.images.last().filter(|_| self.is_there)
    }

    /// Notes that the tag points to an image there `now`. Returns whether the tag has come to the
    /// image since the last check.
    pub(crate) fn see(&mut self, digest: &Digest, now_unix_ms: u64, cooldown: Duration) -> bool {
        if self.current().is_some_and(|image| image.digest == *digest) {
            let step = self.pass(now_unix_ms, cooldown);
            self.images.last_mut().into_iter().for_each(|image| image.stood_ms += step);
            return false;
        }
        let known = self.index_of(digest);
        if let Some(known) = known {
            self.withdraw(known + 1, now_unix_ms, cooldown);
        } else if self
            .current()
            .is_some_and(|image| image.was_withdrawn && image.stood_ms < milliseconds(cooldown))
        {
            self.withdraw(self.images.len() - 1, now_unix_ms, cooldown);
        }
        self.pass(now_unix_ms, cooldown);
        if self.current().is_none_or(|image| image.stood_ms >= milliseconds(cooldown)) {
            self.end_hold();
        }
        self.held_images = self.held_images.saturating_add(1);
        let before = known.map(|known| self.images.remove(known));
        let before = before.as_ref();
        self.images.push(WaitingImage {
            digest: *digest,
            stood_ms: before.map_or(0, |it| it.stood_ms),
            known_ms: before
                .map_or(0, |it| if it.is_withdrawn { it.stood_ms } else { it.known_ms }),
            is_trusted: before.is_some_and(|it| it.is_trusted),
            is_withdrawn: false,
            was_withdrawn: before.is_some_and(|it| it.is_withdrawn),
            is_outdated: false,
        });
        if self.images.len() > IMAGES_MAX {
            self.images.remove(self.least_needed(cooldown));
        }
        self.is_there = true;
        true
    }

    /// Returns the index of the image to forget: of two that are old enough the older, or else the
    /// one that is closest in time to its neighbours, so that some image always gets old enough.
    fn least_needed(&self, cooldown: Duration) -> usize {
        let images = &self.images;
        let is_aged = |it: &WaitingImage| !it.is_withdrawn && it.known_ms >= milliseconds(cooldown);
        let index = if images.iter().filter(|it| it.is_withdrawn).count() > IMAGES_MAX / 2 {
            images.iter().position(|it| it.is_withdrawn)
        } else if images.iter().filter(|it| is_aged(it)).count() > 1 {
            images.iter().position(is_aged)
        } else {
            let inner = (1..images.len() - 1).filter(|index| !images[*index].is_withdrawn);
            inner
                .min_by_key(|index| images[index - 1].known_ms.abs_diff(images[index + 1].known_ms))
        };
        index.unwrap_or_default()
    }

    fn index_of(&self, digest: &Digest) -> Option<usize> {
        self.images.iter().position(|image| image.digest == *digest)
    }

    /// Notes that the publisher has taken back the images from an index on. The time since the last
    /// check does not count: it may have happened right after that.
    fn withdraw(&mut self, first: usize, now_unix_ms: u64, cooldown: Duration) {
        for image in self.images.iter_mut().skip(first).filter(|image| !image.is_outdated) {
            image.is_outdated = true;
            if image.known_ms < milliseconds(cooldown) {
                (image.is_withdrawn, self.withdrawn_unix_ms) = (true, now_unix_ms);
            }
        }
    }

    /// Whether an image is withdrawn.
    pub(crate) fn has_withdrawn(&self) -> bool {
        self.images.iter().any(|image| image.is_withdrawn)
    }

    /// Notes that clients get an image under the tag, so that the tag does not move to an older one.
    /// If it is none of these, all are older. Returns whether that is news.
    pub(crate) fn note_served(&mut self, digest: &Digest) -> bool {
        let text = digest.to_string();
        if self.served.contains(&text) {
            return false;
        }
        let unknown = if self.served.is_empty() { 0 } else { self.images.len() };
        let older = self.index_of(digest).unwrap_or(unknown);
        self.images.iter_mut().take(older).for_each(|image| image.is_outdated = true);
        self.served.push(text);
        self.served.drain(..self.served.len().saturating_sub(SERVED_MAX));
        true
    }

    /// Notes that the tag no longer waits.
    pub(crate) fn end_hold(&mut self) {
        (self.held_ms, self.held_images) = (0, 0);
    }

    /// Whether the tag has moved to new images for a whole cooldown, and none of them stayed.
    pub(crate) fn is_frozen(&self, cooldown: Duration) -> bool {
        let cooldown_ms = milliseconds(cooldown);
        self.current().is_some_and(|image| image.stood_ms < cooldown_ms)
            && self.held_images >= FROZEN_AFTER_IMAGES
            && self.held_ms >= cooldown_ms
    }

    /// Notes whether the last image is trusted. Returns whether that is news.
    pub(crate) fn trust(&mut self, is_trusted: bool) -> bool {
        let last = self.images.last_mut();
        last.is_some_and(|image| mem::replace(&mut image.is_trusted, is_trusted) != is_trusted)
    }

    /// Notes that no image waits `now`: the tag has moved `back_to` the image here, or was deleted.
    pub(crate) fn leave(&mut self, back_to: Option<&Digest>, now_unix_ms: u64, cooldown: Duration) {
        let first = back_to.and_then(|digest| self.index_of(digest)).map_or(0, |index| index + 1);
        self.withdraw(first, now_unix_ms, cooldown);
        self.pass(now_unix_ms, cooldown);
        self.is_there = false;
    }

    /// Returns how long an image will be known `now`.
    pub(crate) fn known_ms(
        &self,
        image: &WaitingImage,
        now_unix_ms: u64,
        cooldown: Duration,
    ) -> u64 {
        image.known_ms + self.step(now_unix_ms, cooldown)
    }

    /// Adds the time since the last check to all images, and returns it.
    pub(crate) fn pass(&mut self, now_unix_ms: u64, cooldown: Duration) -> u64 {
        let step = self.step(now_unix_ms, cooldown);
        self.images.iter_mut().for_each(|image| image.known_ms += step);
        self.held_ms += step;
        self.looked_unix_ms = now_unix_ms;
        step
    }

    fn step(&self, now_unix_ms: u64, cooldown: Duration) -> u64 {
        now_unix_ms.saturating_sub(self.looked_unix_ms).min(milliseconds(step_max(cooldown)))
    }
}

/// The most time that counts from one check of a tag to the next.
pub(crate) fn step_max(cooldown: Duration) -> Duration {
    (cooldown / STEPS_MIN).max(STEP_MIN)
}

fn as_text<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

fn from_text<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    deserializer: D,
) -> Result<T, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    /// A step counts for at most nine hours.
    const COOLDOWN: Duration = Duration::from_secs(72 * 3600);

    fn stood(state: &CooldownState) -> Vec<u64> {
        state.images.iter().map(|image| image.stood_ms / HOUR).collect()
    }

    #[test]
    fn an_image_counts_the_time_for_which_the_tag_pointed_to_it() {
        let [bad, good] = [b"bad".as_slice(), b"good"].map(Digest::sha256);
        let (mut state, start) = (CooldownState::default(), 500_000 * HOUR);
        let mut see = |digest: &Digest, hour: u64| {
            let is_new = state.see(digest, start + hour * HOUR, COOLDOWN);
            (is_new, stood(&state))
        };
        assert_eq!(see(&bad, 0), (true, vec![0]));
        assert_eq!(see(&bad, 3), (false, vec![3]));
        assert_eq!(see(&good, 4), (true, vec![3, 0]));
        assert_eq!(see(&good, 10), (false, vec![3, 6]));
        // It comes back after days, and has not waited meanwhile.
        assert_eq!(see(&bad, 18), (true, vec![6, 3]));
        assert_eq!(see(&bad, 20), (false, vec![6, 5]));
        assert_eq!(state.images[1].known_ms, 20 * HOUR);
        state.leave(None, start + 21 * HOUR, COOLDOWN);
        assert_eq!((state.current(), stood(&state)), (None, vec![6, 5]));
    }

    #[test]
    fn a_clock_that_jumps_ends_no_wait() {
        let image = Digest::sha256(b"new");
        let (mut state, start) = (CooldownState::default(), 500_000 * HOUR);
        state.see(&image, start, COOLDOWN);
        state.see(&image, start + 10_000 * HOUR, COOLDOWN);
        assert_eq!(stood(&state), [9], "a year counts as one step");
        state.see(&image, start + HOUR, COOLDOWN);
        assert_eq!(stood(&state), [9], "back to the right time");
        state.see(&image, start + 2 * HOUR, COOLDOWN);
        assert_eq!(stood(&state), [10], "and on from there");
    }

    #[test]
    fn a_publisher_cannot_fill_the_memory_of_a_tag() {
        let mut state = CooldownState::default();
        for number in 0..100_u32 {
            state.see(&Digest::sha256(&number.to_be_bytes()), u64::from(number), COOLDOWN);
        }
        assert_eq!(state.images.len(), IMAGES_MAX);
        assert_eq!(state.current().unwrap().digest, Digest::sha256(&99_u32.to_be_bytes()));
        let written = serde_json::to_vec(&state).unwrap();
        assert_eq!(serde_json::from_slice::<CooldownState>(&written).unwrap(), state);
        let later = r#"{"images": [], "isThere": true, "ofALaterRelease": 1}"#;
        assert!(serde_json::from_str::<CooldownState>(later).unwrap().is_there);
    }
}
