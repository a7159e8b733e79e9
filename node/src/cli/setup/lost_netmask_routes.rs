//! Lists the sessions of a running 0.4.0 that lose a route with the upgrade. That release routes the network of a wide
//! Framed-IP-Netmask by default, and cannot preview the new default.

use std::net::Ipv4Addr;

use holdfast_api::{Client, ClientError, Reply, Request, SessionInfo};
use holdfast_config::Config;
use ipnet::Ipv4Net;

/// The warning with which 0.4.0 reports that such netmasks are in use.
const WIDE_NETMASK: &str = "wide_netmask";

/// Returns one warning for each session.
pub(super) fn warnings(config: &Config) -> Result<Vec<String>, ClientError> {
    let Ok(mut client) = Client::connect(&config.api.socket) else { return Ok(Vec::new()) };
    let (mut is_in_use, mut warnings) = (false, Vec::new());
    client.request::<ClientError>(Request::Status { counters: false }, |reply| {
        is_in_use =
            matches!(reply, Reply::Status(it) if it.conditions.iter().any(|it| it.code == WIDE_NETMASK));
        Ok(())
    })?;
    if is_in_use {
        Client::connect(&config.api.socket)?.request::<ClientError>(
            Request::Sessions { user: None },
            |reply| {
                if let Reply::Session(session) = reply {
                    warnings.extend(warning(config, &session));
                }
                Ok(())
            },
        )?;
    }
    Ok(warnings)
}

fn warning(config: &Config, session: &SessionInfo) -> Option<String> {
    let address: Ipv4Addr = session.address.as_ref()?.parse().ok()?;
    let network: Ipv4Net = session.routes.last()?.parse().ok()?;
    let is_lost = network.contains(&address) && holdfast_lns::rows::grant_row::is_wide_netmask(network);
    (is_lost && !config.login.routes_netmask(network)).then(|| {
        format!(
            "the upgrade withdraws the route {network} of {} ({address}), unless it comes from a Framed-Route; if such \
             networks belong to single subscribers, set [login] netmask_routes = \"all\"",
            session.user
        )
    })
}
