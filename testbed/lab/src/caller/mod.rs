//! A LAC's tunnel and calls, and a subscriber's PPP behind each, on whatever clock they are given. The simulation and the tests of the
//! LNS dial by it.

mod connected;
mod lac;
mod scripted;
pub mod v3;

pub use connected::ConnectedLac;
pub use lac::{Call, Lac, data_message, ocrq};
pub use scripted::ScriptedLac;
