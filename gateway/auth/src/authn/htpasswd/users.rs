//! Parses an htpasswd file, which has one `name:hash` per line.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use super::hash::{HtpasswdHash, InvalidHtpasswdHash};
use crate::identity::{PasswordFingerprint, PasswordFingerprints};

/// The users of one state of the file.
#[derive(Debug, Default)]
pub(super) struct HtpasswdUsers {
    /// The index in `hashes` of each user's hash; `None` if the hash cannot be used.
    places: HashMap<Box<str>, Option<usize>>,
    hashes: Vec<HtpasswdHash>,
    /// All users, also those whose hash cannot be used.
    pub(super) fingerprints: PasswordFingerprints,
    /// Chooses the hash that stands in for an unknown user's.
    strangers: RandomState,
}

/// A line that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InvalidHtpasswdLine {
    /// The number of the line, from 1 on.
    pub(super) line: usize,
    pub(super) reason: HtpasswdLineError,
}

/// The problem with a line. It never contains the text of the line, which may be a hash or a
/// password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum HtpasswdLineError {
    #[error("not `name:hash`")]
    Form,
    #[error("not UTF-8")]
    Text,
    #[error("no name before the colon")]
    Name,
    #[error(transparent)]
    Hash(#[from] InvalidHtpasswdHash),
}

/// A parsed line.
enum HtpasswdLine<'a> {
    Nothing,
    User(&'a str, &'a str),
}

impl HtpasswdUsers {
    /// Parses a whole file. The last line of a name counts, even if it cannot be used.
    pub(super) fn parse(text: &[u8]) -> (Self, Vec<InvalidHtpasswdLine>) {
        let (mut users, mut complaints) = (Self::default(), Vec::new());
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            if let Err(reason) = users.take(line) {
                complaints.push(InvalidHtpasswdLine { line: index + 1, reason });
            }
        }
        (users, complaints)
    }

    fn take(&mut self, line: &[u8]) -> Result<(), HtpasswdLineError> {
        match HtpasswdLine::parse(line)? {
            HtpasswdLine::Nothing => Ok(()),
            HtpasswdLine::User(name, hash) => {
                let parsed = HtpasswdHash::parse(hash);
                let place = parsed.as_ref().ok().map(|hash| {
                    self.hashes.push(hash.clone());
                    self.hashes.len() - 1
                });
                self.places.insert(name.into(), place);
                self.fingerprints.insert(name.into(), PasswordFingerprint::of(hash));
                parsed.map(drop).map_err(HtpasswdLineError::Hash)
            }
        }
    }

    /// The hash to check a password of `name` against, and whether it is the user's own.
    ///
    /// An unknown user's password is checked against another user's hash, always the same one. So
    /// the time of a login does not reveal whether the user exists.
    pub(super) fn hash_for(&self, name: &str) -> Option<(&HtpasswdHash, bool)> {
        if let Some(Some(place)) = self.places.get(name) {
            return self.hashes.get(*place).map(|hash| (hash, true));
        }
        let count = u64::try_from(self.hashes.len()).ok()?;
        let place = usize::try_from(self.strangers.hash_one(name).checked_rem(count)?).ok()?;
        self.hashes.get(place).map(|hash| (hash, false))
    }

    /// The number of users who can log in.
    pub(super) fn usable(&self) -> usize {
        self.places.values().flatten().count()
    }
}

impl<'a> HtpasswdLine<'a> {
    fn parse(line: &'a [u8]) -> Result<Self, HtpasswdLineError> {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let text = std::str::from_utf8(line).map_err(|_| HtpasswdLineError::Text)?;
        if text.trim().is_empty() || text.starts_with('#') {
            return Ok(Self::Nothing);
        }
        let (name, hash) = text.split_once(':').ok_or(HtpasswdLineError::Form)?;
        if name.is_empty() { Err(HtpasswdLineError::Name) } else { Ok(Self::User(name, hash)) }
    }
}
