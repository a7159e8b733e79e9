//! Checks ten times per second which trunks (the local interfaces of Ethernet pseudowires) this node can use,
//! and gives the packet threads their sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_dataplane::ethernet::Vlan;
use holdfast_io::netlink::{Link, Netlink, guard_ports};
use holdfast_io::tasks;
use holdfast_io::trunk::{Trunk, TrunkSockets};
use holdfast_table::RuntimeHandles;
use holdfast_table::indexes::pseudowires::{ClusterTrunkFaults, TrunkFaults};
use holdfast_telemetry::throttled;
use tokio::time::MissedTickBehavior;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The nftables rules that isolate whole ports are reinstalled this often, because a firewall reload can
/// remove them.
const GUARD_REINSTALL_INTERVAL: Duration = Duration::from_secs(10);

/// The VLANs that the pseudowires need on each trunk. The set is empty if a pseudowire uses the whole port.
type RequiredVlans = BTreeMap<Arc<str>, BTreeSet<Vlan>>;

/// The unusable VLANs of one trunk, each with the reason. The key [`TrunkFaults::ALL`] means the whole trunk.
type VlanFaults = BTreeMap<u16, String>;

/// The host's network interfaces, and the indexes of those that have an IP address.
struct HostInterfaces {
    links: Vec<Link>,
    addressed: Vec<u32>,
}

#[derive(Default)]
struct TrunkMonitor {
    sockets: BTreeMap<Arc<str>, Arc<TrunkSockets>>,
    /// Sockets that a packet thread may still use.
    retired: Vec<Arc<TrunkSockets>>,
    /// The names and indexes of the ports that nftables isolates from the host.
    guarded: Vec<(String, u32)>,
    /// When the nftables rules were last installed. `None` before the first success, and after a failure.
    guarded_at: Option<Instant>,
    faults: TrunkFaults,
}

/// Checks the trunks periodically. Spawn it as a task.
pub(crate) async fn run(common: RuntimeHandles) {
    let mut watch = TrunkMonitor::default();
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first round always runs, to remove nftables rules that an earlier configuration has left.
    for round in 0..=u64::MAX {
        ticks.tick().await;
        let config = common.config.load_full();
        if round > 0 && config.pseudowires.is_empty() && watch.faults.0.is_empty() && watch.retired.is_empty()
        {
            continue;
        }
        let node = common.clone();
        let polled = tasks::blocking(move || {
            if let Err(error) = watch.check_trunks(&node, &config) {
                throttled!(warn, %error, "cannot list the network interfaces, so a lost trunk is not noticed");
            }
            watch
        });
        watch = polled.await;
        let members = common.members.iter();
        let others = members.flat_map(|members| {
            members
                .trunks()
                .faults()
                .into_iter()
                .filter(|(node, _)| members.can_own(*node) && members.is_alive(*node))
        });
        common
            .directory
            .circuits()
            .set_trunks(ClusterTrunkFaults { own: watch.faults.clone(), others: others.collect() });
    }
}

impl TrunkMonitor {
    fn check_trunks(&mut self, common: &RuntimeHandles, config: &Config) -> io::Result<()> {
        let mut needs = RequiredVlans::new();
        for attachment in config.pseudowires.iter().map(|wire| wire.attachment()) {
            needs.entry(attachment.trunk).or_default().extend(attachment.vlan);
        }
        let host = HostInterfaces::read(&needs)?;
        let guard = self.isolate_ports(&config.tun.name, &host, &needs);
        let (before, mut faults) = (std::mem::take(&mut self.sockets), TrunkFaults::default());
        for (name, vlans) in &needs {
            let opened = host.usable(name, vlans.is_empty()).and_then(|link| {
                guard.clone().or_else(|why| if vlans.is_empty() { Err(why) } else { Ok(()) })?;
                let sockets = open(before.get(name), link, vlans, common.dataplane.shards())?;
                self.sockets.insert(name.clone(), sockets);
                Ok(host.faults(link, vlans))
            });
            faults.0.insert(name.clone(), opened.unwrap_or_else(|why| [(TrunkFaults::ALL, why)].into()));
        }
        let is_kept =
            |(name, old): (&Arc<str>, _)| self.sockets.get(name).is_some_and(|new| Arc::ptr_eq(old, new));
        if faults != self.faults || before.len() != self.sockets.len() || !before.iter().all(is_kept) {
            log_changes(&self.faults, &faults);
            common.dataplane.set_trunks(self.usable(&faults));
            let is_removed =
                |old: &Arc<TrunkSockets>| !self.sockets.values().any(|new| Arc::ptr_eq(old, new));
            self.retired.extend(before.into_values().filter(is_removed));
        }
        self.faults = faults;
        self.retired.retain(|sockets| Arc::strong_count(sockets) > 1);
        Ok(())
    }

    fn usable(&self, faults: &TrunkFaults) -> Vec<Trunk> {
        let trunk = |(name, sockets): (&Arc<str>, &Arc<TrunkSockets>)| {
            let faults = faults.0.get(name).filter(|faults| !faults.contains_key(&TrunkFaults::ALL))?;
            Some(Trunk {
                name: name.clone(),
                sockets: sockets.clone(),
                refused: faults.keys().copied().filter_map(Vlan::new).collect(),
            })
        };
        self.sockets.iter().filter_map(trunk).collect()
    }

    /// Installs nftables rules that keep the frames of whole-port pseudowires from the host's network stack.
    /// VLANs need no rules, because the kernel ignores their tagged frames.
    fn isolate_ports(
        &mut self,
        tun: &str,
        host: &HostInterfaces,
        needs: &RequiredVlans,
    ) -> Result<(), String> {
        let whole = needs.iter().filter(|(_, vlans)| vlans.is_empty());
        // A port stays isolated if it gets an address, because the address may have come from the customer.
        let is_port = |link: &&Link| {
            host.usable(&link.name, true).is_ok()
                || self.guarded.iter().any(|(_, index)| *index == link.index)
        };
        let links = whole.filter_map(|(name, _)| host.links.iter().find(|link| *link.name == **name));
        let ports: Vec<_> = links.filter(is_port).map(|link| (link.name.clone(), link.index)).collect();
        if self.guarded == ports
            && self.guarded_at.is_some_and(|at| ports.is_empty() || at.elapsed() < GUARD_REINSTALL_INTERVAL)
        {
            return Ok(());
        }
        let names: Vec<&str> = ports.iter().map(|(name, _)| name.as_str()).collect();
        let guarded = guard_ports(tun, &names);
        self.guarded_at = (guarded.is_ok() || ports.is_empty()).then(Instant::now);
        self.guarded = ports;
        guarded.map_err(|error| format!("cannot be kept apart from the host with nftables: {error}; use a VLAN instead of the whole port"))
    }
}

impl HostInterfaces {
    fn read(needs: &RequiredVlans) -> io::Result<Self> {
        let (mut links, mut addressed) = (Vec::new(), Vec::new());
        if !needs.is_empty() {
            let mut netlink = Netlink::open()?;
            (links, addressed) = (netlink.links()?, netlink.addressed_interfaces()?);
        }
        Ok(Self { links, addressed })
    }

    /// Returns the interface `name`, or the reason why it cannot be used as a trunk.
    fn usable(&self, name: &str, is_whole: bool) -> Result<&Link, String> {
        let link = self.links.iter().find(|link| link.name == name).ok_or("does not exist")?;
        let above = self.links.iter().find(|above| above.below == Some(link.index) && above.kind != "veth");
        match above {
            _ if link.address.is_none() => Err("is not an Ethernet interface".to_owned()),
            _ if link.master.is_some() => {
                Err("is a member of a bond, a bridge or a VRF; use a bond itself as the trunk".to_owned())
            }
            _ if is_whole && self.addressed.contains(&link.index) => {
                Err("has an IP address; remove it, or use a VLAN".to_owned())
            }
            Some(above) if is_whole => {
                Err(format!("carries the interface {}; remove it, or use a VLAN", above.name))
            }
            _ => Ok(link),
        }
    }

    fn faults(&self, link: &Link, vlans: &BTreeSet<Vlan>) -> VlanFaults {
        if !link.has_carrier {
            return [(TrunkFaults::ALL, "is down or has no carrier".to_owned())].into();
        }
        let above = self.links.iter().filter(|above| above.below == Some(link.index));
        let used = above.filter_map(|above| {
            Some((Vlan::new(above.vlan?.id).filter(|vlan| vlans.contains(vlan))?, &above.name))
        });
        used.map(|(vlan, name)| {
            (vlan.get(), format!("is used by the host's interface {name}; remove it, or use another VLAN"))
        })
        .collect()
    }
}

fn open(
    known: Option<&Arc<TrunkSockets>>,
    link: &Link,
    vlans: &BTreeSet<Vlan>,
    shards: usize,
) -> Result<Arc<TrunkSockets>, String> {
    let known = known.filter(|known| (known.interface, known.is_whole) == (link.index, vlans.is_empty()));
    if let Some(known) = known.filter(|known| vlans.iter().all(|vlan| known.receives(*vlan))) {
        return Ok(known.clone());
    }
    let opened = TrunkSockets::for_vlans(link.index, vlans, shards, known.map(Arc::as_ref));
    opened
        .map(Arc::new)
        .map_err(|error| format!("cannot be opened: {error}; the daemon needs CAP_NET_RAW and AF_PACKET"))
}

fn log_changes(before: &TrunkFaults, now: &TrunkFaults) {
    for (name, faults) in now.0.iter().filter(|(name, faults)| before.0.get(*name) != Some(faults)) {
        match faults.first_key_value() {
            None => tracing::info!(trunk = %name, "the trunk is usable"),
            Some((&TrunkFaults::ALL, why)) => tracing::warn!("the trunk {name} {why}"),
            Some((vlan, why)) => tracing::warn!("VLAN {vlan} of the trunk {name} {why}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_io::netlink;

    use super::*;

    fn host(change: impl FnOnce(&mut HostInterfaces)) -> HostInterfaces {
        let trunk = Link {
            index: 3,
            name: "eth3".to_owned(),
            address: Some([2; 6]),
            has_carrier: true,
            ..Link::default()
        };
        let mut host = HostInterfaces { links: vec![trunk], addressed: vec![1] };
        change(&mut host);
        host
    }

    fn with_vlan_7(host: &mut HostInterfaces) {
        host.links.push(Link {
            name: "eth3.7".to_owned(),
            below: Some(3),
            vlan: Some(netlink::Vlan { id: 7, ..Default::default() }),
            ..Link::default()
        });
    }

    #[test]
    fn whole_port_pseudowire_is_refused_if_the_host_uses_the_port() {
        let usable =
            |host: HostInterfaces| [false, true].map(|is_whole| host.usable("eth3", is_whole).is_ok());
        assert_eq!(usable(host(|_| {})), [true, true]);
        assert_eq!(usable(host(|host| host.addressed.push(3))), [true, false]);
        assert_eq!(usable(host(with_vlan_7)), [true, false]);
        assert_eq!(usable(host(|host| host.links[0].master = Some(9))), [false, false]);
        assert_eq!(usable(host(|host| host.links[0].address = None)), [false, false]);
        assert_eq!(usable(host(|host| host.links.clear())), [false, false]);
    }

    #[test]
    fn host_vlan_blocks_only_that_vlan_and_carrier_loss_blocks_all() {
        let vlans = [7, 8].into_iter().filter_map(Vlan::new).collect();
        let refused =
            |host: HostInterfaces| host.faults(&host.links[0], &vlans).into_keys().collect::<Vec<_>>();
        assert_eq!(refused(host(|_| {})), [0; 0]);
        assert_eq!(refused(host(with_vlan_7)), [7]);
        assert_eq!(refused(host(|host| host.links[0].has_carrier = false)), [TrunkFaults::ALL]);
    }
}
