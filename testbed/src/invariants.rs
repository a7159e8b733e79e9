//! Invariants that a cluster must satisfy under any fault. Each file has one, and the simulation checks them
//! after every step.

mod accounting;
mod acknowledged;
mod addresses;
mod billing;
mod counters;
mod durable;
mod frame_delivery;
pub mod leftovers;
mod mppe_keys;
mod no_unexpected_exit;
mod one_sided_sessions;
mod open_rows;
mod payload;
mod ppp_negotiation;
mod radius_authorization;
mod raft;
mod reachability;
mod receive_state;
mod redial;
mod relayed;
mod ride_through;
pub mod service;
mod session_survival;
mod trunk;
mod unique;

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
    fn check(&mut self, world: &World, fact: &ObservedEvent) -> Result<(), String>;
}

/// The state of all invariant checks.
#[derive(Debug, Default)]
pub struct Invariants {
    alive: no_unexpected_exit::NoUnexpectedExit,
    raft: raft::RaftSafetyInvariant,
    durable: durable::DurabilityInvariant,
    opened: open_rows::OpenSessionStoredInvariant,
    negotiated: ppp_negotiation::PppNegotiationInvariant,
    acknowledged: acknowledged::StoredBeforeSentInvariant,
    payload: payload::IdenticalRetransmitInvariant,
    receive_state: receive_state::AckNeverUndoneInvariant,
    unique: unique::UniqueAddressAndIdInvariant,
    redial: redial::NoRedialLockoutInvariant,
    relayed: relayed::RelayedAtMostOnceInvariant,
    ride_through: ride_through::RideThroughInvariant,
    subscriber: frame_delivery::FrameDeliveryInvariant,
    addresses: addresses::AddressReuseInvariant,
    accounting: accounting::AccountingInvariant,
    bills: billing::BillingInvariant,
    counters: counters::MonotonicCountersInvariant,
    kept: session_survival::SessionSurvivalInvariant,
    keys: mppe_keys::MppeKeyUseInvariant,
    judged: radius_authorization::RadiusAuthorizationInvariant,
    half_dead: one_sided_sessions::NoOneSidedSessionInvariant,
    trunk: trunk::TrunkOwnershipInvariant,
    ways: reachability::DegradedNodeHandoverInvariant,
}

impl Invariants {
    /// Checks all invariants against the events of one step.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&mut self, world: &World, facts: &[ObservedEvent]) -> Result<(), Violation> {
        for fact in facts {
            check_one(&mut self.alive, world, fact)?;
            check_one(&mut self.raft, world, fact)?;
            check_one(&mut self.durable, world, fact)?;
            check_one(&mut self.opened, world, fact)?;
            check_one(&mut self.negotiated, world, fact)?;
            check_one(&mut self.acknowledged, world, fact)?;
            check_one(&mut self.payload, world, fact)?;
            check_one(&mut self.receive_state, world, fact)?;
            check_one(&mut self.unique, world, fact)?;
            check_one(&mut self.redial, world, fact)?;
            check_one(&mut self.relayed, world, fact)?;
            check_one(&mut self.ride_through, world, fact)?;
            check_one(&mut self.subscriber, world, fact)?;
            check_one(&mut self.addresses, world, fact)?;
            check_one(&mut self.accounting, world, fact)?;
            check_one(&mut self.bills, world, fact)?;
            check_one(&mut self.counters, world, fact)?;
            check_one(&mut self.kept, world, fact)?;
            check_one(&mut self.keys, world, fact)?;
            check_one(&mut self.judged, world, fact)?;
            check_one(&mut self.half_dead, world, fact)?;
            check_one(&mut self.trunk, world, fact)?;
            check_one(&mut self.ways, world, fact)?;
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

fn check_one<I: Invariant>(invariant: &mut I, world: &World, fact: &ObservedEvent) -> Result<(), Violation> {
    invariant.check(world, fact).map_err(|what| Violation {
        invariant: I::NAME,
        what,
    })
}
