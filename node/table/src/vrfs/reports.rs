//! The messages in which a member lists its VRFs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use holdfast_cluster::NodeId;
use holdfast_cluster::limits::VRF_ID_MAX;
use holdfast_cluster::records::Prefix;
use holdfast_dataplane::vrf::VrfId;
use holdfast_io::clock;
use parking_lot::Mutex;
use prost::Message;

use holdfast_members::latest_by_member::{LatestByMember, MemberState, Retention};
use holdfast_members::topics::{Topic, TopicHandler};

/// A member repeats its reports this often, and sends a change at once.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The host of a dead member may still have its addresses.
const RETENTION: Retention = Retention::UntilRemoved(Duration::from_secs(5));
const REPORTS_PER_MESSAGE: usize = 32;

pub(crate) type MemberReports = BTreeMap<(VrfId, NodeId), VrfReport>;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct VrfReport {
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The member reaches the VRF's routers.
    #[prost(bool, tag = "3")]
    pub is_up: bool,
    /// The member's own addresses and its BGP neighbours, which subscribers must not reach.
    #[prost(message, repeated, tag = "4")]
    pub hosts: Vec<Prefix>,
}

#[derive(Clone, PartialEq, Message)]
struct Reports {
    #[prost(message, repeated, tag = "1")]
    vrfs: Vec<VrfReport>,
}

/// The latest reports of the other members.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<BTreeMap<VrfId, LatestByMember<VrfReport>>>);

impl VrfReport {
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.hosts.iter().filter_map(Prefix::ip)
    }
}

pub(crate) fn encode(reports: &[VrfReport]) -> impl Iterator<Item = Vec<u8>> {
    reports
        .chunks(REPORTS_PER_MESSAGE)
        .map(|vrfs| Topic::Vrfs.encode(&Reports { vrfs: vrfs.to_vec() }.encode_to_vec()))
}

impl Inbox {
    pub(crate) fn current(&self, state: impl Fn(NodeId) -> MemberState) -> MemberReports {
        let (mut current, now) = (MemberReports::new(), clock::since_boot());
        for (vrf, reports) in &mut *self.0.lock() {
            for (node, report) in reports.prune(now, RETENTION, &state).iter_mut() {
                report.is_up &= state(node) == MemberState::Alive;
                current.insert((*vrf, node), report.clone());
            }
        }
        current
    }
}

impl TopicHandler for Inbox {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let vrfs = Reports::decode(message).ok()?.vrfs.into_iter();
        for report in vrfs.filter(|report| (1..=VRF_ID_MAX.into()).contains(&report.id)) {
            self.0.lock().entry(VrfId(report.id as u16)).or_default().insert(
                clock::since_boot(),
                from,
                report,
            );
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_member_keeps_its_report_until_it_is_removed() {
        let inbox = Inbox::default();
        let report = VrfReport { id: 1, is_up: true, ..VrfReport::default() };
        inbox.handle(NodeId::new(2), &Reports { vrfs: vec![report] }.encode_to_vec());
        let is_up = |state| Vec::from_iter(inbox.current(|_| state).values().map(|report| report.is_up));
        assert_eq!(is_up(MemberState::Dead), [false]);
        assert!(is_up(MemberState::Removed).is_empty());
    }
}
