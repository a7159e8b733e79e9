//! Decodes L2TP control messages into text for traces, and removes the secrets from them.

use holdfast_protocol::avp::{Cleared, ResultCode};
use holdfast_protocol::header::CONTROL_HEADER_LEN;
use holdfast_protocol::iana::{MessageType, attribute};
use holdfast_protocol::v3::iana as v3;

use super::escape_for_display;

/// Octets of an AVP's header.
const AVP_HEADER: usize = 6;

/// The vendor of the access line's AVPs.
const BROADBAND_FORUM: u16 = 3561;

/// Cisco's AVPs for the cookie and the digest.
const CISCO_SECRETS: [u16; 2] = [5, 12];

/// An L2TP control message, decoded and redacted for a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TracedControlMessage {
    /// A summary such as `ICRQ: from 0301234567`, or `None` for a pure acknowledgement.
    pub text: Option<String>,
    /// Calling Number AVP.
    pub calling_number: Vec<u8>,
    /// Agent Circuit ID and Agent Remote ID (RFC 5515).
    pub agent_ids: [Vec<u8>; 2],
    /// Whether the message is the first of a call.
    pub begins_call: bool,
    /// The sender's and the receiver's ID of the session; 0 if the message lacks it.
    pub session_ids: [u32; 2],
    /// Host Name AVP.
    pub host_name: Vec<u8>,
    /// The datagram, with hidden and secret AVP values replaced by asterisks.
    pub datagram: Vec<u8>,
}

impl TracedControlMessage {
    /// Decodes a control message that has the standard 12-octet header.
    pub fn read(datagram: &[u8]) -> Self {
        let mut call = Self { datagram: datagram.to_vec(), ..Self::default() };
        let mut parts = Vec::new();
        let (mut name, mut cleared) = (None, Cleared::Call);
        // The header of L2TPv3 has no session ID.
        if let [_, flags, _, _, _, _, high, low, ..] = *datagram
            && flags & 0x0f == 2
        {
            call.session_ids[1] = u16::from_be_bytes([high, low]).into();
        }
        let mut at = CONTROL_HEADER_LEN;
        while let Some([first, second, vendor @ .., high, low]) = datagram.get(at..at + AVP_HEADER) {
            let length = usize::from(u16::from_be_bytes([first & 3, *second]));
            let Some(value) = datagram.get(at + AVP_HEADER..at + length).filter(|_| length >= AVP_HEADER)
            else {
                // The rest cannot be parsed and may contain secrets.
                call.datagram[at..].fill(b'*');
                break;
            };
            let number = u16::from_be_bytes([*high, *low]);
            let is_ietf = vendor == [0, 0];
            let is_hidden = first & 0x40 != 0;
            if is_hidden
                || (is_ietf && is_secret(number))
                || (vendor == [0, 9] && CISCO_SECRETS.contains(&number))
            {
                call.datagram[at + AVP_HEADER..at + length].fill(b'*');
            } else if is_ietf && number == attribute::MESSAGE_TYPE {
                let wire = value.try_into().map(u16::from_be_bytes).ok();
                let kind = wire.and_then(MessageType::from_wire);
                call.begins_call = matches!(kind, Some(MessageType::Icrq | MessageType::Ocrq));
                cleared = if kind == Some(MessageType::StopCcn) { Cleared::Tunnel } else { cleared };
                name = match wire {
                    Some(v3::ACK) => None,
                    Some(holdfast_protocol::iana::CSUN) => Some("CSUN".to_owned()),
                    _ => Some(kind.map_or("unknown message type".to_owned(), |kind| kind.to_string())),
                };
            } else if is_ietf {
                match number {
                    attribute::CALLING_NUMBER => call.calling_number = value.to_vec(),
                    attribute::HOST_NAME => call.host_name = value.to_vec(),
                    attribute::ASSIGNED_SESSION_ID | v3::attribute::LOCAL_SESSION_ID => {
                        call.session_ids[0] = id(value)
                    }
                    v3::attribute::REMOTE_SESSION_ID => call.session_ids[1] = id(value),
                    _ => {}
                }
                parts.extend(describe_avp(number, value, cleared));
            } else if vendor == BROADBAND_FORUM.to_be_bytes() && matches!(number, 1 | 2) {
                call.agent_ids[usize::from(number) - 1] = value.to_vec();
            }
            at += length;
        }
        call.text = name.map(|name| match parts.is_empty() {
            true => name,
            false => format!("{name}: {}", parts.join(", ")),
        });
        call
    }
}

fn id(value: &[u8]) -> u32 {
    value.iter().fold(0, |id, byte| id << 8 | u32::from(*byte))
}

const fn is_secret(number: u16) -> bool {
    matches!(
        number,
        attribute::CHALLENGE_RESPONSE
            | attribute::PROXY_AUTHEN_RESPONSE
            | attribute::RANDOM_VECTOR
            | v3::attribute::MESSAGE_DIGEST
            | v3::attribute::ASSIGNED_COOKIE
    )
}

fn describe_avp(number: u16, value: &[u8], cleared: Cleared) -> Option<String> {
    let words: Vec<u16> = value.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
    Some(match number {
        attribute::RESULT_CODE => {
            let text = value.get(4..).unwrap_or_default();
            let result = ResultCode { error: words.get(1).copied(), ..ResultCode::new(*words.first()?) }
                .meaning(cleared);
            if text.is_empty() { result } else { format!("{result}, \"{}\"", escape_for_display(text)) }
        }
        attribute::HOST_NAME => format!("host {}", escape_for_display(value)),
        attribute::CALLING_NUMBER => format!("from {}", escape_for_display(value)),
        attribute::CALLED_NUMBER => format!("to {}", escape_for_display(value)),
        attribute::ASSIGNED_TUNNEL_ID => format!("tunnel {}", words.first()?),
        attribute::ASSIGNED_SESSION_ID => format!("session {}", words.first()?),
        attribute::PROXY_AUTHEN_NAME => format!("user {}", escape_for_display(value)),
        attribute::CONNECT_SPEED_UPDATE => {
            // The speeds have 32 bits in version 2, and 64 in version 3.
            let speeds = words.get(2..).filter(|speeds| matches!(speeds.len(), 4 | 8))?;
            let (down, up) = speeds.split_at(speeds.len() / 2);
            let number = |words: &[u16]| words.iter().fold(0, |number, word| number << 16 | u64::from(*word));
            format!("session {} has {} bit/s down and {} up", words[1], number(down), number(up))
        }
        v3::attribute::ASSIGNED_CONNECTION_ID => {
            format!("L2TPv3 connection {}", u32::from_be_bytes(value.try_into().ok()?))
        }
        v3::attribute::LOCAL_SESSION_ID => format!("session {}", u32::from_be_bytes(value.try_into().ok()?)),
        v3::attribute::REMOTE_END_ID => format!("remote end {}", escape_for_display(value)),
        v3::attribute::PSEUDOWIRE_TYPE => format!("pseudowire type {}", words.first()?),
        v3::attribute::CIRCUIT_STATUS => format!("circuit status {:#x}", words.first()?),
        v3::attribute::SUBLAYER => format!("sublayer {}", words.first()?),
        v3::attribute::DATA_SEQUENCING => format!("sequencing {}", words.first()?),
        _ => return None,
    })
}

/// Wraps a PPP frame in an L2TP data message for this tunnel and session.
pub fn data_message(tunnel: u16, session: u16, frame: &[u8]) -> Vec<u8> {
    const VERSION: [u8; 2] = [0, 2];
    [&VERSION[..], &tunnel.to_be_bytes(), &session.to_be_bytes(), frame].concat()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn avp_of(flags: u8, number: u16, value: &[u8]) -> Vec<u8> {
        let length = (AVP_HEADER + value.len()) as u8;
        [&[flags, length, 0, 0][..], &number.to_be_bytes(), value].concat()
    }

    #[test]
    fn control_message_is_summarized_and_its_secrets_are_redacted() {
        let avps = [
            avp_of(0x80, attribute::MESSAGE_TYPE, &[0, 10]),
            avp_of(0, attribute::CALLING_NUMBER, b"030123"),
            avp_of(0, attribute::CHALLENGE_RESPONSE, b"secret of 16 oct"),
            avp_of(0x40, attribute::CALLED_NUMBER, b"hidden"),
        ];
        let message = [&[0xc8, 2, 0, 0, 0, 1, 0, 0, 0, 1, 0, 1][..], &avps.concat()].concat();
        let call = TracedControlMessage::read(&message);
        assert_eq!(call.text.as_deref(), Some("ICRQ: from 030123"));
        assert_eq!(call.calling_number, b"030123");
        let traced = String::from_utf8_lossy(&call.datagram).into_owned();
        assert!(!traced.contains("secret") && !traced.contains("hidden") && traced.contains("030123"));
        assert_eq!(call.datagram.len(), message.len());
        assert_eq!(TracedControlMessage::read(&message[..CONTROL_HEADER_LEN]).text, None, "a ZLB");
        let broken =
            [&message[..], &[0x80, 3, 0, 0, 0, 9], &avp_of(0, attribute::PROXY_AUTHEN_RESPONSE, b"secret")]
                .concat();
        let traced = String::from_utf8_lossy(&TracedControlMessage::read(&broken).datagram).into_owned();
        assert!(!traced.contains("secret") && traced.contains("030123"));
    }

    proptest! {
        #[test]
        fn arbitrary_input_is_described_without_control_characters(octets: Vec<u8>) {
            let call = TracedControlMessage::read(&octets);
            prop_assert_eq!(call.datagram.len(), octets.len());
            prop_assert!(!call.text.unwrap_or_default().chars().any(char::is_control));
        }
    }
}
