//! Tunnel switching: which AVPs of the LAC's call are relayed to the next LNS.
//!
//! | AVPs of the LAC's call | Relayed |
//! |---|---|
//! | serial number, bearer, speeds, framing, private group | always |
//! | calling and called number, sub-address, physical channel | unless disabled |
//! | access line attributes (RFC 5515) | unless disabled |
//! | proxy LCP and authentication | unless disabled, and only with a tunnel secret to hide the password |
//! | sequencing required | never: it applies only between the LAC and this node |

mod disconnect_causes;
mod idle_detection;

use holdfast_cluster::records::{Grant, NextLnsRow, SessionRow};
use holdfast_ppp::{AuthRequest, Credential, Handed};
use holdfast_protocol::avp::VendorAvp;
use holdfast_protocol::iana::{VENDOR_ADSL_FORUM, proxy_authen};
use holdfast_protocol::message::{Iccn, Icrq, Proxy};
use holdfast_protocol::{Dial, SessionId};

use crate::Now;
use crate::session_change::SessionSettingsChange;
pub use disconnect_causes::{cdn_for_lac, describe_tunnel_close, session_end};
pub use idle_detection::SwitchedTraffic;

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
    let line = row.line.iter().filter(|_| told.line);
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
        Credential::ChapMd5 { challenge, response, .. } => {
            (proxy_authen::CHAP, Some(challenge.clone()), response.to_vec())
        }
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
    next_lns: NextLnsRow,
    user: &[u8],
    grant: Grant,
    now: Now,
) -> SessionRow {
    let ppp = Some(crate::rows::passing_frames(user.to_vec(), now));
    SessionRow { next_lns: Some(Box::new(next_lns)), ppp, grant, ..before.clone() }
}

/// Returns whether a change affects only time limits, the quota and accounting. Nothing else can be applied to a
/// switched session.
pub fn can_apply(change: &SessionSettingsChange) -> bool {
    let rest = SessionSettingsChange {
        grant: Grant::default(),
        quota: None,
        classes: None,
        request: None,
        ..change.clone()
    };
    rest.is_empty()
}
