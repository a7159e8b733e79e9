//! Writes accounting records in the input format of FreeRADIUS's `radclient -f`, and removes records from such a text.
//!
//! A record is a comment with its user, one attribute per line, and an empty line. Values that an operator may want to
//! find or correct are readable. All others are in hexadecimal, which needs no dictionary and no escaping.

use std::net::Ipv4Addr;

use holdfast_config::radius_attributes::dictionary::attribute::*;
use holdfast_config::radius_attributes::dictionary::name;
use holdfast_telemetry::names;

use super::record::status;
use crate::radius::Packet;
use crate::radius::request::RequestContent;

/// Returns the text of a record. `user` is the name by which `holdfast forget` finds it.
pub fn format(user: &[u8], content: &RequestContent) -> String {
    let (octets, _) =
        content.encode(0, b"unused", [0; 16]).expect("the size of a record is checked when it is built");
    let packet = Packet::parse(&octets).expect("it was just encoded");
    let lines = packet.attributes().map(|attribute| line(attribute.kind, attribute.value) + "\n");
    format!("{}\n{}\n", user_comment(user), String::from_iter(lines))
}

/// Returns the text without the records of a user.
pub fn without_user(text: &str, user: &[u8]) -> String {
    let comment = user_comment(user);
    without(text, |line| line == comment)
}

/// Returns the text without the records whose Acct-Session-Id is online.
pub fn without_sessions(text: &str, is_online: impl Fn(&str) -> bool) -> String {
    without(text, |line| {
        line.strip_prefix("Acct-Session-Id = ").is_some_and(|id| is_online(id.trim_matches('"')))
    })
}

fn without(text: &str, is_unwanted: impl Fn(&str) -> bool) -> String {
    text.split_inclusive("\n\n").filter(|record| !record.lines().any(&is_unwanted)).collect()
}

fn user_comment(user: &[u8]) -> String {
    format!("# {}", names::folded(user).escape_ascii())
}

fn line(kind: u8, value: &[u8]) -> String {
    match name(kind).zip(readable(kind, value)) {
        Some((name, value)) => format!("{name} = {value}"),
        None => {
            format!("Attr-{kind} = 0x{}", hex::encode(value))
        }
    }
}

fn readable(kind: u8, value: &[u8]) -> Option<String> {
    let number = value.try_into().ok().map(u32::from_be_bytes);
    match kind {
        ACCT_STATUS_TYPE if number == Some(status::START) => Some("Start".to_owned()),
        ACCT_STATUS_TYPE if number == Some(status::STOP) => Some("Stop".to_owned()),
        ACCT_STATUS_TYPE..=ACCT_OUTPUT_OCTETS
        | ACCT_AUTHENTIC..=ACCT_TERMINATE_CAUSE
        | ACCT_INPUT_GIGAWORDS..=EVENT_TIMESTAMP
        | NAS_PORT..=FRAMED_PROTOCOL
        | NAS_PORT_TYPE => Some(number?.to_string()),
        NAS_IP_ADDRESS | FRAMED_IP_ADDRESS | FRAMED_IP_NETMASK => Some(Ipv4Addr::from(number?).to_string()),
        USER_NAME | CALLED_STATION_ID..=NAS_IDENTIFIER | ACCT_SESSION_ID | CONNECT_INFO | NAS_PORT_ID => {
            let is_plain = |text: &&str| !text.contains(|c: char| c.is_control() || "\"\\%".contains(c));
            Some(format!("\"{}\"", str::from_utf8(value).ok().filter(is_plain)?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_config::radius_attributes::dictionary::Code;

    use super::*;
    use crate::radius::Builder;

    fn stop(user: &str, session: &str) -> String {
        let mut packet = Builder::new(Code::ACCOUNTING_REQUEST, 0);
        packet.u32(ACCT_STATUS_TYPE, status::STOP).text(USER_NAME, user).text(ACCT_SESSION_ID, session);
        packet.u32(ACCT_INPUT_OCTETS, 1_500).octets(CLASS, b"\x01a");
        format(user.as_bytes(), &RequestContent::accounting(packet))
    }

    #[test]
    fn record_has_one_attribute_per_line() {
        let expected = "# ada\nAcct-Status-Type = Stop\nUser-Name = \"Ada\"\nAcct-Session-Id = \"1\"\n\
                        Acct-Input-Octets = 1500\nAttr-25 = 0x0161\n\n";
        assert_eq!(stop("Ada", "1"), expected);
    }

    #[test]
    fn a_name_cannot_add_lines_or_records() {
        let user = "x\"\n\nAcct-Session-Id = \"1";
        let text = stop(user, "2");
        assert_eq!(text.lines().count(), stop("x", "2").lines().count());
        assert_eq!(without_sessions(&text, |id| id == "1"), text);
        assert_eq!(without_user(&text, user.as_bytes()), "");
    }

    #[test]
    fn only_the_selected_records_are_removed() {
        let [ada, adam, again] = [stop("ada", "1"), stop("adam", "2"), stop("ADA", "3")];
        let text = format!("{ada}{adam}{again}");
        assert_eq!(without_user(&text, b"Ada"), adam);
        assert_eq!(without_sessions(&text, |id| id == "2"), ada + &again);
    }
}
