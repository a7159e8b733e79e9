//! Loads the state that a batch of probe replies needs into the CPU cache.
//!
//! With many lines, each reply misses the cache four times, which costs more than the rest of its handling. The
//! misses of a whole batch overlap in the short loops here.

use std::net::SocketAddr;

use super::{EchoReply, ProbeSchedule};
use crate::ForwardingTable;
use crate::header::{self, Header};

/// Changes nothing but caches. `datagrams` come with their senders, and are not verified.
pub fn prefetch_replies<'a, const N: usize>(
    table: &ForwardingTable,
    schedule: &mut ProbeSchedule,
    mut datagrams: impl Iterator<Item = (SocketAddr, &'a [u8])>,
) {
    let replies: [_; N] = std::array::from_fn(|_| datagrams.find_map(|(from, it)| line_of_reply(&from, it)));
    let indexes =
        replies.map(|ids| ids.and_then(|(tunnel, session)| table.find_session_again(tunnel, session)));
    for index in indexes.into_iter().flatten() {
        table.session(index).shared.fetch_for_probe();
        schedule.get_mut(index).inspect(|line| line.prober.prefetch());
    }
}

fn line_of_reply(from: &SocketAddr, datagram: &[u8]) -> Option<(u16, u16)> {
    let Header::Data { tunnel, session, frame, .. } = header::parse_from(from, datagram).ok()? else {
        return None;
    };
    EchoReply::parse(&datagram[frame]).map(|_| (tunnel, session))
}
