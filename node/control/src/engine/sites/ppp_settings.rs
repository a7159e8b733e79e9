//! The PPP settings of a site: its login, keepalive, addresses and routes.

use holdfast_cluster::records::{Grant, Why};
use holdfast_config::Config;
use holdfast_lns::rows::ipv6::PrefixKind;
use holdfast_lns::rows::service_sources::Origin;
use holdfast_lns::session::{AuthorizedLogin, LoginDenial};
use holdfast_lns::subscriber_profile::{AddressAssignment, PrefixAssignment, SubscriberProfile};
use holdfast_ppp::{Calling, LinkConfig, Login, Secret};

use crate::engine::{ControlPlaneState, accept};

/// The far end is considered down after this many unanswered LCP echoes.
const ECHO_FAILURES: u32 = 3;

/// The site's name in session lists, where it appears among user names.
fn display_name(name: &str) -> String {
    format!("site:{name}")
}

/// The PPP settings for a site. If the site was removed from the configuration, its tunnel is about to be closed.
pub(crate) fn link_config(config: &Config, name: &str) -> LinkConfig {
    let common = accept::link_config(config, name);
    let site = config.site(name);
    let login = site.map(|site| Login::new(site.user.as_bytes(), Secret::new(site.password.expose())));
    let empty_login = || Login::new(Vec::new(), Secret::new(Vec::new())).expect("an empty login is valid");
    LinkConfig {
        auth: Vec::new(),
        echo_interval: site.map_or(common.echo_interval, |site| site.keepalive),
        echo_failures: ECHO_FAILURES,
        accept_proxy: false,
        calling: Some(Calling {
            login: login.and_then(Result::ok).unwrap_or_else(empty_login),
            address: site.and_then(|site| site.address),
            peer: display_name(name).into_bytes(),
        }),
        ..LinkConfig::clone(&common)
    }
}

/// The addresses, routes and policy of a site's session.
pub fn grant(shared: &ControlPlaneState, name: &str) -> Result<AuthorizedLogin, LoginDenial> {
    let config = shared.config.load();
    let removed =
        || LoginDenial::new("", Why::Misconfigured, "the [[site]] was removed from the configuration");
    let site = config.site(name).ok_or_else(removed)?;
    let mut profile = SubscriberProfile {
        user: display_name(name),
        ipv4: site.ipv4.then_some(AddressAssignment::Pool(None)),
        prefixes: Vec::from_iter(site.ipv6.then_some((PrefixKind::Link, PrefixAssignment::Pool(None)))),
        routes: site.routes.clone(),
        mppe: Some(site.mppe.mode()),
        grant: Grant::of_policy(site.policy.clone().unwrap_or_default()),
        ..SubscriberProfile::default()
    };
    holdfast_aaa::policy::sources::store(&shared.subscribers.policies.load(), &mut profile, Origin::Site);
    let completed = shared.subscribers.policies.load().complete(&mut profile);
    let unknown = |error: holdfast_aaa::policy::UnknownPolicy| {
        LoginDenial::new("", Why::Misconfigured, error.to_string())
    };
    completed.map_err(unknown)?;
    Ok(AuthorizedLogin::elsewhere(profile))
}
