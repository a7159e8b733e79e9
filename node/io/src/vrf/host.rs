//! Keeps Holdfast's interfaces and rules in step with the configured VRFs and the host's VRF devices.
//!
//! They all outlive the process. A dead daemon therefore drops packets instead of answering with ICMP errors, and no
//! removal of an interface delays that of the TUN interface, which withdraws the routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use std::{fs, io};

use holdfast_config::{Config, VrfConfig};
use holdfast_dataplane::vrf::{VrfId, VrfLinks, VrfVlan};
use nix::net::if_::if_nametoindex;

use super::host_check::HostState;
use super::{TapQueue, drop_rules, interface_name, tap_name};
use crate::netlink::{Link, Netlink, VrfIcmpFilter};
use crate::xdp::driver_features::may_hide_tags;
use crate::{Dataplane, tun};

/// The state of each configured VRF on this host.
pub type HostVrfs = BTreeMap<VrfId, HostVrf>;

/// The state of one VRF on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostVrf {
    pub name: String,
    /// The errors give the causes and remedies.
    pub interface: Result<VrfInterface, Vec<String>>,
    /// The VRF has interfaces to routers, and none of them has a carrier.
    pub lacks_carrier: bool,
    /// The host's addresses in the VRF.
    pub addresses: BTreeSet<IpAddr>,
    pub vlans: BTreeMap<VrfVlan, u32>,
}

impl HostVrf {
    /// `None` unless the host isolates the VRF.
    pub fn links(&self) -> Option<VrfLinks> {
        let own = self.interface.as_ref().ok()?;
        Some(VrfLinks { device: own.device, macvlan: own.index, vlans: self.vlans.clone() })
    }
}

/// Holdfast's macvlan interface in an isolated VRF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VrfInterface {
    pub(super) index: u32,
    pub(super) table: u32,
    device: u32,
    /// Changes when the interface has been down, which removes its routes.
    resets: u64,
}

/// Sets up the VRFs of one node.
#[derive(Debug)]
pub struct VrfHost {
    netlink: Netlink,
    changes: Netlink,
    tap: String,
    /// The index of the TAP interface whose queues the packet threads have.
    attached: Option<u32>,
    resets: BTreeMap<VrfId, u64>,
    icmp_filter: VrfIcmpFilter,
    has_icmp_filter_failed: bool,
}

impl VrfHost {
    /// Whether there are VRFs to set up, or interfaces of earlier ones to remove.
    pub fn is_needed(config: &Config) -> bool {
        !config.vrfs.is_empty()
            || fs::exists(format!("/proc/sys/net/ipv4/conf/{}", tap_name(&config.tun.name))).unwrap_or(false)
    }

    /// `timeout` limits [`Self::wait_for_change`].
    ///
    /// # Errors
    /// A netlink socket cannot be opened.
    pub fn open(config: &Config, timeout: Duration) -> io::Result<Self> {
        Ok(Self {
            netlink: Netlink::open()?,
            changes: Netlink::watch_interfaces(timeout)?,
            tap: tap_name(&config.tun.name),
            attached: None,
            resets: BTreeMap::new(),
            icmp_filter: VrfIcmpFilter::new(&config.tun.name),
            has_icmp_filter_failed: false,
        })
    }

    /// Returns whether the host's network configuration may have changed.
    pub fn wait_for_change(&self) -> bool {
        self.changes.wait_for_change()
    }

    /// Adds and removes interfaces and rules as needed.
    ///
    /// # Errors
    /// No VRF can be used, because a step that all of them need has failed.
    pub fn sync(&mut self, config: &Config, dataplane: &Dataplane) -> io::Result<HostVrfs> {
        let attached = if config.vrfs.is_empty() { Ok(()) } else { self.attach(config, dataplane) };
        let mut host = HostState::read(&mut self.netlink, config)?;
        let removed = self.remove_unused_interfaces(config, &mut host);
        // The routers keep sending, whatever has failed.
        self.sync_isolation(config, &host).and(attached).and(removed)?;
        let shared_faults = host.shared_faults();
        let mut shows_tags = BTreeMap::new();
        let state = |vrf: &VrfConfig| {
            let faults = [host.faults_of(config, vrf), shared_faults.clone()].concat();
            let failure = |error| vec![format!("cannot set up a macvlan interface in the VRF: {error}")];
            let uplinks = Vec::from_iter(host.uplinks(vrf));
            let state = HostVrf {
                name: vrf.name.clone(),
                interface: if faults.is_empty() {
                    self.connect(config, vrf, &host).map_err(failure)
                } else {
                    Err(faults)
                },
                lacks_carrier: !uplinks.is_empty() && uplinks.iter().all(|link| !link.has_carrier),
                vlans: fast_path_vlans(&host, &uplinks, &mut shows_tags),
                addresses: host.addresses_in(vrf),
            };
            (vrf.vrf_id(), state)
        };
        Ok(config.vrfs.iter().map(state).collect())
    }

    /// Only keeps the packets of the VRFs out of the default VRF, for a node that cannot forward them.
    ///
    /// # Errors
    /// The kernel has rejected a request.
    pub fn isolate(&mut self, config: &Config) -> io::Result<()> {
        // Any existing rules belong to another daemon on this host.
        if config.vrfs.is_empty() {
            return Ok(());
        }
        let host = HostState::read(&mut self.netlink, config)?;
        self.sync_isolation(config, &host)
    }

    /// Creates the TAP interface or takes it over, and gives each packet thread a queue.
    fn attach(&mut self, config: &Config, dataplane: &Dataplane) -> io::Result<()> {
        if self.attached.is_none() || self.attached != if_nametoindex(self.tap.as_str()).ok() {
            let queues = (0..dataplane.shards()).map(|_| tun::open_persistent_tap(&self.tap).map(TapQueue));
            dataplane.set_vrf_queues(queues.collect::<io::Result<_>>()?);
        }
        let index = *self.attached.insert(if_nametoindex(self.tap.as_str())?);
        self.netlink.set_mtu(index, config.tun.mtu)?;
        self.netlink.set_link(index, true)
    }

    /// Removes each macvlan interface that is not in the device of its VRF, and without VRFs the TAP interface.
    fn remove_unused_interfaces(&mut self, config: &Config, host: &mut HostState) -> io::Result<()> {
        let Some(tap) = host.links.get(&self.tap).filter(|link| link.kind == "tun").cloned() else {
            return Ok(());
        };
        if config.vrfs.is_empty() {
            return self.netlink.remove_link(tap.index);
        }
        let place =
            |vrf: &VrfConfig| Some((interface_name(config, vrf), Some(host.links.get(&vrf.device)?.index)));
        let wanted = BTreeSet::from_iter(config.vrfs.iter().filter_map(place));
        let mut unused = host.links.extract_if(|name, link| {
            link.below == Some(tap.index)
                && !(link.mtu == tap.mtu && wanted.contains(&(name.clone(), link.master)))
        });
        unused.try_for_each(|(_, link)| self.netlink.remove_link(link.index))
    }

    /// Isolates each VRF whose device exists, also one that is down.
    fn sync_isolation(&mut self, config: &Config, host: &HostState) -> io::Result<()> {
        let tables = Vec::from_iter(config.vrfs.iter().filter_map(|vrf| host.table_of(vrf)));
        if config.vrfs.is_empty() {
            // This fails on a kernel without nftables, which has no filter either.
            let _ = self.icmp_filter.remove();
        }
        let has_icmp_filter = !tables.is_empty() && self.ensure_icmp_filter();
        let (present, wanted) =
            (drop_rules::present(host), drop_rules::wanted(config, host, has_icmp_filter));
        wanted.difference(&present).try_for_each(|rule| self.netlink.set_drop_rule(rule, true))?;
        for is_ipv6 in host.families() {
            for table in &tables {
                self.netlink.add_unreachable_default(is_ipv6, *table).or_else(unless_ipv6_is_off(is_ipv6))?;
            }
        }
        present.difference(&wanted).try_for_each(|rule| self.netlink.set_drop_rule(rule, false))
    }

    fn ensure_icmp_filter(&mut self) -> bool {
        let result = self.icmp_filter.ensure();
        if let (Err(error), false) = (&result, self.has_icmp_filter_failed) {
            tracing::warn!(
                "cannot filter the ICMP errors from VRFs with nftables: {error}; this \
                host drops all IPv4 ICMP to its addresses in VRFs, including pings; use a kernel with CONFIG_NF_TABLES_INET"
            );
        }
        self.has_icmp_filter_failed = result.is_err();
        result.is_ok()
    }

    /// Completes the interface of a VRF without faults.
    fn connect(&mut self, config: &Config, vrf: &VrfConfig, host: &HostState) -> io::Result<VrfInterface> {
        let name = interface_name(config, vrf);
        let tap = host.links.get(&self.tap).ok_or(io::ErrorKind::NotFound)?;
        if host.links.get(&name).is_none_or(|link| link.below != Some(tap.index)) {
            self.netlink.add_macvlan(&name, vrf.vrf_id(), tap, &host.links[&vrf.device])?;
            // The packet threads drop the kernel's redirects if this fails.
            let _ = fs::write(format!("/proc/sys/net/ipv4/conf/{name}/send_redirects"), "0");
        }
        let index = if_nametoindex(name.as_str())?;
        self.netlink.set_link(index, true)?;
        let resets = self.resets.entry(vrf.vrf_id()).or_default();
        for is_ipv6 in host.families() {
            *resets += u64::from(
                self.netlink.add_daemon_neighbour(is_ipv6, index).or_else(unless_ipv6_is_off(is_ipv6))?,
            );
        }
        Ok(VrfInterface { index, table: vrf.table, device: host.links[&vrf.device].index, resets: *resets })
    }
}

/// The VLANs whose frames the XDP program can recognize. Behind a NIC that strips tags, it would take the inner tag of
/// a double-tagged frame for the VLAN. `shows_tags` caches the drivers' answers.
fn fast_path_vlans(
    host: &HostState,
    uplinks: &[&Link],
    shows_tags: &mut BTreeMap<u32, bool>,
) -> BTreeMap<VrfVlan, u32> {
    let of_link = |link: &&Link| {
        let (mac, id, index) =
            (link.address?, link.vlan.filter(|vlan| vlan.is_plain && link.is_up)?.id, link.index);
        Some(host.with_members(link.below?).into_iter().map(move |nic| (VrfVlan { nic, mac, id }, index)))
    };
    let all = uplinks.iter().filter_map(of_link).flatten();
    all.filter(|(vlan, _)| *shows_tags.entry(vlan.nic).or_insert_with(|| !may_hide_tags(vlan.nic))).collect()
}

/// Ignores the errors that `disable_ipv6` and an MTU below 1280 cause.
fn unless_ipv6_is_off<T: Default>(is_ipv6: bool) -> impl Fn(io::Error) -> io::Result<T> {
    move |error| match error.raw_os_error() {
        Some(libc::EACCES | libc::EINVAL) if is_ipv6 => Ok(T::default()),
        _ => Err(error),
    }
}
