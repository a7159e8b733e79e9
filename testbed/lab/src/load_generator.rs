//! Load generator that simulates thousands of LACs and subscribers.

mod channel;
pub mod command_line;
mod driver;
#[cfg(test)]
mod driver_tests;
mod fleet;
mod garbage;
mod handle;
mod hex;
mod impairment;
mod label;
mod plan;
mod ppp;
mod protocol;
mod sequence_numbers;
mod subscriber;
mod timers;
#[cfg(test)]
mod tiny_lns;
mod tunnel;

pub use driver::ControlPort;
pub use fleet::{Fleet, Transmit};
pub use handle::{Error, Simulator, serve};
pub use impairment::{Impairment, Link};
pub use label::Label;
pub use plan::Plan;
pub use ppp::Authentication;
pub use protocol::{
    Answer, CallIds, Command, Event, HangUp, LivenessResult, Milestone, OutputLine, Report, Session,
    SessionState, SinceMark,
};
pub use tunnel::UNANSWERED;
