//! Decides which peers must use IPsec, and in which mode.

use std::net::IpAddr;

use holdfast_dataplane::ipsec::{IpsecRequirements, Mode};

use crate::sections::ipsec::networks;
use crate::{Config, LacConfig, LacIpsec, PeerIpsec};

impl Config {
    /// Returns the rules for which LACs must use IPsec. They match only addresses, because the packet threads
    /// do not have a LAC's host name.
    pub fn ipsec_rules(&self) -> IpsecRequirements {
        let with_mode = |lac: &LacConfig| {
            let mode = lac.ipsec.mode();
            networks(lac).into_iter().map(move |net| (net, mode))
        };
        let last = self.lacs.iter().rposition(|lac| lac.ipsec != LacIpsec::Off);
        let relevant = &self.lacs[..last.map_or(0, |last| last + 1)];
        let deciding = relevant.iter().filter(|lac| self.is_enforced_by_source(lac));
        IpsecRequirements {
            addresses: self.ipsec.addresses.clone(),
            peers: deciding.flat_map(with_mode).collect(),
        }
    }

    /// Returns the mode that [`Self::ipsec_rules`] require of a LAC that sends to `local`.
    pub fn ipsec_mode(&self, local: IpAddr, lac: IpAddr) -> Option<Mode> {
        self.ipsec_rules().mode(Some(local), lac.to_canonical())
    }

    /// Returns the IPsec mode of outbound tunnels. `name` identifies a `[[forward]]`, a `[[site]]`, or the
    /// pseudowires of a `[[lac]]`.
    pub fn ipsec_mode_of_peer(&self, name: &str) -> Option<Mode> {
        let lac = name.strip_prefix(holdfast_lns::rows::ethernet::PREFIX).and_then(|lac| self.lac_named(lac));
        let is_routed = lac.is_some_and(|lac| lac.ipsec == LacIpsec::Routed)
            || self.routed_peers().any(|routed| routed == name);
        is_routed.then_some(Mode::Routed)
    }

    /// Whether any section has `ipsec = "routed"`.
    pub fn uses_routed_ipsec(&self) -> bool {
        self.lacs.iter().any(|lac| lac.ipsec == LacIpsec::Routed) || self.routed_peers().next().is_some()
    }

    /// Whether any LAC must use transport mode.
    pub fn uses_transport_ipsec(&self) -> bool {
        !self.ipsec.addresses.is_empty() || self.lacs.iter().any(|lac| lac.ipsec == LacIpsec::Required)
    }

    fn routed_peers(&self) -> impl Iterator<Item = &str> {
        let forwards = self.forwards.iter().map(|forward| (&forward.name, forward.ipsec));
        let all = forwards.chain(self.sites.iter().map(|site| (&site.name, site.ipsec)));
        all.filter_map(|(name, ipsec)| (ipsec == PeerIpsec::Routed).then_some(name.as_str()))
    }

    /// Whether the profile's IPsec mode is enforced by the LAC's source address. If `[ipsec] addresses` is
    /// set, `"required"` is enforced by the destination address instead.
    pub(crate) fn is_enforced_by_source(&self, lac: &LacConfig) -> bool {
        lac.ipsec != LacIpsec::Required || self.ipsec.addresses.is_empty()
    }
}
