//! Exchanges status messages while any member is frozen (its session table has failed, and it only forwards),
//! and decides when a frozen node must exit. [`holdfast_members::frozen`] has the rules.

use holdfast_api::TableFailure;
use holdfast_cluster::liveness::Health;
use holdfast_io::anycast::AnnouncementLevel;
use holdfast_io::clock;
use holdfast_members::frozen::{ExitReason, FREEZE_REPORT_INTERVAL, ForwardingAbility, FreezeReport};

use super::readiness::{NotAnnouncedReason, ReadinessInputs, ReadinessSources};

/// Returns the status text of a frozen node.
pub fn text(failure: &TableFailure) -> String {
    format!(
        "the session table has failed: {}. This node is frozen: it forwards established sessions as the route of \
         last resort and accepts no calls. It exits when a working member forwards in its place, or at [cluster] \
         isolation_limit. {}",
        failure.cause,
        failure.remedy()
    )
}

/// Waits until this node is frozen and must exit, and returns the reason. Returns `None` at once on a
/// standalone node.
pub async fn run_until_exit(sources: ReadinessSources) -> Option<String> {
    let members = sources.common.members.as_ref()?;
    let published = sources.common.table.published();
    let failure = loop {
        if let Some(failure) = published.frozen() {
            break failure;
        }
        if !members.frozen().is_empty() {
            members.send_freeze_report(&FreezeReport {
                rank: rank(&sources.facts()),
                ..FreezeReport::default()
            });
        }
        tokio::time::sleep(FREEZE_REPORT_INTERVAL).await;
    };
    tracing::error!(
        log_index = failure.log_index,
        command = failure.command,
        tunnel = failure.tunnel_id,
        "{}",
        text(failure)
    );
    let why = loop {
        let rank = rank(&sources.facts());
        let view = members.frozen_view(published.me(), rank);
        match members.freeze_state().handle_view(clock::since_boot(), view) {
            Some(ExitReason::Isolated) => break "[cluster] isolation_limit has passed",
            Some(ExitReason::Replaced) => break "another member forwards the traffic",
            None => {}
        }
        let restart = members.freeze_state().turn();
        members.send_freeze_report(&FreezeReport { failure: Some(failure.clone()), rank, turn: restart });
        tokio::time::sleep(FREEZE_REPORT_INTERVAL).await;
    };
    Some(format!("{}; {why}", failure.cause))
}

fn rank(facts: &ReadinessInputs) -> ForwardingAbility {
    let is_unannounced = facts.silence.as_ref().is_some_and(|why| *why != NotAnnouncedReason::Unknown);
    match () {
        () if facts.is_witness || facts.standing() == AnnouncementLevel::Withdrawn => {
            ForwardingAbility::NotForwarding
        }
        () if is_unannounced || facts.health == Health::Hung => ForwardingAbility::Impaired,
        () => facts.reachability.unwrap_or_default().now().into(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::reachability::{Extent, Reachability, RouteState};

    use super::*;

    #[test]
    fn member_with_a_failed_session_table_outranks_members_that_cannot_forward() {
        let healthy = || ReadinessInputs {
            reachability: Some(Reachability { lacs: RouteState::There, core: RouteState::There }),
            healthy_others: Some(Extent::Whole),
            ..ReadinessInputs::default()
        };
        let frozen = ReadinessInputs { frozen: Some(TableFailure::default()), ..healthy() };
        assert_eq!(
            (frozen.standing(), rank(&frozen)),
            (AnnouncementLevel::LastResort, ForwardingAbility::Full)
        );
        assert_eq!(rank(&ReadinessInputs { lacks_quorum: true, ..healthy() }), ForwardingAbility::Full);
        for facts in [
            ReadinessInputs { is_isolated: true, ..healthy() },
            ReadinessInputs { is_loading: true, ..healthy() },
            ReadinessInputs { is_witness: true, ..healthy() },
            ReadinessInputs { silence: Some(NotAnnouncedReason::Unheard), ..healthy() },
        ] {
            assert!(rank(&facts) < ForwardingAbility::Full, "{facts:?}");
        }
    }
}
