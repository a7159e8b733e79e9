//! Predicts which XDP operations reset a NIC's link. Most drivers take the link down for seconds when a
//! program is attached or detached, so the node decides when that may happen, and then waits for the link to
//! return.

use std::collections::BTreeSet;

use super::{FastPathConfig, XdpAttachment, bypass_checks, driver_features, ethtool, nic_selection};
use crate::netlink::{Link, Netlink};

/// Drivers that keep the link up. Any other driver is assumed to reset it.
const NEVER_RESET: [&str; 3] = ["tun", "veth", "virtio_net"];
/// Drivers that reset the link even when one program replaces another.
const RESET_ON_REPLACE: [&str; 1] = ["bnxt_en"];

/// Whether the periodic NIC check may attach the XDP program to a NIC whose driver resets the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkResetPolicy {
    Allowed,
    Forbidden,
}

/// The interfaces whose link was up before a reset, including bonds, their members and VLANs.
#[derive(Debug)]
pub struct LinksBeforeReset {
    before: BTreeSet<u32>,
    /// The NICs that were reset.
    pub reset: Vec<String>,
}

impl LinksBeforeReset {
    pub(super) fn capture() -> Self {
        let up = links().into_iter().filter(|link| link.has_carrier);
        Self { before: up.map(|link| link.index).collect(), reset: Vec::new() }
    }

    pub(super) fn after_reset_of(self, reset: Vec<String>) -> Self {
        Self { reset, ..self }
    }

    /// The names of the interfaces whose carrier has not returned yet. Blocks.
    pub fn missing(&self) -> Vec<String> {
        let is_missing = |link: &Link| !link.has_carrier && self.before.contains(&link.index);
        links().into_iter().filter(is_missing).map(|link| link.name).collect()
    }
}

/// Whether attaching or detaching a program resets a NIC, or a member of a bond.
pub(crate) fn on_attach(nic: &Link, links: &[Link]) -> bool {
    drivers(nic, links).any(|driver| !NEVER_RESET.contains(&driver.as_str()))
}

/// Returns whether replacing the XDP program resets the link.
pub(crate) fn on_replace(nic: &Link, links: &[Link]) -> bool {
    drivers(nic, links).any(|driver| RESET_ON_REPLACE.contains(&driver.as_str()))
}

/// Returns whether closing one of these BPF links would reset a NIC's link.
pub(crate) fn on_detach(config: FastPathConfig<'_>, hooks: &[XdpAttachment]) -> bool {
    let links = if hooks.is_empty() { Vec::new() } else { links() };
    attached_nics(hooks, &links).any(|nic| config.simulates_resets || on_attach(nic, &links))
}

/// Returns whether a starting process may have to reset a link. The check needs no loaded program, so it does
/// not delay other starts.
///
/// A process that inherits BPF links and selects its NICs automatically attaches nothing at the start.
pub(crate) fn are_due_at_start(config: FastPathConfig<'_>, inherited: &[XdpAttachment]) -> bool {
    let links = links();
    let is_candidate = |nic: &Link| {
        let is_nic =
            nic_selection::underlying_nic(nic.index, &links).is_ok_and(|below| below.index == nic.index);
        is_nic
            && nic.program == 0
            && (config.simulates_resets || on_attach(nic, &links))
            && driver_features::supports_native_xdp(nic.index) != Some(false)
    };
    let mut candidates = links.iter().filter(|nic| is_candidate(nic));
    let may_attach = match config.interfaces {
        [] => {
            inherited.is_empty()
                && candidates.next().is_some()
                && !matches!(bypass_checks::find(config.tun), Ok(Some(_)))
        }
        named => candidates.any(|nic| nic_selection::is_listed(nic.index, named, &links)),
    };
    let is_detached = |nic: &Link| {
        !config.interfaces.is_empty()
            && !nic_selection::is_listed(nic.index, config.interfaces, &links)
            && (config.simulates_resets || on_attach(nic, &links))
    };
    may_attach || attached_nics(inherited, &links).any(|nic| on_replace(nic, &links) || is_detached(nic))
}

fn attached_nics<'a>(hooks: &[XdpAttachment], links: &'a [Link]) -> impl Iterator<Item = &'a Link> {
    links.iter().filter(|link| hooks.iter().any(|hook| hook.nic == link.index))
}

/// Lists the interfaces. The list is empty if the kernel does not answer, and the first periodic NIC check
/// then reports the NICs as pending.
fn links() -> Vec<Link> {
    let links = Netlink::open().and_then(|mut netlink| netlink.links());
    links.unwrap_or_default()
}

fn drivers(nic: &Link, links: &[Link]) -> impl Iterator<Item = String> {
    let ingress = nic_selection::ingress_interfaces(nic, links);
    let physical = links.iter().filter(move |link| ingress.contains(&link.index));
    physical.map(|link| ethtool::driver(&link.name).unwrap_or_default())
}
