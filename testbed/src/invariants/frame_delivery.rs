//! Invariant: a frame is delivered only to the call that it was built for, never to another subscriber.

use super::Invariant;
use crate::sim::{ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct FrameDeliveryInvariant;

impl Invariant for FrameDeliveryInvariant {
    const NAME: &'static str = "subscriber";

    fn check(&mut self, _: &World, event: &ObservedEvent) -> Result<(), String> {
        match event {
            ObservedEvent::FrameAtLac { lac, serial, intended } if serial != intended => {
                Err(format!("LAC {lac} got a frame for call {intended} and delivers it to call {serial}"))
            }
            _ => Ok(()),
        }
    }
}
