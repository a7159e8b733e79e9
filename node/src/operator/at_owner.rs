//! Executes a request to change or end a session on the node that owns it, and tells from the session's row whether it
//! has taken effect.

use std::sync::Arc;

use holdfast_cluster::records::{SessionRow, Why};

use crate::actors::context::Shared;
use crate::members::remote_orders::{Outcome, RemoteOrder};
use crate::messages::{SessionOrder, ShardInput};
use crate::table::Common;

/// Whether the order is done, or cannot be any more, by what this node knows of the session; `None`: not yet.
pub fn outcome(common: &Common, order: &RemoteOrder) -> Option<Outcome> {
    order.outcome(row(common, order).as_deref())
}

/// Of the session that is meant.
fn row(common: &Common, order: &RemoteOrder) -> Option<Arc<SessionRow>> {
    let (tunnel, session) = order.ids()?;
    let row = common.directory.session(tunnel, session)?.row;
    Some(row).filter(|row| row.acct_session_id == order.acct_session_id)
}

/// Has the session do it, if this node owns it.
pub fn carry_out(shared: &Shared, order: &RemoteOrder) {
    let Some((tunnel, session)) = order.ids().filter(|_| row(shared, order).is_some()) else {
        return;
    };
    if !shared.table.published().owns(tunnel) {
        return;
    }
    let send = |order| {
        shared.shard_of(tunnel).send(ShardInput::Session {
            tunnel,
            session,
            order,
        });
    };
    if !order.change.is_empty() {
        send(SessionOrder::Change(Box::new(order.change.clone())));
    }
    if order.probe {
        send(SessionOrder::Probe);
    }
    if order.end {
        send(SessionOrder::Close(Why::RadiusOrder));
    }
}
