//! Drops incoming packets with `ip rule`, so that one direction or protocol fails while the link stays up.

use std::fmt;

use super::error::Result;
use crate::namespace::Namespace;

/// Rule priorities. The drop rules must come first, so the kernel's `local` rule is moved after them.
const OURS: u8 = 1;
const OWN_ADDRESSES: u8 = 10;

/// The traffic to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dropped {
    Everything,
    /// RFC 5881 §4.
    Bfd,
    Bgp,
}

impl Dropped {
    /// Returns the selectors for `ip rule`. Between a node and its routers, only BGP uses port 179.
    fn selectors(self) -> &'static [&'static str] {
        match self {
            Self::Everything => &[""],
            Self::Bfd => &["ipproto udp dport 3784"],
            Self::Bgp => &["ipproto tcp dport 179", "ipproto tcp sport 179"],
        }
    }
}

impl fmt::Display for Dropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Everything => "nothing",
            Self::Bfd => "no BFD",
            Self::Bgp => "no BGP",
        })
    }
}

/// Starts dropping this traffic when it arrives on `device`.
pub fn build(namespace: &Namespace, device: &str, dropped: Dropped) -> Result<()> {
    open(namespace)?;
    namespace.ip(&format!("rule add pref {OWN_ADDRESSES} lookup local"))?;
    namespace.ip("rule del pref 0")?;
    for selector in dropped.selectors() {
        namespace.ip(&format!("rule add pref {OURS} iif {device} {selector} blackhole"))?;
    }
    Ok(())
}

/// Removes all drop rules.
pub fn open(namespace: &Namespace) -> Result<()> {
    if !namespace.ip("rule show pref 0")?.contains("local") {
        namespace.ip("rule add pref 0 lookup local")?;
        namespace.ip(&format!("rule del pref {OWN_ADDRESSES}"))?;
    }
    for _ in namespace.ip(&format!("rule show pref {OURS}"))?.lines() {
        namespace.ip(&format!("rule del pref {OURS}"))?;
    }
    Ok(())
}
