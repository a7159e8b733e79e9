//! Parses routes, and checks that pools and users contain none of the node's own or reserved addresses.

use holdfast_lns::subscriber_profile::Route;
use ipnet::IpNet;

use crate::load::read::{RawValue, Reader, Scalar};
use crate::values::reserved_networks::{InfrastructureAddresses, ROUTES_MAX, overlapping_reserved_range};
use crate::{AddressSpace, UserConfig};

/// The metric of a route that does not specify one (RFC 2865 §5.22).
const DEFAULT_METRIC: u32 = 1;

/// `"192.0.2.0/28"`, or with a metric `"192.0.2.0/28 5"`.
impl Scalar for Route {
    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = raw.text()?;
        let wrong = || {
            format!("must be a prefix with an optional metric, such as \"192.0.2.0/28 5\", not \"{text}\"")
        };
        let mut words = text.split_ascii_whitespace();
        let net: IpNet = words.next().and_then(|word| word.parse().ok()).ok_or_else(wrong)?;
        let metric = words.next().map_or(Ok(DEFAULT_METRIC), str::parse).map_err(|_| wrong())?;
        if words.next().is_some() {
            return Err(wrong());
        }
        if net.trunc() != net {
            return Err(format!("\"{net}\" has host bits set; the prefix is \"{}\"", net.trunc()));
        }
        Ok(Self { net, metric })
    }
}

/// Reports pools that contain an address of the node itself or a reserved address.
pub(crate) fn check_pools(space: AddressSpace<'_>, reader: &Reader) {
    // A pool may contain its gateway, because the gateway is skipped when addresses are assigned.
    let own = InfrastructureAddresses::hosts_in(space);
    for (index, pool) in space.numbered_pools() {
        for (position, prefix) in pool.prefixes.iter().enumerate() {
            let key = format!("pool[{index}].prefixes[{position}]");
            let net = IpNet::V4(*prefix);
            if let Some((address, what)) = own.within(&net) {
                reader.mistake(&key, format!("{prefix} contains {address}, {what}"));
            } else if let Some(name) = overlapping_reserved_range(&net) {
                reader.mistake(&key, format!("{prefix} cannot be used for subscribers: it overlaps {name}"));
            }
        }
        if let Some((address, what)) = own.within(&IpNet::from(std::net::IpAddr::V4(pool.gateway))) {
            reader.mistake(&format!("pool[{index}].gateway"), format!("{address} is already {what}"));
        }
    }
}

/// Reports `[login] fixed_blocks` whose route would capture traffic that is not for subscribers.
pub(crate) fn check_blocks(space: AddressSpace<'_>, reader: &Reader) {
    let own = InfrastructureAddresses::hosts_in(space);
    let position = space.config.vrfs.iter().position(|vrf| vrf.name == space.name());
    let section = position.map_or("login".to_owned(), |index| format!("vrf[{index}]"));
    for (index, block) in space.fixed_blocks().iter().enumerate() {
        if let Some(why) = own.forbids(block) {
            let text = format!("{block} cannot be routed to subscribers: {why}; list smaller blocks instead");
            reader.mistake(&format!("{section}.fixed_blocks[{index}]"), text);
        }
    }
}

/// Reports a user's address or routes that overlap the node's own or reserved addresses, and duplicate or
/// excess routes.
pub(crate) fn check_user(own: &InfrastructureAddresses, index: usize, user: &UserConfig, reader: &Reader) {
    if let Some(address) = user.address
        && let Some(why) = own.forbids(&IpNet::from(std::net::IpAddr::V4(address)))
    {
        let key = format!("user[{index}].address");
        reader.mistake(&key, format!("{address} cannot be assigned to a user: {why}"));
    }
    if user.routes.len() > ROUTES_MAX {
        let key = format!("user[{index}].routes");
        reader.mistake(&key, format!("has more than {ROUTES_MAX} routes"));
    }
    for (position, route) in user.routes.iter().enumerate().take(ROUTES_MAX) {
        let key = format!("user[{index}].routes[{position}]");
        if let Some(why) = own.forbids(&route.net) {
            reader.mistake(&key, format!("{} cannot be assigned to a user: {why}", route.net));
        }
        if user.routes[..position].iter().any(|earlier| earlier.net == route.net) {
            reader.mistake(&key, format!("{} is listed twice", route.net));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AddressConflict;
    use crate::test_config::parse_whole;

    fn with(more: &str) -> String {
        format!(
            "{more}[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n[[lac]]\nname = \"l\"\nhost_name = \"*\"\n"
        )
    }

    #[test]
    fn user_routes_and_address_conflict_setting_are_parsed() {
        let text = with("[ppp]\naddress_conflict = \"replace\"\n")
            + "[[user]]\nname = \"ada\"\npassword = \"x\"\naddress = \"203.0.113.7\"\n\
               routes = [\"192.0.2.0/28 5\", \"2001:db8::/48\"]\n";
        let config = parse_whole(&text).expect("valid config");
        assert_eq!(config.ppp.address_conflict, AddressConflict::Replace);
        let routes: Vec<_> =
            config.users[0].routes.iter().map(|route| (route.net.to_string(), route.metric)).collect();
        assert_eq!(routes, [("192.0.2.0/28".to_owned(), 5), ("2001:db8::/48".to_owned(), DEFAULT_METRIC)]);
        assert!(!config.pools[0].drain);
    }

    #[test]
    fn fixed_address_block_may_contain_a_pool_but_not_a_listen_address() {
        let with_block = |block| {
            parse_whole(&with(&format!(
                "[node]\nlisten = ['192.0.2.1:1701']\n[login]\nfixed_blocks = ['{block}']\n"
            )))
        };
        for block in ["100.64.0.0/10", "2001:db8::/32"] {
            assert_eq!(with_block(block).expect("valid config").whole_networks()[1].to_string(), block);
        }
        for (block, text) in [
            ("192.0.2.0/24", "contains 192.0.2.1"),
            ("::/0", "default route"),
            ("224.0.0.0/8", "multicast"),
            ("10.0.0.1/8", "host bits"),
        ] {
            let error = with_block(block).expect_err(block);
            assert!(error.contains("login.fixed_blocks[0]") && error.contains(text), "{error}");
        }
    }

    #[test]
    fn invalid_routes_are_rejected() {
        for (route, text) in [
            ("192.0.2.1/28", "has host bits set; the prefix is \"192.0.2.0/28\""),
            ("192.0.2.0/28 x", "must be a prefix"),
            ("192.0.2.0/28 1 2", "must be a prefix"),
            ("", "must be a prefix"),
            ("0.0.0.0/0", "it is the default route"),
            ("100.64.0.0/16", "it contains 100.64.0.1, the gateway of the pool \"p\""),
        ] {
            let text_of =
                with("") + &format!("[[user]]\nname = \"a\"\npassword = \"x\"\nroutes = [\"{route}\"]\n");
            let error = parse_whole(&text_of).expect_err(route);
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn pool_must_not_contain_own_or_reserved_addresses() {
        let error = parse_whole(&with(
            "[node]\nlisten = [\"100.64.0.9:1701\"]\n[anycast]\naddresses = [\"100.64.0.9\"]\nneighbours = [\"100.64.0.8\"]\n",
        ))
        .expect_err("a mistake");
        assert!(error.contains("100.64.0.0/24 contains 100.64.0.9"), "{error}");
        let error = parse_whole(&with("").replace("100.64.0.0/24", "127.0.0.0/24"))
            .expect_err("nobody reaches these");
        assert!(error.contains("the loopback"), "{error}");
        let anycast = with("[anycast]\naddresses = [\"192.0.2.1\"]\nneighbours = [\"100.64.0.8\"]\n");
        let error = parse_whole(&anycast).expect_err("a router's");
        assert!(error.contains("a router in anycast.neighbours"), "{error}");
    }
}
