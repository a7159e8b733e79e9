//! Gives an operator's order its target. An address stands for the subscriber who has it now.

use std::net::IpAddr;

use holdfast_api::support::AccessLineIds;
use holdfast_api::{ApiError, NewIntercept};
use holdfast_cluster::records::{Intercept, SessionRow};
use holdfast_control::actors::context::NodeHandles;
use holdfast_lns::rows::grant_row::net;
use holdfast_telemetry::names;
use ipnet::IpNet;

/// May scan all sessions.
pub(super) fn with_target(
    shared: &NodeHandles,
    order: Intercept,
    new: &NewIntercept,
) -> Result<Intercept, ApiError> {
    let given = |text: &Option<String>| text.as_deref().map(names::bytes).filter(|it| !it.is_empty());
    match (given(&new.user), given(&new.line), new.address, new.vrf.as_deref()) {
        (Some(user), None, None, None) => Ok(Intercept { user, ..order }),
        (None, Some(line), None, None) => Ok(Intercept { line, ..order }),
        (None, None, Some(address), vrf) => {
            for_holder(shared, order, address.to_canonical(), vrf.unwrap_or("default"))
        }
        _ => Err(ApiError::bad_request(
            "name exactly one user, line or address, and a VRF only for an address",
        )),
    }
}

fn for_holder(
    shared: &NodeHandles,
    order: Intercept,
    address: IpAddr,
    vrf: &str,
) -> Result<Intercept, ApiError> {
    let config = shared.config.load();
    let longest_match = |row: &SessionRow| {
        let routes = row.grant.routes.iter().map(|route| &route.network);
        let all = row.grant.addresses.iter().filter_map(net).chain(routes.filter_map(net));
        all.filter(|net| net.contains(&address)).map(|net| IpNet::prefix_len(&net)).max()
    };
    let is_in_vrf = |row: &SessionRow| row.grant.vrf.as_ref().map_or("default", |it| &it.name) == vrf;
    let holders =
        shared.directory.select(usize::MAX, |_, it| is_in_vrf(&it.row) && longest_match(&it.row).is_some());
    let holders = holders
        .into_iter()
        .filter_map(|(ids, row)| Some((longest_match(&config.login.routed(&row))?, ids, row)));
    let (_, ids, row) = holders.max_by_key(|(length, ids, _)| (*length, *ids)).ok_or_else(|| {
        let text = format!("no subscriber in the VRF {vrf:?} has {address} now; name the user or the line");
        ApiError::not_found(text)
    })?;
    let user = row.user().unwrap_or_default().to_vec();
    // The lines of one customer belong together, but many customers may log in under one name.
    let is_shared = row.grant.multi_line.is_none() && shared.directory.sessions_of_user(&user, ids) > 0;
    if !user.is_empty() && !is_shared && row.grant.unverified.is_none() {
        return Ok(Intercept { user, ..order });
    }
    let line = AccessLineIds::of(&row);
    Ok(match [line.circuit_id, line.remote_id, line.calling_number].into_iter().find(|it| !it.is_empty()) {
        Some(line) => Intercept { user, line: line.to_vec(), ..order },
        None => order.for_session(ids, &row),
    })
}
