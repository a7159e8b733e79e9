//! Netlink dump requests, whose reply consists of many messages.

use std::io;

use netlink_packet_core::NLM_F_DUMP_INTR;
use netlink_packet_route::RouteNetlinkMessage;

use super::message::{messages, outcome};
use super::{Netlink, NetlinkRequest};

/// How often a dump is requested while its objects keep changing.
const ATTEMPTS_MAX: usize = 100;

impl Netlink {
    /// Sends a dump request, and returns what `parse` finds in the payload of each reply message. A dump can lack
    /// objects if others changed meanwhile, so it is then repeated.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub(crate) fn request_dump<T>(
        &mut self,
        question: &NetlinkRequest,
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        for _ in 0..ATTEMPTS_MAX {
            let mut found = Vec::new();
            if self.stream_dump(question, |message| found.extend(parse(message)))? {
                return Ok(found);
            }
        }
        Err(io::Error::other("the network configuration keeps changing while it is read"))
    }

    /// [`Self::request_dump`] for rtnetlink.
    pub(super) fn list<T>(
        &mut self,
        question: RouteNetlinkMessage,
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        self.request_dump(&NetlinkRequest::of(question, libc::NLM_F_DUMP), parse)
    }

    /// Passes on each message as it arrives. Returns whether the dump was consistent.
    pub(super) fn stream_dump(
        &mut self,
        question: &NetlinkRequest,
        mut take: impl FnMut(&[u8]),
    ) -> io::Result<bool> {
        self.send(question)?;
        let mut is_consistent = true;
        loop {
            // A fixed buffer would lose a link that has many alternative names.
            let (answer, _) = self.socket.recv_from_full()?;
            for message in messages(&answer).filter(|message| message.sequence_number() == self.sequence) {
                is_consistent &= message.flags() & NLM_F_DUMP_INTR == 0;
                match outcome(&message) {
                    Some(result) => return result.map(|()| is_consistent),
                    None => take(message.payload()),
                }
            }
        }
    }
}
