//! Sizes as people write them: `50GiB`, `500 MB`, or a bare number of bytes.

use serde_json::Value;

use super::{ConfigValue, Setting, integer, schema::text_or_number};

/// The units, the largest of each kind first.
const UNITS: [(&str, u64); 9] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("B", 1),
];

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(u64);

impl ByteSize {
    /// A size in bytes.
    #[must_use]
    pub const fn of_bytes(bytes: u64) -> Self {
        Self(bytes)
    }

    /// The number of bytes.
    #[must_use]
    pub const fn bytes(self) -> u64 {
        self.0
    }

    /// Parses a number and a unit in upper or lower case. Without a unit, the number counts bytes.
    /// A fraction is rounded down to whole bytes, and needs a larger unit.
    fn parse(text: &str) -> Option<Self> {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, unit) = (&text[..end], text[end..].trim_start());
        let &(_, unit) = UNITS.iter().find(|(name, _)| {
            name.eq_ignore_ascii_case(if unit.is_empty() { "B" } else { unit })
        })?;
        let (whole, fraction) = match number.split_once('.') {
            None => (number, 0),
            // In many countries, `1.500` is a thousand and five hundred.
            Some((whole, digits)) if unit > 1 && (1..=2).contains(&digits.len()) => {
                (whole, format!("{digits:0<2}").parse::<u64>().ok()? * unit / 100)
            }
            Some(_) => return None,
        };
        whole.parse::<u64>().ok()?.checked_mul(unit)?.checked_add(fraction).map(Self)
    }
}

/// A part of the space of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceShare {
    /// A number of bytes.
    Size(ByteSize),
    /// A percentage of the whole disk.
    Percent(u8),
}

impl SpaceShare {
    /// The bytes on a disk of this size.
    #[must_use]
    pub fn of(self, disk_bytes: u64) -> u64 {
        match self {
            Self::Size(size) => size.bytes(),
            Self::Percent(percent) => disk_bytes / 100 * u64::from(percent),
        }
    }
}

impl Setting for SpaceShare {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let Some(percent) = found.value.as_str().and_then(|text| text.strip_suffix('%')) else {
            return ByteSize::read(found).map(Self::Size);
        };
        let percent = percent.trim_end().parse().ok().filter(|percent| (1..=100).contains(percent));
        if percent.is_none() {
            found.expected("a percentage from `1%` to `100%`, or a size such as `50GiB`");
        }
        percent.map(Self::Percent)
    }

    fn show(&self) -> Value {
        match self {
            Self::Size(size) => size.show(),
            Self::Percent(percent) => Value::String(format!("{percent}%")),
        }
    }

    fn schema() -> Value {
        text_or_number()
    }
}

impl Setting for ByteSize {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let read = match found.value {
            Value::String(text) => Self::parse(text),
            Value::Number(_) => {
                integer(found.value).and_then(|bytes| u64::try_from(bytes).ok()).map(Self)
            }
            _ => None,
        };
        if read.is_none() {
            found.expected("a size such as `50GiB` or `500MB`");
        }
        read
    }

    fn show(&self) -> Value {
        let (name, unit) = UNITS
            .into_iter()
            .filter(|(_, unit)| self.0 > 0 && self.0.is_multiple_of(*unit))
            .max_by_key(|(_, unit)| *unit)
            .unwrap_or(("B", 1));
        Value::String(format!("{}{name}", self.0 / unit))
    }

    fn schema() -> Value {
        text_or_number()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_are_read_in_either_kind_of_unit() {
        let read = |text| ByteSize::parse(text).map(ByteSize::bytes);
        assert_eq!(
            [read("50GiB"), read("500 mb"), read("7"), read("1B")],
            [Some(50 << 30), Some(500_000_000), Some(7), Some(1)]
        );
        assert_eq!([read("1.5GB"), read("0.25 GiB")], [Some(1_500_000_000), Some(1 << 28)]);
        for other in
            ["", "GiB", "-1", "1.5", "1.GB", "1..5GB", "1.500GB", "1,5GB", "1 x", "99999999TiB"]
        {
            assert_eq!(read(other), None, "{other}");
        }
    }

    #[test]
    fn a_size_is_shown_in_the_largest_unit_that_fits() {
        for text in ["100GB", "50GiB", "2TB", "1500MB", "7B", "0B"] {
            assert_eq!(ByteSize::parse(text).unwrap().show(), text);
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in ".{0,20}") {
            let _ = ByteSize::parse(&text);
        }

        #[test]
        fn a_size_is_its_number_times_its_unit(digits in "[0-9]{0,21}", space in " {0,2}", unit in "([kmgtKMGTx]?i?[bB])?") {
            let known = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&unit)).map(|(_, bytes)| *bytes);
            let factor = if unit.is_empty() { Some(1) } else { known };
            let product = factor.and_then(|factor| digits.parse::<u128>().ok()?.checked_mul(factor.into()));
            let expected = product.and_then(|bytes| u64::try_from(bytes).ok());
            prop_assert_eq!(ByteSize::parse(&format!("{digits}{space}{unit}")).map(ByteSize::bytes), expected);
        }

        #[test]
        fn what_is_shown_is_read_back(number in prop_oneof![0..2_000_u64, any::<u64>()], unit in 0..UNITS.len()) {
            let size = ByteSize::of_bytes(number.saturating_mul(UNITS[unit].1));
            prop_assert_eq!(size.show().as_str().and_then(ByteSize::parse), Some(size));
        }
    }
}
