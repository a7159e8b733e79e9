//! L2TPv3 session parameters (cookie, sublayer, sequencing, circuit status), and how they are read from the
//! peer's messages (RFC 3931 §5.4.4, §5.4.5).

use super::data::{Cookie, Format};
use super::iana::attribute::*;
use super::iana::{call_result, circuit_status, pseudowire_type};
use crate::avp::{ResultCode, ValidatedAvps};
use crate::iana::call_result::GENERAL_ERROR;
use crate::iana::error_code;

/// The state of a version 3 session that must survive a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pseudowire {
    /// The type of payload: a [`pseudowire_type`] value.
    pub kind: u16,
    /// The peer's Session ID; 0 until its ICRP has arrived.
    pub peer_id: u32,
    /// The Remote End ID, which identifies the circuit. It is the same at both ends.
    pub remote_end_id: Vec<u8>,
    /// The format of sent data messages, as requested by the peer.
    pub send: Format,
    /// The format of received data messages, as requested by this side.
    pub receive: Format,
    /// The peer's last Circuit Status.
    pub peer_status: u16,
    /// Sent in this side's ICRQ, in case the peer requests the same circuit at the same time.
    pub tie_breaker: Option<u64>,
}

/// PPP without a cookie or a sublayer.
impl Default for Pseudowire {
    fn default() -> Self {
        Self {
            kind: pseudowire_type::PPP,
            peer_id: 0,
            remote_end_id: Vec::new(),
            send: Format::default(),
            receive: Format::default(),
            peer_status: circuit_status::ACTIVE,
            tie_breaker: None,
        }
    }
}

impl Pseudowire {
    /// Returns whether the peer's circuit accepts frames. If it does not, no data message may be sent.
    pub const fn is_active(&self) -> bool {
        self.peer_status & (circuit_status::ACTIVE | circuit_status::STANDBY) == circuit_status::ACTIVE
    }

    /// Stores the cookie from the peer's ICRQ or ICRP.
    pub(crate) fn learn_cookie(&mut self, attributes: &ValidatedAvps<'_>) -> Result<(), ResultCode> {
        // An invalid cookie is an error even without the M bit, because the peer would drop every frame.
        let cookie = Cookie::new(attributes.get(ASSIGNED_COOKIE).unwrap_or_default());
        let wrong = || {
            ResultCode::with_error(
                GENERAL_ERROR,
                error_code::WRONG_LENGTH,
                "a cookie must have 0, 4 or 8 bytes",
            )
        };
        self.send.cookie = cookie.ok_or_else(wrong)?;
        Ok(())
    }

    /// Stores the sublayer, sequencing and circuit status from the peer's ICRQ, ICRP or ICCN.
    pub(crate) fn learn_format(&mut self, attributes: &ValidatedAvps<'_>) -> Result<(), ResultCode> {
        let bad = |text| Err(ResultCode::with_error(GENERAL_ERROR, error_code::BAD_VALUE, text));
        match attributes.u16(SUBLAYER) {
            None => {}
            Some(kind @ (0 | 1)) => self.send.sublayer = kind == 1,
            Some(_) => return bad("only the default L2-specific sublayer is supported"),
        }
        // Level 1 requests sequence numbers on non-IP frames. Sequencing all frames satisfies it.
        match attributes.u16(DATA_SEQUENCING) {
            None => {}
            Some(level @ 0..=2) => self.send.sequencing = level > 0,
            Some(_) => return bad("unknown data sequencing level"),
        }
        if self.send.sequencing && !self.send.sublayer {
            let text = "sequencing needs the default L2-specific sublayer";
            return Err(ResultCode::with_error(
                call_result::SEQUENCING_WITHOUT_SUBLAYER,
                error_code::NONE,
                text,
            ));
        }
        self.learn_status(attributes);
        Ok(())
    }

    pub(crate) fn learn_status(&mut self, attributes: &ValidatedAvps<'_>) {
        if let Some(status) = attributes.u16(CIRCUIT_STATUS) {
            self.peer_status = status & !circuit_status::NEW;
        }
    }
}

/// Returns the value of a 32-bit ID AVP, or `None` if it is missing or 0.
pub(crate) fn nonzero_id(attributes: &ValidatedAvps<'_>, attribute: u16) -> Option<u32> {
    attributes.u32(attribute).filter(|id| *id != 0)
}
