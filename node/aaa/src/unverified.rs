//! Unverified sessions: what a login gets although RADIUS is down or has rejected it. See
//! docs/radius.md#unverified-sessions.

mod availability;
mod recovery;

pub use availability::{OUTAGE_AFTER, RadiusAvailability};
use holdfast_cluster::records::Grant;
use holdfast_cluster::records::Unverified;
use holdfast_config::{Config, LacConfig};
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use holdfast_ppp::{AuthRequest, Credential};
pub use recovery::{Recovery, UnconfirmedStops};

use crate::LocalUsers;

/// How long the session of a rejected login lasts if its policy has no `session_timeout`.
const REJECTED_TIMEOUT_S: u32 = 600;

/// Why a login cannot get an unverified session from this profile.
pub fn obstacle(
    config: &Config,
    users: &LocalUsers,
    lac: &LacConfig,
    request: &AuthRequest,
) -> Option<&'static str> {
    config.unverified_obstacle(lac, &request.name).or(match request.credential {
        Credential::MsChapV2 { .. } | Credential::None => Some("it uses neither PAP nor CHAP"),
        Credential::Pap { .. } | Credential::ChapMd5 { .. } => {
            users.is_private(config, &request.name).then_some("its [[user]] has a VRF or MPPE")
        }
    })
}

/// The settings of an unverified session, if the profile has a policy for it. They do not depend on the user name.
pub fn profile(config: &Config, lac: &LacConfig, mark: Unverified) -> Option<SubscriberProfile> {
    let name = if mark.is_outage() { &lac.unverified.outage_policy } else { &lac.unverified.reject_policy };
    let policy = config.policies.iter().find(|policy| Some(&policy.name) == name.as_ref())?;
    let pool = config.default_space().pool(lac.unverified.pool.as_ref()?)?;
    let source = |is_empty: bool| (!is_empty).then(|| Some(pool.name.clone()));
    let needs_timeout = !mark.is_outage() && policy.session_timeout.is_zero();
    Some(SubscriberProfile {
        ipv4: source(pool.prefixes.is_empty()).map(AddressAssignment::Pool),
        prefixes: [PrefixKind::Link, PrefixKind::Delegated]
            .into_iter()
            .filter_map(|kind| Some((kind, PrefixAssignment::Pool(source(pool.ipv6.of(kind).is_empty())?))))
            .collect(),
        grant: Grant {
            session_timeout_s: needs_timeout.then_some(REJECTED_TIMEOUT_S),
            unverified: Some(Box::new(mark)),
            ..Grant::of_policy(policy.name.clone())
        },
        ..SubscriberProfile::default()
    })
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::Why;

    use super::*;

    const FILE: &str = r#"
        pool = [{ name = "p", prefixes = ["100.64.0.0/24"] }, { name = "spare", default = false, prefixes = ["100.65.0.0/24"] }]
        vrf = [{ name = "red", id = 1, gateway = "10.0.0.1" }]
        filter = [{ name = "closed", rules = ["deny in ip from any to any"] }]
        policy = [{ name = "garden", filters = ["closed"] }, { name = "private", vrf = "red" }]
        user = [
            { name = "branch", password = "p", vrf = "red", address = "10.0.0.2" },
            { name = "shop", password = "p", policy = "private", address = "10.0.0.3" },
        ]
        [[lac]]
        name = "carrier"
        addresses = ["192.0.2.0/28"]
        secret = "tunnel"
        reject_policy = "garden"
        unverified_pool = "spare"
        unverified_realms = [""]
    "#;

    #[test]
    fn users_in_a_vrf_and_ms_chap_are_excluded() {
        let config = Config::parse("h.toml".as_ref(), FILE, []).expect("valid");
        let is_admitted = |name: &str, credential| {
            let request = AuthRequest { name: name.into(), credential };
            obstacle(&config, &LocalUsers::from_config(&config), &config.lacs[0], &request).is_none()
        };
        let pap = || Credential::Pap { password: holdfast_ppp::Secret::new(*b"wrong") };
        assert_eq!(["ada", "Branch", "shop"].map(|name| is_admitted(name, pap())), [true, false, false]);
        assert!(!is_admitted("ada", Credential::MsChapV2 { id: 1, challenge: [0; 16], response: [0; 49] }));
    }

    #[test]
    fn a_reject_policy_gives_ten_minutes_and_does_not_cover_outages() {
        let config = Config::parse("h.toml".as_ref(), FILE, []).expect("valid");
        let timeout = |why| {
            let mark = Unverified::new(&holdfast_lns::reason::of(why, ""));
            profile(&config, &config.lacs[0], mark).map(|it| it.grant.session_timeout_s())
        };
        assert_eq!([Why::WrongPassword, Why::RadiusSilent].map(timeout), [Some(600), None]);
    }
}
