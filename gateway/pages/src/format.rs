//! Sizes, numbers and times as people read them.

use std::collections::BTreeMap;

use chrono::DateTime;
use maud::{Markup, html};
use zot_search::ArtifactKind;
use zot_trust::ImageSignature;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// A number of bytes, as docker shows it.
pub(crate) fn size(bytes: u64) -> String {
    let (mut value, mut unit) = (bytes as f64, "B");
    for larger in ["kB", "MB", "GB", "TB", "PB"] {
        if value < 1000.0 {
            break;
        }
        (value, unit) = (value / 1000.0, larger);
    }
    if unit == "B" || value >= 100.0 {
        format!("{value:.0} {unit}")
    } else {
        format!("{value:.1} {unit}")
    }
}

/// How long something takes.
pub(crate) fn duration(ms: u64) -> String {
    match ms {
        0..1000 => format!("{ms} ms"),
        1000..60_000 => format!("{}.{} s", ms / 1000, ms / 100 % 10),
        60_000..3_600_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h {} min", ms / 3_600_000, ms / 60_000 % 60),
    }
}

/// A number with a space between thousands.
pub(crate) fn number(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .filter_map(|group| std::str::from_utf8(group).ok())
        .collect();
    groups.join("\u{202f}")
}

/// A number with the noun for one thing, or for several.
pub(crate) fn count(count: u64, one: &str, several: &str) -> String {
    format!("{} {}", number(count), if count == 1 { one } else { several })
}

/// How long ago a time was. The exact time appears when one points at it.
pub(crate) fn ago(unix_ms: i64, now_unix_ms: i64) -> Markup {
    if unix_ms <= 0 {
        return html! { span.quiet { "unknown" } };
    }
    let exact = DateTime::from_timestamp_millis(unix_ms)
        .unwrap_or_default()
        .format("%Y-%m-%d %H:%M UTC")
        .to_string();
    html! { time datetime=(exact.replacen(' ', "T", 1).replace(" UTC", "Z")) title=(exact) { (span((now_unix_ms - unix_ms) / 1000)) } }
}

fn span(seconds: i64) -> String {
    let (count, unit) = match seconds {
        ..MINUTE => return "just now".to_owned(),
        MINUTE..HOUR => (seconds / MINUTE, "minute"),
        HOUR..DAY => (seconds / HOUR, "hour"),
        _ if seconds < 60 * DAY => (seconds / DAY, "day"),
        _ if seconds < 730 * DAY => (seconds / (30 * DAY), "month"),
        _ => (seconds / (365 * DAY), "year"),
    };
    format!("{count} {unit}{} ago", if count == 1 { "" } else { "s" })
}

/// Reads a time as logs have it; zero if it is none.
pub(crate) fn unix_ms(time: &str) -> i64 {
    DateTime::parse_from_rfc3339(time).map_or(0, |time| time.timestamp_millis())
}

/// A time of a project's record, in milliseconds since the Unix epoch.
pub(crate) fn utc_ms(time: zot_projects::UtcTime) -> i64 {
    time.unix_seconds().cast_signed().saturating_mul(1000)
}

/// The day of a time.
pub(crate) fn date(unix_ms: i64) -> String {
    DateTime::from_timestamp_millis(unix_ms).unwrap_or_default().format("%Y-%m-%d").to_string()
}

/// The signers of an image. Only those with a trusted key or certificate have a name; one badge
/// stands for all others.
pub(crate) fn signatures(signatures: &[ImageSignature]) -> Markup {
    let trusted: BTreeMap<String, &str> = signatures
        .iter()
        .filter_map(|signature| Some((signature.signer_label()?, signature.tool.name())))
        .collect();
    html! {
        @for (signer, tool) in &trusted {
            " " span.badge.added title={ "Verified signature, made with " (tool) } { "signed by " (signer) }
        }
        @if let (true, Some(unknown)) = (trusted.is_empty(), signatures.first()) {
            " " span.badge.doubtful title={ "Signed with " (unknown.tool.name()) ", but by no key or certificate that this registry trusts" } { "unknown signer" }
        }
    }
}

/// The kind of an artifact that is no image.
pub(crate) fn kind(kind: ArtifactKind) -> Markup {
    html! { @if let Some(word) = kind.word() { " " span.badge { (word) } } }
}

/// A message of the registry, which has names and values between backticks.
pub(crate) fn message(text: &str) -> Markup {
    html! {
        @for (number, part) in text.split('`').enumerate() {
            @if number % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// A message about something that is saved, but does not do what its author meant.
pub(crate) fn warning(text: &str) -> Markup {
    let mut text = text.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    html! { div.notice.doubtful.warning { p { (message(&text)) } } }
}

/// A digest that is short enough for a table.
pub(crate) fn short(digest: &zot_oci::Digest) -> String {
    digest.to_string().chars().take(19).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_numbers_are_short() {
        let sizes = [0, 999, 1000, 12_345, 123_456_789, u64::MAX].map(size);
        assert_eq!(sizes, ["0 B", "999 B", "1.0 kB", "12.3 kB", "123 MB", "18447 PB"]);
        assert_eq!(
            [7, 1234, 1_000_000].map(number),
            ["7", "1\u{202f}234", "1\u{202f}000\u{202f}000"]
        );
    }

    #[test]
    fn backticks_become_code_and_the_rest_stays_text() {
        assert_eq!(
            message("write `<b>`, not <i>").0,
            "write <code>&lt;b&gt;</code>, not &lt;i&gt;"
        );
    }

    #[test]
    fn durations_have_two_or_three_digits() {
        assert_eq!(
            [7, 1250, 59_999, 125_000, 7_260_000].map(duration),
            ["7 ms", "1.2 s", "59.9 s", "2 min", "2 h 1 min"]
        );
    }

    #[test]
    fn times_are_formatted_relative_to_now() {
        let spans = [-5, 59, 60, 7200, 2 * DAY, 70 * DAY, 800 * DAY].map(span);
        assert_eq!(
            spans,
            [
                "just now",
                "just now",
                "1 minute ago",
                "2 hours ago",
                "2 days ago",
                "2 months ago",
                "2 years ago"
            ]
        );
    }
}
