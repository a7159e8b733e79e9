//! Reports that each member sends to all others as JSON, and of which only the latest matters.

use std::collections::BTreeMap;
use std::fmt::Debug;

use holdfast_cluster::NodeId;
use holdfast_io::clock;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Members;
use super::latest_by_member::{LatestByMember, MemberState, Retention};
use super::topics::{Topic, TopicHandler, TopicListeners};

/// Give a struct `#[serde(default)]`, so that a later release can add fields.
pub trait Report: Serialize + DeserializeOwned + Clone + Debug + Default + Send + 'static {
    const TOPIC: Topic;
    const RETENTION: Retention;

    /// Sends the report to all connected members. Repeat it, because a member may miss it.
    fn send(&self, members: &Members) {
        Self::listen(members.topics());
        members
            .peers()
            .broadcast(&Self::TOPIC.encode(&serde_json::to_vec(self).expect("serializes to JSON")));
    }

    /// The reports of the other members that still count.
    fn of_others(members: &Members) -> BTreeMap<NodeId, Self> {
        let mut latest = Self::listen(members.topics()).0.lock();
        latest.prune(clock::since_boot(), Self::RETENTION, |node| state_of(members, node));
        latest.iter_mut().map(|(node, report)| (node, report.clone())).collect()
    }

    /// Starts to keep the reports that arrive. The other methods do that too.
    fn listen(topics: &TopicListeners) -> &ReportInbox<Self> {
        topics.get_or_create(Self::TOPIC)
    }
}

#[derive(Debug, Default)]
pub struct ReportInbox<R>(pub(super) Mutex<LatestByMember<R>>);

impl<R: Report> TopicHandler for ReportInbox<R> {
    fn handle(&self, from: NodeId, message: &[u8]) -> Option<()> {
        let report = serde_json::from_slice(message).ok()?;
        self.0.lock().insert(clock::since_boot(), from, report);
        Some(())
    }
}

pub fn state_of(members: &Members, node: NodeId) -> MemberState {
    let group = members.group();
    // A node that is joining does not know the members yet.
    match (group.voters.is_empty() || group.contains(node), members.is_alive(node)) {
        (false, _) => MemberState::Removed,
        (true, false) => MemberState::Dead,
        (true, true) => MemberState::Alive,
    }
}
