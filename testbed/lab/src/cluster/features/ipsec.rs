//! IPsec in routed mode, and an address for transport mode.

use std::net::Ipv4Addr;

/// The address for clients in transport mode.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// The keys of the `[[lac]]`.
pub const LAC: &str = "addresses = [\"10.10.0.0/16\"]\nipsec = \"routed\"";

pub fn sections() -> String {
    format!("[ipsec]\naddresses = [\"{ADDRESS}\"]\ninterfaces = [\"r1\"]\n\n")
}
