//! Drops incoming packets with `ip rule`, so that one direction or protocol fails while the link stays up.

use std::fmt;

use super::error::Result;
use crate::namespace::Namespace;

/// Rule priorities. The drop rules must come first, so the kernel's `local` rule is moved after them.
const DROP_RULE_PRIORITY: u8 = 1;
const LOCAL_RULE_PRIORITY: u8 = 10;

/// The traffic to drop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedTraffic {
    Everything,
    /// RFC 5881 §4.
    Bfd,
    Bgp,
}

impl BlockedTraffic {
    /// Returns the selectors for `ip rule`. Between a node and its routers, only BGP uses port 179.
    fn selectors(self) -> &'static [&'static str] {
        match self {
            Self::Everything => &[""],
            Self::Bfd => &["ipproto udp dport 3784"],
            Self::Bgp => &["ipproto tcp dport 179", "ipproto tcp sport 179"],
        }
    }
}

impl fmt::Display for BlockedTraffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Everything => "nothing",
            Self::Bfd => "no BFD",
            Self::Bgp => "no BGP",
        })
    }
}

/// Starts dropping this traffic when it arrives on `device`.
pub fn block(namespace: &Namespace, device: &str, dropped: BlockedTraffic) -> Result<()> {
    unblock(namespace)?;
    namespace.ip(&format!("rule add pref {LOCAL_RULE_PRIORITY} lookup local"))?;
    namespace.ip("rule del pref 0")?;
    for selector in dropped.selectors() {
        namespace.ip(&format!("rule add pref {DROP_RULE_PRIORITY} iif {device} {selector} blackhole"))?;
    }
    Ok(())
}

/// Removes all drop rules.
pub(crate) fn unblock(namespace: &Namespace) -> Result<()> {
    if !namespace.ip("rule show pref 0")?.contains("local") {
        namespace.ip("rule add pref 0 lookup local")?;
        namespace.ip(&format!("rule del pref {LOCAL_RULE_PRIORITY}"))?;
    }
    for _ in namespace.ip(&format!("rule show pref {DROP_RULE_PRIORITY}"))?.lines() {
        namespace.ip(&format!("rule del pref {DROP_RULE_PRIORITY}"))?;
    }
    Ok(())
}
