//! Converts accel-ppp's `[ip-pool]` and `[ipv6-pool]`. Pools with the same name are merged.

use std::net::Ipv4Addr;

use ipnet::Ipv6Net;

use super::OptionConverter;
use super::parser::Setting;
use crate::addresses::{Range, parse_cidr_range, parse_last_octet_range, prefixes};
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;

/// The note for a gateway without a pool. accel-ppp needs no pool if RADIUS assigns every address.
const ONLY_GATEWAY: &str = "needs a [[pool]] with IPv4 prefixes, even if RADIUS assigns all addresses: set \
                            gateway to this address, prefixes to a small prefix such as a /30, and \
                            default to false";
const NO_DEFAULT: &str = "no pool was the default, so a subscriber without an address or a pool name is \
                          rejected, as before. To choose a default pool, set [login] pool";
const NO_IPPOOL: &str = "is not loaded, so accel-ppp used no pool of [ip-pool]. The pools have default = \
                         false, but a subscriber whose RADIUS reply or [[user]] names a pool now gets an \
                         address from that pool";
const NO_RADIUS_GATEWAY: &str = "is not set, so accel-ppp ignored Framed-IP-Address and used a pool. \
                                 Holdfast assigns the address in the RADIUS reply; add Framed-IP-Address \
                                 to [aaa] ignore_attributes to keep ignoring it";

/// One kind of address or prefix that pools assign.
struct AddressKind {
    /// The option of `[l2tp]` that names the default pool.
    option: &'static str,
    /// Its counterpart in `[login]`.
    key: &'static str,
    /// The accel-ppp module that assigns this kind.
    module: &'static str,
    has: fn(&ImportedPool) -> bool,
}

const IPV4: AddressKind =
    AddressKind { option: "ip-pool", key: "pool", module: "ippool", has: |pool| !pool.ranges.is_empty() };
const LINK: AddressKind = AddressKind {
    option: "ipv6-pool",
    key: "link_pool",
    module: "ipv6pool",
    has: |pool| !pool.link.is_empty(),
};
const DELEGATED: AddressKind = AddressKind {
    option: "ipv6-pool-delegate",
    key: "delegated_pool",
    module: "ipv6_dhcp",
    has: |pool| !pool.delegated.is_empty(),
};

/// Which sources of addresses have a `gw-ip-address`. accel-ppp ignores the addresses of a source that has none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SourcesWithGateway {
    radius: bool,
    pub(super) chap_secrets: bool,
}

#[derive(Debug, Default)]
struct ImportedPool {
    /// Empty for the pool without a name.
    name: String,
    /// Whether it serves subscribers for whom no pool is named.
    is_default: bool,
    /// The pool that is used when this one is full.
    next: Option<ValueWithOrigin>,
    ranges: Vec<Range>,
    link: Vec<ValueWithOrigin>,
    delegated: Vec<ValueWithOrigin>,
    delegated_length: Option<(i64, SourceLocation)>,
}

/// Returns the pool with this name, and creates it if necessary.
fn get_or_insert_pool<'p>(pools: &'p mut Vec<ImportedPool>, name: &str) -> &'p mut ImportedPool {
    let index = pools.iter().position(|pool| pool.name == name);
    let index = index.unwrap_or_else(|| {
        pools.push(ImportedPool { name: name.to_owned(), ..ImportedPool::default() });
        pools.len() - 1
    });
    &mut pools[index]
}

/// The value of `,name=VALUE` in a line.
fn parameter_value<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let mut parts = line.split(',').skip(1);
    parts.find_map(|part| part.trim().strip_prefix(name)?.strip_prefix('='))
}

impl OptionConverter<'_> {
    /// Writes the `[[pool]]` sections.
    pub(super) fn pools(&mut self, allows_ipv6: bool) -> SourcesWithGateway {
        let (gateway, gateways) = self.gateway();
        let mut pools = Vec::new();
        let is_range = |setting: &Setting| {
            setting.name == "tunnel" || setting.name.starts_with(|c: char| c.is_ascii_digit())
        };
        for setting in self.settings.take_all("ip-pool", is_range) {
            self.range(setting, &mut pools);
        }
        let is_prefix = |setting: &Setting| setting.name == "delegate" || setting.name.contains(':');
        for setting in self.settings.take_all("ipv6-pool", is_prefix) {
            self.prefix(setting, &mut pools);
        }
        self.drop_unused_ipv6(&mut pools, allows_ipv6);
        let unnamed = unused_name(&pools);
        let has_default = self.default_pool(&IPV4, &mut pools, &unnamed);
        if allows_ipv6 {
            self.default_pool(&LINK, &mut pools, &unnamed);
            self.default_pool(&DELEGATED, &mut pools, &unnamed);
        }
        match (pools.iter().any(IPV4.has), &gateway) {
            (true, _) if !self.modules.has(IPV4.module) => {
                self.draft.warn(SourceLocation::default_of("[modules] ippool"), NO_IPPOOL)
            }
            (true, _) if !has_default => self.draft.warn(SourceLocation::default_of("[ip-pool]"), NO_DEFAULT),
            (false, Some((_, origin))) => self.draft.warn(origin.clone(), ONLY_GATEWAY),
            _ => {}
        }
        if self.modules.has("radius") && !gateways.radius {
            self.draft.warn(SourceLocation::default_of("[radius] gw-ip-address"), NO_RADIUS_GATEWAY);
        }
        if pools.is_empty() {
            get_or_insert_pool(&mut pools, "");
        }
        for (index, mut pool) in pools.into_iter().enumerate() {
            if pool.name.is_empty() {
                pool.name.clone_from(&unnamed);
            }
            // One pool is required. Any further pool is removed if validation rejects all its prefixes.
            let origin = pool.ranges.first().map(|range| range.origin.clone());
            let mut table = table(pool, gateway.clone());
            table.origin = origin.filter(|_| index > 0);
            self.draft.add(table);
        }
        gateways
    }

    /// Reads `gw-ip-address`, the LNS's own address in a session. accel-ppp has one per address source, and
    /// the import uses the first.
    fn gateway(&mut self) -> (Option<(Ipv4Addr, SourceLocation)>, SourcesWithGateway) {
        let settings =
            ["ip-pool", "radius", "chap-secrets"].map(|section| self.take(section, "gw-ip-address"));
        let gateways =
            SourcesWithGateway { radius: settings[1].is_some(), chap_secrets: settings[2].is_some() };
        let mut found: Option<(Ipv4Addr, SourceLocation)> = None;
        for setting in settings.into_iter().flatten() {
            let address =
                setting.text().split(['/', ' ', '\t']).next().and_then(|address| address.parse().ok());
            match (address, &found) {
                (None, _) => self.draft.warn(setting.origin, "is left out: it is not an IPv4 address"),
                (Some(address), None) => found = Some((address, setting.origin)),
                (Some(address), Some((first, _))) if address == *first => {}
                (Some(_), Some((first, _))) => {
                    let why = format!(
                        "these subscribers now get {first} as their gateway, which is the gateway of every \
                         [[pool]]"
                    );
                    self.draft.warn(setting.origin, why);
                }
            }
        }
        (found, gateways)
    }

    fn range(&mut self, setting: Setting, pools: &mut Vec<ImportedPool>) {
        let line = setting
            .raw
            .strip_prefix("tunnel")
            .map_or(setting.raw.as_str(), |rest| rest.trim_start_matches([' ', '\t', '=']));
        let range = line.split([',', ' ', '\t']).next().unwrap_or_default();
        let Some((first, last)) = parse_cidr_range(range).or_else(|| parse_last_octet_range(range)) else {
            self.draft.warn(setting.origin, "is left out: it is neither a prefix nor a range");
            return;
        };
        if parameter_value(line, "allocator").is_some_and(|kind| kind != "p2p") {
            self.draft.warn(
                setting.origin.clone(),
                "allocator: subscribers get single addresses of this range, not a /30 each",
            );
        }
        // The older syntax for a pool's name is a bare word after the comma.
        let bare = line.split(',').nth(1).filter(|word| !word.contains('='));
        let pool =
            get_or_insert_pool(pools, parameter_value(line, "name").or(bare).unwrap_or_default().trim());
        let origin = setting.origin.clone();
        if let Some(next) = parameter_value(line, "next") {
            pool.next = Some(ValueWithOrigin::new(next, origin.clone()));
        }
        pool.ranges.push(Range { first, last, origin });
    }

    /// Converts a line `PREFIX,LENGTH`, from which each session gets a prefix of that length.
    fn prefix(&mut self, setting: Setting, pools: &mut Vec<ImportedPool>) {
        let is_delegated = setting.name == "delegate";
        let line = if is_delegated { setting.value.clone().unwrap_or_default() } else { setting.raw.clone() };
        let mut fields = line.split(',');
        let prefix = fields.next().and_then(|prefix| prefix.trim().parse::<Ipv6Net>().ok());
        let length = fields.next().and_then(|length| length.trim().parse::<i64>().ok());
        let origin = setting.origin;
        let (Some(prefix), Some(length)) = (prefix, length) else {
            self.draft.warn(origin, "is left out: it is not of the form PREFIX/LENGTH,LENGTH");
            return;
        };
        if parameter_value(&line, "next").is_some() {
            self.draft.warn(
                origin.clone(),
                "next: IPv6 pools do not overflow into another pool; add the other pool's prefixes to this one",
            );
        }
        let pool = get_or_insert_pool(pools, parameter_value(&line, "name").unwrap_or_default());
        let item = ValueWithOrigin::new(prefix.trunc().to_string(), origin.clone());
        let known = pool.delegated_length.as_ref().map(|(length, _)| *length);
        if is_delegated && known.is_none_or(|known| known == length) {
            pool.delegated.push(item);
            pool.delegated_length = Some((length, origin));
        } else if is_delegated {
            self.draft.warn(
                origin,
                "is left out: a [[pool]] delegates prefixes of one length; put this prefix into a pool of its own",
            );
        } else if length == 64 {
            pool.link.push(item);
        } else {
            self.draft.warn(origin, "is left out: Holdfast gives each link a /64, and no other length");
        }
    }

    /// Makes the pool that `[l2tp]` names the default, or else the pool without a name. Returns whether there is one.
    fn default_pool(&mut self, kind: &AddressKind, pools: &mut [ImportedPool], unnamed: &str) -> bool {
        let setting = self.take("l2tp", kind.option);
        let wanted = setting.as_ref().map_or("", Setting::text);
        let pool = pools.iter_mut().find(|pool| pool.name == wanted && (kind.has)(pool));
        let Some(pool) = pool.filter(|_| self.modules.has(kind.module)) else {
            if let Some(setting) = setting {
                self.draft.warn(
                    setting.origin,
                    "names no pool that was in use, so there is no default pool of this kind",
                );
            }
            return false;
        };
        let name = match setting {
            Some(setting) => ValueWithOrigin::new(pool.name.as_str(), setting.origin),
            None if kind.key == IPV4.key => {
                pool.is_default = true;
                return true;
            }
            // A RADIUS subscriber gets IPv6 only from a pool that is selected by name.
            None => ValueWithOrigin::own(unnamed),
        };
        self.draft.section("login").set(kind.key, name);
        true
    }

    /// Removes the IPv6 prefixes that accel-ppp never assigned.
    fn drop_unused_ipv6(&mut self, pools: &mut Vec<ImportedPool>, allows_ipv6: bool) {
        let mut unused: Vec<(Option<SourceLocation>, &str)> = Vec::new();
        if !allows_ipv6 {
            let why = "was not in use, because [ppp] ipv6 does not allow IPv6";
            let options = [LINK, DELEGATED].map(|kind| self.take("l2tp", kind.option));
            unused.extend(options.into_iter().flatten().map(|setting| (Some(setting.origin), why)));
            unused
                .extend(pools.iter_mut().flat_map(|pool| pool.link.drain(..)).map(|item| (item.origin, why)));
        }
        if !allows_ipv6 || !self.modules.has(DELEGATED.module) {
            let why = "was not in use: prefix delegation needs [ppp] ipv6, and ipv6_dhcp in [modules]";
            unused.extend(
                pools.iter_mut().flat_map(|pool| pool.delegated.drain(..)).map(|item| (item.origin, why)),
            );
        }
        for (origin, why) in unused {
            origin.into_iter().for_each(|origin| self.draft.leave(origin, why));
        }
        pools.retain(|pool| [IPV4, LINK, DELEGATED].iter().any(|kind| (kind.has)(pool)));
    }
}

/// Returns a unique name for accel-ppp's unnamed pool.
fn unused_name(pools: &[ImportedPool]) -> String {
    let mut name = "default".to_owned();
    while pools.iter().any(|pool| pool.name == name) {
        name.push('_');
    }
    name
}

fn table(pool: ImportedPool, gateway: Option<(Ipv4Addr, SourceLocation)>) -> DraftTable {
    let mut table = DraftTable::new("pool", None);
    table.set("name", ValueWithOrigin::own(pool.name));
    if !pool.is_default {
        table.set("default", ValueWithOrigin::own(false));
    }
    if let Some(next) = pool.next {
        table.set("next", next);
    }
    let delegated_length = pool.delegated_length.filter(|_| !pool.delegated.is_empty());
    let has_ipv6 = !pool.link.is_empty() || !pool.delegated.is_empty();
    let (ipv4, lost) = prefixes(pool.ranges, gateway.as_ref().map(|(gateway, _)| *gateway));
    if !ipv4.is_empty() || !has_ipv6 {
        let entry = table.list("prefixes", ipv4);
        if lost > 0 {
            entry.remark(format!(
                "Holdfast does not assign the first and last address of a prefix, so these ranges lose \
                 {lost} addresses."
            ));
        }
        if let Some((gateway, origin)) = gateway {
            table.set("gateway", ValueWithOrigin::new(gateway.to_string(), origin));
        }
    }
    for (key, prefixes) in [("link_prefixes", pool.link), ("delegated_prefixes", pool.delegated)] {
        if !prefixes.is_empty() {
            table.list(key, prefixes);
        }
    }
    if let Some((length, origin)) = delegated_length {
        table.set("delegated_length", ValueWithOrigin::new(length, origin));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::parameter_value;

    #[test]
    fn named_parameters_are_extracted_from_a_line() {
        assert_eq!(parameter_value("10.0.0.0/24,name=a,next=b", "next"), Some("b"));
        assert_eq!(parameter_value("10.0.0.0/24, name=a", "name"), Some("a"));
        assert_eq!(parameter_value("10.0.0.0/24", "name"), None);
    }
}
