//! Decides, without I/O, where this node sends the uploads of each VRF, and which addresses it protects there.
//!
//! All VRFs share the anycast address, so a node also gets the uploads of a VRF whose routers it does not reach.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use holdfast_cluster::NodeId;
use holdfast_config::values::reserved_networks::reserved_ranges;
use holdfast_config::{Config, VrfConfig};
use holdfast_dataplane::ProtectedAddresses;
use holdfast_dataplane::filter::Rule;
use holdfast_dataplane::protect::PortalRules;
use holdfast_dataplane::vrf::{VrfEntry, VrfId, VrfLinks};
use holdfast_io::vrf::{HostVrf, HostVrfs};
use ipnet::IpNet;

use super::reports::MemberReports;

/// What the kernel, BIRD and the other members say.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Observations {
    pub host: Arc<HostVrfs>,
    /// The VRFs with an established BGP session.
    pub connected: BTreeSet<VrfId>,
    pub members: MemberReports,
}

/// How this node forwards in one VRF.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct VrfForwarding {
    pub name: String,
    pub is_configured: bool,
    /// Why this node does not reach the VRF's routers.
    pub faults: Vec<String>,
    pub relay: Option<NodeId>,
    links: Option<VrfLinks>,
    gateways: Vec<Ipv4Addr>,
    protected: BTreeSet<IpNet>,
    open: Vec<Rule>,
    portals: PortalRules,
}

impl VrfForwarding {
    /// `None` if the packets must be dropped.
    pub(crate) fn entry(&self) -> Option<VrfEntry> {
        (self.links.is_some() || self.relay.is_some()).then(|| VrfEntry {
            is_local: self.links.is_some(),
            links: self.links.clone().unwrap_or_default(),
            relay: self.relay.map(NodeId::get),
            gateways: self.gateways.clone(),
            protected: ProtectedAddresses::new(
                self.protected.iter().copied().chain(reserved_ranges()),
                [],
                self.open.clone(),
            )
            .with_portals(self.portals.clone()),
        })
    }
}

impl Observations {
    /// The host's state is outdated if a reload has just given the ID to another VRF.
    pub(crate) fn on_host(&self, vrf: &VrfConfig) -> Option<&HostVrf> {
        self.host.get(&vrf.vrf_id()).filter(|host| host.name == vrf.name)
    }

    pub(crate) fn faults(&self, vrf: &VrfConfig) -> Vec<String> {
        let fault = match self.on_host(vrf) {
            None => "the VRF has not been set up yet",
            Some(HostVrf { interface: Err(faults), .. }) => return faults.clone(),
            Some(host) if host.lacks_carrier => "no interface in the VRF has a carrier; check its VLAN",
            Some(_) if vrf.neighbours.is_empty() || self.connected.contains(&vrf.vrf_id()) => {
                return Vec::new();
            }
            Some(_) => {
                "no BGP session of the VRF is established; check its VLAN, and that BIRD uses the output of \
                 \"holdfast anycast bird-config\""
            }
        };
        vec![fault.to_owned()]
    }
}

pub(crate) fn decide(config: &Config, seen: &Observations) -> BTreeMap<VrfId, VrfForwarding> {
    let mut all = BTreeMap::new();
    let gardens = config.filters.iter().filter(|filter| filter.portal.is_some());
    let portals =
        PortalRules::from_iter(gardens.map(|filter| (filter.name.clone(), filter.portal_access_rules())));
    for (space, vrf) in config.spaces().filter_map(|space| Some((space, space.vrf?))) {
        let host = seen.on_host(vrf);
        let hosts = host.into_iter().flat_map(|host| &host.addresses).chain(&vrf.neighbours);
        let forwarding = VrfForwarding {
            name: vrf.name.clone(),
            is_configured: true,
            faults: seen.faults(vrf),
            relay: None,
            links: host.and_then(HostVrf::links),
            gateways: space.gateways().collect(),
            protected: hosts
                .map(|address| IpNet::from(*address))
                .chain(vrf.protected_networks.clone())
                .collect(),
            open: vrf.open.clone(),
            portals: portals.clone(),
        };
        all.insert(vrf.vrf_id(), forwarding);
    }
    for ((id, node), report) in &seen.members {
        // During a change of the configuration, another member can have a VRF before this node.
        let vrf = all.entry(*id).or_insert_with(|| VrfForwarding {
            name: report.name.clone(),
            portals: portals.clone(),
            ..VrfForwarding::default()
        });
        if vrf.name == report.name {
            vrf.protected.extend(report.addresses().map(IpNet::from));
            if report.is_up && !(vrf.is_configured && vrf.faults.is_empty()) {
                vrf.relay.get_or_insert(*node);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use holdfast_aaa::Filters;
    use holdfast_dataplane::ip::IpHeaderView;

    use super::*;
    use crate::vrfs::reports::VrfReport;

    #[test]
    fn uploads_go_only_to_a_member_that_has_the_same_vrf_up() {
        let relay = |sections: &str, members: &[(&str, bool)]| {
            let report = |(node, &(name, is_up)): (u64, &(&str, bool))| {
                (
                    (VrfId(1), NodeId::new(node)),
                    VrfReport { name: name.to_owned(), is_up, ..VrfReport::default() },
                )
            };
            let seen =
                Observations { members: (2..).zip(members).map(report).collect(), ..Observations::default() };
            decide(&holdfast_config::test_config::with(sections), &seen)[&VrfId(1)]
                .entry()
                .map(|entry| entry.relay)
        };
        let red = "[[vrf]]\nname = 'red'\nid = 1\n";
        assert_eq!(relay(red, &[("red", false), ("blue", true)]), None);
        assert_eq!(relay(red, &[("red", false), ("blue", true), ("red", true)]), Some(Some(4)));
        assert_eq!(relay("", &[("red", true)]), Some(Some(2)));
    }

    #[test]
    fn a_vrf_gets_the_portals_of_the_configured_filters() {
        let config = holdfast_config::test_config::with(
            "[[vrf]]\nname = 'red'\nid = 1\n\
             [[filter]]\nname = 'garden'\nportal = 'http://10.0.9.80/'\nrules = ['permit both ip from any to 10.0.9.80']\n",
        );
        let red = decide(&config, &Observations::default()).remove(&VrfId(1)).expect("configured");
        let entry = VrfForwarding { relay: Some(NodeId::new(2)), ..red }.entry().expect("relayed");
        let garden = Filters::new(&config.filters, &Filters::default()).set(&["garden".to_owned()], &[]).ok();
        let is_portal = |filters, port| {
            let ip = [0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0, 10, 0, 0, 7, 10, 0, 9, 80];
            let syn = [&ip[..], &[9, 9, 0, port], &[0; 8], &[0x50, 2], &[0; 6]].concat();
            entry.protected.is_own_portal(filters, &IpHeaderView::parse(&syn).expect("well formed"), &syn)
        };
        assert_eq!(
            [is_portal(garden.as_ref(), 80), is_portal(garden.as_ref(), 22), is_portal(None, 80)],
            [true, false, false]
        );
    }
}
