//! Makes the timers and L2TPv2 messages of a test LAC follow a [`VendorProfile`].

use holdfast_protocol::avp::{Avp, Avps};
use holdfast_protocol::header::{self, DataHeader, Packet};
use holdfast_protocol::iana::MessageType;
use holdfast_protocol::iana::attribute::{FRAMING_TYPE, RECEIVE_WINDOW_SIZE, TX_CONNECT_SPEED};
use holdfast_protocol::{SessionId, Settings, TunnelId};

use crate::vendor_profiles::VendorProfile;

impl VendorProfile {
    /// Returns `base` with this vendor's timers, window and capabilities.
    pub fn apply_to(&self, base: Settings) -> Settings {
        Settings {
            max_retransmits: self.retransmissions.into(),
            first_retransmit: self.first_wait,
            retransmit_cap: self.longest_wait,
            receive_window: self.receive_window,
            hello_interval: self.hello_interval,
            framing: if self.avps.no_framing_capabilities { 0 } else { base.framing },
            ..base
        }
    }

    /// Removes and adds the AVPs in which this vendor's control message differs.
    pub fn rewrite_control(&self, datagram: Vec<u8>) -> Vec<u8> {
        let Ok(Packet::Control(packet)) = header::decode(&datagram) else { return datagram };
        let mut avps: Vec<_> = Avps::new(packet.body).flatten().collect();
        let kind = avps.first().and_then(|avp| avp.value.first_chunk().copied()).map(u16::from_be_bytes);
        let kind = kind.and_then(MessageType::from_wire);
        avps.retain(|avp| match (kind, avp.vendor, avp.attribute) {
            (Some(MessageType::Sccrq), 0, RECEIVE_WINDOW_SIZE) => !self.avps.omits_receive_window,
            (Some(MessageType::Iccn), 0, TX_CONNECT_SPEED | FRAMING_TYPE) => {
                !self.avps.omits_speed_and_framing
            }
            _ => true,
        });
        if kind == Some(MessageType::Sccrq) {
            let optional = Avp { mandatory: false, value: &[], ..avps[0] };
            avps.extend(self.avps.optional_in_sccrq.iter().map(|&(vendor, attribute)| Avp {
                vendor,
                attribute,
                ..optional
            }));
        }
        let mut body = Vec::new();
        avps.iter().for_each(|avp| avp.encode(&mut body));
        [&packet.header.encode(body.len())[..], &body].concat()
    }

    /// Wraps a subscriber's frame in this vendor's data header.
    pub fn wrap_frame(&self, tunnel: TunnelId, session: SessionId, ns: Option<u16>, frame: &[u8]) -> Vec<u8> {
        let is_lcp_echo =
            matches!(frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame), [0xc0, 0x21, 9 | 10, ..]);
        let header = DataHeader {
            tunnel,
            session,
            with_length: self.data_header.length,
            ns,
            offset: self.data_header.empty_offset.then_some(0),
            priority: self.data_header.priority_on_lcp_echoes && is_lcp_echo,
        };
        header.message(frame).expect("the frame fits a datagram")
    }
}
