//! The inner loop of SHA-256 (FIPS 180-4) for eight blocks at a time, one in each lane of the SIMD
//! registers.
//!
//! The [schedules](MessageSchedules) of eight blocks are computed together, from one stream or
//! several. The rounds of eight streams run together too. The rounds of a single stream run one
//! after another, in ordinary registers.

use std::{array, mem, num::Wrapping};

use fearless_simd::{Level, Simd, dispatch, prelude::*, u32x8};

use crate::{Block, LANES, Words, schedules::MessageSchedules, word::Sha256Word};

/// The SIMD instructions to use.
#[derive(Clone, Copy, Debug)]
pub struct SimdInstructions(Level);

impl Default for SimdInstructions {
    fn default() -> Self {
        Self::new()
    }
}

impl SimdInstructions {
    /// Uses the instructions of this CPU.
    pub fn new() -> Self {
        Self(Level::new())
    }

    /// Uses the instructions of this CPU if that is faster than the library: with AVX2, and without
    /// the SHA extensions.
    pub fn if_it_pays() -> Option<Self> {
        #[cfg(target_arch = "x86_64")]
        if !std::arch::is_x86_feature_detected!("sha") && Level::new().as_avx2().is_some() {
            return Some(Self::new());
        }
        None
    }

    /// Hashes the next blocks of one stream.
    pub(crate) fn one(self, words: &mut Words, blocks: &[Block]) {
        dispatch!(self.0, simd => one(simd, words, blocks));
    }

    /// Hashes the next blocks of eight streams: as many of each as the shortest stream has.
    pub(crate) fn many(self, words: &mut [Words; LANES], blocks: [&[Block]; LANES]) {
        dispatch!(self.0, simd => many(simd, words, blocks));
    }
}

/// The rounds depend on each other and leave the CPU partly idle. It computes the schedules of the
/// next eight blocks in between.
#[inline(always)]
fn one<S: Simd>(simd: S, words: &mut Words, blocks: &[Block]) {
    if blocks.is_empty() {
        return;
    }
    let eight_from = |number| array::from_fn(|lane| blocks.get(number + lane).unwrap_or(&[0; 64]));
    let (mut now, mut next) =
        (&mut MessageSchedules::nothing(simd), &mut MessageSchedules::nothing(simd));
    now.make_all(simd, eight_from(0));
    let mut state = words.map(Wrapping);
    for number in 0..blocks.len() {
        let lane = number % LANES;
        if lane == 0 {
            if number > 0 {
                mem::swap(&mut now, &mut next);
            }
            next.begin(simd, eight_from(number + LANES));
        }
        let (before, schedule) = (state, |round| Wrapping(now[round][lane]));
        // The next eight blocks need 48 schedule rounds: six beside each block. They are written
        // out because a loop is slower.
        let making = 16 + lane * 6;
        eight_rounds(&mut state, 0, schedule);
        next.make(making);
        eight_rounds(&mut state, 8, schedule);
        next.make(making + 1);
        eight_rounds(&mut state, 16, schedule);
        next.make(making + 2);
        eight_rounds(&mut state, 24, schedule);
        eight_rounds(&mut state, 32, schedule);
        next.make(making + 3);
        eight_rounds(&mut state, 40, schedule);
        next.make(making + 4);
        eight_rounds(&mut state, 48, schedule);
        next.make(making + 5);
        eight_rounds(&mut state, 56, schedule);
        add(&mut state, before);
    }
    *words = state.map(|word| word.0);
}

#[inline(always)]
fn many<S: Simd>(simd: S, words: &mut [Words; LANES], blocks: [&[Block]; LANES]) {
    let mut state: [u32x8<S>; 8] =
        array::from_fn(|word| words.map(|words| words[word]).simd_into(simd));
    let shortest = blocks.iter().map(|blocks| blocks.len()).min().unwrap_or_default();
    let mut schedules = MessageSchedules::nothing(simd);
    for number in 0..shortest {
        schedules.make_all(simd, blocks.map(|blocks| &blocks[number]));
        rounds(&mut state, |round| schedules[round]);
    }
    *words = array::from_fn(|lane| state.map(|word| word[lane]));
}

/// Runs the 64 rounds of a block.
#[inline(always)]
fn rounds<W: Sha256Word>(state: &mut [W; 8], schedule: impl Fn(usize) -> W) {
    let before = *state;
    for at in (0..64).step_by(8) {
        eight_rounds(state, at, &schedule);
    }
    add(state, before);
}

/// Runs eight rounds. Instead of moving the eight words by one place in each round, each call gets
/// them in the next order.
#[inline(always)]
fn eight_rounds<W: Sha256Word>(
    [a, b, c, d, e, f, g, h]: &mut [W; 8],
    at: usize,
    schedule: impl Fn(usize) -> W,
) {
    round([*a, *b, *c], d, [*e, *f, *g], h, schedule(at));
    round([*h, *a, *b], c, [*d, *e, *f], g, schedule(at + 1));
    round([*g, *h, *a], b, [*c, *d, *e], f, schedule(at + 2));
    round([*f, *g, *h], a, [*b, *c, *d], e, schedule(at + 3));
    round([*e, *f, *g], h, [*a, *b, *c], d, schedule(at + 4));
    round([*d, *e, *f], g, [*h, *a, *b], c, schedule(at + 5));
    round([*c, *d, *e], f, [*g, *h, *a], b, schedule(at + 6));
    round([*b, *c, *d], e, [*f, *g, *h], a, schedule(at + 7));
}

/// Adds the state before the block, which ends the block.
#[inline(always)]
fn add<W: Sha256Word>(state: &mut [W; 8], before: [W; 8]) {
    for (word, before) in state.iter_mut().zip(before) {
        *word = *word + before;
    }
}

#[inline(always)]
fn round<W: Sha256Word>([a, b, c]: [W; 3], d: &mut W, [e, f, g]: [W; 3], h: &mut W, schedule: W) {
    let majority = ((a ^ b) & (b ^ c)) ^ b;
    let change = *h + schedule + (e & f) + (!e & g) + (e.rotate(6) ^ e.rotate(11) ^ e.rotate(25));
    *d = *d + change;
    *h = change + majority + (a.rotate(2) ^ a.rotate(13) ^ a.rotate(22));
}
