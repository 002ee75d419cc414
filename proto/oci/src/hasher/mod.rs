//! Hashes bytes while they arrive.

use aws_lc_rs::digest::{Context, SHA256, SHA384, SHA512};
use sha2::{
    Digest as _, Sha256, Sha384, Sha512,
    digest::common::hazmat::{SerializableState, SerializedState},
};
use zot_sha256::{self as sha256, SimdInstructions};

use self::blake3_stream::Blake3Stream;
use crate::{Digest, DigestAlgorithm};

mod blake3_stream;
#[cfg(test)]
mod tests;

/// How many streams are hashed together at a time. It takes about as long for fewer.
pub const STREAMS_TOGETHER: usize = sha256::LANES;

/// Computes a [`Digest`] from successive pieces.
///
/// Of the two libraries below, aws-lc is fast on every CPU but does not export its state, and sha2
/// exports it. On CPUs without instructions for SHA-256, `zot-sha256` hashes many streams
/// [together](DigestHasher::update_all), several times as fast as either.
#[derive(Clone)]
pub struct DigestHasher(HashState);

#[derive(Clone)]
enum HashState {
    Fast(DigestAlgorithm, Context),
    Lanes(sha256::Sha256),
    Sha256(Sha256),
    Sha384(Sha384),
    Sha512(Sha512),
    Blake3(Blake3Stream),
}

/// A stored hash state is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("stored {algorithm} state is not valid")]
pub struct InvalidHashState {
    algorithm: DigestAlgorithm,
}

impl DigestHasher {
    /// Creates the fastest hasher for a single stream.
    pub fn new(algorithm: DigestAlgorithm) -> Self {
        let library = match algorithm {
            DigestAlgorithm::Sha256 => &SHA256,
            DigestAlgorithm::Sha384 => &SHA384,
            DigestAlgorithm::Sha512 => &SHA512,
            DigestAlgorithm::Blake3 => return Self(HashState::Blake3(Blake3Stream::default())),
        };
        Self(HashState::Fast(algorithm, Context::new(library)))
    }

    /// Creates the fastest hasher for a stream that arrives together with many others.
    pub fn one_of_many(algorithm: DigestAlgorithm) -> Self {
        match SimdInstructions::if_it_pays() {
            Some(kernel) if algorithm == DigestAlgorithm::Sha256 => {
                Self(HashState::Lanes(sha256::Sha256::new(kernel)))
            }
            _ => Self::new(algorithm),
        }
    }

    /// Creates a resumable SHA-256 hasher that [works together](DigestHasher::goes_together) with
    /// others, even if that is slower on this CPU.
    pub fn in_lanes() -> Self {
        Self(HashState::Lanes(sha256::Sha256::new(SimdInstructions::new())))
    }

    /// Creates a hasher whose [`DigestHasher::state`] can be stored and
    /// [resumed](DigestHasher::resume), also by another process.
    pub fn resumable(algorithm: DigestAlgorithm) -> Self {
        Self(match algorithm {
            DigestAlgorithm::Sha256 => match SimdInstructions::if_it_pays() {
                Some(kernel) => HashState::Lanes(sha256::Sha256::new(kernel)),
                None => HashState::Sha256(Sha256::new()),
            },
            DigestAlgorithm::Sha384 => HashState::Sha384(Sha384::new()),
            DigestAlgorithm::Sha512 => HashState::Sha512(Sha512::new()),
            DigestAlgorithm::Blake3 => HashState::Blake3(Blake3Stream::default()),
        })
    }

    /// Creates a hasher from the state of a resumable one.
    pub fn resume(algorithm: DigestAlgorithm, state: &[u8]) -> Result<Self, InvalidHashState> {
        let invalid = || InvalidHashState { algorithm };
        Ok(Self(match algorithm {
            DigestAlgorithm::Sha256 => match SimdInstructions::if_it_pays() {
                Some(kernel) => {
                    HashState::Lanes(sha256::Sha256::resume(kernel, state).ok_or_else(invalid)?)
                }
                None => HashState::Sha256(restore(state, 32).ok_or_else(invalid)?),
            },
            DigestAlgorithm::Sha384 => HashState::Sha384(restore(state, 64).ok_or_else(invalid)?),
            DigestAlgorithm::Sha512 => HashState::Sha512(restore(state, 64).ok_or_else(invalid)?),
            DigestAlgorithm::Blake3 => {
                HashState::Blake3(Blake3Stream::resume(state).ok_or_else(invalid)?)
            }
        }))
    }

    /// Returns the algorithm.
    pub fn algorithm(&self) -> DigestAlgorithm {
        match self.0 {
            HashState::Fast(algorithm, _) => algorithm,
            HashState::Lanes(_) | HashState::Sha256(_) => DigestAlgorithm::Sha256,
            HashState::Sha384(_) => DigestAlgorithm::Sha384,
            HashState::Sha512(_) => DigestAlgorithm::Sha512,
            HashState::Blake3(_) => DigestAlgorithm::Blake3,
        }
    }

    /// Hashes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            HashState::Fast(_, context) => context.update(bytes),
            HashState::Lanes(hash) => hash.update(bytes),
            HashState::Sha256(hash) => hash.update(bytes),
            HashState::Sha384(hash) => hash.update(bytes),
            HashState::Sha512(hash) => hash.update(bytes),
            HashState::Blake3(hash) => hash.update(bytes),
        }
    }

    /// Returns whether this hasher is faster together with others than alone.
    pub fn goes_together(&self) -> bool {
        matches!(self.0, HashState::Lanes(_))
    }

    /// Hashes the next bytes of several streams. Those that can are hashed together.
    pub fn update_all<'a, P: AsRef<[u8]> + 'a>(
        streams: impl IntoIterator<Item = (&'a mut Self, &'a [P])>,
    ) {
        let mut together = Vec::new();
        for (hasher, pieces) in streams {
            match hasher {
                Self(HashState::Lanes(stream)) => {
                    together.push(sha256::StreamInput::new(stream, pieces))
                }
                alone => pieces.iter().for_each(|piece| alone.update(piece.as_ref())),
            }
        }
        sha256::update_all(together);
    }

    /// Returns the state so far, to be stored. For a hasher that is not resumable, the state only
    /// shows whether another hasher has seen the same bytes.
    pub fn state(&self) -> Vec<u8> {
        match &self.0 {
            HashState::Fast(_, context) => context.clone().finish().as_ref().to_vec(),
            HashState::Lanes(hash) => hash.state(),
            HashState::Sha256(hash) => hash.serialize().to_vec(),
            HashState::Sha384(hash) => hash.serialize().to_vec(),
            HashState::Sha512(hash) => hash.serialize().to_vec(),
            HashState::Blake3(hash) => hash.state(),
        }
    }

    /// Returns the digest of all bytes.
    pub fn finish(self) -> Digest {
        let algorithm = self.algorithm();
        let mut value = [0; 64];
        let size = algorithm.size();
        match self.0 {
            HashState::Fast(_, context) => value[..size].copy_from_slice(context.finish().as_ref()),
            HashState::Lanes(hash) => value[..size].copy_from_slice(&hash.finish()),
            HashState::Sha256(hash) => value[..size].copy_from_slice(&hash.finalize()),
            HashState::Sha384(hash) => value[..size].copy_from_slice(&hash.finalize()),
            HashState::Sha512(hash) => value[..size].copy_from_slice(&hash.finalize()),
            HashState::Blake3(hash) => value[..size].copy_from_slice(&hash.finish()),
        }
        Digest::padded(algorithm, value)
    }
}

/// Restores a state that starts with `words` bytes of chaining value.
///
/// A little-endian count of blocks follows, a quarter as long. Its two highest bytes are zero for
/// all content that can exist. A damaged count would overflow in the conversion to bits.
fn restore<H: SerializableState>(state: &[u8], words: usize) -> Option<H> {
    let count = state.get(words..words + words / 4)?;
    if !count.ends_with(&[0, 0]) {
        return None;
    }
    let state = SerializedState::<H>::try_from(state).ok()?;
    H::deserialize(&state).ok()
}

impl Digest {
    /// Returns the digest of `bytes`.
    pub fn of(algorithm: DigestAlgorithm, bytes: &[u8]) -> Self {
        let mut hasher = DigestHasher::new(algorithm);
        hasher.update(bytes);
        hasher.finish()
    }

    /// Returns the SHA-256 digest of `bytes`.
    pub fn sha256(bytes: &[u8]) -> Self {
        Self::of(DigestAlgorithm::Sha256, bytes)
    }
}
