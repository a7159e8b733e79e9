//! Node configuration for IPsec: the LACs use routed mode, and clients in transport mode get a separate
//! address.

use std::net::Ipv4Addr;

/// The address for clients in transport mode.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// The settings of the nodes' `[[lac]]` section.
pub const LAC: &str = "addresses = [\"10.10.0.0/16\"]\nipsec = \"routed\"";

pub fn sections() -> String {
    format!("[ipsec]\naddresses = [\"{ADDRESS}\"]\ninterfaces = [\"r1\"]\n\n")
}
