//! Tells subscribers by LCP that their link is over, before the LAC hears of the end of their calls. A router that hears it dials anew
//! within a second; one that does not waits for its own keepalive to fail.
//!
//! Nobody waits for the answers: the calls are being cleared.

use std::rc::Rc;
use std::time::Duration;

use holdfast_ppp::frame;
use holdfast_ppp::iana::{code, protocol};
use holdfast_protocol::{SessionIds, TunnelId};

use super::context::ShardContext;
use super::session;

/// What the packet thread takes at once; between two such portions it gets some time.
const PORTION: usize = 256;
const PAUSE: Duration = Duration::from_millis(1);

/// A Terminate-Request without a word of explanation (RFC 1661 §5.5).
const TERMINATE: [u8; 4] = [code::TERMINATE_REQUEST, 0, 0, 4];

/// To one subscriber, if his link is open.
pub fn to(shard: &Rc<ShardContext>, ids: SessionIds) {
    let facts = shard.shared.directory.session(ids.0, ids.1);
    if facts.is_some_and(|facts| facts.row.is_open()) {
        session::send(shard, ids, frame::encode(protocol::LCP, &TERMINATE));
    }
}

/// To all of a tunnel.
pub async fn to_all(shard: Rc<ShardContext>, tunnel: TunnelId) {
    let sessions = shard.sessions_of(tunnel);
    let mut portions = sessions.chunks(PORTION).peekable();
    while let Some(portion) = portions.next() {
        portion.iter().for_each(|ids| to(&shard, *ids));
        if portions.peek().is_some() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}
