//! A seeded random number generator for magic numbers, packet identifiers and challenges.
//!
//! It uses ChaCha12, so an observer of some outputs (magic numbers and identifiers are sent in cleartext)
//! cannot derive the seed or other outputs (challenges). The seed must come, directly or indirectly, from the
//! system's generator. Each block is computed on demand, so that a link stores only the seed and a counter.

use std::fmt;

use chacha20::ChaCha12Rng;
use chacha20::rand_core::{Rng, SeedableRng};

/// The 128-bit seed of a [`Random`]. Tests and simulations can create one from an integer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Seed([u8; 16]);

/// Hides the seed, which would reveal all future challenges.
impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seed(..)")
    }
}

impl From<[u8; 16]> for Seed {
    fn from(octets: [u8; 16]) -> Self {
        Self(octets)
    }
}

impl From<u64> for Seed {
    fn from(number: u64) -> Self {
        Self(u128::from(number).to_be_bytes())
    }
}

/// Allows an untyped integer literal as a seed.
impl From<i32> for Seed {
    fn from(number: i32) -> Self {
        Self(i128::from(number).to_be_bytes())
    }
}

/// A seeded random number generator. It is not `Clone`, because a copy would repeat the sequence.
#[derive(Debug)]
pub struct Random {
    seed: Seed,
    drawn: u32,
}

impl Random {
    /// The same seed gives the same sequence.
    pub fn new(seed: impl Into<Seed>) -> Self {
        Self { seed: seed.into(), drawn: 0 }
    }

    /// The next block of 16 octets.
    pub fn block(&mut self) -> [u8; 16] {
        let (mut key, mut block) = ([0; 32], [0; 16]);
        key[..16].copy_from_slice(&self.seed.0);
        key[16..].copy_from_slice(&self.seed.0);
        let mut generator = ChaCha12Rng::from_seed(key);
        generator.set_stream(self.drawn.into());
        generator.fill_bytes(&mut block);
        self.drawn = self.drawn.wrapping_add(1);
        if self.drawn == 0 {
            // The counter has wrapped around. Switch to a new seed, so that the sequence does not repeat.
            generator.fill_bytes(&mut self.seed.0);
        }
        block
    }

    pub(crate) fn octet(&mut self) -> u8 {
        self.block()[0]
    }

    pub(crate) fn word(&mut self) -> u32 {
        let [a, b, c, d, ..] = self.block();
        u32::from_be_bytes([a, b, c, d])
    }

    /// A magic number: never zero, which would mean "none" (RFC 1661 §6.4).
    pub(crate) fn magic(&mut self) -> u32 {
        self.word().max(1)
    }

    /// Derives an independent generator for a part of the link.
    pub(crate) fn fork(&mut self) -> Self {
        Self::new(self.block())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_the_same_random_sequence() {
        let (mut one, mut two) = (Random::new(7), Random::new(7_u64));
        let blocks = [one.block(), one.block()];
        assert_eq!(blocks, [two.block(), two.block()]);
        assert_ne!(blocks[0], blocks[1]);
        assert_ne!(Random::new(8).block(), blocks[0]);
        assert_ne!(one.fork().block(), one.block());
    }

    #[test]
    fn every_seed_byte_affects_the_output_and_debug_hides_the_seed() {
        let zero = Random::new([0; 16]).block();
        for at in 0..16 {
            let mut seed = [0; 16];
            seed[at] = 1;
            assert_ne!(Random::new(seed).block(), zero, "octet {at}");
        }
        let shown = format!("{:?}", Random::new([77; 16]));
        assert!(!shown.contains("77"), "{shown}");
    }
}
