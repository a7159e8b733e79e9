//! Polls the host's interfaces, routes and neighbours, attaches the XDP program to the NICs that need it, and
//! enables forwarding through (*opens*) those that pass the ARP test.
//!
//! Attaching is separate from opening. Attaching can reset the link, so the caller decides when it is
//! allowed, and a NIC keeps the program from then on. Opening and closing only change a map. The program
//! looks up routes itself, so a poll may be a few seconds late.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use super::active_addresses::ActiveAddresses;
use super::bpf_link::XdpAttachment;
use super::host_network::HostNetwork;
use super::link_resets::{self, LinkResetPolicy};
use super::neighbours::NeighbourCache;
use super::nic_attachment::{LIKELY_CAUSES, NicAttachments, index_of};
use super::nic_health::{NicHealth, ProbeResult};
use super::nic_selection::{self, EgressInterface};
use super::program::{FastPathError, format_error_chain};
use super::transmit_queues::{self, PerCpuQueues};
use super::trunks::{self, TrunkBpfMaps, UsableTrunk};
use super::{
    ConfiguredAddresses, FastPathConfig, FastPathStatus, arp_probe, bypass_checks, driver_advice,
    driver_features, ethtool,
};
use crate::netlink::{Bond, Link};

/// The time between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The poll interval while a NIC is closed or a next hop is unresolved, for at most [`FAST_POLLS_MAX`] polls.
const FAST_POLL_INTERVAL: Duration = Duration::from_secs(1);
const FAST_POLLS_MAX: u32 = 30;
/// All egress interfaces are closed after this many consecutive polls without an answer from the kernel.
const FAILED_POLLS_MAX: u32 = 3;

/// Keeps the XDP program attached to, and enabled on, the right NICs.
pub(crate) struct NicMonitor {
    /// The interfaces that the operator has listed. If empty, the routes decide.
    listed: Vec<String>,
    expected: ConfiguredAddresses,
    tun: String,
    tun_index: u32,
    simulates_resets: bool,
    ports: NicAttachments,
    trunks: TrunkBpfMaps,
    neighbours: NeighbourCache,
    /// The NICs that have the program.
    nics: BTreeMap<u32, MonitoredNic>,
    refused: BTreeMap<u32, AttachFailure>,
    /// The NICs whose links were reset since [`Self::take_reset`].
    reset: Vec<String>,
    /// The error, once the kernel has denied permission to send ARP probes.
    probe_error: Option<String>,
    /// Consecutive polls without an answer from the kernel.
    failed_polls: u32,
    /// Consecutive polls that left a NIC closed or a next hop unresolved.
    unsettled: u32,
}

/// A NIC that has the XDP program attached.
#[derive(Debug, Default)]
struct MonitoredNic {
    /// Whether detaching the program would reset the link.
    resets: bool,
    trial: NicHealth,
    exits: BTreeSet<EgressInterface>,
    queues: Option<PerCpuQueues>,
    /// The last ARP test, if it was answered.
    answered: Option<Vec<arp_probe::ArpRequest>>,
}

/// A failed attempt to attach the program. It is repeated when these settings change, or after `holdfast reload`.
#[derive(Debug)]
struct AttachFailure {
    settings: (u32, Option<Bond>),
    why: String,
}

/// The NICs that need the program.
#[derive(Debug)]
struct SelectedNics {
    /// NICs that are listed, or that the routes to the tunnels' LACs and to the internet use.
    used: BTreeSet<u32>,
    /// NICs on which the configuration expects LACs or routers.
    expected: BTreeSet<u32>,
    /// Why a listed or expected interface is in neither set.
    why: Option<String>,
}

impl NicMonitor {
    pub(super) fn new(
        config: FastPathConfig<'_>,
        ports: NicAttachments,
        trunks: TrunkBpfMaps,
        neighbours: NeighbourCache,
    ) -> Result<Self, FastPathError> {
        let inherit = |hook: &XdpAttachment| MonitoredNic {
            resets: true,
            trial: if hook.is_open { NicHealth::already_verified() } else { NicHealth::default() },
            ..MonitoredNic::default()
        };
        Ok(Self {
            listed: config.interfaces.to_vec(),
            expected: config.expected.clone(),
            tun: config.tun.to_owned(),
            tun_index: index_of(config.tun)?,
            simulates_resets: config.simulates_resets,
            nics: ports.bpf_links().map(|hook| (hook.nic, inherit(hook))).collect(),
            ports,
            trunks,
            neighbours,
            refused: BTreeMap::new(),
            reset: Vec::new(),
            probe_error: None,
            failed_polls: 0,
            unsettled: 0,
        })
    }

    /// Polls once. `None` if the kernel was too busy to answer, in which case nothing changes.
    pub(super) fn poll(
        &mut self,
        callers: &ActiveAddresses,
        resets: LinkResetPolicy,
    ) -> Option<FastPathStatus> {
        // A starting process cannot wait for the next poll.
        let is_urgent = self.ports.is_inherited() || resets == LinkResetPolicy::Allowed;
        let attempts = if is_urgent { FAILED_POLLS_MAX } else { 1 };
        let status = (0..attempts).find_map(|_| self.reconcile(callers, resets))?;
        // Replace the inherited program last, so that the first packet in the new one finds its egress
        // interface open.
        for refusing in self.ports.replace_inherited() {
            self.detach(refusing);
        }
        Some(status)
    }

    /// Applies a new configuration.
    pub(super) fn reconfigure(&mut self, expected: ConfiguredAddresses) {
        self.expected = expected;
    }

    /// See [`super::FastPath::note_trunks`].
    pub(crate) fn note_trunks(&mut self, usable: Vec<UsableTrunk>) {
        self.trunks.usable = usable;
    }

    /// Allows a new attempt on the NICs that have rejected the XDP program.
    pub(crate) fn forget_refusals(&mut self) {
        self.refused.clear();
    }

    /// Returns the BPF links of all NICs that have the XDP program.
    pub(super) fn bpf_links(&self) -> Vec<XdpAttachment> {
        let with_state = |hook: &XdpAttachment| XdpAttachment {
            is_open: self.nics.get(&hook.nic).is_some_and(|nic| !nic.exits.is_empty()),
            ..hook.clone()
        };
        self.ports.bpf_links().map(with_state).collect()
    }

    /// Returns whether detaching the XDP program would reset any link.
    pub(crate) fn resets_on_detach(&self) -> bool {
        self.nics.values().any(|nic| nic.resets)
    }

    /// The NICs whose links were reset since the last call.
    pub(crate) fn take_reset(&mut self) -> Vec<String> {
        std::mem::take(&mut self.reset)
    }

    /// The names of the NICs that have the program.
    pub(super) fn names(&self) -> Vec<String> {
        let names = self.nics.keys().filter_map(|index| nix::net::if_::if_indextoname(*index).ok());
        names.map(|name| name.to_string_lossy().into_owned()).collect()
    }

    /// Describes each NIC that cannot transmit for all CPUs.
    pub(crate) fn queue_advice(&self) -> Vec<String> {
        self.nics.values().filter_map(|nic| nic.queues.as_ref()?.advice()).collect()
    }

    /// The time until the next poll.
    pub(crate) fn poll_interval(&self) -> Duration {
        match self.unsettled {
            1..FAST_POLLS_MAX => FAST_POLL_INTERVAL,
            _ => POLL_INTERVAL,
        }
    }

    fn reconcile(&mut self, callers: &ActiveAddresses, resets: LinkResetPolicy) -> Option<FastPathStatus> {
        let around = HostNetwork::read(callers, &self.expected, self.tun_index)
            .and_then(|around| self.bypassed_setting(&around.links).map(|blocker| (around, blocker)));
        self.failed_polls = if around.is_err() { self.failed_polls + 1 } else { 0 };
        let (around, blocker) = match around {
            Ok(found) => found,
            Err(_) if self.failed_polls < FAILED_POLLS_MAX => return None,
            Err(error) => {
                let why = format!("cannot read the network configuration from the kernel: {error}");
                return Some(self.close_all(why));
            }
        };
        self.sync_links(&around);
        if let Some(blocker) = blocker {
            return Some(self.close_all(format!(
                "{blocker}; the fast path would bypass this (to enable it anyway, list the interfaces in \
                 [tun] fast_path)"
            )));
        }
        let status = match self.attach_all(&around, resets) {
            Ok(choice) => self.open_all(&around, choice),
            Err(why) => self.close_all(why),
        };
        let exits = self.nics.values().flat_map(|nic| &nic.exits);
        let interfaces = exits.map(|exit| exit.interface).collect();
        let is_settled = self.neighbours.refresh(&around, &interfaces)
            && self.nics.iter().all(|(index, nic)| !nic.exits.is_empty() || self.trunks.is_open(*index));
        self.unsettled = if is_settled { 0 } else { self.unsettled.saturating_add(1) };
        Some(status)
    }

    /// Describes a host setting that the fast path would bypass, if any. An operator who lists the interfaces
    /// accepts the bypass.
    fn bypassed_setting(&self, links: &[Link]) -> io::Result<Option<String>> {
        let tap = crate::vrf::tap_name(&self.tun);
        let mut own = links.iter().filter(|link| link.index == self.tun_index || link.name.starts_with(&tap));
        let shaping = || own.find_map(|link| nic_selection::shaping(link.index, links));
        match self.listed.is_empty() {
            true => Ok(bypass_checks::find(&self.tun)?.or_else(shaping)),
            false => Ok(None),
        }
    }

    /// Forgets NICs that were removed, or from which another program has detached ours. A starting process also detaches the program from inherited NICs that
    /// are no longer listed.
    fn sync_links(&mut self, around: &HostNetwork) {
        self.refused.retain(|index, _| around.link(*index).is_some());
        let (links, is_inherited) = (&around.links, self.ports.is_inherited());
        for index in self.nics.keys().copied().collect::<Vec<_>>() {
            let Some(link) = around.link(index).filter(|link| link.program != 0) else {
                self.detach(index);
                continue;
            };
            if is_inherited
                && !self.listed.is_empty()
                && !nic_selection::is_listed(index, &self.listed, links)
            {
                if self.attach_resets_link(link, links) {
                    self.reset.push(link.name.clone());
                }
                self.detach(index);
                continue;
            }
            if is_inherited && link_resets::on_replace(link, links) {
                self.reset.push(link.name.clone());
            }
            let resets = self.attach_resets_link(link, links);
            self.nics.entry(index).and_modify(|nic| nic.resets = resets);
        }
    }

    fn attach_resets_link(&self, nic: &Link, links: &[Link]) -> bool {
        self.simulates_resets || link_resets::on_attach(nic, links)
    }

    /// Attaches the XDP program to the selected NICs. Selects again after each attempt, because one failure
    /// can make the program useless on the other NICs.
    fn attach_all(&mut self, around: &HostNetwork, resets: LinkResetPolicy) -> Result<SelectedNics, String> {
        loop {
            let choice = self.choose(around)?;
            let is_allowed = |link: &&Link| {
                resets == LinkResetPolicy::Allowed || !self.attach_resets_link(link, &around.links)
            };
            let Some(link) = self.unattached_nics(&choice, around).find(is_allowed) else {
                return Ok(choice);
            };
            self.attach(link, &around.links);
        }
    }

    /// The chosen NICs that do not have the program.
    fn unattached_nics<'a>(
        &self,
        choice: &SelectedNics,
        around: &'a HostNetwork,
    ) -> impl Iterator<Item = &'a Link> {
        let lacking = choice.used.union(&choice.expected).filter(|index| !self.nics.contains_key(index));
        lacking.filter_map(|index| around.link(*index))
    }

    fn choose(&self, around: &HostNetwork) -> Result<SelectedNics, String> {
        let (links, unsupported) = (&around.links, |nic: &Link| self.unusable_reason(nic, &around.links));
        let mut expected = BTreeSet::new();
        if !self.listed.is_empty() {
            let (used, why) = nic_selection::listed_nics(&self.listed, links, unsupported);
            return Ok(SelectedNics { used, expected, why });
        }
        let (used, mut why) = (nic_selection::choose(&around.sides, links, unsupported)?, None);
        // An address in `[node] listen` can be on the TUN or on the loopback interface.
        let is_ethernet = |index: &&u32| around.link(**index).is_some_and(|link| link.address.is_some());
        for interface in around.expected.iter().filter(is_ethernet) {
            match nic_selection::usable_nic(*interface, links, unsupported) {
                Ok(nic) => drop(expected.insert(nic)),
                // Once there are tunnels, their routes show which NICs matter.
                Err(_) if around.sides[0].is_in_use => {}
                Err(reason) => why = Some(reason),
            }
        }
        Ok(SelectedNics { used, expected, why })
    }

    /// Why a NIC cannot be used, as far as that is known without a new attempt.
    fn unusable_reason(&self, nic: &Link, links: &[Link]) -> Option<String> {
        if let Some(why) =
            self.trunks.unsupported_reason(nic, &self.expected.trunks).filter(|_| self.has_trunk(nic, links))
        {
            return Some(why);
        }
        let has_ours = self.nics.contains_key(&nic.index);
        if nic.program != 0 && !has_ours {
            return Some("another XDP program is attached".to_owned());
        }
        // Drivers other than veth report this feature only while they have a program.
        if (has_ours || nic.kind == "veth") && driver_features::sends_redirected(nic.index) == Some(false) {
            return Some(redirect_unsupported_reason(nic));
        }
        if !has_ours && driver_features::supports_native_xdp(nic.index) == Some(false) {
            return Some(format!("the driver reports no support for native XDP; {LIKELY_CAUSES}"));
        }
        let refusal = self.refused.get(&nic.index)?;
        (refusal.settings == (nic.mtu, nic.bond)).then(|| refusal.why.clone())
    }

    fn has_trunk(&self, nic: &Link, links: &[Link]) -> bool {
        trunks::is_carried_by(nic, &self.expected.trunks, links)
    }

    /// Tries to attach the XDP program, and records either the NIC or the failure.
    fn attach(&mut self, link: &Link, links: &[Link]) {
        let resets = self.attach_resets_link(link, links);
        if resets {
            tracing::info!("fast path: attaching the XDP program to {}, which resets its link", link.name);
        }
        let attached = self.ports.attach(link.index);
        // A bond that fails on one member undoes the change on the others, which resets them too.
        if resets && (attached.is_ok() || link.bond.is_some()) {
            self.reset.push(link.name.clone());
        }
        let Err(mut why) = attached else {
            self.refused.remove(&link.index);
            self.nics.insert(link.index, MonitoredNic { resets, ..MonitoredNic::default() });
            return;
        };
        let driver = drivers(link, links).next().unwrap_or_default();
        why.extend(
            driver_advice::mtu_limit(&link.name, &driver, link.mtu).map(|advice| format!("; {advice}")),
        );
        why += "; run \"holdfast reload\" to try again";
        let settings = (link.mtu, link.bond);
        self.refused.insert(link.index, AttachFailure { settings, why });
    }

    /// Opens every NIC that has the program and passes the test, so that a route can move to it at any time.
    fn open_all(&mut self, around: &HostNetwork, choice: SelectedNics) -> FastPathStatus {
        let pending: Vec<_> = self.unattached_nics(&choice, around).map(|link| link.name.clone()).collect();
        let waiting = format!(
            "the XDP program is not attached to {} yet, because that resets the link",
            pending.join(", ")
        );
        let mut why = (!pending.is_empty()).then_some(waiting).or(choice.why);
        if let Some(missing) = around.missing_route().filter(|_| self.listed.is_empty()) {
            let why = why.map_or(missing.clone(), |why| format!("{missing}; {why}"));
            return FastPathStatus { pending, ..self.close_all(why) };
        }
        let mut nics = Vec::new();
        for index in self.nics.keys().copied().collect::<Vec<_>>() {
            let link = around.link(index).expect("removed NICs have been forgotten");
            // Listing interfaces disables the bypass checks, so unlisted NICs must stay closed.
            if !self.listed.is_empty() && !nic_selection::is_listed(index, &self.listed, &around.links) {
                self.set_egress_interfaces(index, Vec::new()).expect("closing cannot fail");
                continue;
            }
            match self.open(link, around) {
                Ok(()) => nics.push(link.name.clone()),
                Err(reason) if choice.used.contains(&index) => drop(why.get_or_insert(reason)),
                Err(_) => {}
            }
        }
        self.ports.set_needs_tun(around.routes_by_interface);
        if nics.is_empty() {
            why.get_or_insert_with(|| "no subscriber is online".to_owned());
        }
        FastPathStatus { nics, pending, why: why.or_else(|| around.hidden_vrf_tags()) }
    }

    /// Opens the egress interfaces of a NIC, or closes them and returns the reason.
    fn open(&mut self, link: &Link, around: &HostNetwork) -> Result<(), String> {
        self.follow_queues(link, &around.links);
        if self.has_trunk(link, &around.links) {
            let opened = self.open_trunk(link, &around.links);
            return opened
                .inspect_err(|_| self.trunks.close(link.index))
                .map_err(|why| format!("{}: {why}", link.name));
        }
        self.trunks.close(link.index);
        let exits = self.usable_egress_interfaces(link, around);
        let shown = self.set_egress_interfaces(link.index, exits.clone().unwrap_or_default());
        exits.and(shown).map_err(|why| format!("{}: {why}", link.name))
    }

    /// Closes the egress interfaces if the NIC's queues have changed, so that they reopen with the new limit.
    fn follow_queues(&mut self, link: &Link, links: &[Link]) {
        let nic = self.nics.get_mut(&link.index).expect("the NIC is attached");
        if std::mem::replace(&mut nic.queues, PerCpuQueues::of(link, links)) != nic.queues {
            self.ports.close(std::mem::take(&mut nic.exits));
        }
    }

    fn cpu_limit(&self, nic: u32) -> u32 {
        transmit_queues::cpu_limit(self.nics[&nic].queues.as_ref())
    }

    fn open_trunk(&mut self, link: &Link, links: &[Link]) -> Result<(), String> {
        self.set_egress_interfaces(link.index, Vec::new())?;
        self.ports.set_ingress(link.index, nic_selection::ingress_interfaces(link, links), None)?;
        let cpus = self.cpu_limit(link.index);
        self.unusable_reason(link, links).map_or_else(|| self.trunks.open(link, links, cpus), Err)
    }

    fn usable_egress_interfaces(
        &mut self,
        link: &Link,
        around: &HostNetwork,
    ) -> Result<Vec<EgressInterface>, String> {
        let address = around.default_vrf_mac(link);
        self.ports.set_ingress(
            link.index,
            nic_selection::ingress_interfaces(link, &around.links),
            address.as_ref().ok().copied(),
        )?;
        self.ports.set_vlans(link.index, &nic_selection::routed_vlans(link.index, &around.links));
        if let Some(why) = address.err().or_else(|| self.unusable_reason(link, &around.links)) {
            return Err(why);
        }
        let mut exits = nic_selection::egress_interfaces(link.index, &around.links);
        if self.listed.is_empty() {
            exits.retain(|exit| nic_selection::shaping(exit.interface, &around.links).is_none());
            let requests = around.probes(&exits);
            // ice frees a test's frames only when its ring is nearly full, and each test pins a page pool until then.
            let is_known = self.nics[&link.index].answered.as_ref() == Some(&requests)
                && drivers(link, &around.links).any(|driver| driver == "ice");
            let result = if is_known { ProbeResult::Answered } else { self.probe(link.index, &requests) };
            let nic = self.nics.get_mut(&link.index).expect("the NIC is attached");
            nic.answered = matches!(result, ProbeResult::Answered).then_some(requests);
            nic.trial.record_probe(&result, driver_features::sends_redirected(link.index))?;
        }
        match exits.is_empty() {
            true => Err("the fast path can use neither the interface nor a VLAN on it".to_owned()),
            false => Ok(exits),
        }
    }

    fn probe(&mut self, nic: u32, requests: &[arp_probe::ArpRequest]) -> ProbeResult {
        // Do not probe while the previous process's program is attached: it would count the replies instead
        // of ours, and the start must not wait.
        if self.ports.is_inherited() {
            return ProbeResult::NotYet;
        }
        if let Some(why) = &self.probe_error {
            return ProbeResult::Refused(why.clone());
        }
        let cpus = self.cpu_limit(nic);
        let result = transmit_queues::run_below(cpus, || arp_probe::test(&mut self.ports, nic, requests));
        result.unwrap_or_else(|error| {
            let why = format!("cannot send ARP probes: {error}");
            if error.kind() == io::ErrorKind::PermissionDenied {
                tracing::info!("fast path: {why}");
                self.probe_error = Some(why.clone());
            }
            ProbeResult::Refused(why)
        })
    }

    /// Opens exactly these egress interfaces of a NIC, and closes its others.
    fn set_egress_interfaces(&mut self, index: u32, exits: Vec<EgressInterface>) -> Result<(), String> {
        let cpus = self.cpu_limit(index);
        let nic = self.nics.get_mut(&index).expect("the NIC is attached");
        let exits = BTreeSet::from_iter(exits);
        self.ports.close(nic.exits.difference(&exits).copied());
        nic.exits.retain(|exit| exits.contains(exit));
        for exit in exits {
            if !nic.exits.contains(&exit) {
                self.ports.open(exit, cpus).map_err(format_error_chain)?;
                nic.exits.insert(exit);
            }
        }
        Ok(())
    }

    /// Sends all packets to the slow path. The XDP program stays attached.
    fn close_all(&mut self, why: String) -> FastPathStatus {
        let open = self.nics.values_mut().flat_map(|nic| std::mem::take(&mut nic.exits));
        self.ports.close(open.collect::<Vec<_>>());
        self.nics.keys().for_each(|nic| self.trunks.close(*nic));
        FastPathStatus::off(why)
    }

    fn detach(&mut self, index: u32) {
        let nic = self.nics.remove(&index).unwrap_or_default();
        self.ports.close(nic.exits);
        self.trunks.close(index);
        self.ports.detach(index);
    }
}

/// The driver of a NIC, or those of a bond's members.
fn drivers(nic: &Link, links: &[Link]) -> impl Iterator<Item = String> {
    let members = nic_selection::ingress_interfaces(nic, links);
    links
        .iter()
        .filter(move |link| members.contains(&link.index))
        .filter_map(|link| ethtool::driver(&link.name))
}

fn redirect_unsupported_reason(nic: &Link) -> String {
    match nic.kind.as_str() {
        "veth" => "the veth peer does not accept XDP-redirected frames (enable GRO on the peer: \
                   ethtool -K PEER gro on)"
            .to_owned(),
        _ => "the driver cannot transmit XDP-redirected frames".to_owned(),
    }
}
