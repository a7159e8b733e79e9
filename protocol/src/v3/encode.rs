//! Encodes a [`Message`] in the L2TPv3 format (RFC 3931 §6).

use super::iana::attribute::*;
use super::iana::{VENDOR_CISCO, circuit_status, cisco, pseudowire_type};
use super::{AnyVersionHeader, Control, Format, Pseudowire, session_id};
use crate::avp::{Avp, MAX_VALUE_LEN, ResultCode};
use crate::header::ControlHeader;
use crate::iana::attribute::*;
use crate::iana::{MessageType, VENDOR_IETF, call_result};
use crate::ids::{SessionId, TunnelId};
use crate::message::{Cdn, Message};

/// The Data Sequencing level that requests sequence numbers on all frames.
const SEQUENCE_ALL: u16 = 2;

/// The attributes that are sent without the M bit.
const NON_MANDATORY_AVPS: [u16; 5] =
    [VENDOR_NAME, CALL_SERIAL_NUMBER, CALLING_NUMBER, PPP_DISCONNECT_CAUSE, TX_SPEED];

/// Encodes one message, without its digest.
pub(crate) struct Encoder<'a> {
    control: &'a Control,
    tunnel: TunnelId,
    out: Vec<u8>,
}

impl<'a> Encoder<'a> {
    pub(crate) fn new(control: &'a Control, tunnel: TunnelId) -> Self {
        Self { control, tunnel, out: Vec::new() }
    }

    /// Encodes `message`. For a session message, `local` and `wire` describe the session, if they are known.
    pub(crate) fn encode(
        mut self,
        ns: u16,
        message: &Message,
        local: Option<SessionId>,
        wire: Option<&Pseudowire>,
    ) -> Vec<u8> {
        let header = header(ns);
        // Both L2TP versions accept an SCCRQ that starts with the L2TPv2 AVPs and has no M bit on the L2TPv3
        // AVPs.
        if self.control.may_fall_back && matches!(message, Message::Sccrq(_)) {
            self.out = message.encode(header, None);
            self.put_identity_avps();
        } else {
            self.put_header(header, message.message_type());
            self.put_tunnel_avps(message);
            self.put_session_avps(message, local, wire.unwrap_or(&Pseudowire::default()));
        }
        AnyVersionHeader::patch_length(&mut self.out);
        self.out
    }

    /// Encodes an SLI with the local Circuit Status, which a [`Message`] cannot represent.
    pub(crate) fn encode_link_info(
        mut self,
        ns: u16,
        local: SessionId,
        wire: &Pseudowire,
        status: u16,
    ) -> Vec<u8> {
        self.put_header(header(ns), Some(MessageType::Sli));
        self.put_session_ids(Some(local), wire);
        self.put(CIRCUIT_STATUS, status.to_be_bytes());
        AnyVersionHeader::patch_length(&mut self.out);
        self.out
    }

    fn put_header(&mut self, header: ControlHeader, kind: Option<MessageType>) {
        self.out = header.encode(0).to_vec();
        AnyVersionHeader::patch_id(&mut self.out, self.control.peer_id);
        self.put_if_some(MESSAGE_TYPE, kind.map(|kind| kind.wire().to_be_bytes()));
    }

    fn put_tunnel_avps(&mut self, message: &Message) {
        match message {
            Message::Sccrq(sccrq) => {
                self.put_setup_avps(&sccrq.host_name, sccrq.vendor_name.as_ref(), sccrq.receive_window);
                self.put_if_some(TIE_BREAKER, sccrq.tie_breaker.map(u64::to_be_bytes));
                self.put_if_some(CHALLENGE, sccrq.challenge.as_ref());
            }
            Message::Sccrp(sccrp) => {
                self.put_setup_avps(&sccrp.host_name, sccrp.vendor_name.as_ref(), sccrp.receive_window);
                self.put_if_some(CHALLENGE_RESPONSE, sccrp.response);
                self.put_if_some(CHALLENGE, sccrp.challenge.as_ref());
            }
            Message::Scccn(scccn) => self.put_if_some(CHALLENGE_RESPONSE, scccn.response),
            Message::StopCcn(stop) => {
                self.put(RESULT_CODE, stop.result.value());
                self.put(ASSIGNED_CONNECTION_ID, self.control.local_id(self.tunnel).to_be_bytes());
            }
            _ => {}
        }
    }

    fn put_session_avps(&mut self, message: &Message, local: Option<SessionId>, wire: &Pseudowire) {
        match message {
            Message::Icrq(icrq) => {
                self.put_session_ids(local, wire);
                self.put(CALL_SERIAL_NUMBER, icrq.call_serial.to_be_bytes());
                self.put(PSEUDOWIRE_TYPE, wire.kind.to_be_bytes());
                self.put(REMOTE_END_ID, &wire.remote_end_id);
                self.put_if_some(TIE_BREAKER, wire.tie_breaker.map(u64::to_be_bytes));
                self.put_if_some(CALLING_NUMBER, icrq.calling_number.as_ref());
                self.put_circuit_avps(&wire.receive);
            }
            Message::Icrp(_) => {
                self.put_session_ids(local, wire);
                if self.control.is_cisco {
                    self.put(PSEUDOWIRE_TYPE, wire.kind.to_be_bytes());
                }
                self.put_circuit_avps(&wire.receive);
            }
            Message::Iccn(iccn) => {
                self.put_session_ids(local, wire);
                self.put_sublayer_avps(&wire.receive);
                self.put(TX_SPEED, u64::from(iccn.tx_speed).to_be_bytes());
            }
            Message::Cdn(cdn) => {
                self.put_result_avps(cdn);
                self.put_session_ids(local, wire);
            }
            _ => {}
        }
    }

    fn put_setup_avps(&mut self, host_name: &[u8], vendor_name: Option<&Vec<u8>>, window: u16) {
        self.put(HOST_NAME, host_name);
        self.put_identity_avps();
        self.put_if_some(VENDOR_NAME, vendor_name);
        self.put(RECEIVE_WINDOW_SIZE, window.to_be_bytes());
    }

    fn put_identity_avps(&mut self) {
        let control = self.control;
        self.put(ROUTER_ID, control.router_id.to_be_bytes());
        self.put(ASSIGNED_CONNECTION_ID, control.local_id(self.tunnel).to_be_bytes());
        let types = pseudowire_type::SUPPORTED.map(u16::to_be_bytes);
        self.put(PSEUDOWIRE_CAPABILITIES, types.as_flattened());
        self.put_if_some(NONCE, control.is_authenticated().then_some(&control.nonce));
        if control.is_cisco {
            self.put_raw_avp(true, (VENDOR_CISCO, cisco::DRAFT_VERSION), &1_u16.to_be_bytes());
        }
    }

    fn put_session_ids(&mut self, local: Option<SessionId>, wire: &Pseudowire) {
        let local = local.map_or(0, |local| session_id((self.tunnel, local)));
        self.put(LOCAL_SESSION_ID, local.to_be_bytes());
        self.put(REMOTE_SESSION_ID, wire.peer_id.to_be_bytes());
    }

    fn put_circuit_avps(&mut self, wanted: &Format) {
        self.put(CIRCUIT_STATUS, (circuit_status::ACTIVE | circuit_status::NEW).to_be_bytes());
        self.put_if_some(ASSIGNED_COOKIE, Some(wanted.cookie.as_bytes()).filter(|cookie| !cookie.is_empty()));
        self.put_sublayer_avps(wanted);
    }

    fn put_sublayer_avps(&mut self, wanted: &Format) {
        self.put_if_some(SUBLAYER, wanted.sublayer.then_some(1_u16.to_be_bytes()));
        self.put_if_some(DATA_SEQUENCING, wanted.sequencing.then_some(SEQUENCE_ALL.to_be_bytes()));
    }

    fn put_result_avps(&mut self, cdn: &Cdn) {
        let result = match cdn.result.result {
            call_result::NOT_ESTABLISHED_IN_TIME => call_result::STATE_MACHINE_ERROR,
            result => result,
        };
        self.put(RESULT_CODE, ResultCode { result, ..cdn.result.clone() }.value());
        self.put_if_some(PPP_DISCONNECT_CAUSE, cdn.disconnect.first().map(|cause| cause.value()));
    }

    fn put_if_some(&mut self, attribute: u16, value: Option<impl AsRef<[u8]>>) {
        if let Some(value) = value {
            self.put(attribute, value);
        }
    }

    /// Writes an AVP in its standard form, its Cisco form or both, depending on which forms the peer has
    /// used.
    fn put(&mut self, attribute: u16, value: impl AsRef<[u8]>) {
        let is_offer = self.out[1] & 0x0f != super::iana::VERSION as u8;
        let mandatory = !is_offer && !NON_MANDATORY_AVPS.contains(&attribute);
        let (standard, cisco) = match attribute {
            NONCE => (!self.control.has_cisco_digest, self.control.has_cisco_digest),
            // Cisco's tie breaker is only for sessions, and a Cisco peer never gets an ICRQ from the answering side.
            TIE_BREAKER => (true, false),
            _ => (true, self.control.is_cisco),
        };
        if standard {
            self.put_raw_avp(mandatory, (VENDOR_IETF, attribute), value.as_ref());
        }
        if let Some(twin) = cisco::from_standard(attribute).filter(|_| cisco) {
            self.put_raw_avp(mandatory, (VENDOR_CISCO, twin), value.as_ref());
        }
    }

    fn put_raw_avp(&mut self, mandatory: bool, (vendor, attribute): (u16, u16), value: &[u8]) {
        let value = &value[..value.len().min(MAX_VALUE_LEN)];
        Avp { mandatory, hidden: false, reserved: false, vendor, attribute, value }.encode(&mut self.out);
    }
}

const fn header(ns: u16) -> ControlHeader {
    ControlHeader { tunnel: None, session: None, ns, nr: 0 }
}
