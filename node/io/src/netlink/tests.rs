//! Tests of requests and replies, with prepared replies.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;

use super::*;

const DONE: u16 = libc::NLMSG_DONE as u16;
const ERROR: u16 = libc::NLMSG_ERROR as u16;

fn reply(kind: u16, flags: libc::c_int, sequence: u32, payload: &[u8]) -> Vec<u8> {
    let mut message = NetlinkRequest::new(kind, flags);
    message.push_bytes(payload);
    let mut message = message.finish(sequence);
    message.resize(message.len().next_multiple_of(4), 0);
    message
}

fn ack(sequence: u32, error: i32) -> Vec<u8> {
    reply(ERROR, 0, sequence, &(-error).to_ne_bytes())
}

/// Runs `ask` on a socket that receives these datagrams, and then times out at once.
fn answered_by<T>(datagrams: &[&[u8]], ask: impl FnOnce(&mut Netlink) -> T) -> T {
    let (socket, kernel) = UnixDatagram::pair().expect("sockets");
    socket.set_nonblocking(true).expect("a socket");
    for datagram in datagrams {
        kernel.send(datagram).expect("sent");
    }
    ask(&mut Netlink { socket: OwnedFd::from(socket).into(), sequence: 0 })
}

fn dump(netlink: &mut Netlink) -> io::Result<Vec<Vec<u8>>> {
    netlink.request_dump(&NetlinkRequest::new(26, libc::NLM_F_DUMP), |it| Some(it.to_vec()))
}

#[test]
fn ack_is_matched_by_sequence_number_and_truncated_ack_is_ignored() {
    let error = |answer: &[u8]| answered_by(&[answer], |it| it.set_link(1, true)).err()?.raw_os_error();
    let refused = ack(1, libc::ENODEV);
    assert_eq!(error(&refused), Some(libc::ENODEV));
    assert_eq!(error(&ack(2, libc::ENODEV)), Some(libc::EAGAIN));
    for length in 0..refused.len() {
        assert_eq!(error(&refused[..length]), Some(libc::EAGAIN));
    }
    answered_by(&[&ack(7, libc::EPERM), &ack(1, 0)], |it| it.set_link(1, true)).expect("accepted");
}

#[test]
fn datagram_is_split_into_messages_and_truncation_is_tolerated() {
    let answer = [reply(24, 0, 1, b"one"), reply(24, 0, 0, b"old"), reply(24, 0, 1, b"two")].concat();
    let read = |answer: &[u8]| answered_by(&[answer, &reply(DONE, 0, 1, &[])], dump).expect("a dump");
    assert_eq!(read(&answer), [b"one", b"two"]);
    for length in 0..answer.len() - 1 {
        assert!(read(&answer[..length]).len() < 2, "{length}");
    }
}

#[test]
fn final_message_of_a_dump_can_carry_an_error() {
    for kind in [DONE, ERROR] {
        let end = |error: i32| answered_by(&[&reply(kind, 0, 1, &error.to_ne_bytes())], dump);
        assert!(end(0).is_ok());
        assert_eq!(end(-libc::EPERM).expect_err("refused").raw_os_error(), Some(libc::EPERM));
    }
}

#[test]
fn interrupted_dump_is_repeated() {
    let interrupted = [reply(24, libc::NLM_F_DUMP_INTR, 1, b"two"), reply(DONE, 0, 1, &[])].concat();
    let complete = [reply(24, 0, 2, b"one"), reply(24, 0, 2, b"two"), reply(DONE, 0, 2, &[])].concat();
    let found = answered_by(&[&interrupted, &complete], dump).expect("the second dump is complete");
    assert_eq!(found, [b"one", b"two"]);
}

#[test]
fn route_in_the_reply_to_another_lookup_is_ignored() {
    let route = [libc::AF_INET as u8, 0, 0, 0, 0, 0, 0, libc::RTN_UNICAST, 0, 0, 0, 0];
    for (sequence, is_found) in [(1, true), (2, false)] {
        let route = reply(libc::RTM_NEWROUTE, 0, sequence, &route);
        let found = answered_by(&[&route, &ack(1, 0)], |it| it.find_route(None, INTERNET[0]));
        assert_eq!(found.expect("answered").is_some(), is_found);
    }
}
