//! Validates an SCCRQ and builds the new tunnel's first row, its record in the replicated session table
//! (RFC 2661 §7.2.1, state idle).
//!
//! This step does no I/O, and runs after the limits of [`super`] and duplicate detection. The row already
//! contains the SCCRP. When the session table has accepted the row, a tunnel actor starts from it and sends
//! the SCCRP.

mod stopccn_result_codes;

use std::net::SocketAddr;

use holdfast_cluster::records::TunnelRow;
use holdfast_protocol::avp::{Context, Fault, FaultKind, ResultCode};
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::iana::{attribute, error_code, stop_result};
use holdfast_protocol::message::{Message, Sccrq};
use holdfast_protocol::v3::{self, DigestError, Opening, Secrets};
use holdfast_protocol::{Connection, Refusal, Secret, Settings, TunnelId};

use crate::{Now, rows};
use stopccn_result_codes::{unknown_lac, unsupported_version};

pub use stopccn_result_codes::{CapacityRefusal, refuse};

/// The configured settings that decide whether a LAC's SCCRQ is accepted.
#[derive(Clone, Debug)]
pub struct LacProfile {
    /// The profile's name in the configuration.
    pub name: String,
    /// Whether the LAC may open a tunnel.
    pub allowed: bool,
    /// The shared secret.
    pub secret: Option<Secret>,
    /// Whether unknown mandatory vendor AVPs are tolerated.
    pub permissive: bool,
    /// Whether the LAC may use L2TPv2.
    pub allows_v2: bool,
    /// Whether the LAC may use L2TPv3.
    pub allows_v3: bool,
    /// Whether the LAC must authenticate every message with a digest, which requires L2TPv3.
    pub requires_digest: bool,
    /// The secret that `secret` is replacing, for L2TPv3.
    pub previous_secret: Option<Secret>,
}

impl LacProfile {
    fn secrets(&self) -> Secrets {
        Secrets { current: self.secret.clone(), previous: self.previous_secret.clone() }
    }
}

/// A well-formed SCCRQ from a LAC that may open a tunnel.
#[derive(Debug)]
pub struct ValidatedSccrq {
    pub sccrq: Sccrq,
    /// The profile of the LAC that sent the SCCRQ.
    pub profile: LacProfile,
    /// Hash of the datagram. It distinguishes a retransmission from the SCCRQ of a restarted LAC.
    pub hash: u64,
    /// Set if the SCCRQ is answered in L2TPv3.
    pub v3: Option<Box<v3::Request>>,
    /// Whether the SCCRQ has the ECN Capability AVP. The SCCRP includes the AVP only in that case.
    pub offers_ecn: bool,
}

impl ValidatedSccrq {
    /// The tunnel ID that the LAC has assigned.
    pub fn peer_id(&self) -> u32 {
        self.v3.as_ref().map_or(self.sccrq.assigned_tunnel_id.get().into(), |request| request.peer_id())
    }

    /// Builds the StopCCN that refuses this SCCRQ. `local` can be any local tunnel ID.
    pub fn refusal(&self, local: TunnelId, result: ResultCode) -> Refusal {
        match &self.v3 {
            Some(request) => request.refuse(local, &self.profile.secrets(), result),
            None => Refusal::new(local, self.sccrq.assigned_tunnel_id, result),
        }
    }
}

/// A control message with tunnel ID 0.
#[derive(Debug)]
pub enum InitialMessage {
    /// An SCCRQ from an allowed LAC.
    Request(Box<ValidatedSccrq>),
    /// A StopCCN from a LAC that has not learnt our tunnel ID yet. Contains the ID that the LAC assigned
    /// (S-26).
    Stop(u32),
}

/// Why an SCCRQ was rejected.
#[derive(Debug)]
pub enum SccrqRejection {
    /// The message is dropped, because a reply is impossible or not allowed.
    Drop(&'static str),
    /// No profile allows this LAC.
    NotAllowed {
        /// The Host Name that the LAC sent.
        host_name: Vec<u8>,
        /// The StopCCN to send.
        refusal: Refusal,
    },
    /// The message is invalid, or the two sides are incompatible. Contains the StopCCN to send.
    Refused(Refusal),
    /// The L2TPv3 digest does not match the LAC's secret, so no reply is sent.
    Unauthentic {
        /// The Host Name that the LAC sent.
        host_name: Vec<u8>,
        /// Why the digest check failed.
        error: DigestError,
    },
}

/// Parses and validates a message with tunnel ID 0. `local` is any local tunnel ID, for use in a StopCCN.
/// `profile` looks up the LAC by host name.
///
/// # Errors
/// The message is rejected. The error contains the reply, if there is one.
pub fn parse_initial_message(
    datagram: &[u8],
    local: TunnelId,
    profile: impl Fn(&[u8]) -> Option<LacProfile>,
) -> Result<InitialMessage, SccrqRejection> {
    if let Some(opening) = Opening::of(datagram) {
        let known = opening.host_name().and_then(|name| profile(&name));
        if !opening.allows_fallback() || known.as_ref().is_some_and(|profile| profile.allows_v3) {
            return parse_initial_message_v3(&opening, datagram, local, known);
        }
    }
    let Ok(Packet::Control(packet)) = header::decode(datagram) else {
        return Err(SccrqRejection::Drop("not a control message"));
    };
    if packet.is_zlb() {
        return Err(SccrqRejection::Drop("ZLB with tunnel ID 0"));
    }
    // Two passes: the secret that unhides AVPs is found by the host name, which is never hidden.
    let known = Sccrq::peek_host_name(packet.body).and_then(profile);
    let context = Context {
        secret: known.as_ref().and_then(|profile| profile.secret.as_ref()),
        permissive: known.as_ref().is_some_and(|profile| profile.permissive),
    };
    let sccrq = match Message::decode(packet.body, &context) {
        // The SCCRQ is the first message of the control channel, so no Ns other than 0 could be acknowledged.
        Ok(Message::Sccrq(_)) if packet.header.ns != 0 => {
            return Err(SccrqRejection::Drop("SCCRQ whose Ns is not 0"));
        }
        Ok(Message::Sccrq(sccrq)) => sccrq,
        Ok(Message::StopCcn(stop)) => {
            let named = stop.assigned_tunnel_id.map(|id| InitialMessage::Stop(id.get().into()));
            return named.ok_or(SccrqRejection::Drop("StopCCN without an Assigned Tunnel ID"));
        }
        Ok(_) => return Err(SccrqRejection::Drop("tunnel ID 0 in a message other than SCCRQ")),
        Err(fault) => {
            let refusal = Refusal::of_fault(local, &fault);
            return Err(refusal.map_or(SccrqRejection::Drop(drop_reason(&fault)), SccrqRejection::Refused));
        }
    };
    match known.filter(|profile| profile.allowed) {
        Some(profile) if !profile.allows_v2 => Err(SccrqRejection::Refused(Refusal::new(
            local,
            sccrq.assigned_tunnel_id,
            unsupported_version(3),
        ))),
        Some(profile) => Ok(InitialMessage::Request(Box::new(ValidatedSccrq {
            v3: None,
            sccrq,
            profile,
            hash: hash(datagram),
            offers_ecn: Connection::offers_ecn(datagram),
        }))),
        None => Err(SccrqRejection::NotAllowed {
            refusal: Refusal::new(local, sccrq.assigned_tunnel_id, unknown_lac()),
            host_name: sccrq.host_name,
        }),
    }
}

/// The cause and the remedy for an invalid SCCRQ that cannot be answered.
fn drop_reason(fault: &Fault) -> &'static str {
    match fault.kind {
        // xl2tpd draws this ID for one tunnel in 65,536.
        FaultKind::Value { attribute: attribute::ASSIGNED_TUNNEL_ID } => {
            "the LAC assigned tunnel ID 0, which RFC 2661 forbids; make it open a new tunnel"
        }
        _ => "malformed SCCRQ; if the LAC hides AVPs, check the tunnel secret",
    }
}

fn parse_initial_message_v3(
    opening: &Opening<'_>,
    datagram: &[u8],
    local: TunnelId,
    known: Option<LacProfile>,
) -> Result<InitialMessage, SccrqRejection> {
    const UNREADABLE: SccrqRejection =
        SccrqRejection::Drop("malformed L2TPv3 SCCRQ, or another message without a Control Connection ID");
    let secrets = known.as_ref().map(LacProfile::secrets).unwrap_or_default();
    let host_name = opening.host_name().unwrap_or_default();
    let read = opening.read(local, &secrets, known.as_ref().is_some_and(|profile| profile.permissive));
    // If the sender's digest is wrong, do not sign the refusal with the secret: that would let an
    // unauthenticated sender guess the secret offline.
    let signer = if matches!(read, Err(v3::Rejection::Digest(_))) { Secrets::default() } else { secrets };
    let refuse = |result| opening.refuse(local, &signer, result).ok_or(UNREADABLE);
    match (read, known.filter(|profile| profile.allowed)) {
        (Ok(v3::First::Stop(id)), _) => Ok(InitialMessage::Stop(id)),
        (_, None) => Err(SccrqRejection::NotAllowed { refusal: refuse(unknown_lac())?, host_name }),
        (_, Some(profile)) if !profile.allows_v3 => {
            Err(SccrqRejection::Refused(refuse(unsupported_version(2))?))
        }
        (Ok(v3::First::Request(request)), Some(profile))
            if profile.requires_digest && !request.is_authenticated() =>
        {
            let text = "message digest authentication is required";
            Err(SccrqRejection::Refused(refuse(ResultCode::with_error(
                stop_result::NOT_AUTHORIZED,
                error_code::NONE,
                text,
            ))?))
        }
        (Ok(v3::First::Request(request)), Some(profile)) => {
            let sccrq = request.sccrq.clone();
            Ok(InitialMessage::Request(Box::new(ValidatedSccrq {
                sccrq,
                profile,
                hash: hash(datagram),
                v3: Some(request),
                offers_ecn: Connection::offers_ecn(datagram),
            })))
        }
        (Err(v3::Rejection::Digest(error)), _) => Err(SccrqRejection::Unauthentic { host_name, error }),
        (Err(v3::Rejection::Refused(refusal)), _) => Err(SccrqRejection::Refused(refusal)),
        _ => Err(UNREADABLE),
    }
}

/// Builds the first row of the tunnel `local`, including the SCCRP. `fresh` is used only in L2TPv3.
///
/// # Errors
/// The SCCRQ is refused. The error contains the StopCCN to send.
pub fn first_row(
    now: Now,
    settings: Settings,
    (local, fresh): (TunnelId, v3::Local),
    candidate: &ValidatedSccrq,
    from: SocketAddr,
    to: SocketAddr,
) -> Result<TunnelRow, SccrqRejection> {
    let previous = candidate.profile.previous_secret.clone();
    let connection = match &candidate.v3 {
        Some(request) => Connection::respond_v3(settings, previous, now.monotonic, (local, fresh), request),
        None => Connection::respond(settings, now.monotonic, local, &candidate.sccrq),
    };
    let mut connection = connection.map_err(SccrqRejection::Refused)?;
    if candidate.offers_ecn {
        connection.offer_ecn();
    }
    let mut row = TunnelRow {
        local: Some(to.into()),
        peer: Some(from.into()),
        profile: candidate.profile.name.clone(),
        ..rows::first_tunnel_row(&connection, now)
    };
    row.sccrq_hash = candidate.hash.to_be_bytes().to_vec();
    Ok(row)
}

/// Computes the 64-bit FNV-1a hash. The function must not change, because other releases and nodes read the
/// hash from the row. An attacker gains nothing from a collision, because a duplicate SCCRQ is only
/// acknowledged.
pub(crate) fn hash(octets: &[u8]) -> u64 {
    octets.iter().fold(0xcbf2_9ce4_8422_2325, |hash, octet| {
        (hash ^ u64::from(*octet)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use holdfast_protocol::header::ControlHeader;
    use holdfast_protocol::message::StopCcn;
    use std::time::Duration;

    const LNS: &str = "192.0.2.1:1701";
    const LAC: &str = "198.51.100.7:1701";
    const LOCAL_V3: v3::Local = v3::Local { router_id: 1, id_suffix: 2, nonce: [3; 16] };

    pub(super) fn id(id: u16) -> TunnelId {
        TunnelId::new(id).expect("not zero")
    }

    /// Builds an SCCRQ with the Assigned Tunnel ID `assigned`.
    pub(super) fn sccrq(assigned: u16, settings: Settings) -> Vec<u8> {
        first_datagram(Connection::initiate(settings, Duration::ZERO, id(assigned)))
    }

    fn first_datagram(mut lac: Connection) -> Vec<u8> {
        lac.accept(Duration::ZERO, lac.progress());
        lac.poll_transmit(Duration::ZERO).expect("an SCCRQ")
    }

    fn with_secret(secret: &str) -> Settings {
        Settings { secret: Some(Secret::new(secret)), challenge: Some([7; 16]), ..Settings::default() }
    }

    fn allow_any_lac(secret: Option<Secret>) -> impl Fn(&[u8]) -> Option<LacProfile> {
        move |_| {
            Some(LacProfile {
                name: "lac".into(),
                allowed: true,
                secret: secret.clone(),
                permissive: false,
                allows_v2: true,
                allows_v3: false,
                requires_digest: false,
                previous_secret: None,
            })
        }
    }

    pub(super) fn request(datagram: &[u8]) -> ValidatedSccrq {
        match parse_initial_message(datagram, id(9), allow_any_lac(None)) {
            Ok(InitialMessage::Request(candidate)) => *candidate,
            other => panic!("{other:?}"),
        }
    }

    fn try_row(
        settings: Settings,
        local: u16,
        candidate: &ValidatedSccrq,
        from: &str,
    ) -> Result<TunnelRow, SccrqRejection> {
        let address = |text: &str| text.parse().expect("an address");
        first_row(Now::default(), settings, (id(local), LOCAL_V3), candidate, address(from), address(LNS))
    }

    fn row(local: u16, candidate: &ValidatedSccrq, from: &str) -> TunnelRow {
        try_row(Settings::default(), local, candidate, from).expect("acceptable")
    }

    #[test]
    fn the_sccrp_has_the_ecn_capability_only_if_the_sccrq_has_it() {
        let offer = v3::Offer { digest: Some(v3::Algorithm::Sha1), fallback: false };
        let settings = || with_secret("s");
        let profile = |name: &[u8]| {
            allow_any_lac(Some(Secret::new("s")))(name).map(|it| LacProfile { allows_v3: true, ..it })
        };
        for (is_v3, offers) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut lac = match is_v3 {
                true => Connection::initiate_v3(settings(), Duration::ZERO, (id(7), LOCAL_V3), offer),
                false => Connection::initiate(settings(), Duration::ZERO, id(7)),
            };
            (0..2).filter(|_| offers).for_each(|_| lac.offer_ecn());
            let sccrq = first_datagram(lac);
            // Length 6, no M bit, attribute 103.
            let count =
                |message: &[u8]| message.windows(6).filter(|avp| *avp == [0, 6, 0, 0, 0, 103]).count();
            let Ok(InitialMessage::Request(candidate)) = parse_initial_message(&sccrq, id(9), profile) else {
                panic!("the SCCRQ is valid, and so is its digest");
            };
            let row = try_row(settings(), 9, &candidate, LAC).expect("acceptable");
            let stored = row.unacknowledged[0].octets.clone();
            assert_eq!([count(&sccrq), count(&stored)], [usize::from(offers); 2], "version 3: {is_v3}");
        }
    }

    #[test]
    fn v_07_lac_profile_selects_the_l2tp_version() {
        let offer = |fallback| {
            let offer = v3::Offer { digest: None, fallback };
            first_datagram(Connection::initiate_v3(
                Settings::default(),
                Duration::ZERO,
                (id(7), LOCAL_V3),
                offer,
            ))
        };
        let version = |datagram: &[u8], (allows_v2, allows_v3)| {
            let profile = |name: &[u8]| {
                allow_any_lac(None)(name).map(|profile| LacProfile { allows_v2, allows_v3, ..profile })
            };
            match parse_initial_message(datagram, id(9), profile) {
                Ok(InitialMessage::Request(candidate)) => Ok(2 + u8::from(candidate.v3.is_some())),
                Err(SccrqRejection::Refused(refusal)) => Err(refusal.result.result),
                other => panic!("{other:?}"),
            }
        };
        let (profiles, refused) =
            ([(true, false), (true, true), (false, true)], Err(stop_result::VERSION_UNSUPPORTED));
        assert_eq!(
            profiles.map(|allowed| version(&sccrq(7, Settings::default()), allowed)),
            [Ok(2), Ok(2), refused]
        );
        assert_eq!(profiles.map(|allowed| version(&offer(true), allowed)), [Ok(2), Ok(3), Ok(3)]);
        assert_eq!(profiles.map(|allowed| version(&offer(false), allowed)), [refused, Ok(3), Ok(3)]);
    }

    fn v3_sccrq(secret: &str, digest: Option<v3::Algorithm>) -> Vec<u8> {
        let offer = v3::Offer { digest, fallback: false };
        first_datagram(Connection::initiate_v3(with_secret(secret), Duration::ZERO, (id(7), LOCAL_V3), offer))
    }

    #[test]
    fn profile_that_requires_digests_refuses_challenge_authentication() {
        let strict = |name: &[u8]| {
            allow_any_lac(Some(Secret::new("s")))(name).map(|profile| LacProfile {
                allows_v3: true,
                requires_digest: true,
                ..profile
            })
        };
        assert_matches!(
            parse_initial_message(&v3_sccrq("s", Some(v3::Algorithm::Md5)), id(9), strict),
            Ok(InitialMessage::Request(_))
        );
        assert_matches!(
            parse_initial_message(&v3_sccrq("s", None), id(9), strict),
            Err(SccrqRejection::Refused(_))
        );
    }

    #[test]
    fn unauthenticated_peer_gets_no_digest_made_with_the_secret() {
        let refusal = |secret: &str| match parse_initial_message(
            &v3_sccrq("guess", Some(v3::Algorithm::Md5)),
            id(9),
            allow_any_lac(Some(Secret::new(secret))),
        ) {
            Err(SccrqRejection::Refused(refusal)) => refusal.octets,
            other => panic!("{other:?}"),
        };
        assert_eq!(refusal("one"), refusal("two"));
        assert_ne!(refusal("one"), refusal("guess"));
    }

    #[test]
    fn new_tunnel_is_stored_with_its_unacknowledged_sccrp() {
        let row = row(0x2002, &request(&sccrq(0x1001, Settings::default())), LAC);
        assert_eq!((row.ns, row.nr), (1, 1));
        assert_eq!(row.unacknowledged.len(), 1);
        assert_eq!((row.tunnel_id, row.peer_tunnel_id), (0x2002, 0x1001));
        assert_eq!(row.deadline_ms, 10_000, "half-open for ten seconds");
    }

    #[test]
    fn s_12_s_13_sccrq_with_a_different_id_or_port_opens_a_separate_tunnel() {
        let (first, second) = (sccrq(0x1001, Settings::default()), sccrq(0x1002, Settings::default()));
        let (first, second) = (request(&first), request(&second));
        assert_ne!(first.hash, second.hash);
        let rows = [row(1, &first, LAC), row(2, &second, LAC), row(3, &first, "198.51.100.7:40000")];
        let keys: std::collections::BTreeSet<_> = rows
            .iter()
            .map(|row| (row.peer.as_ref().and_then(|peer| peer.to_std()), row.peer_tunnel_id))
            .collect();
        assert_eq!(keys.len(), 3);
    }

    #[test]
    fn s_19_challenge_without_a_secret_is_refused_before_storing_state() {
        let refused = try_row(Settings::default(), 1, &request(&sccrq(0x1001, with_secret("secret"))), LAC);
        let Err(SccrqRejection::Refused(refusal)) = refused else {
            panic!("{refused:?}");
        };
        assert_eq!(refusal.result.result, stop_result::NOT_AUTHORIZED);
    }

    #[test]
    fn sccrq_with_nonzero_ns_is_dropped() {
        let mut datagram = sccrq(0x1001, Settings::default());
        datagram[8..10].copy_from_slice(&5u16.to_be_bytes());
        let read = parse_initial_message(&datagram, id(9), allow_any_lac(None));
        assert_matches!(read, Err(SccrqRejection::Drop(_)));
    }

    #[test]
    fn assigned_tunnel_id_0_is_not_blamed_on_the_secret() {
        let mut datagram = sccrq(0xabcd, Settings::default());
        let at = datagram.windows(4).position(|avp| avp == [0, 9, 0xab, 0xcd]).expect("the AVP");
        datagram[at + 2..at + 4].fill(0);
        let read = parse_initial_message(&datagram, id(9), allow_any_lac(None));
        assert_matches!(read, Err(SccrqRejection::Drop(why)) if why.contains("assigned tunnel ID 0"));
    }

    #[test]
    fn lac_without_profile_is_refused_and_zlb_is_dropped() {
        let read_for = |datagram: &[u8]| parse_initial_message(datagram, id(9), |_| None);
        let unknown = read_for(&sccrq(0x1001, Settings::default()));
        assert_matches!(unknown, Err(SccrqRejection::NotAllowed { .. }));
        let zlb = [0xc8, 0x02, 0, 12, 0, 0, 0, 0, 0, 1, 0, 0];
        assert_matches!(read_for(&zlb), Err(SccrqRejection::Drop(_)));
    }

    #[test]
    fn s_26_stopccn_with_tunnel_id_0_uses_the_assigned_tunnel_id() {
        let stop = |assigned| {
            let stop = StopCcn {
                assigned_tunnel_id: assigned,
                result: ResultCode::new(stop_result::GENERAL_REQUEST),
            };
            let header = ControlHeader { tunnel: None, session: None, ns: 1, nr: 0 };
            parse_initial_message(&Message::StopCcn(stop).encode(header, None), id(9), allow_any_lac(None))
        };
        assert_matches!(stop(Some(id(0x1001))), Ok(InitialMessage::Stop(peer)) if peer == 0x1001);
        assert_matches!(stop(None), Err(SccrqRejection::Drop(_)));
    }
}
