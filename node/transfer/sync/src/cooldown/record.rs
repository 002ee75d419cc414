//! The cooldown record of a tag.

use std::{fmt::Display, mem, str::FromStr, time::Duration};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use zot_oci::Digest;

/// The most images of a tag that are remembered. One that was forgotten begins to wait anew.
const IMAGES_MAX: usize = 8;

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
}

impl CooldownState {
    /// The image to which the tag points there, if it waits or has waited.
    pub(crate) fn current(&self) -> Option<&WaitingImage> {
        self.images.last().filter(|_| self.is_there)
    }

    /// Notes that the tag points to an image there `now`. At most `step_max` counts since the last
    /// check. Returns whether the tag has come to the image since then.
    pub(crate) fn see(&mut self, digest: &Digest, now_unix_ms: u64, step_max: Duration) -> bool {
        let is_same = self.current().is_some_and(|image| image.digest == *digest);
        let step = self.pass(now_unix_ms, step_max);
        if is_same {
            self.images.last_mut().into_iter().for_each(|image| image.stood_ms += step);
            return false;
        }
        let known = self.images.iter().position(|image| image.digest == *digest);
        let image = known.map(|known| self.images.remove(known));
        self.images.push(image.unwrap_or(WaitingImage {
            digest: *digest,
            stood_ms: 0,
            known_ms: 0,
            is_trusted: false,
        }));
        if self.images.len() > IMAGES_MAX {
            self.images.remove(0);
        }
        self.is_there = true;
        true
    }

    /// Notes whether the last image is trusted. Returns whether that is news.
    pub(crate) fn trust(&mut self, is_trusted: bool) -> bool {
        let last = self.images.last_mut();
        last.is_some_and(|image| mem::replace(&mut image.is_trusted, is_trusted) != is_trusted)
    }

    /// Notes that the tag points to none of these images `now`.
    pub(crate) fn leave(&mut self, now_unix_ms: u64, step_max: Duration) {
        self.pass(now_unix_ms, step_max);
        self.is_there = false;
    }

    /// Returns how long an image will be known `now`.
    pub(crate) fn known_ms(
        &self,
        image: &WaitingImage,
        now_unix_ms: u64,
        step_max: Duration,
    ) -> u64 {
        image.known_ms + self.step(now_unix_ms, step_max)
    }

    fn pass(&mut self, now_unix_ms: u64, step_max: Duration) -> u64 {
        let step = self.step(now_unix_ms, step_max);
        self.images.iter_mut().for_each(|image| image.known_ms += step);
        self.looked_unix_ms = now_unix_ms;
        step
    }

    fn step(&self, now_unix_ms: u64, step_max: Duration) -> u64 {
        now_unix_ms.saturating_sub(self.looked_unix_ms).min(milliseconds(step_max))
    }
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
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
    const STEP: Duration = Duration::from_secs(9 * 3600);

    fn stood(state: &CooldownState) -> Vec<u64> {
        state.images.iter().map(|image| image.stood_ms / HOUR).collect()
    }

    #[test]
    fn an_image_counts_the_time_for_which_the_tag_pointed_to_it() {
        let [bad, good] = [b"bad".as_slice(), b"good"].map(Digest::sha256);
        let (mut state, start) = (CooldownState::default(), 500_000 * HOUR);
        let mut see = |digest: &Digest, hour: u64| {
            let is_new = state.see(digest, start + hour * HOUR, STEP);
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
        state.leave(start + 21 * HOUR, STEP);
        assert_eq!((state.current(), stood(&state)), (None, vec![6, 5]));
    }

    #[test]
    fn a_clock_that_jumps_ends_no_wait() {
        let image = Digest::sha256(b"new");
        let (mut state, start) = (CooldownState::default(), 500_000 * HOUR);
        state.see(&image, start, STEP);
        state.see(&image, start + 10_000 * HOUR, STEP);
        assert_eq!(stood(&state), [9], "a year counts as one step");
        state.see(&image, start + HOUR, STEP);
        assert_eq!(stood(&state), [9], "back to the right time");
        state.see(&image, start + 2 * HOUR, STEP);
        assert_eq!(stood(&state), [10], "and on from there");
    }

    #[test]
    fn a_publisher_cannot_fill_the_memory_of_a_tag() {
        let mut state = CooldownState::default();
        for number in 0..100_u32 {
            state.see(&Digest::sha256(&number.to_be_bytes()), u64::from(number), STEP);
        }
        assert_eq!(state.images.len(), IMAGES_MAX);
        assert_eq!(state.current().unwrap().digest, Digest::sha256(&99_u32.to_be_bytes()));
        let written = serde_json::to_vec(&state).unwrap();
        assert_eq!(serde_json::from_slice::<CooldownState>(&written).unwrap(), state);
        let later = r#"{"images": [], "isThere": true, "ofALaterRelease": 1}"#;
        assert!(serde_json::from_str::<CooldownState>(later).unwrap().is_there);
    }
}
