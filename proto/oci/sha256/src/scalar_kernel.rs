//! The kernel of builds without the feature `simd`. It hashes one stream after another, so the
//! registry never chooses it; only tests do.

use sha2::block_api::compress256;

use crate::{Block, LANES, Words};

/// The SIMD instructions to use: none.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimdInstructions(());

impl SimdInstructions {
    /// Uses ordinary registers.
    pub fn new() -> Self {
        Self(())
    }

    /// Returns `None`, because this kernel is never faster than the library.
    pub fn if_it_pays() -> Option<Self> {
        None
    }

    /// Hashes the next blocks of one stream.
    pub(crate) fn one(self, words: &mut Words, blocks: &[Block]) {
        compress256(words, blocks);
    }

    /// Hashes the next blocks of eight streams: as many of each as the shortest stream has.
    pub(crate) fn many(self, words: &mut [Words; LANES], blocks: [&[Block]; LANES]) {
        let shortest = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or_default();
        for (words, blocks) in words.iter_mut().zip(blocks) {
            compress256(words, &blocks[..shortest]);
        }
    }
}
