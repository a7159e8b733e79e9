//! Reports that members exchange for Ethernet pseudowires, outside the Raft log: which trunks (the Ethernet
//! interfaces on which pseudowires end) they can use, and which MAC addresses are behind the pseudowires that
//! they own.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::NodeId;
use holdfast_config::PSEUDOWIRES_MAX;
use holdfast_dataplane::ethernet::{Mac, TrunkAttachment};
use parking_lot::Mutex;
use prost::Message;

use crate::peers::proto::{Hosts, Trunk, TrunkReport};
use crate::peers::tags;

/// Which VLANs of its trunks a node cannot use, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrunkFaults(pub BTreeMap<Arc<str>, BTreeMap<u16, String>>);

impl TrunkFaults {
    /// The map key for a fault that affects the whole trunk. No real VLAN has the ID 0.
    pub const ALL: u16 = 0;

    /// Why the node cannot use this attachment.
    pub fn of(&self, attachment: &TrunkAttachment) -> Option<&str> {
        let Some(faults) = self.0.get(&attachment.trunk) else {
            return Some("is not in the configuration");
        };
        let of_vlan = || faults.get(&attachment.vlan?.get());
        faults.get(&Self::ALL).or_else(of_vlan).map(String::as_str)
    }
}

/// A report is split after about this many bytes of addresses, so that it does not delay Raft.
const REPORT_BYTES: usize = 16 * 1024;

/// The trunk faults and MAC addresses that the other members have reported.
#[derive(Debug, Default)]
pub struct TrunkReports(Mutex<ReceivedTrunkReports>);

#[derive(Debug, Default)]
struct ReceivedTrunkReports {
    faults: BTreeMap<NodeId, TrunkFaults>,
    /// The MAC addresses behind each pseudowire, until `take_hosts` removes them.
    hosts: BTreeMap<String, Vec<Mac>>,
}

/// Encodes this node's trunk faults and the MAC addresses behind each pseudowire, in one or more messages.
pub fn encode(faults: &TrunkFaults, hosts: Vec<(String, Vec<Mac>)>) -> Vec<Vec<u8>> {
    let trunk = |(name, faults): (&std::sync::Arc<str>, &BTreeMap<u16, String>)| Trunk {
        name: name.to_string(),
        faults: faults.iter().map(|(vlan, why)| (u32::from(*vlan), why.clone())).collect(),
    };
    let empty = TrunkReport { trunks: faults.0.iter().map(trunk).collect(), hosts: Vec::new() };
    let (mut reports, mut bytes) = (vec![empty.clone()], 0);
    for (pseudowire, addresses) in hosts {
        if bytes > REPORT_BYTES {
            reports.push(empty.clone());
            bytes = 0;
        }
        let addresses = addresses.into_flattened();
        bytes += pseudowire.len() + addresses.len();
        reports.last_mut().expect("not empty").hosts.push(Hosts { pseudowire, addresses });
    }
    reports.iter().map(|report| [vec![tags::TRUNK_REPORT], report.encode_to_vec()].concat()).collect()
}

impl TrunkReports {
    /// Stores a member's report. Returns `false` for other messages.
    pub fn take(&self, from: NodeId, message: &[u8]) -> bool {
        let Some(Ok(report)) = message.strip_prefix(&[tags::TRUNK_REPORT]).map(TrunkReport::decode) else {
            return false;
        };
        let faults = |trunk: Trunk| {
            let faults = trunk.faults.into_iter().map(|(vlan, why)| (vlan as u16, why));
            (trunk.name.into(), faults.collect())
        };
        let mut received = self.0.lock();
        received.faults.insert(from, TrunkFaults(report.trunks.into_iter().map(faults).collect()));
        let free = PSEUDOWIRES_MAX.saturating_sub(received.hosts.len());
        let hosts = report.hosts.into_iter().take(free);
        received.hosts.extend(hosts.map(|hosts| (hosts.pseudowire, hosts.addresses.as_chunks().0.to_vec())));
        true
    }

    /// Returns the trunk faults of each member that has sent a report.
    pub fn faults(&self) -> BTreeMap<NodeId, TrunkFaults> {
        self.0.lock().faults.clone()
    }

    /// The hosts that have been reported since the last call, by pseudowire.
    pub fn take_hosts(&self) -> BTreeMap<String, Vec<Mac>> {
        std::mem::take(&mut self.0.lock().hosts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reports_are_split_without_loss() {
        let faults = TrunkFaults([("eth3".into(), [(7, "is used by eth3.7".to_owned())].into())].into());
        let hosts: Vec<_> =
            (0..5).map(|wire| (format!("wire-{wire}"), vec![[2, 0, 0, 0, 0, wire]; 2_000])).collect();
        let (messages, received, node) =
            (encode(&faults, hosts.clone()), TrunkReports::default(), NodeId::new(2));
        assert_eq!(messages.len(), 3);
        assert!(messages.iter().all(|message| received.take(node, message)));
        assert_eq!(received.faults(), [(node, faults)].into());
        assert_eq!(received.take_hosts(), hosts.into_iter().collect());
        assert!(received.take_hosts().is_empty() && !received.take(node, &[tags::TRUNK_REPORT + 1]));
    }
}
