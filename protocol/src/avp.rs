//! Attribute-value pairs (RFC 2661 §4.1): the wire format, the table of known attributes, hiding, and
//! structured values.
//!
//! ```text
//!  0                   1                   2                   3
//!  0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1 2 3 4 5 6 7 8 9 0 1
//! +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
//! |M|H| rsvd  |      Length       |           Vendor ID           |
//! +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
//! |         Attribute Type        |        Attribute Value...
//! +-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+
//! ```

mod call_status;
mod disconnect_cause;
mod fault;
mod hiding;
mod raw;
mod result_code;
mod result_meaning;
mod spec;
mod validation;
mod vendor;
mod writer;

pub use call_status::{Accm, CallErrors};
pub use disconnect_cause::{DisconnectCause, Q931Cause};
pub use fault::{Fault, FaultKind, Reaction};
pub(crate) use hiding::HidingError;
pub use hiding::{Hiding, hide, unhide};
pub(crate) use raw::AVP_HEADER_LEN;
pub use raw::{Avp, Avps, MAX_VALUE_LEN, Truncated};
pub use result_code::ResultCode;
pub use result_meaning::Cleared;
pub(crate) use validation::{ValidatedAvps, message_type};
pub(crate) use vendor::MAX_VENDOR_AVPS;
pub use vendor::VendorAvp;
pub(crate) use writer::Writer;

/// The per-peer settings for decoding a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context<'a> {
    /// The secret shared with the peer, for hidden AVPs.
    pub secret: Option<&'a crate::Secret>,
    /// Tolerate unknown mandatory vendor AVPs, and missing framing or speed AVPs. Some LACs need this.
    pub permissive: bool,
}
