//! SHA-256 for streams that are hashed together, or stored and resumed.

use std::{array, slice};

use crate::{Block, LANES, SimdInstructions, Words};

/// The hash state at the start of a stream.
const START: Words = [
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
];

/// The fewest streams for which hashing together is faster than one after another.
const TOGETHER_MIN: usize = 3;

/// The length of [`Sha256::state`] in bytes.
const STATE_BYTES: usize = 32 + 8 + 64;

/// The hash of a stream so far.
#[derive(Clone, Debug)]
pub struct Sha256 {
    kernel: SimdInstructions,
    words: Words,
    length: u64,
    /// The bytes since the last whole block.
    rest: Block,
}

impl Sha256 {
    /// Starts a stream.
    pub fn new(kernel: SimdInstructions) -> Self {
        Self { kernel, words: START, length: 0, rest: [0; 64] }
    }

    /// Restores a state. Returns `None` if it is invalid.
    pub fn resume(kernel: SimdInstructions, state: &[u8]) -> Option<Self> {
        let (words, more) = state.split_first_chunk::<32>()?;
        let (count, more) = more.split_first_chunk()?;
        let (rest_length, more) = more.split_first()?;
        let (rest, unused) = more.split_at_checked((*rest_length).into())?;
        let count = u64::from_le_bytes(*count);
        // A count this large is invalid: no content has so many blocks, and their bits could not be
        // counted.
        if count >> 48 != 0 || state.len() != STATE_BYTES || unused.iter().any(|byte| *byte != 0) {
            return None;
        }
        let mut stream = Self { length: count * 64 + rest.len() as u64, ..Self::new(kernel) };
        for (word, bytes) in stream.words.iter_mut().zip(words.as_chunks().0) {
            *word = u32::from_le_bytes(*bytes);
        }
        stream.rest[..rest.len()].copy_from_slice(rest);
        Some(stream)
    }

    /// Returns the state: the hash words and the number of whole blocks, little-endian, then the
    /// number of remaining bytes, and these bytes, padded with zeros. The library that hashes on
    /// other CPUs has the same format.
    pub fn state(&self) -> Vec<u8> {
        let mut state = Vec::with_capacity(STATE_BYTES);
        state.extend(self.words.iter().flat_map(|word| word.to_le_bytes()));
        state.extend((self.length / 64).to_le_bytes());
        let rest = &self.rest[..self.rest_length()];
        state.push(rest.len() as u8);
        state.extend(rest);
        state.resize(STATE_BYTES, 0);
        state
    }

    fn rest_length(&self) -> usize {
        (self.length % 64) as usize
    }

    /// Hashes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.admit(bytes);
        self.kernel.one(&mut self.words, blocks);
    }

    /// Counts bytes and keeps those after the last whole block. Returns the whole blocks, which the
    /// caller must hash.
    fn admit<'a>(&mut self, bytes: &'a [u8]) -> &'a [Block] {
        let (before, mut bytes) = (self.rest_length(), bytes);
        self.length += bytes.len() as u64;
        if before > 0 {
            let (filling, more) = bytes.split_at(bytes.len().min(64 - before));
            self.rest[before..before + filling.len()].copy_from_slice(filling);
            if before + filling.len() < 64 {
                return &[];
            }
            self.kernel.one(&mut self.words, &[self.rest]);
            bytes = more;
        }
        let (blocks, rest) = bytes.as_chunks();
        self.rest[..rest.len()].copy_from_slice(rest);
        blocks
    }

    /// Returns the hash of all bytes.
    pub fn finish(mut self) -> [u8; 32] {
        let (rest, bits) = (self.rest_length(), self.length * 8);
        let mut end = [[0; 64]; 2];
        end[0][..rest].copy_from_slice(&self.rest[..rest]);
        end[0][rest] = 0x80;
        let blocks = if rest < 56 { &mut end[..1] } else { &mut end[..] };
        if let Some(last) = blocks.last_mut() {
            last[56..].copy_from_slice(&bits.to_be_bytes());
        }
        self.kernel.one(&mut self.words, blocks);
        let mut hash = [0; 32];
        for (bytes, word) in hash.as_chunks_mut().0.iter_mut().zip(self.words) {
            *bytes = word.to_be_bytes();
        }
        hash
    }
}

/// The next bytes of a stream.
#[derive(Debug)]
pub struct StreamInput<'a, P> {
    stream: &'a mut Sha256,
    pieces: slice::Iter<'a, P>,
    /// The rest of the current piece, in whole blocks.
    blocks: &'a [Block],
}

impl<'a, P: AsRef<[u8]>> StreamInput<'a, P> {
    /// Adds `pieces` to `stream` once [`update_all`] runs.
    pub fn new(stream: &'a mut Sha256, pieces: &'a [P]) -> Self {
        Self { stream, pieces: pieces.iter(), blocks: &[] }
    }

    /// Returns whether there is another block to hash.
    fn has_blocks(&mut self) -> bool {
        while self.blocks.is_empty() {
            let Some(piece) = self.pieces.next() else { return false };
            self.blocks = self.stream.admit(piece.as_ref());
        }
        true
    }
}

/// Hashes the next bytes of several streams, eight at a time. When the shortest of the eight has no
/// more blocks, another stream takes its place.
pub fn update_all<P: AsRef<[u8]>>(mut all: Vec<StreamInput<'_, P>>) {
    loop {
        all.retain_mut(StreamInput::has_blocks);
        if all.len() < TOGETHER_MIN {
            break;
        }
        let count = all.len().min(LANES);
        let some = &mut all[..count];
        // Lanes without a stream repeat another one, and their results are ignored.
        let mut words = array::from_fn(|lane| some[lane % count].stream.words);
        let blocks = array::from_fn(|lane| some[lane % count].blocks);
        some[0].stream.kernel.many(&mut words, blocks);
        let done = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or_default();
        for (next, words) in some.iter_mut().zip(words) {
            next.stream.words = words;
            next.blocks = &next.blocks[done..];
        }
    }
    for mut next in all {
        while next.has_blocks() {
            next.stream.kernel.one(&mut next.stream.words, next.blocks);
            next.blocks = &[];
        }
    }
}
