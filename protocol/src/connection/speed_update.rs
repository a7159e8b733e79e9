//! The Connect-Speed-Update-Notification (CSUN, RFC 5515 §4.1), with which a LAC reports that lines have
//! changed their speed.
//!
//! A peer may ignore the whole message, so a fault in it ends neither a call nor the tunnel. CSURQ is not
//! implemented.

use std::borrow::Cow;

use super::{CallError, Connection, Event};
use crate::avp::{Avp, Avps, Fault, FaultKind, HidingError, unhide};
use crate::call::{CallRole, CallState};
use crate::header::ControlHeader;
use crate::iana::attribute::{CONNECT_SPEED_UPDATE, MESSAGE_TYPE, RANDOM_VECTOR};
use crate::iana::{CSUN, VENDOR_IETF};
use crate::ids::SessionId;
use crate::v3::AnyVersionHeader;

/// The speeds of a line in bit/s, as the LAC sees them. 0 means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Speeds {
    /// The downstream speed, to the subscriber.
    pub tx: u64,
    /// The upstream speed, from the subscriber.
    pub rx: u64,
}

impl Connection {
    /// LAC: reports the new speeds of a connected call. In L2TPv2, they are capped at `u32::MAX`. The
    /// RFC expects the call's ICRQ to have had the Connect Speed Update Enable AVP, which
    /// [`crate::message::Icrq::vendor_avps`] can carry.
    pub fn report_speeds(&mut self, local: SessionId, speeds: Speeds) -> Result<(), CallError> {
        let peer = self.connected(local)?.ok_or(CallError::Unknown)?;
        let narrow = |speed| u32::try_from(speed).unwrap_or(u32::MAX).to_be_bytes();
        let value = match self.pseudowire(local) {
            Some(wire) => {
                [&wire.peer_id.to_be_bytes()[..], &speeds.tx.to_be_bytes(), &speeds.rx.to_be_bytes()].concat()
            }
            None => [u32::from(peer.get()).to_be_bytes(), narrow(speeds.tx), narrow(speeds.rx)].concat(),
        };
        let header = ControlHeader {
            tunnel: self.peer.tunnel,
            session: None,
            ns: self.channel.progress().queued,
            nr: 0,
        };
        let mut message = header.encode(0).to_vec();
        for (attribute, value) in [(MESSAGE_TYPE, &CSUN.to_be_bytes()[..]), (CONNECT_SPEED_UPDATE, &value)] {
            let avp = Avp {
                mandatory: false,
                hidden: false,
                reserved: false,
                vendor: VENDOR_IETF,
                attribute,
                value,
            };
            avp.encode(&mut message);
        }
        AnyVersionHeader::patch_length(&mut message);
        if let Some(control) = self.control() {
            AnyVersionHeader::patch_id(&mut message, control.peer_id);
        }
        Ok(self.channel.queue(|_| message)?)
    }

    pub(super) fn on_csun(&mut self, body: &[u8]) {
        let mut random_vector = None;
        for avp in Avps::new(body) {
            let update = match avp {
                Ok(avp) if avp.vendor != VENDOR_IETF => continue,
                Ok(avp) if avp.attribute == RANDOM_VECTOR => {
                    random_vector = Some(avp.value);
                    continue;
                }
                Ok(avp) if avp.attribute != CONNECT_SPEED_UPDATE => continue,
                Ok(avp) => self.read_update(&avp, random_vector),
                Err(_) => Err(FaultKind::Truncated),
            };
            match update {
                Ok((id, speeds)) => {
                    let event = self.answered_call(id).map(|local| Event::SpeedsChanged { local, speeds });
                    self.events.extend(event);
                }
                Err(kind) => self.events.push_back(Event::Fault(Fault {
                    message: None,
                    kind,
                    assigned_tunnel: None,
                    assigned_session: None,
                })),
            }
        }
    }

    /// The session ID and the speeds in a Connect Speed Update AVP (RFC 5515 §6.1).
    fn read_update(&self, avp: &Avp<'_>, random_vector: Option<&[u8]>) -> Result<(u32, Speeds), FaultKind> {
        let attribute = CONNECT_SPEED_UPDATE;
        let open = || {
            let secret = self.hiding_secret().ok_or(HidingError::NoSecret)?;
            unhide(attribute, avp.value, secret, random_vector.ok_or(HidingError::NoRandomVector)?)
        };
        let value = match avp.hidden {
            true => Cow::Owned(open().map_err(|reason| FaultKind::Hidden { attribute, reason })?),
            false => Cow::Borrowed(avp.value),
        };
        let width = if self.v3.is_some() { 8 } else { 4 };
        let (id, speeds) = (value.split_first_chunk())
            .filter(|(_, speeds)| speeds.len() == 2 * width)
            .ok_or(FaultKind::Length { attribute })?;
        let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let (tx, rx) = (number(&speeds[..width]), number(&speeds[width..]));
        Ok((u32::from_be_bytes(*id), Speeds { tx, rx }))
    }

    /// The connected call with this ID, if this side is its LNS. The upper half of the ID is reserved in
    /// version 2.
    fn answered_call(&self, id: u32) -> Option<SessionId> {
        let is_of_tunnel = self.v3.is_none() || id >> u16::BITS == u32::from(self.local.get());
        let local = SessionId::new(id as u16).filter(|_| is_of_tunnel)?;
        let call = self.calls.get(local)?;
        (call.role == CallRole::Lns && call.state == CallState::Established).then_some(local)
    }
}
