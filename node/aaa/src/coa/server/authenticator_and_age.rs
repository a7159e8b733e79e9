//! Checks the client, the authenticators and the Event-Timestamp of a CoA or Disconnect request.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_config::sections::coa::Policy;

use super::{CacheKey, CoaDropReason, Request};
use crate::radius::authenticator::has_message_authenticator;
use crate::radius::{Packet, verify_request};

/// How much older than its target session a request may appear. This covers the one-second resolution of
/// Event-Timestamp, one step of the cluster's replicated clock, and that clock's lag after a leader change.
const AGE_TOLERANCE: Duration = Duration::from_secs(5);

impl Request {
    /// Returns whether the request predates a session, and so cannot refer to it. `session_age` is measured
    /// on the cluster's replicated clock.
    pub fn is_older_than(&self, session_age: Duration, unix_s: u64) -> bool {
        let age = self.timestamp.map(|timestamp| unix_s.saturating_sub(timestamp));
        age.is_some_and(|age| Duration::from_secs(age) > session_age + AGE_TOLERANCE)
    }
}

/// Authenticates a request. Also returns how long it must stay in the duplicate cache: as long as a replay
/// would pass the timestamp check.
pub(super) fn authenticate(
    policy: &Policy,
    unix_s: u64,
    from: SocketAddr,
    datagram: &[u8],
) -> Result<(Request, Duration), CoaDropReason> {
    let client = policy.client(from.ip()).ok_or(CoaDropReason::UnknownClient)?;
    let code = Packet::parse(datagram).map_err(|_| CoaDropReason::Malformed)?.code();
    if !matches!(code, Code::COA_REQUEST | Code::DISCONNECT_REQUEST) {
        return Err(CoaDropReason::Malformed);
    }
    let (packet, secret) = std::iter::once(&client.secret)
        .chain(&client.previous_secret)
        .find_map(|secret| Some((verify_request(datagram, secret.expose()).ok()?, secret)))
        .ok_or(CoaDropReason::Unverified)?;
    if policy.require_message_authenticator && !has_message_authenticator(&packet) {
        return Err(CoaDropReason::MessageAuthenticatorMissing);
    }
    let timestamp = event_timestamp(&packet)?;
    if timestamp.is_none() && policy.require_event_timestamp {
        return Err(CoaDropReason::TimestampMissing);
    }
    let keep = match timestamp {
        None => policy.window,
        Some(timestamp) if timestamp.abs_diff(unix_s) > policy.window.as_secs() => {
            return Err(CoaDropReason::OutOfWindow);
        }
        // A timestamp from a client whose clock is ahead stays within the window longer.
        Some(timestamp) => policy.window + Duration::from_secs(timestamp.saturating_sub(unix_s) + 1),
    };
    let key = CacheKey {
        address: from.ip().to_canonical(),
        port: if timestamp.is_some() { 0 } else { from.port() },
        id: packet.id(),
        authenticator: packet.authenticator(),
    };
    let request = Request {
        key,
        timestamp,
        bytes: packet.octets().to_vec(),
        secret: secret.clone(),
        was_relayed: false,
    };
    Ok((request, keep))
}

/// Parses the Event-Timestamp, in seconds since 1970.
fn event_timestamp(packet: &Packet<'_>) -> Result<Option<u64>, CoaDropReason> {
    let mut all = packet.all(attribute::EVENT_TIMESTAMP);
    match (all.next(), all.next()) {
        (None, _) => Ok(None),
        (Some(a), None) => {
            a.u32().map(|timestamp| Some(u64::from(timestamp))).map_err(|_| CoaDropReason::TimestampMissing)
        }
        (Some(_), Some(_)) => Err(CoaDropReason::TimestampMissing),
    }
}
