//! Invariant: no MPPE key encrypts two packets, and the key jump at a change of owner is small enough for the
//! subscriber to follow.

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_dataplane::mppe::KeyChain;

use super::Invariant;
use crate::sim::{ObservedEvent, World};

/// Linux's MPPE treats a packet whose number jumps further than this as a late one.
const JUMP_MAX: u64 = 2_048;

/// The used ranges of packet numbers, by start key.
#[derive(Debug, Default)]
pub(super) struct MppeKeyUseInvariant(BTreeMap<Vec<u8>, Vec<Range<u64>>>);

impl Invariant for MppeKeyUseInvariant {
    const NAME: &'static str = "keys";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::KeysUsed { from, until } => self.add(from, *until),
            _ => Ok(()),
        }
    }
}

impl MppeKeyUseInvariant {
    fn add(&mut self, from: &KeyChain, until: u64) -> Result<(), String> {
        let (used, new) = (self.0.entry(from.to_bytes()[..16].to_vec()).or_default(), from.next()..until);
        if let Some(old) = used.iter().find(|old| old.start < new.end && new.start < old.end) {
            return Err(format!("the keys {new:?} are used again after {old:?}"));
        }
        let last = used.iter().map(|old| old.end).max().unwrap_or(0);
        if new.start >= last + JUMP_MAX {
            return Err(format!("the keys jump from {last} to {}", new.start));
        }
        match used.iter_mut().find(|old| old.end == new.start) {
            Some(old) => old.end = new.end,
            None => used.push(new),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reusing_a_key_or_skipping_too_many_keys_is_a_violation() {
        let mut keys = MppeKeyUseInvariant::default();
        let mut add = |start, from, until| {
            let mut chain = KeyChain::new(&[start; 16]);
            chain.advance_to(from);
            keys.add(&chain, until).is_ok()
        };
        assert!(add(1, 0, 40) && add(1, 600, 640) && add(1, 40, 80) && add(2, 0, 40));
        assert!(!add(1, 79, 90) && !add(1, 640 + JUMP_MAX, 3_000));
    }
}
