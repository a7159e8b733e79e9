//! Packets that a host does not take, by the kernel's own routing rules: one direction of a link, or one protocol, fails while the
//! link stays up and its other end sees nothing.

use std::fmt;

use super::error::Result;
use crate::namespace::Namespace;

/// Ours come first; the one for the host's own addresses, which the kernel puts there, moves behind them.
const OURS: u8 = 1;
const OWN_ADDRESSES: u8 = 10;

/// What is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dropped {
    Everything,
    /// RFC 5881 §4.
    Bfd,
    Bgp,
}

impl Dropped {
    /// As `ip rule` selects it. Between a node and its routers only BGP has this port.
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

/// From here on the host drops this of what comes in by `device`.
pub fn build(namespace: &Namespace, device: &str, dropped: Dropped) -> Result<()> {
    open(namespace)?;
    namespace.ip(&format!("rule add pref {OWN_ADDRESSES} lookup local"))?;
    namespace.ip("rule del pref 0")?;
    for selector in dropped.selectors() {
        namespace.ip(&format!("rule add pref {OURS} iif {device} {selector} blackhole"))?;
    }
    Ok(())
}

/// It takes everything again.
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
