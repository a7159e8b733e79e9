//! Sends a Stop for a call that ends after an Access-Accept without having opened (`[accounting]
//! stop_failed_logins`). The server may have leased an address with that reply.
//!
//! These Stops bill nothing, so the session table does not store them. A call that moves to another node gets none
//! from here: it logs in again there, with the same NAS-Port, which is the key of its lease.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_aaa::accounting::{failed_login, stored_nas};
use holdfast_aaa::radius::Packet;
use holdfast_aaa::radius::client::{AuthOrAccounting, RadiusRequest};
use holdfast_aaa::radius::request::{NasIdentity, ReportedSessionInfo};
use holdfast_cluster::records::SessionRow;
use holdfast_config::radius_attributes::dictionary::Code;
use holdfast_protocol::SessionIds;
use holdfast_radius_client::RadiusOutcome;
use holdfast_table::indexes::directory::TunnelIndexEntry;
use holdfast_table::messages::AccessRequestResult;
use holdfast_telemetry::metrics::Counter;

use super::authentication;
use crate::engine::{Output, ShardContext};

/// How long a Stop is retried across the servers.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of a shard's Stops that wait for a server.
const STOPS_IN_FLIGHT_MAX: usize = 1_024;
/// Distinguishes the RADIUS client's token for a Stop from that of the call's Access-Request.
const STOP_TOKEN: u64 = 1 << 61;

/// The calls of a shard that are accepted but not open. Each has a session actor, which bounds their number.
#[derive(Debug, Default)]
pub(crate) struct AcceptedLogins {
    calls: BTreeMap<SessionIds, Box<AcceptedLogin>>,
    /// Each Stop in flight holds a reference.
    in_flight: Arc<()>,
}

#[derive(Debug)]
struct AcceptedLogin {
    tunnel: TunnelIndexEntry,
    row: Arc<SessionRow>,
    nas: NasIdentity,
    user: Vec<u8>,
    typed_user: Vec<u8>,
    group: String,
    accept: Vec<u8>,
    /// The table may have queued a Start. A second Stop, without traffic, could then overwrite the bill.
    is_opening: bool,
}

impl AcceptedLogins {
    /// Follows a row that the session proposes, or from which it restarts after the table has refused one.
    pub(crate) fn follow(&mut self, ids: SessionIds, row: &SessionRow) {
        if let Some(login) = self.calls.get_mut(&ids) {
            login.is_opening = row.ppp.is_some();
        }
    }

    pub(crate) fn forget(&mut self, ids: SessionIds) {
        self.calls.remove(&ids);
    }
}

/// Remembers the answer to the login of a call that has never opened, if it is an Access-Accept.
pub(crate) fn note_answer(
    shard: &ShardContext,
    ids: SessionIds,
    row: &Arc<SessionRow>,
    answered: &AccessRequestResult,
) {
    let (config, directory) = (shard.shared.config.load(), &shard.shared.directory);
    if config.accounting.stop_failed_logins.unwrap_or(true)
        && let RadiusOutcome::Reply { group, octets, .. } = &answered.answer
        && Packet::parse(octets).is_ok_and(|reply| reply.code() == Code::ACCESS_ACCEPT)
        && stored_nas::has_accounting(&config, group)
        && let Some(tunnel) = directory.tunnel(ids.0)
    {
        let login = AcceptedLogin {
            tunnel,
            row: row.clone(),
            nas: directory.nas().identity(directory.nas().of_session(ids).as_deref(), &config, group),
            user: config.login.radius_name(&answered.request.name),
            typed_user: answered.request.name.clone(),
            group: group.to_string(),
            accept: octets.clone(),
            is_opening: false,
        };
        shard.accepted_logins.borrow_mut().calls.insert(ids, Box::new(login));
    }
}

/// Sends the Stop, if one is due, of a call that the table has removed.
pub(crate) fn on_call_ended(shard: &ShardContext, ids: SessionIds) {
    let login = shard.accepted_logins.borrow_mut().calls.remove(&ids);
    let Some(login) = login.filter(|login| !login.is_opening) else { return };
    let (config, metrics) = (shard.shared.config.load(), shard.shared.metrics.clone());
    let call = ReportedSessionInfo {
        tunnel: ids.0,
        row: &login.row,
        lac: Some(login.tunnel.peer),
        local: login.tunnel.local,
        lac_name: &login.tunnel.host_name,
        own_name: &config.node.host_name,
    };
    let accept = Packet::parse(&login.accept).expect("it was parsed before");
    let is_in_use = |address| {
        shard.shared.directory.of_user(&login.typed_user).any(|(_, online)| online.address == Some(address))
    };
    let stop = failed_login::build_stop(
        &login.nas,
        &call,
        &login.user,
        &accept,
        is_in_use,
        shard.shared.wall_time().unix_s,
    );
    let in_flight = shard.accepted_logins.borrow().in_flight.clone();
    let Some(content) = stop.ok().filter(|_| Arc::strong_count(&in_flight) - 1 <= STOPS_IN_FLIGHT_MAX) else {
        return metrics.count(Counter::FailedLoginStopsLost);
    };
    let request = RadiusRequest {
        token: STOP_TOKEN | authentication::token(ids),
        groups: vec![login.group.as_str().into()],
        purpose: AuthOrAccounting::Accounting,
        // With a log, a Stop that the server cannot store does not count against a server that answers others.
        content: content.with_log(Arc::default()),
        timeout: STOP_TIMEOUT,
        wanted: None,
        lac: None,
    };
    let count = move |outcome| {
        drop(in_flight);
        metrics.count(match outcome {
            RadiusOutcome::Reply { .. } => Counter::FailedLoginStops,
            RadiusOutcome::None(_) => Counter::FailedLoginStopsLost,
        });
    };
    shard.emit(Output::AskRadius(Box::new(request), Box::new(count)));
}
