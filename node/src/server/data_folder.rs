//! Checks that the data directory matches the running cluster, before this node takes part in Raft.
//!
//! Raft trusts its members' storage. A member that votes after losing its disk can undo what it had acknowledged, and a
//! member with the log of another Raft group makes two clusters assign the same addresses. Members therefore report in
//! their Hello what they remember of each other. A node with the wrong directory detects the mismatch, refuses to
//! start, and says why. Older versions do not send this information; with them, `ReplicaError::EntriesLost` is the only
//! protection.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use holdfast_cluster::NodeId;
use tokio::time::{Instant, sleep};

use crate::config::Config;
use crate::members::Members;
use crate::peers::Past;
use crate::recovery::obsolete;

const LOG_TARGET: &str = "holdfast::server::data_folder";

/// The file in the data folder that says which cluster it belongs to.
const FILE: &str = "cluster";

/// How long those members are waited for who say nothing, where the others are enough to go on.
const PATIENCE: Duration = Duration::from_secs(2);

/// How often it is looked who has been heard.
const LOOK: Duration = Duration::from_millis(10);

/// How often a node that waits says so.
const REMINDER: Duration = Duration::from_secs(10);

/// Whether a folder may be this configuration's, whoever else runs; why not, otherwise.
pub fn check_folder(config: &Config, past: &Past) -> Result<(), String> {
    let folder = config.node.data_dir.display();
    let Some(cluster) = &config.cluster else {
        if past.group == [config.node.id] {
            return Ok(());
        }
        return Err(format!(
            "the data directory {folder} holds the session table of a cluster of {}, but the configuration \
             has no [cluster] section; restore the [cluster] and [[member]] sections, or set [node] data_dir \
             to another directory",
            nodes(&past.group)
        ));
    };
    // Any other node cannot serve without a quorum.
    let is_only_voter = past.group.len() == past.learners.len() + 1;
    if let Some(why) = obsolete::refusal(config).filter(|_| is_only_voter) {
        return Err(why);
    }
    let file = config.node.data_dir.join(FILE);
    match fs::read_to_string(&file) {
        Ok(found) if found.trim() == cluster.id => Ok(()),
        Ok(found) => Err(format!(
            "the data directory {folder} belongs to the cluster \"{}\", but [cluster] id is \"{}\"; set \
             [node] data_dir to the correct directory",
            found.trim().escape_debug(),
            cluster.id
        )),
        Err(_) => {
            note_cluster(&file, &cluster.id);
            Ok(())
        }
    }
}

/// On a disk that is full it is noted next time.
fn note_cluster(file: &Path, id: &str) {
    if let Err(error) = fs::write(file, format!("{id}\n")) {
        tracing::debug!(target: LOG_TARGET, file = %file.display(), "cannot write the cluster ID to the data directory: {error}");
    }
}

/// Waits until enough members have said what they remember; why this node must not take part, otherwise.
pub async fn compare(config: &Config, memory: Memory<'_>, members: &Members) -> Result<(), String> {
    let me = config.node.id;
    let others = config.members.len().saturating_sub(1);
    let (started, mut said) = (Instant::now(), Instant::now());
    loop {
        let theirs = members.agreements().pasts();
        let is_over = started.elapsed() >= PATIENCE || theirs.len() >= others;
        // After a promotion, a joining node may first hear a node with obsolete data, which the promoted one overrules.
        let is_certain = is_over || memory != Memory::Joins;
        if let Some(why) = contradiction(me, memory, &theirs).filter(|_| is_certain) {
            return Err(format!("{}: {why}", config.node.data_dir.display()));
        }
        let goes_on = match memory {
            // Without a quorum it could do nothing anyway.
            Memory::None => (theirs.len() + 1) * 2 > others + 1 && is_over,
            // It has no vote until others give it one.
            Memory::Joins => is_over,
            Memory::Of(past) => past.group != [me] || is_over,
        };
        if goes_on {
            return Ok(());
        }
        if said.elapsed() > REMINDER {
            said = Instant::now();
            tracing::warn!(
                target: LOG_TARGET,
                waited_seconds = started.elapsed().as_secs(),
                "waiting for a quorum of the cluster: start the other members, or check why they are \
                 unreachable"
            );
        }
        sleep(LOOK).await;
    }
}

/// What the log of a node that starts holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory<'a> {
    /// Nothing, and the node is to join a cluster that runs.
    Joins,
    /// Nothing.
    None,
    /// This.
    Of(&'a Past),
}

impl<'a> Memory<'a> {
    pub fn of(past: &'a Past, is_empty: bool, joins: bool) -> Self {
        match () {
            () if is_empty && joins => Self::Joins,
            () if is_empty => Self::None,
            () => Self::Of(past),
        }
    }
}

/// What the others remember of this node that it does not.
fn contradiction(me: NodeId, memory: Memory<'_>, theirs: &BTreeMap<NodeId, Past>) -> Option<String> {
    match memory {
        Memory::None | Memory::Joins => theirs
            .iter()
            // Who was removed may join again.
            .find(|(_, past)| {
                past.known.contains(&me) && (memory == Memory::None || past.group.contains(&me))
            })
            .map(|(node, _)| {
                format!(
                    "the data directory is empty, but node {node} reports that node {me} has run before, so \
                     its disk was lost. The log entries that it acknowledged are gone, and it cannot rejoin \
                     under this ID. Remedy: (1) run \"holdfast cluster remove {me}\" on another member; (2) \
                     replace ID {me} with a new ID in [[member]] on all members, and in this node's [node] \
                     section and certificate; (3) set [cluster] join = true and start this node; (4) run \
                     \"holdfast cluster add ID\" and \"holdfast cluster undrain ID\" on the other member"
                )
            }),
        Memory::Of(Past { group, known, .. }) => theirs
            .iter()
            .find(|(node, past)| {
                let shares = |member: &NodeId| *member != me && group.contains(member);
                // One that we know to have run was removed, and may not have heard of it.
                let is_foreign = !group.contains(node) && !known.contains(node);
                past.group.contains(&me) && is_foreign && !past.group.iter().any(shares)
            })
            .map(|(node, past)| {
                format!(
                    "the data directory holds the session table of a cluster of {}, but node {node} runs in \
                     a cluster of {}: the two clusters would assign the same addresses to different \
                     subscribers. Remedy: set [node] data_dir to the directory that node {me} uses in that \
                     cluster. To grow a standalone node into a cluster instead, start the other nodes with \
                     empty data directories and [cluster] join = true, then run \"holdfast cluster add ID\" \
                     on this node",
                    nodes(group),
                    nodes(&past.group)
                )
            }),
    }
}

fn nodes(ids: &[NodeId]) -> String {
    match ids {
        [] => "no nodes".to_owned(),
        [one] => format!("only node {one}"),
        several => {
            let several: Vec<String> = several.iter().map(NodeId::to_string).collect();
            format!("nodes {}", several.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remembers(group: &[u64], known: &[u64]) -> Past {
        Past {
            group: NodeId::each(group.iter().copied()),
            known: NodeId::each(known.iter().copied()),
            learners: Vec::new(),
        }
    }

    fn heard(said: &[(u64, &[u64], &[u64])]) -> BTreeMap<NodeId, Past> {
        said.iter()
            .map(|(node, group, known)| (NodeId::new(*node), remembers(group, known)))
            .collect()
    }

    #[test]
    fn an_empty_folder_of_a_node_that_has_run_is_a_lost_disk() {
        let first_start = heard(&[(1, &[1, 2, 3], &[1, 2]), (2, &[1, 2, 3], &[])]);
        assert_eq!(contradiction(NodeId::new(3), Memory::None, &first_start), None);
        let later = heard(&[(1, &[1, 2, 3], &[]), (2, &[1, 2, 3], &[1, 2, 3])]);
        let text = contradiction(NodeId::new(3), Memory::None, &later).expect("lost");
        assert!(
            text.contains("node 2 reports that node 3 has run before"),
            "{text}"
        );
        let behind = remembers(&[1, 2, 3], &[1, 2]);
        assert_eq!(contradiction(NodeId::new(3), Memory::Of(&behind), &later), None);
    }

    #[test]
    fn who_joins_is_no_member_that_lost_its_disk() {
        let member = heard(&[(1, &[1, 2, 4], &[1, 2, 4])]);
        assert!(contradiction(NodeId::new(4), Memory::Joins, &member).is_some());
        let removed = heard(&[(1, &[1, 2], &[1, 2, 4])]);
        assert_eq!(contradiction(NodeId::new(4), Memory::Joins, &removed), None);
        let new = heard(&[(1, &[1, 2, 4], &[1, 2])]);
        assert_eq!(contradiction(NodeId::new(4), Memory::Joins, &new), None);
    }

    #[test]
    fn a_log_of_another_group_is_refused_and_one_that_is_behind_is_not() {
        let theirs = heard(&[(1, &[1, 2, 3], &[1, 2, 3])]);
        let alone = remembers(&[3], &[3]);
        let text = contradiction(NodeId::new(3), Memory::Of(&alone), &theirs).expect("two clusters");
        assert!(
            text.contains("only node 3") && text.contains("nodes 1, 2, 3"),
            "{text}"
        );
        // Node 4 was added, or this node removed, while it was away.
        let three = remembers(&[1, 2, 3], &[1, 2, 3]);
        let added = heard(&[(4, &[1, 2, 3, 4], &[])]);
        assert_eq!(contradiction(NodeId::new(3), Memory::Of(&three), &added), None);
        let removed = heard(&[(1, &[1, 2], &[])]);
        assert_eq!(contradiction(NodeId::new(3), Memory::Of(&three), &removed), None);
        // A node that was alone takes in others, which are empty.
        assert_eq!(
            contradiction(NodeId::new(3), Memory::Of(&alone), &heard(&[(1, &[], &[])])),
            None
        );
        // One that removed all others; the last of them does not know of it yet.
        let last = remembers(&[3], &[1, 2, 3]);
        let unaware = heard(&[(1, &[1, 3], &[1, 2, 3])]);
        assert_eq!(contradiction(NodeId::new(3), Memory::Of(&last), &unaware), None);
    }
}
