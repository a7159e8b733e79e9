//! Checks the `[[user]]` sections and their fixed addresses.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::pools::is_host;
use crate::load::read::Reader;
use crate::values::addresses;
use crate::values::reserved_networks::{InfrastructureAddresses, NetIndex};
use crate::{AddressSpace, UserConfig};

pub(super) fn users(space: AddressSpace<'_>, users: &[(usize, &UserConfig)], reader: &Reader) {
    let config = space.config;
    let mut fixed: BTreeMap<Ipv4Addr, &UserConfig> = BTreeMap::new();
    let own = InfrastructureAddresses::in_space(space);
    let pool_names: HashSet<&String> = space.pools().map(|pool| &pool.name).collect();
    let of_pools = space.pools();
    let prefixes: NetIndex<&String> =
        of_pools.flat_map(|pool| pool.prefixes.iter().map(|prefix| (*prefix, &pool.name))).collect();
    let multi_line = config.policies.iter().filter(|policy| policy.line_metric().is_some());
    let multi_line: HashSet<&String> = multi_line.map(|policy| &policy.name).collect();
    for &(index, user) in users {
        addresses::check_user(&own, index, user, reader);
        if let Some(name) = &user.pool
            && !pool_names.contains(name)
        {
            let text = match config.pool(name) {
                Some(_) => format!("the pool \"{name}\" is not in the user's VRF \"{}\"", space.name()),
                None => format!("there is no [[pool]] named \"{name}\""),
            };
            reader.mistake(&format!("user[{index}].pool"), text);
        }
        let policy = user.policy.as_ref().or(config.aaa.default_policy.as_ref());
        let is_multi_line = policy.is_some_and(|name| multi_line.contains(name));
        if user.line_group.is_some() && !is_multi_line {
            let text = "has no effect, because the user has no policy with multi_line";
            reader.mistake(&format!("user[{index}].line_group"), text);
        }
        let Some(address) = user.address else { continue };
        let key = format!("user[{index}].address");
        let pool = user.pool.as_ref().filter(|name| pool_names.contains(name));
        if let Err(text) = fixed_address(&prefixes, pool, address) {
            reader.mistake(&key, text);
        }
        if let Some(other) = fixed.insert(address, user).filter(|other| !other.shares_line_group(user)) {
            reader.mistake(&key, format!("{address} is already assigned to the user \"{}\"", other.name));
        }
        if user.max_sessions.is_some_and(|sessions| sessions > 1) && !is_multi_line {
            let text =
                "a user with a fixed address can have only one session; remove max_sessions or address";
            reader.mistake(&format!("user[{index}].max_sessions"), text);
        }
    }
}

/// Checks a user's fixed address. `prefixes` maps each prefix to its pool's name, and `wanted` is the user's
/// pool.
fn fixed_address(
    prefixes: &NetIndex<&String>,
    wanted: Option<&String>,
    address: Ipv4Addr,
) -> Result<(), String> {
    let Some((IpNet::V4(prefix), pool)) = prefixes.containing(IpAddr::V4(address)).next() else {
        // An address outside the pools gets its own host route while its session is open.
        return Ok(());
    };
    if wanted.is_some_and(|wanted| wanted != *pool) {
        return Err(format!(
            "{address} belongs to the pool \"{pool}\", but this user's pool key names a different pool"
        ));
    }
    if !is_host(prefix, address) {
        return Err(format!("{address} is the network or the broadcast address of its prefix"));
    }
    Ok(())
}
