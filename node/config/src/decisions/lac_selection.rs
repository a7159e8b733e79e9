//! Selects the `[[lac]]` profile for a LAC's host name and address.

use std::net::IpAddr;

use crate::{Config, LacConfig};

impl LacConfig {
    /// Whether the profile matches a LAC with this host name and address.
    pub fn matches(&self, host_name: &[u8], address: IpAddr) -> bool {
        self.matches_address(address) && self.host_name.matches(host_name)
    }

    /// Whether the profile's `addresses` match this source address.
    pub fn matches_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.addresses.is_empty() || self.addresses.iter().any(|net| net.contains(&address))
    }

    /// Like [`Self::matches_address`], but an empty list or a prefix that matches everybody does not count.
    pub fn lists_address(&self, address: IpAddr) -> bool {
        self.addresses.iter().any(|net| net.prefix_len() > 0 && net.contains(&address.to_canonical()))
    }
}

impl Config {
    /// Whether an allowed LAC profile matches this source address.
    pub fn may_be_lac(&self, address: IpAddr) -> bool {
        self.lacs.iter().any(|lac| lac.allowed && lac.matches_address(address))
    }

    /// Returns the profile of an open tunnel: the one that has admitted it, or the one that matches its LAC if that
    /// name is gone.
    pub fn lac_of_tunnel(&self, admitted_by: &str, host_name: &[u8], address: IpAddr) -> Option<&LacConfig> {
        self.lac_named(admitted_by).or_else(|| self.lac(host_name, address))
    }

    /// Returns the first profile, in file order, that matches a LAC's host name and source address. A LAC
    /// without a profile is refused.
    pub fn lac(&self, host_name: &[u8], address: IpAddr) -> Option<&LacConfig> {
        self.lacs.iter().find(|lac| lac.matches(host_name, address))
    }
}
