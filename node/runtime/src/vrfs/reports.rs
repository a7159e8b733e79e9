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

use crate::members::topics::{Topic, TopicListener};

/// A member repeats its reports this often, and sends a change at once.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without a report, a live member no longer has the VRF.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);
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

/// The latest reports of the other members, each with its time of arrival.
#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<BTreeMap<(VrfId, NodeId), (Duration, VrfReport)>>);

impl VrfReport {
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.hosts.iter().filter_map(Prefix::ip)
    }
}

pub(crate) fn encode(reports: &[VrfReport]) -> impl Iterator<Item = Vec<u8>> {
    reports
        .chunks(REPORTS_PER_MESSAGE)
        .map(|vrfs| Topic::Vrfs.encode(&Reports { vrfs: vrfs.to_vec() }.encode_to_vec()))
}

impl Inbox {
    /// The reports of a dead member stay, because its host may still have the addresses. They go when the member is
    /// removed from the cluster.
    pub fn current(
        &self,
        is_member: impl Fn(NodeId) -> bool,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> MemberReports {
        let (mut reports, now) = (self.0.lock(), clock::since_boot());
        for (_, (at, report)) in reports.iter_mut().filter(|((_, node), _)| !is_alive(*node)) {
            (*at, report.is_up) = (now, false);
        }
        reports.retain(|(_, node), (at, _)| is_member(*node) && now < *at + REPORT_LIFETIME);
        reports.iter().map(|(key, (_, report))| (*key, report.clone())).collect()
    }
}

impl TopicListener for Inbox {
    fn on_message(&self, from: NodeId, message: &[u8]) {
        let vrfs = Reports::decode(message).unwrap_or_default().vrfs.into_iter();
        let valid = vrfs.filter(|report| (1..=VRF_ID_MAX.into()).contains(&report.id));
        let mut reports = self.0.lock();
        reports.extend(valid.map(|report| ((VrfId(report.id as u16), from), (clock::since_boot(), report))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_member_keeps_its_report_until_it_is_removed() {
        let inbox = Inbox::default();
        let report = VrfReport { id: 1, is_up: true, ..VrfReport::default() };
        inbox.on_message(NodeId::new(2), &Reports { vrfs: vec![report] }.encode_to_vec());
        let while_dead = |is_member| {
            Vec::from_iter(inbox.current(|_| is_member, |_| false).values().map(|report| report.is_up))
        };
        assert_eq!(while_dead(true), [false]);
        assert!(while_dead(false).is_empty());
    }
}
