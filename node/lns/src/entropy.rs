//! A seeded random number generator for code that must stay deterministic.

use holdfast_ppp::{Random, Seed};

/// Generates IDs, jitter and seeds. An observer of earlier outputs cannot predict the next one.
#[derive(Debug)]
pub struct SeededRng(Random);

impl SeededRng {
    /// The same seed gives the same numbers.
    pub fn new(seed: impl Into<Seed>) -> Self {
        Self(Random::new(seed))
    }

    /// The next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.0.block();
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }

    /// Sixteen random bits.
    pub fn next_u16(&mut self) -> u16 {
        (self.next_u64() >> 48) as u16
    }

    /// Sixteen random bytes, such as a challenge.
    pub fn next_block(&mut self) -> [u8; 16] {
        self.0.block()
    }

    /// Returns a seed for a separate generator.
    pub fn seed(&mut self) -> Seed {
        self.0.block().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_determined_by_the_seed() {
        let draw = |seed: u64| {
            let mut entropy = SeededRng::new(seed);
            let numbers = [entropy.next_u64(), entropy.next_u64()];
            (numbers, entropy.next_u16(), entropy.seed())
        };
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }
}
