//! Invariant: a frame is delivered only to the call that it was built for, never to another subscriber.

use super::Invariant;
use crate::sim::{Fact, World};

#[derive(Debug, Default)]
pub(super) struct FrameDelivery;

impl Invariant for FrameDelivery {
    const NAME: &'static str = "subscriber";

    fn check(&mut self, _: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::FrameAtLac {
                lac,
                serial,
                meant_for,
            } if serial != meant_for => Err(format!(
                "LAC {lac} got a frame for call {meant_for} and delivers it to call {serial}"
            )),
            _ => Ok(()),
        }
    }
}
