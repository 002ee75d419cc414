//! Numbers, times, badges and messages as the web UI shows them.

use std::collections::BTreeMap;

use chrono::DateTime;
use maud::{Markup, html};
use zot_search::ArtifactKind;
use zot_timing::readable;
use zot_trust::ImageSignature;

pub(crate) use zot_timing::readable::{precise_duration as duration, precise_size as size};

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
    let exact = readable::date(unix_ms.cast_unsigned());
    html! { time datetime=(exact.replacen(' ', "T", 1).replace(" UTC", "Z")) title=(exact) { (readable::age_in_words((now_unix_ms - unix_ms) / 1000)) } }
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
    readable::day(unix_ms.max(0).cast_unsigned())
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
    fn numbers_have_a_space_between_thousands() {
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
}
