//! Ends a session or a tunnel at an operator's request, which any node accepts.
//!
//! The owner sends no reply. Instead the request is repeated, to the new owner after a failover, until this node's copy
//! of the table shows the end. The command therefore also works if the owner dies meanwhile, or has no actor for the
//! session yet.

use std::time::Duration;

use holdfast_api::{ApiError, TunnelOrSessionId};
use holdfast_cluster::records::TunnelState;
use holdfast_control::actors::context::NodeHandles;
use holdfast_control::engine::session_commands;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_members::peers::Frame;
use holdfast_members::relay_codec;
use holdfast_members::remote_session_commands::RemoteSessionCommand;
use holdfast_protocol::{SessionId, TunnelId};
use holdfast_table::messages::{SessionCommand, ShardInput, TunnelCommand};
use tokio::time::{Instant, sleep};

/// How long a disconnect may take, including a failover.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to check whether the disconnect has taken effect.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often the command is resent to the owner.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for this node's table before a target is reported as missing.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Lets this node's table catch up if it lacks the target, whose ID may come from another node.
pub(crate) async fn wait_if_unknown(shared: &NodeHandles, target: TunnelOrSessionId) {
    let is_known = match target {
        TunnelOrSessionId::Tunnel(tunnel) => shared.directory.tunnel(tunnel).is_some(),
        TunnelOrSessionId::Session(tunnel, session) => shared.directory.session(tunnel, session).is_some(),
    };
    if !is_known {
        super::catch_up::wait(&shared.table, Instant::now() + CATCH_UP_TIMEOUT).await;
    }
}

/// Disconnects a session or tunnel. Returns once the table has recorded the disconnect, which any later owner
/// then completes.
///
/// # Errors
/// The owner did not act in time.
pub(crate) async fn execute(shared: &NodeHandles, target: TunnelOrSessionId) -> Result<(), ApiError> {
    let (tunnel, session) = match target {
        TunnelOrSessionId::Tunnel(tunnel) => (tunnel, None),
        TunnelOrSessionId::Session(tunnel, session) => (tunnel, Some(session)),
    };
    let end = session.map(|session| {
        let row = shared.directory.session(tunnel, session)?.row;
        Some(RemoteSessionCommand::new((tunnel, session), &row, SessionSettingsChange::default(), true))
    });
    let is_over = || match &end {
        None => is_closing(shared, tunnel),
        Some(None) => true,
        Some(Some(end)) => session_commands::outcome(&shared.engine, end).is_some(),
    };
    let until = Instant::now() + DISCONNECT_TIMEOUT;
    let mut resend_at = Instant::now();
    while !is_over() {
        let now = Instant::now();
        if now >= until {
            let owner = shared.table.published().owner(tunnel.group());
            let text = format!(
                "node {owner}, which owns {target}, did not disconnect it in time, but may still do so; try again"
            );
            return Err(ApiError::unavailable(text));
        }
        if now >= resend_at {
            resend_at = now + RESEND_INTERVAL;
            send_to_owner(shared, tunnel, session);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn is_closing(shared: &NodeHandles, tunnel: TunnelId) -> bool {
    let facts = shared.directory.tunnel(tunnel);
    facts.is_none_or(|facts| matches!(facts.state, TunnelState::Closing | TunnelState::Closed))
}

/// Sends the disconnect command to the tunnel's current owner.
fn send_to_owner(shared: &NodeHandles, tunnel: TunnelId, session: Option<SessionId>) {
    let published = shared.table.published();
    if let Some(members) = shared.members.as_ref().filter(|_| !published.owns(tunnel)) {
        // If the owner is unreachable, the caller retries shortly.
        let frame = Frame::Message(relay_codec::encode_disconnect(tunnel, session));
        let _ = members.peers().send(published.owner(tunnel.group()), frame);
        return;
    }
    shared.engine.shard_of(tunnel).send(match session {
        None => ShardInput::Tunnel { tunnel, command: TunnelCommand::administrative_end() },
        Some(session) => {
            ShardInput::Session { tunnel, session, command: SessionCommand::administrative_end() }
        }
    });
}
