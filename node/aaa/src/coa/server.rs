//! Authenticates CoA and Disconnect requests, and detects duplicates and replays (RFC 5176 §2.3, §3.3, §6).
//!
//! A packet is silently dropped unless it comes from a configured client, its Request Authenticator and any
//! Message-Authenticator are valid, and its Event-Timestamp is within the allowed window. Event-Timestamp is required
//! by default: without it, a replayed packet looks like a new one once it has left the cache.
//!
//! Each request is executed once, and duplicates get the same reply for as long as its Event-Timestamp is acceptable.
//! The authenticator identifies the request, because it covers all its bytes. The source port is ignored if the request
//! has an Event-Timestamp, since an attacker could replay the packet from another port.
//!
//! A NAK promises that the request has changed nothing and will change nothing. While that is unknown, the request gets
//! no reply, and its next copy is processed again.
//!
//! Each node has its own cache. Other nodes recognise a CoA-Request by the mark that it leaves in the session's row. A
//! request does not apply to a session that began after the request was made, unless it names the Acct-Session-Id.

mod authenticator_and_age;
mod duplicate_cache;

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_config::Secret;
use holdfast_config::radius_attributes::dictionary::Code;
use holdfast_lns::applied_coa_requests::CoaRequestId;

use super::ack_nak::{self, ErrorCause};
use crate::radius::Packet;
pub use duplicate_cache::{DUPLICATE_CACHE_MAX, Server};

/// Why a packet is dropped without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum CoaDropReason {
    /// The source address matches no configured client.
    #[error("the source address matches no [[coa_client]]")]
    UnknownClient,
    /// The packet is malformed or has an unexpected code.
    #[error("the packet is not a valid CoA-Request or Disconnect-Request")]
    Malformed,
    /// The Request Authenticator or the Message-Authenticator is wrong.
    #[error("the authenticator is wrong; check that both sides use the same secret")]
    Unverified,
    /// The required Message-Authenticator is missing.
    #[error("the request has no Message-Authenticator, which [coa] requires")]
    MessageAuthenticatorMissing,
    /// The Event-Timestamp is missing, duplicated or of the wrong length.
    #[error(
        "the request has no Event-Timestamp, which [coa] requires. In FreeRADIUS, add \"update \
         proxy-request {{ Event-Timestamp := \"%l\" }}\" to pre-proxy in the site originate-coa"
    )]
    TimestampMissing,
    /// The Event-Timestamp is too far from the current time.
    #[error("the Event-Timestamp is outside [coa] window: the request is a replay, or the clocks differ")]
    OutOfWindow,
    /// The packet duplicates a request that is still being processed.
    #[error("the same request is already in progress")]
    UnderWay,
}

/// What the caller must do with a received packet.
#[derive(Debug)]
pub enum CoaAction {
    /// Drop the packet without a reply.
    Drop(CoaDropReason),
    /// The request is a duplicate. Send this cached reply.
    Again(Arc<[u8]>),
    /// The duplicate cache is full. Send this NAK, which is not cached.
    Full(Vec<u8>),
    /// Execute the request, and pass its outcome to [`Server::answer`].
    Work(Request),
}

/// An authenticated CoA or Disconnect request.
#[derive(Debug)]
pub struct Request {
    key: CacheKey,
    /// The Event-Timestamp in seconds since 1970, if the request has one.
    timestamp: Option<u64>,
    bytes: Vec<u8>,
    secret: Secret,
    was_relayed: bool,
}

impl Request {
    /// Records that the request is being sent to the session's owner. From now on, it can take effect at any
    /// time.
    pub fn mark_sent_to_owner(&mut self) {
        self.was_relayed = true;
    }

    /// Returns the reply to a request that cannot be executed now, or `None` if a NAK could be wrong because
    /// the request may still take effect.
    pub fn reply_to_refusal(&self, cause: ErrorCause) -> Option<Result<(), ErrorCause>> {
        match cause {
            _ if !self.was_relayed => Some(Err(cause)),
            ErrorCause::SessionContextNotFound if self.is_disconnect() => Some(Ok(())),
            _ => None,
        }
    }

    /// Returns the parsed packet.
    pub fn packet(&self) -> Packet<'_> {
        Packet::parse(&self.bytes).expect("it was verified")
    }

    /// Returns the packet's bytes with its salted attributes in clear text. Their key contains zeros in place of the
    /// Request Authenticator, which is computed afterwards.
    pub fn revealed(&self) -> Vec<u8> {
        crate::radius::authenticator::reveal_salted(&self.packet(), self.secret.expose(), &[0; 16])
    }

    /// The Event-Timestamp in seconds since 1970.
    pub fn timestamp(&self) -> Option<u64> {
        self.timestamp
    }

    /// Returns whether this is a Disconnect-Request.
    pub fn is_disconnect(&self) -> bool {
        self.packet().code() == Code::DISCONNECT_REQUEST
    }

    /// Returns a cluster-wide identifier of the request for replay detection, or `None` if the request has no
    /// Event-Timestamp.
    pub fn mark(&self) -> Option<CoaRequestId> {
        let timestamp = u32::try_from(self.timestamp?).ok()?;
        Some(CoaRequestId::new(timestamp, self.key.authenticator))
    }

    fn encode(&self, outcome: Result<(), ErrorCause>) -> Option<Vec<u8>> {
        ack_nak::encode(&self.packet(), outcome, self.secret.expose()).ok()
    }
}

/// Identifies a request in the duplicate cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CacheKey {
    address: IpAddr,
    /// The source port, or 0 if the request has an Event-Timestamp.
    port: u16,
    id: u8,
    authenticator: [u8; 16],
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::net::SocketAddr;
    use std::time::Duration;

    use holdfast_config::sections::coa::{Client, Policy};
    use proptest::prelude::*;

    use super::*;
    use crate::radius::Builder;

    const SECRET: &[u8] = b"radsecret";
    const NOW: Duration = Duration::from_secs(1000);
    const UNIX: u64 = 1_800_000_000;

    fn policy() -> Policy {
        let client = |net: &str, secret: &str| Client {
            intercept: false,
            previous_secret: None,
            label: net.to_owned(),
            net: net.parse().expect("a network"),
            secret: Secret::new(secret),
        };
        Policy {
            clients: vec![client("10.0.0.0/8", "other"), client("10.0.0.5/32", "radsecret")],
            window: Duration::from_secs(300),
            require_event_timestamp: true,
            require_message_authenticator: false,
        }
    }

    fn from(port: u16) -> SocketAddr {
        ([10, 0, 0, 5], port).into()
    }

    fn request(id: u8, fill: impl FnOnce(&mut Builder)) -> Vec<u8> {
        let mut builder = Builder::new(Code::DISCONNECT_REQUEST, id);
        builder.text(1, "bob");
        fill(&mut builder);
        builder.finish_request(SECRET).expect("packet fits")
    }

    fn stamped(id: u8, at: u64) -> Vec<u8> {
        request(id, |b| _ = b.u32(55, at as u32))
    }

    fn dropped(
        server: &mut Server,
        policy: &Policy,
        from: SocketAddr,
        octets: &[u8],
    ) -> Option<CoaDropReason> {
        match server.handle_input(policy, NOW, UNIX, from, octets) {
            CoaAction::Drop(why) => Some(why),
            _ => None,
        }
    }

    #[test]
    fn retransmission_gets_no_nak_once_the_request_reached_the_owner() {
        use ErrorCause::{ResourcesUnavailable as Busy, SessionContextNotFound as NotFound};
        let mut server = Server::default();
        let mut copy = |is_passed_on| {
            let CoaAction::Work(mut request) =
                server.handle_input(&policy(), NOW, UNIX, from(5), &stamped(1, UNIX))
            else {
                panic!("an unanswered request is processed again");
            };
            if is_passed_on {
                request.mark_sent_to_owner();
            }
            server.leave_unanswered(&request);
            [Busy, NotFound].map(|cause| request.reply_to_refusal(cause))
        };
        assert_eq!(copy(false), [Some(Err(Busy)), Some(Err(NotFound))]);
        assert_eq!(copy(true), [None, Some(Ok(()))]);
        assert_eq!(copy(false), [None, Some(Ok(()))]);
    }

    #[test]
    fn only_authenticated_requests_from_known_clients_are_accepted() {
        let mut server = Server::default();
        let mut send =
            |policy: &Policy, from: SocketAddr, octets: &[u8]| dropped(&mut server, policy, from, octets);
        let plain = policy();
        let good = stamped(1, UNIX);
        assert_eq!(send(&plain, ([192, 0, 2, 1], 5).into(), &good), Some(CoaDropReason::UnknownClient));
        // This address belongs to a client with a different secret.
        assert_eq!(send(&plain, ([10, 0, 0, 6], 5).into(), &good), Some(CoaDropReason::Unverified));
        assert_eq!(send(&plain, from(5), &good[..19]), Some(CoaDropReason::Malformed));
        let mut forged = good.clone();
        forged[21] ^= 1;
        assert!(send(&plain, from(5), &forged).is_some());
        let accounting =
            Builder::new(Code::ACCOUNTING_REQUEST, 1).u32(55, UNIX as u32).finish_request(SECRET);
        assert_eq!(send(&plain, from(5), &accounting.expect("packet fits")), Some(CoaDropReason::Malformed));
        let unsigned = request(2, |b| _ = b.octets(80, &[0; 16]).u32(55, UNIX as u32));
        assert_eq!(send(&plain, from(5), &unsigned), Some(CoaDropReason::Unverified));
        assert_eq!(send(&plain, from(5), &request(3, |_| ())), Some(CoaDropReason::TimestampMissing));
        let twice = request(4, |b| _ = b.u32(55, UNIX as u32).u32(55, UNIX as u32));
        assert_eq!(send(&plain, from(5), &twice), Some(CoaDropReason::TimestampMissing));
        let strict = Policy { require_message_authenticator: true, ..policy() };
        assert_eq!(send(&strict, from(5), &good), Some(CoaDropReason::MessageAuthenticatorMissing));
        let signed = request(5, |b| _ = b.message_authenticator().u32(55, UNIX as u32));
        assert_eq!(send(&strict, from(5), &signed), None);
        assert_eq!(send(&plain, from(5), &good), None);
        // An IPv4-mapped source address, as a dual-stack socket reports it.
        let mapped: SocketAddr = "[::ffff:10.0.0.5]:5".parse().expect("valid address");
        assert_eq!(send(&plain, mapped, &stamped(9, UNIX)), None);
    }

    /// A request outside the window is dropped. A request within it is executed once, and all duplicates get
    /// the same reply.
    #[test]
    fn s_157_a_replay_changes_nothing() {
        let mut server = Server::default();
        let policy = policy();
        for at in [UNIX - 600, UNIX - 301, UNIX + 301] {
            assert_eq!(
                dropped(&mut server, &policy, from(5), &stamped(1, at)),
                Some(CoaDropReason::OutOfWindow)
            );
        }
        let octets = stamped(1, UNIX - 300);
        let CoaAction::Work(first) = server.handle_input(&policy, NOW, UNIX, from(5), &octets) else {
            panic!("expected the request to be accepted")
        };
        assert_eq!(dropped(&mut server, &policy, from(5), &octets), Some(CoaDropReason::UnderWay));
        let answer = server.answer(&first, Ok(())).expect("packet fits");
        assert_eq!(answer[0], Code::DISCONNECT_ACK.0);
        for port in [5, 6] {
            let CoaAction::Again(again) = server.handle_input(&policy, NOW, UNIX, from(port), &octets) else {
                panic!("expected a duplicate, regardless of source port")
            };
            assert_eq!(again, answer);
        }
        let other = server.handle_input(&policy, NOW, UNIX, from(5), &stamped(2, UNIX));
        assert_matches!(other, CoaAction::Work(_), "another id is another request");
    }

    #[test]
    fn request_is_cached_while_its_timestamp_is_valid() {
        let mut server = Server::default();
        let policy = policy();
        // The client's clock is five minutes ahead, so the timestamp stays valid for ten minutes.
        let octets = stamped(1, UNIX + 300);
        let mut send = |after: u64| {
            let after_s = Duration::from_secs(after);
            server.handle_input(&policy, NOW + after_s, UNIX + after, from(5), &octets)
        };
        assert_matches!(send(0), CoaAction::Work(_));
        assert_matches!(send(301), CoaAction::Drop(CoaDropReason::UnderWay));
        assert_matches!(send(600), CoaAction::Drop(CoaDropReason::UnderWay));
        assert_matches!(send(601), CoaAction::Drop(CoaDropReason::OutOfWindow));
        assert_eq!(server.remembered(), 0);
    }

    #[test]
    fn source_port_distinguishes_requests_without_a_timestamp() {
        let mut server = Server::default();
        let lenient = Policy { require_event_timestamp: false, ..policy() };
        let octets = request(1, |_| ());
        for port in [5, 6] {
            let arrival = server.handle_input(&lenient, NOW, UNIX, from(port), &octets);
            assert_matches!(arrival, CoaAction::Work(_));
        }
        let later = NOW + lenient.window;
        let arrival = server.handle_input(&lenient, later, UNIX + 300, from(5), &octets);
        assert_matches!(arrival, CoaAction::Work(_), "forgotten");
    }

    #[test]
    fn s_157_request_does_not_apply_to_a_later_session() {
        let mut server = Server::default();
        let mut send =
            |policy: &Policy, octets: &[u8]| match server.handle_input(policy, NOW, UNIX, from(5), octets) {
                CoaAction::Work(request) => request,
                other => panic!("{other:?}"),
            };
        let policy = policy();
        let request = send(&policy, &stamped(1, UNIX - 100));
        let seconds = Duration::from_secs;
        assert!(request.is_older_than(seconds(0), UNIX));
        assert!(request.is_older_than(seconds(94), UNIX));
        assert!(!request.is_older_than(seconds(95), UNIX));
        assert!(!send(&policy, &stamped(2, UNIX + 100)).is_older_than(seconds(0), UNIX));
        let mark = request.mark().expect("timestamp is set");
        assert_eq!(u64::from(mark.made_at), UNIX - 100);
        assert_ne!(Some(mark), send(&policy, &stamped(3, UNIX - 100)).mark());
        let lenient = Policy { require_event_timestamp: false, ..policy };
        let undated = send(&lenient, &self::request(4, |_| ()));
        assert!(undated.mark().is_none() && !undated.is_older_than(seconds(0), UNIX));
    }

    #[test]
    fn duplicate_cache_is_bounded() {
        let mut server = Server::default();
        let policy = policy();
        for number in 0..=DUPLICATE_CACHE_MAX {
            let octets = request(1, |b| _ = b.u32(55, UNIX as u32).u32(5, number as u32));
            match server.handle_input(&policy, NOW, UNIX, from(5), &octets) {
                CoaAction::Work(_) => assert!(number < DUPLICATE_CACHE_MAX),
                CoaAction::Full(nak) => {
                    assert_eq!(number, DUPLICATE_CACHE_MAX);
                    assert_eq!(nak[0], Code::DISCONNECT_NAK.0);
                }
                other => panic!("{number}: {other:?}"),
            }
        }
        let later = NOW + Duration::from_secs(301);
        server.handle_input(&policy, later, UNIX, from(5), &[]);
        assert_eq!(server.remembered(), 0);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_dropped(received in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut server = Server::default();
            let arrival = server.handle_input(&policy(), NOW, UNIX, from(5), &received);
            prop_assert!(matches!(arrival, CoaAction::Drop(_)), "nobody signs by chance");
        }
    }
}
