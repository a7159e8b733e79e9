//! Converts l2tpns's variables to Holdfast's keys, topic by topic. Each remaining variable is listed with the reason
//! why it was not converted.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use super::forward::SetForwardCommand;
use super::{Variable, unsupported};
use crate::addresses::{Range, prefixes};
use crate::draft::{DraftConfig, DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;
use crate::{NOT_UTF8, UNSIGNED_REPLIES, coa_and_interim};

/// l2tpns's defaults, in seconds.
const ECHO_INTERVAL: u64 = 10;
const ECHO_TIMEOUT: u64 = 240;
/// The default in Debian's package. Older l2tpns sources use 1645.
const RADIUS_PORT: u16 = 1812;
const DAE_PORT: u16 = 3799;
const L2TP_PORT: u16 = 1701;

/// The maximum value of `[ppp] echo_failures`.
const ECHO_FAILURES_MAX: u64 = 100;

const REPLIES: &str = "Holdfast applies attributes that l2tpns ignored: the rate limits, ACLs, policy names and pools of many vendors, Framed-Pool, \
                       Framed-MTU, Framed-IP-Netmask and Acct-Interim-Interval. It rejects a login with a restriction that it cannot apply, such as \
                       an unknown VRF or Filter-Id. Try each product with \"holdfast radius test USER\"; see [aaa] ignore_attributes and \
                       unknown_policy";
const REQUESTS: &str =
    "Acct-Session-Id and NAS-Port have different formats, and NAS-Identifier is always sent";
const MULTILINK: &str = "Holdfast does not support Multilink PPP, which l2tpns offered: the lines of a bundle become separate logins of one user, which multi_line in a [[policy]] can bond";
const HOST_NAME: &str = "is not set, so l2tpns sent the system host name to LACs. If a LAC checks that \
                         name, set [node] host_name to it";

/// The variables that have not been converted yet.
pub(super) struct UnconvertedVariables<'d> {
    left: BTreeMap<String, Variable>,
    pub(super) draft: &'d mut DraftConfig,
}

/// Converts the variables into `draft`. `ranges` holds the ranges of the pool file, or the error from reading
/// it. `throttles` is true if `autothrottle` is loaded.
pub(super) fn convert_variables(
    variables: BTreeMap<String, Variable>,
    ranges: Result<Vec<Range>, String>,
    forwards: Vec<SetForwardCommand>,
    throttles: bool,
    draft: &mut DraftConfig,
) {
    draft.warn(SourceLocation::default_of("multilink"), MULTILINK);
    let mut variables = UnconvertedVariables { left: variables, draft };
    let listen = variables.node();
    variables.ppp();
    variables.login();
    variables.radius(&listen);
    variables.switching(forwards);
    variables.pool(ranges, &listen);
    variables.lac();
    variables.throttle(throttles);
    let UnconvertedVariables { left, draft } = variables;
    for (name, variable) in left {
        unsupported::note_variable(&name, variable, draft);
    }
}

impl UnconvertedVariables<'_> {
    pub(super) fn take(&mut self, name: &str) -> Option<Variable> {
        self.left.remove(name)
    }

    /// Takes a variable and parses its value. Adds a warning if the value is invalid.
    fn read<T>(
        &mut self,
        name: &str,
        read: impl Fn(&str) -> Option<T>,
        kind: &str,
    ) -> Option<(T, SourceLocation)> {
        let variable = self.take(name)?;
        match read(&variable.value) {
            Some(value) => Some((value, variable.origin)),
            None => {
                self.draft.warn(variable.origin, format!("is left out: it is not {kind}"));
                None
            }
        }
    }

    /// Takes an IPv4 address. 0.0.0.0 means not set.
    pub(super) fn address(&mut self, name: &str) -> Option<(Ipv4Addr, SourceLocation)> {
        let (address, origin) = self.read(name, |text| text.parse::<Ipv4Addr>().ok(), "an IPv4 address")?;
        if address.is_unspecified() {
            self.draft.leave(origin, "is 0.0.0.0, which means not set");
            return None;
        }
        Some((address, origin))
    }

    pub(super) fn number(&mut self, name: &str) -> Option<(u64, SourceLocation)> {
        self.read(name, |text| text.parse().ok(), "a number")
    }

    /// Takes a boolean. As in l2tpns, every value other than `yes`, `true` and `1` is false.
    pub(super) fn boolean(&mut self, name: &str) -> Option<(bool, SourceLocation)> {
        let variable = self.take(name)?;
        let yes = ["yes", "true", "1"].iter().any(|yes| variable.value.eq_ignore_ascii_case(yes));
        Some((yes, variable.origin))
    }

    fn secret(&mut self, name: &str) -> Option<ValueWithOrigin> {
        let Variable { value, origin, is_latin1 } = self.take(name)?;
        if is_latin1 && !value.is_ascii() {
            self.draft.warn(origin.clone(), NOT_UTF8);
        }
        Some(ValueWithOrigin::new(value, origin))
    }

    /// Writes `[node]`, `[tun]` and `[l2tp]`. Returns the addresses on which l2tpns listens for LACs.
    fn node(&mut self) -> Vec<(Ipv4Addr, SourceLocation)> {
        self.host_name();
        let listen = self.listen();
        if !listen.is_empty() {
            let items = listen.iter().map(|(address, origin)| {
                ValueWithOrigin::new(format!("{address}:{L2TP_PORT}"), origin.clone())
            });
            self.draft.section("node").list("listen", items.collect());
        }
        if let Some(Variable { value, origin, .. }) = self.take("tundevicename") {
            self.draft.section("tun").set("name", ValueWithOrigin::new(value, origin));
        }
        if let Some((silent, origin)) = self.boolean("disable_sending_hello") {
            let interval = if silent { "0s" } else { "60s" };
            self.draft.section("l2tp").set("hello_interval", ValueWithOrigin::new(interval, origin));
        }
        listen
    }

    /// The first name of `multi_hostname` overrides `hostname`.
    fn host_name(&mut self) {
        let (single, several) = (self.take("hostname"), self.take("multi_hostname"));
        if single.is_none() && several.is_none() {
            self.draft.warn(SourceLocation::default_of("hostname"), HOST_NAME);
        }
        if let Some(Variable { value, origin, .. }) = single {
            self.draft.section("node").set("name", ValueWithOrigin::new(value, origin));
        }
        let Some(Variable { value, origin, .. }) = several else {
            return;
        };
        let mut names = super::split_list(&value);
        if let Some(first) = names.next() {
            self.draft.section("node").set("host_name", ValueWithOrigin::new(first, origin.clone()));
        }
        if names.next().is_some() {
            self.draft.warn(
                origin,
                "all LACs now see the first of these names, because there is one [node] host_name",
            );
        }
    }

    fn listen(&mut self) -> Vec<(Ipv4Addr, SourceLocation)> {
        let Some(Variable { value, origin, .. }) = self.take("bind_multi_address") else {
            return self.address("bind_address").into_iter().collect();
        };
        if let Some(single) = self.take("bind_address") {
            self.draft.leave(single.origin, "is overridden by bind_multi_address");
        }
        let mut listen = Vec::new();
        for text in super::split_list(&value) {
            match text.parse() {
                Ok(address) => listen.push((address, origin.clone())),
                Err(_) => self.draft.warn(origin.clone(), "an entry is left out: it is not an IPv4 address"),
            }
        }
        listen
    }

    /// Writes `[ppp]`.
    fn ppp(&mut self) {
        self.authentication();
        self.echoes();
        let dns = ["primary_dns", "secondary_dns"].map(|name| self.address(name));
        self.dns_servers("dns", dns);
        let ipv6 = |text: &str| text.parse::<Ipv6Addr>().ok();
        let dns =
            ["primary_ipv6_dns", "secondary_ipv6_dns"].map(|name| self.read(name, ipv6, "an IPv6 address"));
        self.dns_servers("dns6", dns);
    }

    fn dns_servers(&mut self, key: &'static str, servers: [Option<(impl ToString, SourceLocation)>; 2]) {
        let servers = servers.into_iter().flatten();
        let items: Vec<ValueWithOrigin> =
            servers.map(|(server, origin)| ValueWithOrigin::new(server.to_string(), origin)).collect();
        if !items.is_empty() {
            self.draft.section("ppp").list(key, items);
        }
    }

    fn authentication(&mut self) {
        let Some(Variable { value, origin, .. }) = self.take("radius_authtypes") else {
            let entry = self.draft.section("ppp").list("auth", vec![ValueWithOrigin::own("pap")]);
            entry.remark(
                "l2tpns uses PAP by default. CHAP requires cleartext passwords on the RADIUS server.",
            );
            return;
        };
        let mut items: Vec<ValueWithOrigin> = Vec::new();
        for word in value.split([',', ' ', '\t']).filter(|word| !word.is_empty()) {
            let method = match word.to_ascii_lowercase().as_str() {
                word if "pap".starts_with(word) => "pap",
                word if "chap".starts_with(word) => "chap-md5",
                _ => {
                    self.draft.warn(origin.clone(), "an entry is left out: it is neither pap nor chap");
                    continue;
                }
            };
            if items.iter().all(|item| item.value.as_str() != Some(method)) {
                items.push(ValueWithOrigin::new(method, origin.clone()));
            }
        }
        if items.is_empty() {
            items.push(ValueWithOrigin::own("pap"));
        }
        self.draft.section("ppp").list("auth", items);
    }

    /// Converts the LCP echo settings. l2tpns has a timeout in seconds, whereas Holdfast counts unanswered
    /// Echo-Requests.
    fn echoes(&mut self) {
        let mut read = |name, default| match self.number(name) {
            Some((seconds, origin)) => (seconds, Some(origin)),
            None => (default, None),
        };
        let (interval, interval_origin) = read("echo_timeout", ECHO_INTERVAL);
        let (timeout, timeout_origin) = read("idle_echo_timeout", ECHO_TIMEOUT);
        // The failure count has a maximum, so a long timeout needs a longer interval.
        let interval = interval.max(timeout.div_ceil(ECHO_FAILURES_MAX)).max(1);
        let failures = i64::try_from(timeout.div_ceil(interval).max(1)).unwrap_or(i64::MAX);
        let ppp = self.draft.section("ppp");
        let origin = interval_origin.or_else(|| timeout_origin.clone());
        ppp.set("echo_interval", ValueWithOrigin { value: format!("{interval}s").into(), origin });
        ppp.set("echo_failures", ValueWithOrigin { value: failures.into(), origin: timeout_origin });
    }

    /// Writes `[aaa]`, `[[radius]]`, `[accounting]`, `[coa]` and `[[coa_client]]`.
    fn radius(&mut self, listen: &[(Ipv4Addr, SourceLocation)]) {
        let secret = self.secret("radius_secret");
        let accounting = self.boolean("radius_accounting").is_some_and(|(yes, _)| yes);
        let servers = ["primary_radius", "secondary_radius"].map(|name| self.address(name));
        let is_used = servers.iter().any(Option::is_some);
        let ports = self.radius_ports(servers.each_ref().map(Option::is_some));
        let mut known = Vec::new();
        for (server, port) in servers.into_iter().zip(ports) {
            let Some((address, origin)) = server else { continue };
            let endpoint = (address, port.as_ref().map_or(RADIUS_PORT, |(port, _)| *port));
            if known.contains(&endpoint) {
                self.draft.leave(origin, "repeats the primary server");
                continue;
            }
            known.push(endpoint);
            self.server((address, origin), port, secret.as_ref(), accounting);
        }
        if is_used {
            if let Some((address, origin)) = listen.first() {
                let address = ValueWithOrigin::new(address.to_string(), origin.clone());
                self.draft.section("aaa").set("nas_ip_address", address);
            }
            self.draft.warn(SourceLocation::default_of("RADIUS replies"), REPLIES);
            self.draft.warn(SourceLocation::default_of("RADIUS requests"), REQUESTS);
            coa_and_interim::interim(self.number("radius_interim"), self.draft);
            self.dynamic_authorization(&secret.unwrap_or_else(|| ValueWithOrigin::own("")));
            return;
        }
        let unused =
            ["radius_dae_port", "radius_interim"].map(|name| self.take(name).map(|unused| unused.origin));
        let secret = secret.and_then(|secret| secret.origin);
        for origin in unused.into_iter().chain([secret]).flatten() {
            self.draft.leave(origin, "has no effect without primary_radius");
        }
    }

    /// Returns the configured ports of the primary and secondary server. The secondary port defaults to the
    /// primary port.
    fn radius_ports(&mut self, is_asked: [bool; 2]) -> [Option<(u16, SourceLocation)>; 2] {
        let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port < u16::MAX);
        let ports = ["primary_radius_port", "secondary_radius_port"];
        let [first, second] = ports.map(|name| self.read(name, port, "a port"));
        let is_used = [is_asked[0] || is_asked[1] && second.is_none(), is_asked[1]];
        for (port, _) in [&first, &second].into_iter().zip(is_used).filter(|(_, is_used)| !is_used) {
            if let Some((_, origin)) = port {
                self.draft.leave(origin.clone(), "has no effect: no RADIUS server uses this port setting");
            }
        }
        // In l2tpns, 0 means not set.
        let is_set = |port: &(u16, SourceLocation)| port.0 > 0;
        let first = first.filter(is_set);
        let second = second.filter(is_set).or_else(|| first.clone());
        [first, second]
    }

    /// Converts the CoA settings. l2tpns always listens, and accepts requests from any sender that has the
    /// RADIUS secret.
    fn dynamic_authorization(&mut self, secret: &ValueWithOrigin) {
        let port = self.read("radius_dae_port", |text| text.parse::<u16>().ok(), "a port");
        let at = |port: u16| format!("0.0.0.0:{port}");
        let (address, origin) = match port.filter(|(port, _)| *port > 0) {
            Some((port, origin)) => (ValueWithOrigin::new(at(port), origin.clone()), origin),
            None => (ValueWithOrigin::own(at(DAE_PORT)), SourceLocation::default_of("radius_dae_port")),
        };
        coa_and_interim::listen(address, None, secret, origin, self.draft);
    }

    fn server(
        &mut self,
        (address, origin): (Ipv4Addr, SourceLocation),
        port: Option<(u16, SourceLocation)>,
        secret: Option<&ValueWithOrigin>,
        accounting: bool,
    ) {
        // Without a secret, l2tpns never used the server. The empty secret fails validation, which alerts the
        // user.
        let secret = secret.cloned().unwrap_or_else(|| ValueWithOrigin::own(""));
        let address = ValueWithOrigin::new(address.to_string(), origin);
        let mut server = DraftTable::new("radius", None);
        server.set("address", address);
        server.set("secret", secret);
        let auth_port = port.as_ref().map_or(RADIUS_PORT, |(port, _)| *port);
        match port {
            Some((port, origin)) => {
                server.set("auth_port", ValueWithOrigin::new(i64::from(port), origin));
            }
            None => server.set("auth_port", ValueWithOrigin::own(i64::from(RADIUS_PORT))).remark(
                "No port was set. Debian's l2tpns uses port 1812; builds from older sources use 1645.",
            ),
        }
        // The accounting port is the authentication port plus 1. Port 0 disables accounting.
        let acct_port = if accounting { auth_port + 1 } else { 0 };
        server.set("acct_port", ValueWithOrigin::own(i64::from(acct_port)));
        server.set("require_message_authenticator", ValueWithOrigin::own("auto")).remark(UNSIGNED_REPLIES);
        self.draft.add(server);
    }

    /// Writes `[[pool]]`.
    fn pool(&mut self, ranges: Result<Vec<Range>, String>, listen: &[(Ipv4Addr, SourceLocation)]) {
        let mut pool = DraftTable::new("pool", None);
        pool.set("name", ValueWithOrigin::own("default"));
        let gateway = self.address("peer_address");
        let ranges = ranges.unwrap_or_else(|why| {
            pool.remark = Some(format!("Fill in the addresses of ip_pool: {why}."));
            Vec::new()
        });
        let (prefixes, lost) = prefixes(ranges, gateway.as_ref().map(|(gateway, _)| *gateway));
        let entry = pool.list("prefixes", prefixes);
        if lost > 0 {
            entry.remark(format!(
                "Holdfast does not assign the first and last address of a prefix, so this pool loses {lost} \
                 addresses."
            ));
        }
        match gateway {
            Some((gateway, origin)) if listen.iter().any(|(address, _)| *address == gateway) => {
                self.draft.warn(origin, "is the address that LACs dial, which subscribers must not reach; their gateway is now the first address of the pool");
            }
            Some((gateway, origin)) => drop(pool.set("gateway", ValueWithOrigin::new(gateway.to_string(), origin))),
            None => self.draft.warn(
                SourceLocation::default_of("peer_address"),
                "is not set; the subscribers' gateway is now the first address of the pool, not the address of the LNS",
            ),
        }
        pool.set("skip_0_and_255", ValueWithOrigin::own(true))
            .remark("l2tpns does not assign addresses that end in .0 or .255 either.");
        self.draft.add(pool);
    }

    /// Writes `[[lac]]`.
    fn lac(&mut self) {
        let mut lac = DraftTable::new("lac", None);
        lac.set("name", ValueWithOrigin::own("any"));
        lac.set("host_name", ValueWithOrigin::own("*"));
        if let Some(secret) = self.secret("l2tp_secret").filter(|secret| secret.value.as_str() != Some("")) {
            lac.set("secret", secret);
            lac.set("require_challenge", ValueWithOrigin::own(false)).remark(
                "l2tpns answers a LAC's tunnel challenge but does not challenge the LAC. Remove this line \
                 once every LAC has the secret.",
            );
        }
        if let Some((mtu, origin)) = self.number("l2tp_mtu") {
            lac.set("path_mtu", ValueWithOrigin::new(i64::try_from(mtu).unwrap_or(i64::MAX), origin));
        }
        self.draft.add(lac);
    }
}
