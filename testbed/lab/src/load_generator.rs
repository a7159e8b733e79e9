//! Load generator that simulates thousands of LACs and subscribers.

mod channel;
pub mod command_line;
mod driver;
#[cfg(test)]
mod driver_tests;
mod fleet;
mod garbage;
mod handle;
mod impairment;
mod json_messages;
mod label;
mod plan;
mod ppp;
mod sequence_numbers;
mod subscriber;
mod timers;
#[cfg(test)]
mod tiny_lns;
mod tunnel;

pub(crate) use driver::CommandStreams;
pub use fleet::{DatagramToSend, LacFleet};
pub use handle::{Error, Simulator, serve};
pub use impairment::{ImpairedLink, Impairment};
pub use json_messages::{
    CallIds, Command, Event, HangUpMethod, LivenessResult, OutageReport, ProtocolMilestone, SessionReport,
    SessionState, SimulatorReport,
};
pub(crate) use label::CallAccountingKey;
pub use plan::{LacProfiles, LoadGeneratorConfig};
pub use ppp::AllowedAuthMethods;
pub use tunnel::UNANSWERED;
