//! The state of a test LAC: a control connection in the initiator role, and its calls. The test drives each
//! step.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_ppp_client::Client;
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::DataHeader;
use holdfast_protocol::message::{Cdn, Iccn, Icrq, Ocrq};
use holdfast_protocol::{CallEnd, Connection, Dial, SessionId, Settings, TunnelId};

/// A call and its subscriber.
#[derive(Debug)]
pub struct Call {
    /// Call Serial Number.
    pub serial: u32,
    /// The subscriber's PPP.
    pub client: Client,
    /// The LNS's session ID, once the LNS has answered.
    pub peer: Option<SessionId>,
    /// Whether the LAC or the LNS has cleared the call.
    pub over: bool,
    /// The reason, if the LNS cleared the call.
    pub end: Option<CallEnd>,
}

/// One tunnel of a test LAC, with its calls.
#[derive(Debug)]
pub struct Lac {
    /// The control connection to the LNS.
    pub connection: Connection,
    /// Calls by local session ID.
    pub calls: BTreeMap<SessionId, Call>,
    /// Whether new calls require sequenced data messages.
    pub sequencing: bool,
    /// Calling number for new ICRQs. With `None`, each call gets a different one.
    pub calling_number: Option<Vec<u8>>,
    /// If set, its next calls are outgoing calls to this number.
    pub called_number: Option<Vec<u8>>,
    /// Access line information for new ICRQs.
    pub vendor_avps: Vec<holdfast_protocol::avp::VendorAvp>,
}

impl Lac {
    /// Opens a tunnel.
    pub fn new(now: Duration, local: TunnelId, settings: Settings) -> Self {
        Self {
            connection: Connection::initiate(settings, now, local),
            calls: BTreeMap::new(),
            sequencing: false,
            calling_number: None,
            called_number: None,
            vendor_avps: Vec::new(),
        }
    }

    /// Places a call. Returns `false` if the tunnel cannot take one now.
    pub fn place_call(&mut self, now: Duration, local: SessionId, serial: u32, client: Client) -> bool {
        let placed = match self.called_number.clone() {
            Some(number) => self.connection.place_outgoing_call(now, local, ocrq(local, serial, number)),
            None => self.connection.place_call(now, local, self.dial(local, serial)),
        };
        if placed.is_ok() {
            let call = Call { serial, client, peer: None, over: false, end: None };
            self.calls.insert(local, call);
        }
        placed.is_ok()
    }

    fn dial(&self, local: SessionId, serial: u32) -> Dial {
        let icrq = Icrq {
            assigned_session_id: local,
            call_serial: serial,
            bearer_type: None,
            physical_channel: None,
            calling_number: Some(
                self.calling_number.clone().unwrap_or_else(|| format!("030{serial}").into_bytes()),
            ),
            called_number: None,
            sub_address: None,
            vendor_avps: self.vendor_avps.clone(),
        };
        let iccn = Iccn {
            tx_speed: 100_000_000,
            framing_type: 1,
            sequencing_required: self.sequencing,
            ..Iccn::default()
        };
        Dial { icrq, iccn, random_vector: None }
    }

    /// Sends a CDN for loss of carrier. Returns `false` if the call no longer exists.
    pub fn clear_call(&mut self, now: Duration, session: SessionId) -> bool {
        let cdn = Cdn::new(ResultCode::new(1));
        self.connection.close_call(now, session, cdn).is_ok()
    }
}

/// A request for an outgoing call that accepts any line.
pub fn ocrq(local: SessionId, call_serial: u32, called_number: Vec<u8>) -> Ocrq {
    Ocrq {
        assigned_session_id: local,
        call_serial,
        minimum_bps: 0,
        maximum_bps: 100_000_000,
        bearer_type: 3,
        framing_type: 3,
        called_number,
        sub_address: None,
    }
}

/// Wraps a subscriber's frame in a data message for the LNS.
pub fn data_message(tunnel: TunnelId, session: SessionId, frame: &[u8]) -> Vec<u8> {
    let message = DataHeader::short(tunnel, session).message(frame);
    message.expect("the frame fits a datagram")
}
