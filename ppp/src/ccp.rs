//! Option negotiation for CCP (RFC 1962), which is used only to negotiate MPPE (RFC 3078 §2).
//!
//! | The peer's request | Reply |
//! |---|---|
//! | Stateless MPPE with 128-bit keys, and nothing else | Ack |
//! | MPPE with other bits (40 or 56 bits, stateful, MPPC), or no option | Nak with the acceptable bits |
//! | A compression method | Reject |
//!
//! Both directions must be encrypted, so CCP fails if either direction cannot be agreed.

use crate::disconnect_cause::Cause;
use crate::iana::{ccp_option, mppe_bit};
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::ConfigOption;

/// The disconnect cause of a link that ends because MPPE failed. [`crate::mppe::Status`] has the details.
pub(crate) const MPPE_FAILURE_CAUSE: Cause = Cause::NoNcp(None);

/// Handles the CCP options. It has no state, because only one value is acceptable.
#[derive(Debug)]
pub(crate) struct MppeOptions;

impl OptionHandling for MppeOptions {
    fn request(&self) -> Vec<ConfigOption> {
        let bits = mppe_bit::STATELESS | mppe_bit::KEY_128;
        vec![ConfigOption::new(ccp_option::MPPE, bits.to_be_bytes())]
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        let mut rejected = options.to_vec();
        if let Some(first) = options.iter().position(|option| option.kind == ccp_option::MPPE) {
            rejected.remove(first);
        }
        Ok(match self.request() {
            _ if !rejected.is_empty() => ConfigureReply::Reject(rejected),
            acceptable if acceptable == options => ConfigureReply::Ack,
            acceptable => ConfigureReply::Nak(acceptable),
        })
    }

    /// Ignores the suggested options and repeats the request until there have been too many Naks. A peer that
    /// prefers another MPPE mode may still accept ours when it is requested again.
    fn apply_nak(&mut self, _: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        if exhausted { Err(MPPE_FAILURE_CAUSE) } else { Ok(()) }
    }

    fn apply_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        Err(MPPE_FAILURE_CAUSE)
    }

    fn nak_becomes_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        Err(MPPE_FAILURE_CAUSE)
    }

    fn disagreement(&self) -> Cause {
        MPPE_FAILURE_CAUSE
    }
}
