//! Decodes the keys of rows.

use zot_contract::OperationId;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};

use super::{
    BLOB, CANDIDATE, CONDEMNED, DAMAGED, DELETED, END, EVENT, FINDINGS, HOLDER, IDENTITY, LINK,
    MANIFEST, OPERATION, PAST_TAG, PROGRESS, PROJECT, PULLS, REFERENCE, REFERRER, REPOSITORY,
    RowKey, SCHEMA, TAG, UNPROJECTED, USAGE, USER,
};
use crate::{Error, Result};

/// Decodes keys one after another. Consecutive keys of one repository share its name in memory.
#[derive(Debug, Default)]
pub struct KeyReader {
    name: Option<RepositoryName>,
}

impl KeyReader {
    /// Decodes the next key.
    pub fn decode(&mut self, bytes: &[u8]) -> Result<RowKey> {
        let key = RowKeyDecoder { left: bytes, known: &mut self.name }.key();
        key.ok_or_else(|| {
            Error::damaged(format!("key {}", bytes.escape_ascii()), "it names no row")
        })
    }
}

struct RowKeyDecoder<'a> {
    left: &'a [u8],
    /// The repository of the previous key.
    known: &'a mut Option<RepositoryName>,
}

impl<'a> RowKeyDecoder<'a> {
    fn key(mut self) -> Option<RowKey> {
        let key = match self.byte()? {
            SCHEMA => RowKey::Schema,
            REPOSITORY => RowKey::Repository(self.rest()?.parse().ok()?),
            TAG => RowKey::Tag(self.name()?, self.rest()?.parse().ok()?),
            MANIFEST => RowKey::Manifest(self.name()?, self.digest()?),
            REFERRER => RowKey::Referrer(self.name()?, self.digest()?, self.digest()?),
            REFERENCE => RowKey::Reference(self.name()?, self.digest()?, self.digest()?),
            LINK => RowKey::Link(self.name()?, self.digest()?),
            BLOB => RowKey::Blob(self.digest()?),
            UNPROJECTED => RowKey::Unprojected(self.name()?, self.digest()?),
            USER => RowKey::User(self.rest()?.parse().ok()?),
            CONDEMNED => RowKey::Condemned(self.rest()?.to_owned()),
            OPERATION => {
                RowKey::Operation(OperationId::from_bytes(std::mem::take(&mut self.left)).ok()?)
            }
            HOLDER => RowKey::Holder(self.digest()?, self.rest()?.parse().ok()?),
            CANDIDATE => RowKey::Candidate(self.number()?, self.name()?, self.digest()?),
            DELETED => RowKey::Deleted(self.name()?, self.digest()?),
            PAST_TAG => RowKey::PastTag(self.name()?, self.text()?.parse().ok()?, self.number()?),
            PULLS => RowKey::Pulls(self.name()?, self.rest()?.parse().ok()?),
            PROGRESS => RowKey::Progress(self.rest()?.to_owned()),
            DAMAGED => RowKey::Damaged(self.digest()?),
            USAGE => RowKey::Usage(self.rest()?.to_owned()),
            EVENT => RowKey::Event(self.number()?, self.name()?, self.number()?),
            FINDINGS => RowKey::Findings(self.digest()?),
            IDENTITY => RowKey::Identity,
            PROJECT => RowKey::Project(self.rest()?.to_owned()),
            _ => return None,
        };
        self.left.is_empty().then_some(key)
    }

    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.left.split_first()?;
        self.left = rest;
        Some(*first)
    }

    fn rest(&mut self) -> Option<&'a str> {
        std::str::from_utf8(std::mem::take(&mut self.left)).ok()
    }

    fn number(&mut self) -> Option<u64> {
        let (number, rest) = self.left.split_first_chunk()?;
        self.left = rest;
        Some(u64::from_be_bytes(*number))
    }

    /// Reads a text that ends with [`END`].
    fn text(&mut self) -> Option<&'a str> {
        let end = self.left.iter().position(|byte| *byte == END)?;
        let (text, rest) = self.left.split_at(end);
        self.left = rest.get(1..)?;
        std::str::from_utf8(text).ok()
    }

    fn name(&mut self) -> Option<RepositoryName> {
        let name = self.text()?.as_bytes();
        if self.known.as_ref().is_none_or(|known| known.as_str().as_bytes() != name) {
            *self.known = Some(std::str::from_utf8(name).ok()?.parse().ok()?);
        }
        self.known.clone()
    }

    fn digest(&mut self) -> Option<Digest> {
        let code = self.byte()?;
        let algorithm =
            DigestAlgorithm::ALL.into_iter().find(|algorithm| *algorithm as u8 == code)?;
        let (value, rest) = self.left.split_at_checked(algorithm.size())?;
        self.left = rest;
        Digest::from_value(algorithm, value)
    }
}
