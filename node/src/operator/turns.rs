//! Coordinates rolling restarts. A member asks the leader for its turn before it stops, and gets its share of the
//! tunnels back when it returns.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::NodeId;
use tokio::time::{Instant, sleep};

use super::handover::comeback::{move_share, next_request};
use super::leader_orders;
use crate::actors::context::Shared;
use crate::api::{ApiError, ClusterOrder, ErrorCode};
use crate::io::clock;
use crate::members::Members;
use crate::members::reclaim::{Reclaim, ShareAmong};

const LOG_TARGET: &str = "holdfast::operator::turns";

/// A leader that has not answered by then runs an older program, or is about to be one no longer.
const ANSWER: Duration = Duration::from_secs(5);
/// With `[cluster] automatic` whoever comes back without having been told to stop has its share after so long, so that one that comes and goes
/// disturbs nobody.
const STEADY: Duration = Duration::from_secs(60);
/// In the data folder of a node that is to have its share as soon as it is there: it was stopped in its turn, or is new.
const MARK: &str = "stopped-in-turn";
/// In that of a node that was stopped without any tunnels, since somebody had drained it.
const EMPTY: &str = "stopped-empty";
/// In that of a node that is to have its share once it has been steady for [`STEADY`]: it has none yet, and nobody drained it.
const WAITS: &str = "waits-for-share";

/// Has this node's turn come, or says what it has to wait for.
pub async fn take(shared: &Shared, members: &Members) -> Result<(), ApiError> {
    let me = shared.config.load().node.id;
    let not_yet = |text: String| ApiError::new(ErrorCode::NotYet, text);
    if members.is_removed(me) {
        return Ok(());
    }
    leave_mark(shared, members);
    if shared.table.published().frozen().is_some() {
        return members.freeze().take_turn(clock::since_boot()).map_err(not_yet);
    }
    let leader = match leader_orders::leader(shared).await {
        Ok(leader) => leader,
        // Nobody needs a node that forwards nothing any more.
        Err(_) if members.is_isolated() => return Ok(()),
        Err(_) => {
            let text = "the cluster has no leader; see \"holdfast cluster status\"";
            return Err(not_yet(text.into()));
        }
    };
    let order = ClusterOrder::TakeTurn { node: me };
    let judged = match leader == me {
        true => None,
        false => Some(leader_orders::ask(members, leader, order, Instant::now() + ANSWER).await),
    };
    match judged {
        Some(Ok(_)) => {}
        Some(Err(error)) if error.code == ErrorCode::NotYet => return Err(error),
        // What is seen from here has to do.
        None | Some(Err(_)) => judge(shared, members, me)?,
    }
    Ok(())
}

/// Takes or renews the turn for a link reset. Unlike a restart, that can always wait, so only the leader's answer counts.
pub(super) async fn ask_leader(shared: &Shared, members: &Members) -> Result<(), ApiError> {
    let node = shared.config.load().node.id;
    let no_leader = |_| ApiError::new(ErrorCode::NotYet, "the cluster has no leader");
    let leader = leader_orders::leader(shared).await.map_err(no_leader)?;
    if leader == node {
        return judge(shared, members, node);
    }
    let order = ClusterOrder::TakeTurn { node };
    leader_orders::ask(members, leader, order, Instant::now() + ANSWER)
        .await
        .map(drop)
}

/// Whoever stops soon wants its share back then. Done before it is known when that will be, for a host that goes down does not wait for ever. A
/// drained node is to stay empty.
fn leave_mark(shared: &Shared, members: &Members) {
    let config = shared.config.load();
    let folder = &config.node.data_dir;
    let is_empty =
        shared.table.published().own_groups().next().is_none() && !members.fitness().has_given_up_groups();
    // It may be one no longer when it is back.
    if is_empty && !members.is_witness(config.node.id) && !folder.join(WAITS).exists() {
        // Should this fail, an automatic member is given its share all the same.
        let _ = fs::write(folder.join(EMPTY), "");
        return;
    }
    let _ = fs::remove_file(folder.join(EMPTY));
    expect_share(folder);
}

/// Has the node that begins with this data folder next get its share of the tunnels as soon as it is there.
pub fn expect_share(data_dir: &Path) {
    if let Err(error) = fs::write(data_dir.join(MARK), "") {
        tracing::warn!(
            target: LOG_TARGET,
            "cannot write the restart marker file, so this node may need \"holdfast cluster undrain\" after \
             it restarts: {error}"
        );
    }
}

/// As the leader.
pub fn judge(shared: &Shared, members: &Members, node: NodeId) -> Result<(), ApiError> {
    let term = shared.table.published().status().term;
    let judged = members.take_turn(node, term, clock::since_boot());
    judged.map_err(|text| ApiError::new(ErrorCode::NotYet, text))
}

/// A node that was stopped in its turn and is back gets its share of the groups; an automatic member always. To be spawned.
pub async fn come_back(shared: Arc<Shared>) {
    let Some(members) = &shared.members else { return };
    let config = shared.config.load_full();
    let folder = &config.node.data_dir;
    let mark = folder.join(MARK);
    if fs::remove_file(folder.join(EMPTY)).is_ok() && !mark.exists() {
        return;
    }
    if !mark.exists() {
        if !config.is_automatic() {
            return;
        }
        let _ = fs::write(folder.join(WAITS), "");
        sleep(STEADY).await;
    }
    take_share_as(&shared, members, shared.table.published().incarnation() == 1).await;
}

/// Tries until this node has it. Of a member that somebody looks after it is given up some time.
pub async fn take_share(shared: &Shared, members: &Members) {
    take_share_as(shared, members, false).await;
}

async fn take_share_as(shared: &Shared, members: &Members, is_new: bool) {
    let config = shared.config.load_full();
    let (node, folder) = (config.node.id, &config.node.data_dir);
    let among = match is_new {
        true => ShareAmong::AllMembers,
        false => ShareAmong::FitMembers,
    };
    let mut reclaim = Reclaim::rejoin(clock::since_boot(), among, config.is_automatic());
    while let Some(among) = next_request(shared, members, &mut reclaim, None).await {
        let moved = match members.is_witness(node) {
            true => Ok(0),
            false => move_share(shared, members, among).await,
        };
        if !reclaim.handle_result(clock::since_boot(), moved.as_ref().ok().copied()) {
            continue;
        }
        match moved {
            Ok(groups) => {
                tracing::info!(target: LOG_TARGET, groups, "this node has taken over its share of the tunnel groups")
            }
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, "this node could not take over its share of the tunnel groups: {error}");
            }
        }
    }
    for done in [MARK, WAITS] {
        let _ = fs::remove_file(folder.join(done));
    }
}
