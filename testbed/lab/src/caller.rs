//! A test LAC with one PPP client per call, driven by a clock that the caller supplies. The simulation and
//! the LNS tests use it to dial in.

mod connected;
mod lac;
mod scripted;
pub mod v3;
mod vendor_habits;

pub use connected::ConnectedLac;
pub use lac::{Call, Lac, data_message, ocrq};
pub use scripted::ScriptedLac;
