//! Invariants that a cluster must satisfy under any fault. Each file has one, and the simulation checks them
//! after every step.

mod accounting;
mod acknowledged;
mod addresses;
mod billing;
mod call_setup;
mod counters;
mod durable;
mod failover;
mod frame_delivery;
pub(crate) mod leftovers;
mod mppe_keys;
mod no_unexpected_exit;
mod one_sided_sessions;
mod open_rows;
mod payload;
mod ppp_negotiation;
mod quotas;
mod radius_authorization;
mod raft;
mod reachability;
mod receive_state;
mod relayed;
mod retransmissions;
mod ride_through;
pub mod service;
mod session_survival;
mod trunk;
mod unique;
mod vrfs;

pub use self::ride_through::AUDIT_DURATION;
use crate::sim::{ObservedEvent, World};

/// A violated invariant.
#[derive(Debug)]
pub struct Violation {
    /// The invariant's name.
    pub invariant: &'static str,
    /// Description of the violation.
    pub what: String,
}

/// An invariant. It receives every `ObservedEvent` in order, and may inspect the simulation's state after the step.
trait Invariant {
    const NAME: &'static str;

    /// # Errors
    /// Describes the violation.
    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String>;
}

/// The state of all invariant checks.
#[derive(Debug, Default)]
pub struct Invariants {
    no_unexpected_exit: no_unexpected_exit::NoUnexpectedExit,
    raft: raft::RaftSafetyInvariant,
    durable: durable::DurabilityInvariant,
    open_rows: open_rows::OpenSessionStoredInvariant,
    negotiated: ppp_negotiation::PppNegotiationInvariant,
    acknowledged: acknowledged::StoredBeforeSentInvariant,
    payload: payload::IdenticalRetransmitInvariant,
    receive_state: receive_state::AckNeverUndoneInvariant,
    unique: unique::UniqueAddressAndIdInvariant,
    relayed: relayed::RelayedAtMostOnceInvariant,
    ride_through: ride_through::RideThroughInvariant,
    delivery: frame_delivery::FrameDeliveryInvariant,
    addresses: addresses::AddressReuseInvariant,
    accounting: accounting::AccountingInvariant,
    billing: billing::BillingInvariant,
    counters: counters::MonotonicCountersInvariant,
    survival: session_survival::SessionSurvivalInvariant,
    failover: failover::FailoverTimeInvariant,
    call_setup: call_setup::CallSetupInvariant,
    vrfs: vrfs::VrfIsolationInvariant,
    keys: mppe_keys::MppeKeyUseInvariant,
    authorization: radius_authorization::RadiusAuthorizationInvariant,
    one_sided: one_sided_sessions::NoOneSidedSessionInvariant,
    trunk: trunk::TrunkOwnershipInvariant,
    reachability: reachability::DegradedNodeHandoverInvariant,
}

impl Invariants {
    /// Checks all invariants against the events of one step.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&mut self, world: &World, facts: &[ObservedEvent]) -> Result<(), Violation> {
        for event in facts {
            check_one(&mut self.no_unexpected_exit, world, event)?;
            check_one(&mut self.raft, world, event)?;
            check_one(&mut self.durable, world, event)?;
            check_one(&mut self.open_rows, world, event)?;
            check_one(&mut self.negotiated, world, event)?;
            check_one(&mut self.acknowledged, world, event)?;
            check_one(&mut self.payload, world, event)?;
            check_one(&mut self.receive_state, world, event)?;
            check_one(&mut self.unique, world, event)?;
            check_one(&mut self.relayed, world, event)?;
            check_one(&mut self.ride_through, world, event)?;
            check_one(&mut self.delivery, world, event)?;
            check_one(&mut self.addresses, world, event)?;
            check_one(&mut self.accounting, world, event)?;
            check_one(&mut self.billing, world, event)?;
            check_one(&mut self.counters, world, event)?;
            check_one(&mut self.survival, world, event)?;
            check_one(&mut self.failover, world, event)?;
            check_one(&mut self.call_setup, world, event)?;
            check_one(&mut self.vrfs, world, event)?;
            check_one(&mut self.keys, world, event)?;
            check_one(&mut self.authorization, world, event)?;
            check_one(&mut self.one_sided, world, event)?;
            check_one(&mut self.trunk, world, event)?;
            check_one(&mut self.reachability, world, event)?;
        }
        Ok(())
    }

    /// Checks the conditions that must hold at the end of a run, once the cluster is idle.
    ///
    /// # Errors
    /// The first violation.
    pub fn finish(&self, world: &World) -> Result<(), Violation> {
        self.accounting.finish(world)
    }
}

fn check_one<I: Invariant>(invariant: &mut I, world: &World, event: &ObservedEvent) -> Result<(), Violation> {
    invariant.check(world, event).map_err(|what| Violation { invariant: I::NAME, what })
}
