//! Keeps an operator from stopping a node that rides through. Such a node cannot hand its sessions over, and its next
//! process would forward nothing without a quorum.

use crate::watchers::ride_through_status;
use holdfast_api::frontend::human;
use holdfast_api::{ApiError, ErrorCode};
use holdfast_io::clock;
use holdfast_lns::ride_through::decision::RideThroughMode;
use holdfast_table::RuntimeHandles;

/// The reply to a request to stop a node that has begun to stop.
pub const ALREADY_STOPPING: &str = "the node is already stopping";

/// Like [`check`], but a frozen member first tells the others. Each of them could otherwise stop at the same moment,
/// and rely on this one.
pub(crate) async fn announce_and_check(common: &RuntimeHandles) -> Result<(), ApiError> {
    check(common)?;
    let frozen = common.members.as_ref().filter(|_| common.table.published().frozen().is_some());
    let Some(members) = frozen else { return Ok(()) };
    let wait = members.freeze_state().announce_restart(clock::since_boot());
    tokio::time::sleep(wait).await;
    check(common).inspect_err(|_| members.freeze_state().withdraw_restart())
}

/// Fails if the node must not stop unless the operator forces it to.
pub fn check(common: &RuntimeHandles) -> Result<(), ApiError> {
    let Some(members) = &common.members else { return Ok(()) };
    let (published, sessions) = (common.table.published(), common.directory.sessions() as u64);
    let serves = sessions > 0 && !members.is_witness(published.me()) && !members.is_removed(published.me());
    let decision = published.ride_through.decision();
    // The decision to ride through comes a few seconds after the loss of the quorum.
    let is_about_to = decision.is_enabled
        && decision.mode == RideThroughMode::Normal
        && members.lacks_quorum()
        && !members.is_isolated();
    if !serves || !(is_about_to || ride_through_status::remaining(common).is_some()) {
        return Ok(());
    }
    let remedy = match published.frozen() {
        Some(_) if members.freeze_state().may_stop(|rank| members.frozen_view(published.me(), rank)) => {
            return Ok(());
        }
        Some(_) => "Start the other members first, or stop each with --in-turn",
        None => "Restore the quorum first, or see \"holdfast cluster promote\"",
    };
    let text = format!(
        "this node is riding through the loss of its quorum, and stopping it can lose {}: it cannot hand over \
         its tunnels, and forwards nothing after a restart until there is a quorum. {remedy}",
        human::count(sessions, "session")
    );
    Err(ApiError::new(ErrorCode::NotYet, text))
}
