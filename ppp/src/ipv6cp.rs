//! IPV6CP negotiation of interface identifiers (RFC 5072 §4.1).
//!
//! | The peer's identifier | Reply |
//! |---|---|
//! | Nonzero and different from the local one | Ack, or a Nak if the peer must use another, fixed identifier |
//! | Zero, and the local one is nonzero | Nak with a suggested identifier |
//! | Nonzero and equal to the local one | Nak with a different identifier |
//! | Zero, and the local one is zero too | Reject |
//!
//! The identifier only forms the link-local address. Global addresses come from Router Advertisements and
//! DHCPv6, which this crate treats as user data.

use sha1::{Digest, Sha1};

use crate::disconnect_cause::{Cause, Direction};
use crate::iana::ipv6cp_option::INTERFACE_IDENTIFIER;
use crate::ncp::Ncp;
use crate::negotiator::{ConfigureReply, OptionHandling};
use crate::packet::ConfigOption;

/// An IPv6 interface identifier. All zeros means no identifier.
pub type InterfaceId = [u8; 8];

const ZERO_ID: InterfaceId = [0; 8];

/// Maximum number of Naks that prompt the peer to add a missing Interface-Identifier option.
const MAX_MISSING_IDENTIFIER_NAKS: u32 = 2;

/// Maximum number of Rejects for a peer that insists on an unacceptable identifier, before IPV6CP fails.
const MAX_IDENTIFIER_REJECTS: u32 = 1;

/// The universal/local bit, which is clear in a locally generated identifier (RFC 5072 §4.1).
const UNIVERSAL: u8 = 0x02;

/// The interface identifiers that IPV6CP negotiates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6cpConfig {
    /// The local identifier. The peer may change it with a Nak.
    pub local: InterfaceId,
    /// The identifier for the peer. It is suggested if the peer has none, and required if `fixed` is set.
    pub peer: InterfaceId,
    /// Whether the peer must use `peer`. Otherwise the peer's own choice is accepted.
    pub fixed: bool,
}

/// The IPV6CP negotiation state of one link.
#[derive(Debug)]
pub(crate) struct Ipv6cpOptions {
    config: Ipv6cpConfig,
    /// Whether requests include the local identifier. Cleared when the peer rejects the option.
    announce: bool,
    hints: u32,
    rejects: u32,
}

impl Ipv6cpOptions {
    pub(crate) fn new(config: Ipv6cpConfig) -> Self {
        let mut options = Self { config, announce: true, hints: 0, rejects: 0 };
        if options.config.fixed && options.config.local == options.config.peer {
            options.config.local = derive_different_id(options.config.peer);
        }
        options
    }

    pub(crate) fn config(&self) -> Ipv6cpConfig {
        self.config
    }

    /// Returns the identifier to suggest to the peer, which is nonzero and differs from the local one.
    fn suggested_identifier(&self) -> ConfigOption {
        let mut id = self.config.peer;
        if id == ZERO_ID || id == self.config.local {
            id = derive_different_id(self.config.local);
        }
        ConfigOption::new(INTERFACE_IDENTIFIER, id)
    }

    /// Returns the Nak or Reject for an unacceptable peer identifier. Otherwise stores the identifier and
    /// returns `None`.
    fn check_peer_identifier(&mut self, option: &ConfigOption) -> Option<ConfigureReply> {
        let nak = || Some(ConfigureReply::Nak(vec![self.suggested_identifier()]));
        let Some(id) = option.array::<8>() else {
            return nak();
        };
        if id == ZERO_ID && self.config.local == ZERO_ID {
            return Some(ConfigureReply::Reject(vec![option.clone()]));
        }
        if id == ZERO_ID || id == self.config.local || (self.config.fixed && id != self.config.peer) {
            return nak();
        }
        self.config.peer = id;
        None
    }
}

/// Derives a different, nonzero identifier from `id`, with the universal bit clear.
fn derive_different_id(id: InterfaceId) -> InterfaceId {
    let [a, b, c, d, e, f, g, h, ..] = <[u8; 20]>::from(Sha1::digest(id));
    [a & !UNIVERSAL, b, c, d, e, f, g, (h & !1) | (!id[7] & 1)]
}

impl OptionHandling for Ipv6cpOptions {
    fn request(&self) -> Vec<ConfigOption> {
        let option = ConfigOption::new(INTERFACE_IDENTIFIER, self.config.local);
        if self.announce { vec![option] } else { Vec::new() }
    }

    fn evaluate_request(&mut self, options: &[ConfigOption]) -> Result<ConfigureReply, Cause> {
        let first = options.iter().position(|option| option.kind == INTERFACE_IDENTIFIER);
        // Reject all other options: compression was removed from the RFC, and an interface has only one
        // identifier.
        let rejected: Vec<_> =
            (0..options.len()).filter(|at| Some(*at) != first).map(|at| options[at].clone()).collect();
        if !rejected.is_empty() {
            return Ok(ConfigureReply::Reject(rejected));
        }
        match first {
            Some(at) => Ok(self.check_peer_identifier(&options[at]).unwrap_or(ConfigureReply::Ack)),
            None if self.hints == MAX_MISSING_IDENTIFIER_NAKS => Err(self.disagreement()),
            None => {
                self.hints += 1;
                Ok(ConfigureReply::Nak(vec![self.suggested_identifier()]))
            }
        }
    }

    /// A Nak means that the identifiers collide. Adopts the suggested identifier, or derives a new one if
    /// that also collides, as can happen when both sides send a Nak at the same time.
    fn apply_nak(&mut self, options: &[ConfigOption], exhausted: bool) -> Result<(), Cause> {
        if exhausted {
            return Err(Cause::NoAgreement(Ncp::Ipv6cp, Direction::Peer));
        }
        let wanted =
            options.iter().find(|option| option.kind == INTERFACE_IDENTIFIER).and_then(ConfigOption::array);
        self.config.local = match wanted {
            Some(id) if id != ZERO_ID && id != self.config.peer => id,
            Some(_) | None => derive_different_id(self.config.local),
        };
        if self.config.local == self.config.peer {
            self.config.local = derive_different_id(self.config.local);
        }
        Ok(())
    }

    /// The peer rejected the local identifier, which is the only option sent. Later requests omit it.
    fn apply_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        self.announce = false;
        Ok(())
    }

    fn asks_for_address(&mut self, requested: &[ConfigOption]) -> bool {
        requested.contains(&ConfigOption::new(INTERFACE_IDENTIFIER, ZERO_ID))
    }

    fn nak_becomes_reject(&mut self, _: &[ConfigOption]) -> Result<(), Cause> {
        if self.rejects == MAX_IDENTIFIER_REJECTS {
            return Err(Cause::AddressRefused(Ncp::Ipv6cp));
        }
        self.rejects += 1;
        Ok(())
    }

    fn disagreement(&self) -> Cause {
        Cause::NoAgreement(Ncp::Ipv6cp, Direction::Local)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn derived_interface_id_is_distinct_nonzero_and_has_the_u_bit_clear(id in any::<[u8; 8]>()) {
            let other = derive_different_id(id);
            prop_assert!(other != id && other != ZERO_ID && other[0] & UNIVERSAL == 0);
        }
    }

    #[test]
    fn local_identifier_changes_if_it_equals_the_fixed_peer_identifier() {
        let id = [0, 0, 0, 0, 0, 0, 0, 1];
        let config = Ipv6cpConfig { local: id, peer: id, fixed: true };
        let options = Ipv6cpOptions::new(config);
        assert_eq!(options.suggested_identifier(), ConfigOption::new(INTERFACE_IDENTIFIER, id));
        assert_ne!(options.config().local, id);
    }
}
