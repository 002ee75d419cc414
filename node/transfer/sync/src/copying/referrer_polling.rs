//! When to poll the referrers of a local image that has not changed. No other response reveals new
//! referrers, such as signatures.
//!
//! Most images are signed right after they were pushed. So every sync polls their referrers at
//! first, and then less and less often.

use std::time::{Duration, SystemTime};

use zot_oci::Digest;
use zot_timing::since_epoch;

/// The longest pause between two checks, in seconds.
const PAUSE_MAX: u64 = 24 * 60 * 60;
/// The pause is at most this part of the time since which an image is here.
const PART_OF_AGE: u64 = 8;

/// Whether the referrers of a manifest are looked for `now`, if they were at `checked_at`. The
/// manifest is here since it `arrived`. It counts as old if that is not known.
///
/// The checks are at fixed times that depend on the digest, so that the requests are spread, and a
/// new process needs no memory of the last check.
pub(super) fn is_lookup_due(
    digest: &Digest,
    arrived: Option<SystemTime>,
    checked_at: SystemTime,
    now: SystemTime,
) -> bool {
    let age = arrived.map(|arrived| now.duration_since(arrived).unwrap_or_default());
    let pause = pause_at(age);
    let offset =
        digest.value().iter().take(4).fold(0, |number, byte| number << 8 | u64::from(*byte))
            % PAUSE_MAX;
    let pauses = |at: SystemTime| (since_epoch(at).as_secs() + offset) / pause;
    pauses(checked_at) < pauses(now)
}

/// Returns the pause between two checks, in seconds: the longest one, halved until it is short
/// enough for this age.
fn pause_at(age: Option<Duration>) -> u64 {
    let wanted = age.map_or(PAUSE_MAX, |age| age.as_secs() / PART_OF_AGE).max(1);
    let mut pause = PAUSE_MAX;
    while pause > wanted {
        pause /= 2;
    }
    pause
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;

    /// Returns the ages, in seconds, at which the referrers of an image are looked for that is
    /// copied every `interval` seconds.
    fn poll_times(image: &[u8], interval: u64, until: u64) -> Vec<u64> {
        let (digest, arrived) =
            (Digest::sha256(image), UNIX_EPOCH + Duration::from_secs(1_800_000_000));
        let at = |age| arrived + Duration::from_secs(age);
        let copies = (1..=until / interval).map(|number| number * interval);
        copies
            .filter(|age| is_lookup_due(&digest, Some(arrived), at(age - interval), at(*age)))
            .collect()
    }

    #[test]
    fn referrers_of_a_new_image_are_looked_for_with_each_copy() {
        for interval in [2, MINUTE, HOUR, 6 * HOUR] {
            let first = poll_times(b"an image", interval, 8 * interval);
            assert_eq!(
                first,
                (1..=8).map(|number| number * interval).collect::<Vec<_>>(),
                "every {interval} s"
            );
        }
        assert_eq!(
            poll_times(b"an image", 2 * DAY, 20 * DAY).len(),
            10,
            "every copy is a day after the last one"
        );
    }

    #[test]
    fn old_images_cost_a_request_a_day_and_new_ones_a_few_more() {
        for image in [b"one", b"two", b"six"] {
            let all = poll_times(image, MINUTE, 30 * DAY);
            assert!(all.len() < 200, "{} looks in 30 days", all.len());
            for pair in all.windows(2) {
                assert!(
                    pair[1] - pair[0] <= (pair[0] / 4).clamp(MINUTE, DAY),
                    "a signature waits from {} to {} s",
                    pair[0],
                    pair[1]
                );
            }
        }
        let (digest, now) = (Digest::sha256(b"an image"), SystemTime::now());
        let ago = |seconds| now - Duration::from_secs(seconds);
        assert!(
            is_lookup_due(&digest, None, ago(DAY), now)
                && is_lookup_due(&digest, None, UNIX_EPOCH, now)
        );
        assert_eq!(
            (1..=24)
                .filter(|hour| is_lookup_due(
                    &digest,
                    None,
                    ago(hour * HOUR),
                    ago((hour - 1) * HOUR)
                ))
                .count(),
            1
        );
    }
}
