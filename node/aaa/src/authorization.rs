//! Completes and checks an accepted subscriber's profile, as far as the configuration decides it. A login and
//! `holdfast radius test` both use this, so they give the same answer. What depends on other sessions comes afterwards.

use holdfast_cluster::records::WithheldCause;
use holdfast_config::values::reserved_networks::InfrastructureAddresses;
use holdfast_config::{AddressSpace, Config};
use holdfast_lns::bonding::BondObstacle;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::rows::mppe;
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use holdfast_ppp::mppe::Mode;

use crate::default_pools_and_families::{self, NoAddressReason};
use crate::fixed_networks::{self, AssignmentError};
use crate::policy::UnknownPolicy;
use crate::vrf::{self, VrfRefusal};
use crate::{AllocationError, Policies, bonding};

/// The circumstances of a login.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a, 'c> {
    pub config: &'c Config,
    pub policies: &'a Policies,
    /// The user name as the subscriber sent it.
    pub name: &'a [u8],
    /// The name of the `[[lac]]`, and its MPPE mode.
    pub lac: &'a str,
    pub mppe: Mode,
    /// Whether the LAC requires sequence numbers.
    pub is_sequenced: bool,
    pub table_version: u32,
}

/// Why an accepted subscriber cannot get a session.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Policy(#[from] UnknownPolicy),
    #[error(transparent)]
    Vrf(#[from] VrfRefusal),
    #[error("{}", mppe::REJECT_WITHOUT_KEYS)]
    MppeKeys,
    #[error("{0}")]
    Bond(BondObstacle),
    #[error(transparent)]
    NoAddress(#[from] NoAddressReason),
    #[error(transparent)]
    Network(#[from] AssignmentError),
    #[error(transparent)]
    Pool(#[from] AllocationError),
    #[error("the subscriber has no IPv4, and its IPv6 is withheld: {0}: {1}")]
    NothingLeft(String, String),
}

/// Returns the subscriber's VRF, and the unknown names that the fallback policy has replaced. `own` adds the addresses
/// of the default VRF that only a running node knows.
pub fn authorize<'c>(
    login: Login<'_, 'c>,
    profile: &mut SubscriberProfile,
    own: impl FnOnce(InfrastructureAddresses) -> InfrastructureAddresses,
) -> Result<(AddressSpace<'c>, Vec<String>), Refusal> {
    let unknown = login.policies.complete_login(profile)?;
    let space = vrf::authorize(login.config, login.name, profile)?;
    decide_mppe(login.mppe, profile)?;
    bonding::check(login.config, profile, login.is_sequenced).map_err(Refusal::Bond)?;
    default_pools_and_families::apply_defaults(space, login.lac, profile)?;
    check_pools(space, profile)?;
    fixed_networks::route_surplus(profile, login.table_version);
    if fixed_networks::fixed(profile).next().is_some() {
        let configured = InfrastructureAddresses::in_space(space);
        let own = if space.vrf.is_none() { own(configured) } else { configured };
        fixed_networks::route_netmask(space, &own, profile);
        fixed_networks::check(profile, &own)?;
    }
    match profile.last_withheld_ipv6() {
        Some(last) if profile.ipv4.is_none() && !profile.has_ipv6() => {
            Err(Refusal::NothingLeft(last.value.clone(), last.detail.clone()))
        }
        _ => Ok((space, unknown)),
    }
}

/// A `[[user]]` overrides the LAC's mode, while RADIUS can only be stricter.
fn decide_mppe(of_lac: Mode, profile: &mut SubscriberProfile) -> Result<(), Refusal> {
    let mode = match profile.mppe {
        Some(mode) if profile.grant.identity.server_group.is_empty() => mode,
        mode => of_lac.max(mode.unwrap_or_default()),
    };
    profile.mppe = Some(mode);
    (mode != Mode::Required || !mppe::lacks_keys(profile)).ok_or(Refusal::MppeKeys)
}

/// No default pool replaces an unknown one, which may be that of a walled garden.
fn check_pools(space: AddressSpace<'_>, profile: &mut SubscriberProfile) -> Result<(), AllocationError> {
    let unknown = profile.prefixes.extract_if(.., |(kind, source)| match source {
        PrefixAssignment::Pool(Some(name)) => {
            space.pool(name).is_none_or(|pool| pool.ipv6.of(*kind).is_empty())
        }
        PrefixAssignment::Pool(None) | PrefixAssignment::Fixed(_) => false,
    });
    for (kind, pool) in Vec::from_iter(unknown) {
        let key = if kind == PrefixKind::Link { "link_prefixes" } else { "delegated_prefixes" };
        profile.withhold(
            WithheldCause::UnknownPool,
            pool,
            format!("the subscriber's VRF has no [[pool]] of this name with {key}"),
        );
    }
    match &profile.ipv4 {
        Some(AddressAssignment::Pool(Some(name))) if !space.ipv4_pools().any(|pool| pool.name == *name) => {
            Err(AllocationError::NoPool(name.clone()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::limits::IPV6_VERSION;

    use super::*;

    const SIX: &str = "[[pool]]\nname = 'six'\nlink_prefixes = ['2001:db8:100::/48']\n[[lac]]\nname = 'any'\nhost_name = '*'\n\
        [[policy]]\nname = 'lite'\nipv4 = false\naftr_name = 'aftr.isp.example'\n[[policy]]\nname = 'slow'\nrate_down = '1M'\n";
    const FOUR: &str = "[[pool]]\nname = 'four'\nprefixes = ['100.64.0.0/24']\n";

    /// Authorizes a reply with these policies and link prefixes or pools.
    fn authorized(
        more: &str,
        policies: &[&str],
        links: &[&str],
        table_version: u32,
    ) -> Result<SubscriberProfile, String> {
        let config = Config::parse("h.toml".as_ref(), &format!("{SIX}{more}"), []).expect("valid");
        let source = |text: &&str| {
            text.parse().map_or(PrefixAssignment::Pool(Some(text.to_string())), PrefixAssignment::Fixed)
        };
        let mut profile = SubscriberProfile {
            ipv4: Some(AddressAssignment::Pool(None)),
            prefixes: links.iter().map(|text| (PrefixKind::Link, source(text))).collect(),
            ..SubscriberProfile::default()
        };
        profile.grant.identity.server_group = "default".into();
        profile.grant.service.filters = policies.iter().map(ToString::to_string).collect();
        let policies = &Policies::of(&config);
        let login = Login {
            config: &config,
            policies,
            name: b"ada",
            lac: "any",
            mppe: Mode::Off,
            is_sequenced: false,
            table_version,
        };
        authorize(login, &mut profile, |own| own).map_err(|refusal| refusal.to_string())?;
        Ok(profile)
    }

    #[test]
    fn unusable_ipv6_value_never_costs_ipv4() {
        for (link, cause) in [
            ("missing", WithheldCause::UnknownPool),
            ("four", WithheldCause::UnknownPool),
            ("2000::/8", WithheldCause::Invalid),
            ("4000::/64", WithheldCause::Invalid),
        ] {
            let profile = authorized(FOUR, &[], &[link], IPV6_VERSION).expect("IPv4");
            assert!(profile.ipv4.is_some() && !profile.has_ipv6(), "{link}");
            assert_eq!((profile.withheld[0].cause(), profile.withheld[0].value.as_str()), (cause, link));
            let alone = authorized(FOUR, &["lite"], &[link], IPV6_VERSION).expect_err("nothing is left");
            assert!(alone.contains(link), "{alone}");
        }
    }

    #[test]
    fn product_is_ipv6_only_by_its_policy_or_without_an_ipv4_pool() {
        let has_ipv4 =
            |more, policies| authorized(more, policies, &["six"], IPV6_VERSION).map(|it| it.ipv4.is_some());
        assert_eq!(
            [has_ipv4(FOUR, &[]), has_ipv4(FOUR, &["lite"]), has_ipv4("", &[])],
            [Ok(true), Ok(false), Ok(false)]
        );
        assert!(
            authorized(FOUR, &["lite"], &[], IPV6_VERSION)
                .is_err_and(|why| why.contains("neither IPv4 nor IPv6"))
        );
    }

    #[test]
    fn options_of_any_policy_of_the_login_outlast_a_change_of_policy() {
        let policies = Policies::of(&Config::parse("h.toml".as_ref(), SIX, []).expect("valid"));
        let grant = authorized("", &["slow", "lite"], &["six"], IPV6_VERSION).expect("accepted").grant;
        assert_eq!((grant.service.policy.as_str(), policies.cpe_options(&grant).is_some()), ("slow", true));
        let grant = authorized("", &["slow"], &["six"], IPV6_VERSION).expect("accepted").grant;
        assert_eq!((policies.cpe_options(&grant), &grant.ipv6), (None, &None));
    }

    #[test]
    fn networks_beyond_a_rows_limit_are_routed() {
        let links = Vec::from_iter(
            (1..=6).flat_map(|n| [format!("2001:db8:{n}::/64"), format!("2001:db8::{n}/128")]),
        );
        let links = Vec::from_iter(links.iter().map(String::as_str));
        for (version, kept) in [(IPV6_VERSION, 8), (IPV6_VERSION - 1, 1)] {
            let profile = authorized(FOUR, &[], &links, version).expect("accepted");
            assert_eq!(
                [profile.prefixes.len(), profile.routes.len(), profile.withheld.len()],
                [kept, 12 - kept, 12 - kept]
            );
        }
    }
}
