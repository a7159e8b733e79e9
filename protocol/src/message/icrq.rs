//! Incoming-Call-Request (RFC 2661 §6.6): the LAC has a call for the LNS.
//!
//! ```text
//! Message Type 10 | Assigned Session ID | Call Serial Number | [Bearer Type] | [Physical Channel ID]
//! | [Calling Number] | [Called Number] | [Sub-Address] | [access line AVPs of vendor 3561, RFC 5515]
//! ```

use crate::avp::{Fault, ValidatedAvps, VendorAvp, Writer};
use crate::iana::attribute::*;
use crate::ids::SessionId;

/// The LAC's request to set up an incoming call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Icrq {
    /// The LAC's session id.
    pub assigned_session_id: SessionId,
    /// Identifies the call in logs and accounting. It increases, and is usually unique.
    pub call_serial: u32,
    /// Bits of `iana::bearer`; both may be clear.
    pub bearer_type: Option<u32>,
    /// The LAC's vendor-specific port number.
    pub physical_channel: Option<u32>,
    /// The calling number. The RFC specifies ASCII.
    pub calling_number: Option<Vec<u8>>,
    /// The called number. The RFC specifies ASCII.
    pub called_number: Option<Vec<u8>>,
    /// Additional dialling information. The RFC specifies ASCII.
    pub sub_address: Option<Vec<u8>>,
    /// Up to 32 undecoded AVPs with access line information.
    pub vendor_avps: Vec<VendorAvp>,
}

impl Icrq {
    /// Creates an ICRQ without optional AVPs.
    pub fn new(assigned_session_id: SessionId, call_serial: u32) -> Self {
        Self {
            assigned_session_id,
            call_serial,
            bearer_type: None,
            physical_channel: None,
            calling_number: None,
            called_number: None,
            sub_address: None,
            vendor_avps: Vec::new(),
        }
    }

    pub(super) fn from_attributes(attributes: &mut ValidatedAvps<'_>) -> Result<Self, Fault> {
        Ok(Self {
            assigned_session_id: attributes.required_session_id()?,
            call_serial: attributes.required_u32(CALL_SERIAL_NUMBER)?,
            bearer_type: attributes.u32(BEARER_TYPE),
            physical_channel: attributes.u32(PHYSICAL_CHANNEL_ID),
            calling_number: attributes.octets(CALLING_NUMBER),
            called_number: attributes.octets(CALLED_NUMBER),
            sub_address: attributes.octets(SUB_ADDRESS),
            vendor_avps: attributes.take_vendor(),
        })
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) {
        writer.u16(ASSIGNED_SESSION_ID, self.assigned_session_id.get());
        writer.u32(CALL_SERIAL_NUMBER, self.call_serial);
        writer.optional_u32(BEARER_TYPE, self.bearer_type);
        writer.optional_u32(PHYSICAL_CHANNEL_ID, self.physical_channel);
        writer.optional_octets(CALLING_NUMBER, self.calling_number.as_deref());
        writer.optional_octets(CALLED_NUMBER, self.called_number.as_deref());
        writer.optional_octets(SUB_ADDRESS, self.sub_address.as_deref());
        for vendor_avp in self.vendor_avps.iter().take(crate::avp::MAX_VENDOR_AVPS) {
            writer.vendor(vendor_avp);
        }
    }
}
