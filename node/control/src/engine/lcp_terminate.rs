//! Sends subscribers an LCP Terminate-Request before their calls are cleared at the LAC. A CPE that receives
//! one redials within a second; otherwise it waits for its own keepalive to fail.
//!
//! The replies are not awaited, because the calls are being cleared.

use std::time::Duration;

use holdfast_ppp::frame;
use holdfast_ppp::iana::{code, protocol};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::{SessionIds, TunnelId};

use super::{ShardContext, session};

/// How many frames the packet thread gets at once. It then has `PAUSE` to send them.
const BATCH_SIZE: usize = 256;
const PAUSE: Duration = Duration::from_millis(1);

/// A Terminate-Request with an empty Data field (RFC 1661 §5.5).
const TERMINATE: [u8; 4] = [code::TERMINATE_REQUEST, 0, 0, 4];

/// Sends one subscriber a Terminate-Request, if the link is open.
pub(crate) fn send_terminate_request(shard: &ShardContext, ids: SessionIds) {
    let facts = shard.shared.directory.session(ids.0, ids.1);
    if facts.is_some_and(|facts| facts.row.is_open() && !facts.row.is_ethernet()) {
        session::send(shard, ids, frame::encode(protocol::LCP, &TERMINATE));
    }
}

/// A tunnel that is being closed, and the subscribers that still need a Terminate-Request.
#[derive(Debug)]
pub struct TunnelTeardown {
    sessions: std::vec::IntoIter<SessionIds>,
    /// The result code for the StopCCN.
    pub(super) result: ResultCode,
    /// The Acct-Terminate-Cause.
    pub(super) cause: u32,
}

impl TunnelTeardown {
    pub(super) fn new(shard: &ShardContext, tunnel: TunnelId, result: ResultCode, cause: u32) -> Self {
        Self { sessions: shard.sessions_of(tunnel).into_iter(), result, cause }
    }

    /// Sends the next batch of Terminate-Requests. Returns the pause before the following batch, if there is one.
    pub(super) fn send_batch(&mut self, shard: &ShardContext) -> Option<Duration> {
        self.sessions.by_ref().take(BATCH_SIZE).for_each(|ids| send_terminate_request(shard, ids));
        (self.sessions.len() > 0).then_some(PAUSE)
    }
}
