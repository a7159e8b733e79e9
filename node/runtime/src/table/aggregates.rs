//! Which aggregates a session is in, and the state of the aggregates that the threads of a node share.

use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_cluster::records::SessionRow;

use crate::api::AggregateStatus;
use crate::config::{AggregateTerms, Config};
use crate::dataplane::rate::{Aggregates, Membership};
use crate::lns::kind::{Leg, SessionKind};

/// See the module.
#[derive(Debug)]
pub struct AggregateState {
    /// What the packet threads read and count.
    pub packets: Arc<Aggregates>,
    /// For reports, in the order of the aggregates' numbers.
    pub status: ArcSwap<Vec<AggregateStatus>>,
}

impl AggregateState {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            packets: Arc::new(Aggregates::new(shards)),
            status: ArcSwap::default(),
        }
    }
}

/// The aggregates of a session in a tunnel of this `[[lac]]`. A switched session counts once, as the subscriber's leg.
pub fn membership(config: &Config, lac: &str, row: &SessionRow) -> Membership {
    match SessionKind::of(row) {
        SessionKind::Terminated | SessionKind::Switched(Leg::Inbound(_)) => {}
        SessionKind::Switched(Leg::Outbound(_)) | SessionKind::Site(_) | SessionKind::Ethernet => {
            return Membership::default();
        }
    }
    let ppp = row.ppp.as_ref();
    config.membership(&AggregateTerms {
        lac,
        user: row.user().unwrap_or_default(),
        policy: ppp
            .and_then(|ppp| ppp.service.as_ref())
            .map_or("", |service| &service.policy),
        classes: ppp.map_or(&[], |ppp| &ppp.classes),
    })
}
