//! The words that SHA-256 works on.

use std::{
    num::Wrapping,
    ops::{Add, BitAnd, BitXor, Not},
};

use fearless_simd::{Simd, u32x8};

/// A word of one stream, or the words of eight streams.
pub(crate) trait Sha256Word:
    Copy + Add<Output = Self> + BitAnd<Output = Self> + BitXor<Output = Self> + Not<Output = Self>
{
    /// Rotates the word to the right.
    fn rotate(self, by: u32) -> Self;
}

impl Sha256Word for Wrapping<u32> {
    #[inline(always)]
    fn rotate(self, by: u32) -> Self {
        Self(self.0.rotate_right(by))
    }
}

impl<S: Simd> Sha256Word for u32x8<S> {
    #[inline(always)]
    fn rotate(self, by: u32) -> Self {
        (self >> by) | (self << (32 - by))
    }
}
