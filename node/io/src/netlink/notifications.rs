//! Sockets that wait for the kernel's notifications of changes. A filter in the kernel keeps the changes of other routes
//! away from them, because a full BGP table changes all the time.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use libc::sock_filter;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::SockRef;

use super::links::parse_link;
use super::message::messages;
use super::route_tables::{DROP_ROUTE_TYPES, RouteEntry};
use super::{Link, Netlink, OWN_SEQUENCES, ROUTE_PROTOCOL, Route, SEQUENCE_COUNT};
use crate::steering::code::{AND, JUMP_EQUAL, LOAD_BYTE, LOAD_HALF, LOAD_WORD, RETURN_CONSTANT};
use crate::steering::{instruction, jump};

/// Offsets of the fields in a notification.
const MESSAGE_TYPE: u32 = 4;
const SEQUENCE: u32 = 8;
const ROUTE_ORIGIN: u32 = 16 + 5;
const ROUTE_TYPE: u32 = 16 + 7;
const ACCEPT: sock_filter = instruction(RETURN_CONSTANT, u32::MAX);
const REJECT: sock_filter = instruction(RETURN_CONSTANT, 0);
/// The most notifications that one call reads.
const NOTIFICATIONS_MAX: usize = 4_096;

/// A change that the kernel has reported.
#[derive(Debug)]
pub(crate) enum Change {
    Link(Box<Link>),
    Route(Route),
    /// The socket's buffer was full, so anything may have changed.
    Missed,
    Other,
}

impl Netlink {
    /// Watches the links and addresses, and the routes of Holdfast's kinds that another program deletes.
    pub(crate) fn watch_damage() -> io::Result<Self> {
        let filter = vec![
            instruction(LOAD_HALF, MESSAGE_TYPE),
            jump(JUMP_EQUAL, loaded_half(libc::RTM_NEWROUTE), 8, 0),
            jump(JUMP_EQUAL, loaded_half(libc::RTM_DELROUTE), 0, 6),
            instruction(LOAD_BYTE, ROUTE_ORIGIN),
            jump(JUMP_EQUAL, ROUTE_PROTOCOL.into(), 1, 0),
            jump(JUMP_EQUAL, libc::RTPROT_BOOT.into(), 0, 4),
            // A notification has the sequence number of the request that caused it.
            instruction(LOAD_WORD, SEQUENCE),
            instruction(AND, (!SEQUENCE_COUNT).to_be()),
            jump(JUMP_EQUAL, OWN_SEQUENCES.to_be(), 1, 0),
            ACCEPT,
            REJECT,
        ];
        let addresses = libc::RTMGRP_IPV4_IFADDR | libc::RTMGRP_IPV6_IFADDR;
        Self::watch_routes(filter, libc::RTMGRP_LINK | addresses)
    }

    /// Watches the links, and the routes that drop packets.
    pub(crate) fn watch_links_and_drop_routes() -> io::Result<Self> {
        let [blackhole, unreachable, prohibit] = DROP_ROUTE_TYPES.map(u32::from);
        let filter = vec![
            instruction(LOAD_HALF, MESSAGE_TYPE),
            jump(JUMP_EQUAL, loaded_half(libc::RTM_NEWROUTE), 1, 0),
            jump(JUMP_EQUAL, loaded_half(libc::RTM_DELROUTE), 0, 4),
            instruction(LOAD_BYTE, ROUTE_TYPE),
            jump(JUMP_EQUAL, blackhole, 2, 0),
            jump(JUMP_EQUAL, unreachable, 1, 0),
            jump(JUMP_EQUAL, prohibit, 0, 1),
            ACCEPT,
            REJECT,
        ];
        Self::watch_routes(filter, libc::RTMGRP_LINK)
    }

    fn watch_routes(filter: Vec<sock_filter>, other_groups: libc::c_int) -> io::Result<Self> {
        let netlink = Self::open()?;
        crate::socket::set_filter(&SockRef::from(&netlink.socket), filter)?;
        netlink.subscribe((other_groups | libc::RTMGRP_IPV4_ROUTE | libc::RTMGRP_IPV6_ROUTE) as u32)
    }

    /// Waits at most for `timeout` until the kernel reports changes, and returns them.
    pub(crate) fn changes(&self, mut timeout: Duration) -> Vec<Change> {
        let mut changes = Vec::new();
        while changes.len() < NOTIFICATIONS_MAX && self.is_readable(std::mem::take(&mut timeout)) {
            let Ok((datagram, _)) = self.socket.recv_from_full() else {
                changes.push(Change::Missed);
                continue;
            };
            changes.extend(
                messages(&datagram).map(|it| parse(it.message_type(), it.payload()).unwrap_or(Change::Other)),
            );
        }
        changes
    }

    fn is_readable(&self, timeout: Duration) -> bool {
        let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
        poll(&mut [PollFd::new(self.socket.as_fd(), PollFlags::POLLIN)], timeout) == Ok(1)
    }
}

fn parse(kind: u16, message: &[u8]) -> Option<Change> {
    match kind {
        libc::RTM_NEWLINK | libc::RTM_DELLINK => Some(Change::Link(parse_link(message)?.into())),
        libc::RTM_NEWROUTE | libc::RTM_DELROUTE => Some(Change::Route(RouteEntry::parse(message)?.route)),
        _ => None,
    }
}

/// A filter loads numbers in network byte order, but netlink has the host's.
fn loaded_half(value: u16) -> u32 {
    value.to_be().into()
}
