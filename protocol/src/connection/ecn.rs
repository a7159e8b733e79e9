//! The ECN Capability AVP (RFC 9601 §6.1.1.2.1).
//!
//! A side that sends it promises to propagate congestion marks from the outer header to the inner packet
//! (RFC 6040 §4.2). The peer may then copy the inner ECN field to the outer header. The data path is not part
//! of this crate, so the caller decides.

use super::{Connection, State};
use crate::avp::{Avp, Avps};
use crate::header::CONTROL_HEADER_LEN;
use crate::iana::VENDOR_IETF;
use crate::iana::attribute::ECN_CAPABILITY;

impl Connection {
    /// Whether this SCCRQ or SCCRP, of either version and with its header, has the ECN Capability AVP.
    pub fn offers_ecn(datagram: &[u8]) -> bool {
        let mut avps =
            Avps::new(datagram.get(CONTROL_HEADER_LEN..).unwrap_or_default()).map_while(Result::ok);
        avps.any(|avp| (avp.vendor, avp.attribute) == (VENDOR_IETF, ECN_CAPABILITY))
    }

    /// Adds the AVP to this side's SCCRQ or SCCRP. Call it right after creating the connection: it has no
    /// effect once that message may have been sent.
    pub fn offer_ecn(&mut self) {
        if !matches!(self.state, State::WaitCtlReply | State::WaitCtlConn) {
            return;
        }
        let avp = Avp {
            mandatory: false,
            hidden: false,
            reserved: false,
            vendor: VENDOR_IETF,
            attribute: ECN_CAPABILITY,
            value: &[],
        };
        self.channel.amend_first(|message| {
            if !Self::offers_ecn(message) {
                avp.encode(message);
                // Both versions have the Length field here.
                let length = message.len() as u16;
                message[2..4].copy_from_slice(&length.to_be_bytes());
            }
        });
    }
}
