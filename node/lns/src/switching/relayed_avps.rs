//! Tunnel switching: which AVPs of the LAC's call are relayed to the next LNS, and how the end of the call is
//! reported back to the LAC.
//!
//! | AVPs of the LAC's call | Relayed |
//! |---|---|
//! | serial number, bearer, speeds, framing, private group | always |
//! | calling and called number, sub-address, physical channel | unless disabled |
//! | access line attributes (RFC 5515) | unless disabled |
//! | proxy LCP and authentication | unless disabled, and only with a tunnel secret to hide the password |
//! | sequencing required | never: it applies only between the LAC and this node |

use holdfast_cluster::overloaded::Opened;
use holdfast_cluster::records::{Onward, PppRow, Reason, SessionRow, Why};
use holdfast_ppp::{AuthRequest, Cause, Credential, Direction, Handed};
use holdfast_protocol::avp::{Context, ResultCode, VendorAvp};
use holdfast_protocol::header::CONTROL_HEADER_LEN;
use holdfast_protocol::iana::{VENDOR_ADSL_FORUM, call_result, error_code, proxy_authen, stop_result};
use holdfast_protocol::message::{Cdn, Iccn, Icrq, Message, Proxy};
use holdfast_protocol::{CloseReason, Dial, NOT_IN_TIME, SessionId};

use crate::reason::{self, SessionEndCause};
use crate::rows::grant_row::identity_row;
use crate::session_change::SessionSettingsChange;
use crate::subscriber_profile::RadiusIdentity;
use crate::{Now, rows, terminate_cause};

/// The largest frame that is treated as a keepalive: an LCP echo with its magic number and four bytes of
/// data. Every IP packet is longer.
const KEEPALIVE_BYTES: u64 = 16;

/// A placeholder that the connection replaces with the real session ID.
const PLACEHOLDER_SESSION_ID: SessionId = SessionId::new(1).expect("not zero");

/// Which optional AVPs are relayed to the next LNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayOptions {
    /// Calling and called number.
    pub numbers: bool,
    /// Access line attributes (RFC 5515).
    pub line: bool,
    /// Proxy LCP and proxy authentication.
    pub proxy: bool,
}

/// Builds the ICRQ and ICCN of the outbound call for a session. `random_vector` is used to hide sensitive
/// AVPs.
pub fn build_outbound_call(
    row: &SessionRow,
    told: RelayOptions,
    proxy: Option<&Proxy>,
    random_vector: [u8; 16],
) -> Dial {
    let proxy = proxy.filter(|_| told.proxy);
    let text = |text: &[u8]| (told.numbers && !text.is_empty()).then(|| text.to_vec());
    let line = row.line_attributes().filter(|_| told.line);
    let line = line.filter_map(|line| {
        Some(VendorAvp {
            vendor: VENDOR_ADSL_FORUM,
            attribute: line.number.try_into().ok()?,
            value: line.value.clone(),
        })
    });
    let speed = |speed: u64| u32::try_from(speed).unwrap_or(u32::MAX);
    Dial {
        icrq: Icrq {
            // Set by the connection.
            assigned_session_id: row.id().unwrap_or(PLACEHOLDER_SESSION_ID),
            call_serial: row.call_serial,
            bearer_type: (row.bearer_type != 0).then_some(row.bearer_type),
            physical_channel: row.physical_channel.filter(|_| told.numbers),
            calling_number: text(&row.calling_number),
            called_number: text(&row.called_number),
            sub_address: text(&row.sub_address),
            vendor_avps: line.collect(),
        },
        iccn: Iccn {
            tx_speed: speed(row.tx_speed),
            framing_type: row.framing_type,
            proxy: proxy.cloned().unwrap_or_default(),
            private_group: (!row.private_group.is_empty()).then(|| row.private_group.clone()),
            rx_speed: (row.rx_speed != row.tx_speed).then(|| speed(row.rx_speed)),
            sequencing_required: false,
        },
        random_vector: proxy.map(|_| random_vector),
    }
}

/// Builds proxy LCP and authentication AVPs, as a LAC would, for a subscriber whose credentials this node has
/// collected. Returns `None` if the method has no Proxy Authen Type.
pub fn build_proxy_avps(request: &AuthRequest, handed: Handed) -> Option<Proxy> {
    let (kind, challenge, response) = match &request.credential {
        Credential::Pap { password } => (proxy_authen::PAP, None, password.expose().to_vec()),
        Credential::ChapMd5 {
            challenge, response, ..
        } => (proxy_authen::CHAP, Some(challenge.clone()), response.to_vec()),
        Credential::None | Credential::MsChapV2 { .. } => return None,
    };
    Some(Proxy {
        initial_received_confreq: None,
        last_sent_confreq: Some(handed.sent),
        last_received_confreq: Some(handed.received),
        authen_type: Some(kind),
        authen_name: Some(request.name.clone()),
        authen_challenge: challenge,
        authen_id: Some(handed.id.into()),
        authen_response: Some(response),
    })
}

/// Builds the row of a session that the next LNS has accepted. Accounting and session lists then show the
/// subscriber as online.
pub fn switched_row(
    before: &SessionRow,
    next_lns: Onward,
    user: &[u8],
    terms: &SwitchedSessionSettings,
    now: Now,
) -> SessionRow {
    let mut ppp = PppRow {
        user: user.to_vec(),
        classes: terms.identity.classes.clone(),
        identity: identity_row(&terms.identity),
        interim_interval: terms.interim_interval_s,
        session_timeout: terms.session_timeout_s,
        idle_timeout: terms.idle_timeout_s,
        ..PppRow::default()
    };
    ppp.open_as_switched(Opened {
        table_ms: now.table_ms,
        elapsed_ms: now.elapsed_ms,
    });
    SessionRow {
        onward: Some(next_lns),
        ppp: Some(ppp),
        ..before.clone()
    }
}

/// The accounting and the time limits of a switched session.
#[derive(Clone, Debug, Default)]
pub struct SwitchedSessionSettings {
    /// The subscriber's RADIUS identity.
    pub identity: RadiusIdentity,
    /// Seconds between interim accounting records, or 0 for the configured interval.
    pub interim_interval_s: u32,
    /// Session timeout in seconds, or 0 for none.
    pub session_timeout_s: u32,
    /// When the session ends at the latest, in seconds since 1970.
    pub expires_unix_s: Option<u64>,
    /// Idle timeout in seconds without user data, or 0 for none.
    pub idle_timeout_s: u32,
}

/// Returns whether a change affects only time limits and accounting. Nothing else can be applied to a
/// switched session.
pub fn can_apply(change: &SessionSettingsChange) -> bool {
    let rest = SessionSettingsChange {
        session_timeout_s: None,
        expires_unix_s: None,
        idle_timeout_s: None,
        interim_interval_s: None,
        classes: None,
        order: None,
        ..change.clone()
    };
    rest.is_empty()
}

/// A switched session's traffic, summed over both directions.
#[derive(Clone, Copy, Debug, Default)]
pub struct SwitchedTraffic {
    /// PPP frames.
    pub frames: u64,
    /// Total size of the frames.
    pub bytes: u64,
}

impl SwitchedTraffic {
    /// Returns whether there was traffic other than LCP echoes since `before`. The fast path does not inspect
    /// switched frames, so this is inferred from their average size.
    pub fn has_data_since(self, before: Self) -> bool {
        let frames = self.frames.saturating_sub(before.frames);
        self.bytes.saturating_sub(before.bytes) > frames.saturating_mul(KEEPALIVE_BYTES)
    }
}

/// Describes why a tunnel to the next LNS closed.
pub fn describe_tunnel_close(closed: &CloseReason) -> Vec<u8> {
    let (what, detail) = match closed {
        CloseReason::NoAnswer => ("the LNS does not answer", Vec::new()),
        CloseReason::Local(result) if result.text == NOT_IN_TIME.as_bytes() => {
            ("the LNS does not answer", Vec::new())
        }
        CloseReason::Local(result) if result.result == stop_result::NOT_AUTHORIZED => (
            "tunnel authentication failed: the secret is wrong or missing",
            Vec::new(),
        ),
        CloseReason::Local(result) => ("this node closed the tunnel", result.text.clone()),
        CloseReason::TieLost => ("the LNS opened a tunnel at the same time", Vec::new()),
        CloseReason::Peer(result) => {
            let is_refusal = result
                .as_ref()
                .is_some_and(|result| result.result == stop_result::NOT_AUTHORIZED);
            let what = match is_refusal {
                true => "the LNS rejected the tunnel secret or host name",
                false => "the LNS closed the tunnel",
            };
            (what, reason::of_tunnel(closed, Reason::default()).detail)
        }
    };
    let separator = if detail.is_empty() { "" } else { ": " };
    [what.as_bytes(), separator.as_bytes(), &detail].concat()
}

/// Returns the terminate cause and reason for a session that the next LNS ended, or that no LNS accepted. The
/// PPP Disconnect Cause (RFC 3145) in the CDN distinguishes the same causes as for a local session.
pub fn session_end(reason: &Reason) -> SessionEndCause {
    let told = cdn_from_next_lns(reason)
        .map(|cdn| cdn.disconnect)
        .unwrap_or_default();
    let is_reported = |cause: &Cause| {
        // Implementations disagree on the direction field, except when it indicates which side hung up.
        let is_any_direction = !matches!(cause, Cause::Terminated(_));
        let direction = cause.direction() as u8;
        told.iter()
            .any(|told| told.code == cause.code() && (is_any_direction || told.direction == direction))
    };
    let known = [
        Cause::Terminated(Direction::Peer),
        Cause::Administrative,
        Cause::EchoTimeout,
        Cause::AuthFailed(None),
    ];
    let cause = known.into_iter().find(is_reported);
    let reason = match cause.filter(|_| reason.why() == Why::OnwardCleared) {
        Some(cause @ (Cause::Terminated(_) | Cause::EchoTimeout)) => reason::of_link(cause),
        Some(Cause::AuthFailed(_)) => {
            let detail = [&b"authentication failed at the next LNS: "[..], &reason.detail].concat();
            reason::of(Why::OnwardCleared, detail)
        }
        _ => reason::of(reason.why(), &reason.detail),
    };
    SessionEndCause {
        terminate_cause: cause.map_or(terminate_cause::LOST_SERVICE, |cause| rows::cdn(cause).1),
        reason,
    }
}

fn cdn_from_next_lns(reason: &Reason) -> Option<Cdn> {
    match Message::decode(reason.cdn.get(CONTROL_HEADER_LEN..)?, &Context::default()) {
        Ok(Message::Cdn(cdn)) => Some(cdn),
        _ => None,
    }
}

/// Builds the CDN for the LAC. If the next LNS sent a CDN, its contents are relayed.
pub fn cdn_for_lac(reason: &Reason) -> Cdn {
    if let Some(cdn) = cdn_from_next_lns(reason) {
        return Cdn {
            assigned_session_id: None,
            ..cdn
        };
    }
    Cdn::new(match reason.why() {
        Why::OnwardSilent => ResultCode::with_error(
            call_result::GENERAL_ERROR,
            error_code::TRY_ANOTHER,
            "tunnel switching failed: no LNS available",
        ),
        _ => ResultCode::with_error(
            call_result::ADMINISTRATIVE,
            error_code::NONE,
            "ended by the next LNS",
        ),
    })
}

#[cfg(test)]
mod tests {
    use holdfast_protocol::header::ControlHeader;

    use super::*;

    #[test]
    fn lcp_echoes_are_not_user_data() {
        let moved = |frames, bytes| SwitchedTraffic { frames, bytes };
        let before = moved(100, 90_000);
        assert!(!before.has_data_since(before));
        assert!(!moved(104, 90_000 + 4 * 12).has_data_since(before));
        assert!(moved(105, 90_000 + 4 * 12 + 44).has_data_since(before));
    }

    #[test]
    fn the_disconnect_cause_of_the_next_lns_gives_the_terminate_cause() {
        let ended = |cdn: Cdn| {
            let header = ControlHeader {
                tunnel: None,
                session: None,
                ns: 0,
                nr: 0,
            };
            let end = session_end(&Reason {
                cdn: Message::Cdn(cdn).encode(header, None),
                ..reason::of(Why::OnwardCleared, "")
            });
            (end.terminate_cause, end.reason.why())
        };
        for (cause, expected) in [
            (
                Cause::Terminated(Direction::Peer),
                (terminate_cause::USER_REQUEST, Why::HungUp),
            ),
            (Cause::EchoTimeout, (terminate_cause::LOST_CARRIER, Why::Silent)),
            (
                Cause::AuthFailed(None),
                (terminate_cause::USER_ERROR, Why::OnwardCleared),
            ),
            (
                Cause::Administrative,
                (terminate_cause::ADMIN_RESET, Why::OnwardCleared),
            ),
        ] {
            assert_eq!(ended(rows::cdn(cause).0), expected, "{cause:?}");
        }
        let plain = Cdn::new(ResultCode::new(call_result::ADMINISTRATIVE));
        assert_eq!(ended(plain), (terminate_cause::LOST_SERVICE, Why::OnwardCleared));
    }
}
