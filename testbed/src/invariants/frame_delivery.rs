//! Invariant: a frame is delivered only to the call that it was built for, never to another subscriber.

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct FrameDeliveryInvariant;

impl Invariant for FrameDeliveryInvariant {
    const NAME: &'static str = "subscriber";

    fn check(&mut self, _: &World, fact: &ObservedEvent) -> Result<(), String> {
        match fact {
            ObservedEvent::FrameAtLac {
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
