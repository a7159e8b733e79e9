//! Fuzzes without coverage feedback, by mutating the seeds at random. It needs no separate build, and the
//! same RNG seed reproduces a run.

use std::panic::catch_unwind;
use std::time::Instant;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::FuzzBudget;
use super::targets::Target;

/// Maximum mutations per input. Few mutations keep an input mostly valid, and many reach unusual states.
const MUTATIONS_MAX: u32 = 8;
/// The longest piece that one mutation inserts or removes, in bytes.
const PIECE_MAX: usize = 64;
/// Values at which lengths and counters tend to go wrong.
const EDGES: [u8; 8] = [0, 1, 2, 4, 0x7f, 0x80, 0xfe, 0xff];

/// Runs the seeds and then mutations of them. Returns the number of runs, or the input that made the target panic.
pub(crate) fn fuzz(
    target: Target,
    seeds: &[Vec<u8>],
    random_seed: u64,
    extent: FuzzBudget,
) -> Result<u64, Vec<u8>> {
    let (mut random, start) = (StdRng::seed_from_u64(random_seed), Instant::now());
    let mutated = std::iter::repeat_with(|| mutated(seeds, target.longest, &mut random));
    let mut runs = 0;
    for input in seeds.iter().cloned().chain(mutated) {
        if catch_unwind(|| (target.run)(&input)).is_err() {
            return Err(input);
        }
        runs += 1;
        match extent {
            FuzzBudget::Seconds(seconds) if start.elapsed().as_secs() >= seconds.into() => break,
            FuzzBudget::Runs(wanted) if runs >= wanted => break,
            _ => {}
        }
    }
    Ok(runs)
}

fn mutated(seeds: &[Vec<u8>], longest: usize, random: &mut StdRng) -> Vec<u8> {
    let mut input = seeds.choose(random).expect("there are seeds").clone();
    for _ in 0..random.random_range(1..=MUTATIONS_MAX) {
        let other = seeds.choose(random).expect("there are seeds");
        mutate(&mut input, other, random);
    }
    input.truncate(longest);
    input
}

fn mutate(input: &mut Vec<u8>, other: &[u8], random: &mut StdRng) {
    let mut piece = |length: usize| {
        let start = random.random_range(0..=length);
        start..length.min(start + random.random_range(1..=PIECE_MAX))
    };
    let (own, foreign) = (piece(input.len()), &other[piece(other.len())]);
    // Most mutations keep the length, because a wrong length field ends the decoding early.
    match (random.random_range(0..12), input.get_mut(own.start)) {
        (0..2, Some(byte)) => *byte ^= 1 << random.random_range(0..8),
        (2..4, Some(byte)) => *byte = random.random(),
        (4..6, Some(byte)) => *byte = EDGES[random.random_range(0..EDGES.len())],
        (6..8, Some(byte)) => *byte = byte.wrapping_add_signed(random.random_range(-4..=4)),
        (8, _) => drop(input.drain(own)),
        (9, _) => drop(input.splice(own, foreign.iter().copied())),
        (10, _) => input.extend_from_slice(other),
        _ => drop(input.splice(own.start..own.start, foreign.iter().copied())),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn planted_bug_is_found_reproducibly() {
        let target = Target {
            name: "planted",
            longest: 16,
            run: |input| assert!(input.len() <= 16 && !matches!(input, [b'a', 0xff, _, 0, ..])),
        };
        let find = || fuzz(target, &[b"abcdef".to_vec()], 7, FuzzBudget::Runs(1_000_000));
        let input = find().expect_err("the fault is two mutations away");
        assert_matches!(input[..], [b'a', 0xff, _, 0, ..]);
        assert_eq!(find(), Err(input));
    }
}
