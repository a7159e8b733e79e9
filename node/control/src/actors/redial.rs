//! A subscriber dials anew while an earlier session of his still counts: his router has lost power, or the line was cut.
//!
//! The network finds out about the earlier one after minutes only, and until then a limit of sessions, or the RADIUS server's, would keep
//! him out. So before he is judged the earlier one is asked for a sign of life, at whichever node owns it; silent, it ends, and the server
//! hears of that first.
//!
//! ```text
//!   new call --Authenticate--> earlier session of this user on this line? --Probe--> its owner: LCP Echo-Request
//!                                     | answered: judge at once                         |
//!                                     '- ended: wait for its Stop, then judge <---------' 2 s of silence
//! ```

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::SessionRow;
use holdfast_protocol::{SessionIds, TunnelId};
use tokio::time::{Instant, sleep};

use super::context::Shared;
use crate::lns::kind::{PppRole, SessionKind};
use crate::lns::redials::Call;
use crate::lns::session::SILENCE;
use crate::members::remote_orders::{RemoteOrder, StillThere};
use crate::messages::{SessionOrder, ShardInput};
use crate::metrics::Counter;
use crate::peers::Frame;

/// How long the end of a silent session may take, by way of another node.
const END: Duration = Duration::from_millis(500);
/// How long the server may take to confirm its Stop: after an outage its database has much to write.
const STOP: Duration = Duration::from_secs(3);
/// The first look, and the longest wait between two: after an outage thousands wait at once.
const LOOK: Duration = Duration::from_millis(10);
const LONGEST_LOOK: Duration = Duration::from_millis(200);

/// How long a call waits before its subscriber is judged: not at all, unless its line dials without end.
pub fn turn(shared: &Shared, tunnel: TunnelId, row: &SessionRow, name: &[u8]) -> (Call, Duration) {
    let lac = shared.lac(tunnel);
    let redials = shared.gate.redials.lock();
    let mut redials = redials.expect("nothing panics with the lines locked");
    redials.dial(shared.now().monotonic, lac, row, name)
}

/// An earlier session that may have to give way.
#[derive(Clone, Debug)]
pub struct Earlier {
    ids: SessionIds,
    row: Arc<SessionRow>,
}

/// The session that a user has open on the line of `ids`, if there is another one than this.
pub fn earlier(shared: &Shared, ids: SessionIds, row: &SessionRow, name: &[u8]) -> Option<Earlier> {
    let line = &row.calling_number;
    // Many lines may share a name. Where the LAC says nothing of the line, a user with a single session is taken at his word.
    let is_only_one = shared.directory.sessions_of_user(name, ids) == 1;
    let is_same_line = |theirs: &SessionRow| match line.is_empty() || theirs.calling_number.is_empty() {
        true => is_only_one,
        false => theirs.calling_number == *line,
    };
    let mut sessions = shared.directory.latest_of_user(name, ids);
    let can_be_probed = |theirs: &SessionRow| match SessionKind::of(theirs).ppp_role() {
        PppRole::Server | PppRole::Client => true,
        PppRole::Relay => false,
    };
    let (earlier, facts) =
        sessions.find(|(_, facts)| can_be_probed(&facts.row) && is_same_line(&facts.row))?;
    Some(Earlier {
        ids: earlier,
        row: facts.row,
    })
}

/// Returns once the earlier session has given a sign of life, or has ended and its Stop is confirmed; at the latest after 5.5 s.
pub async fn settled(shared: &Shared, earlier: Earlier) {
    let asked_at = shared.now().monotonic;
    if let Some(members) = &shared.members {
        members.await_sign(earlier.ids);
    }
    ask(shared, &earlier);
    let is_over = async || {
        let facts = shared.directory.session(earlier.ids.0, earlier.ids.1);
        let facts = facts.filter(|facts| facts.row.acct_session_id == earlier.row.acct_session_id);
        match facts {
            None => Some(false),
            Some(facts) => {
                let here = facts.shared.last_received().is_some_and(|at| at > asked_at);
                let members = shared.members.as_ref();
                let there = members.is_some_and(|members| members.has_sign(earlier.ids));
                (here || there).then_some(true)
            }
        }
    };
    let lives = wait_for(SILENCE + END, is_over).await;
    if let Some(members) = &shared.members {
        members.forget_sign(earlier.ids);
    }
    if lives == Some(false) {
        shared.metrics.count(Counter::RedialsSettled);
        stopped(shared, &earlier).await;
    }
}

/// Looks again and again, for this long.
async fn wait_for<T>(limit: Duration, look: impl AsyncFn() -> Option<T>) -> Option<T> {
    let until = Instant::now() + limit;
    let mut pause = LOOK;
    loop {
        let found = look().await;
        if found.is_some() || Instant::now() >= until {
            return found;
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_LOOK);
    }
}

/// Has the session's owner ask its subscriber.
fn ask(shared: &Shared, Earlier { ids, row }: &Earlier) {
    let published = shared.table.published();
    let owner = published.owner(ids.0.group());
    match shared.members.as_ref().filter(|_| !published.owns(ids.0)) {
        Some(members) => {
            let order = RemoteOrder::probe(*ids, row);
            let _ = members.peers().send(owner, Frame::Order(order.encode()));
        }
        None => shared.shard_of(ids.0).send(ShardInput::Session {
            tunnel: ids.0,
            session: ids.1,
            order: SessionOrder::Probe,
        }),
    }
}

/// Returns once no Stop of the session waits to be confirmed.
async fn stopped(shared: &Shared, earlier: &Earlier) {
    let is_confirmed = async || {
        let stop = shared.table.published().accounting.stop_of(earlier.ids)?;
        let is_owed = shared.table.ask(move |table| table.owed(stop).is_some());
        (is_owed.await != Some(true)).then_some(())
    };
    sleep(LOOK).await;
    wait_for(STOP, is_confirmed).await;
}

/// The subscriber of a session of ours has given the sign of life that somebody waits for.
pub fn tell_all(shared: &Shared, ids: SessionIds) {
    if let Some(facts) = shared.directory.session(ids.0, ids.1) {
        let now = shared.now().monotonic.as_millis();
        facts.shared.note_received(u64::try_from(now).unwrap_or(u64::MAX));
    }
    if let Some(members) = &shared.members {
        members.peers().order_all(&StillThere(ids).encode());
    }
}
