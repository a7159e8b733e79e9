//! Exchanges status messages while any member is frozen (its session table has failed, and it only forwards),
//! and decides when a frozen node must exit. [`holdfast_runtime::members::frozen`] has the rules.

use holdfast_cluster::liveness::Health;
use holdfast_io::anycast::Standing;
use holdfast_io::clock;
use holdfast_management::api::TableFailure;
use holdfast_runtime::members::frozen::{Exit, NOTE_INTERVAL, Note, Rank};

use super::readiness::{Facts, Silence, Sources};

const LOG_TARGET: &str = "holdfast::watchers::frozen";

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
pub async fn keep(sources: Sources) -> Option<String> {
    let members = sources.common.members.as_ref()?;
    let published = sources.common.table.published();
    let failure = loop {
        if let Some(failure) = published.frozen() {
            break failure;
        }
        if !members.frozen().is_empty() {
            members.send_note(&Note {
                rank: rank(&sources.facts()),
                ..Note::default()
            });
        }
        tokio::time::sleep(NOTE_INTERVAL).await;
    };
    tracing::error!(
        target: LOG_TARGET,
        log_index = failure.log_index,
        command = failure.command,
        tunnel = failure.tunnel_id,
        "{}",
        text(failure)
    );
    let why = loop {
        let rank = rank(&sources.facts());
        let view = members.frozen_view(published.me(), rank);
        match members.freeze().handle_view(clock::since_boot(), view) {
            Some(Exit::Isolated) => break "[cluster] isolation_limit has passed",
            Some(Exit::Replaced) => break "another member forwards the traffic",
            None => {}
        }
        let turn = members.freeze().turn();
        members.send_note(&Note {
            failure: Some(failure.clone()),
            rank,
            turn,
        });
        tokio::time::sleep(NOTE_INTERVAL).await;
    };
    Some(format!("{}; {why}", failure.cause))
}

fn rank(facts: &Facts) -> Rank {
    let is_unannounced = facts.silence.as_ref().is_some_and(|why| *why != Silence::Unknown);
    match () {
        () if facts.is_witness || facts.standing() == Standing::Withdrawn => Rank::NotForwarding,
        () if is_unannounced || facts.health == Health::Hung => Rank::Impaired,
        () => facts.ways.unwrap_or_default().now().into(),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::ways::{Extent, Way, Ways};

    use super::*;

    #[test]
    fn only_a_member_that_the_routers_can_use_ranks_as_high_as_a_frozen_one() {
        let well = || Facts {
            ways: Some(Ways {
                lacs: Way::There,
                core: Way::There,
            }),
            healthy_others: Some(Extent::Whole),
            ..Facts::default()
        };
        let frozen = Facts {
            frozen: Some(TableFailure::default()),
            ..well()
        };
        assert_eq!(
            (frozen.standing(), rank(&frozen)),
            (Standing::LastResort, Rank::Full)
        );
        assert_eq!(
            rank(&Facts {
                is_lonely: true,
                ..well()
            }),
            Rank::Full
        );
        for facts in [
            Facts {
                is_isolated: true,
                ..well()
            },
            Facts {
                is_loading: true,
                ..well()
            },
            Facts {
                is_witness: true,
                ..well()
            },
            Facts {
                silence: Some(Silence::Unheard),
                ..well()
            },
        ] {
            assert!(rank(&facts) < Rank::Full, "{facts:?}");
        }
    }
}
