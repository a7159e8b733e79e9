//! Converts accel-ppp's `[l2tp]`, `[ppp]`, `[dns]`, `[ipv6-dns]` and `[client-ip-range]` sections.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::{Ipv4Net, Ipv4Subnets};

use super::OptionConverter;
use crate::addresses::parse_last_octet_range;
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;

const L2TP_PORT: u16 = 1701;
/// The defaults of `[l2tp] ppp-max-mtu` and `[ppp] max-mtu`, in bytes.
const L2TP_MAX_MTU: u32 = 1420;
const PPP_MAX_MTU: u32 = 1500;
/// The defaults of `[l2tp] timeout` and `rtimeout-cap`, which are longer than Holdfast's.
const L2TP_TIMERS: [(&str, &str); 2] = [("setup_timeout", "60s"), ("retransmit_cap", "16s")];
/// The maximum value of `[ppp] echo_failures`.
const ECHO_FAILURES_MAX: u32 = 100;

const NO_RANGE: &str = "allows no address, so accel-ppp rejected every LAC. The [[lac]] \"any\" has allowed = false; \
                        give it the addresses of your LACs and remove that line";
const NO_L2TP: &str = "is not loaded, so accel-ppp accepted no L2TP tunnel, and Holdfast serves nothing else. \
                       The [[lac]] \"any\" has allowed = false; remove that line to accept tunnels";
const MPPE_REQUIRED: &str = "requires MPPE, for which Holdfast needs MS-CHAPv2, but auth_mschap_v2 is not loaded. The [[lac]] \"any\" has \
                             allowed = false; add \"ms-chap-v2\" to [ppp] auth, and replace that line with mppe = \"required\"";

impl OptionConverter<'_> {
    /// Writes `[node]` and `[l2tp]`.
    pub(super) fn tunnels(&mut self) {
        let bind = self.parse::<Ipv4Addr>("l2tp", "bind", "an IPv4 address");
        let port = self.parse::<u16>("l2tp", "port", "a port");
        let origin = bind
            .as_ref()
            .map(|(_, setting)| &setting.origin)
            .or(port.as_ref().map(|(_, setting)| &setting.origin));
        if let Some(origin) = origin.cloned() {
            let address = bind.map_or(Ipv4Addr::UNSPECIFIED, |(address, _)| address);
            let port = port.map_or(L2TP_PORT, |(port, _)| port);
            let listen = vec![ValueWithOrigin::new(format!("{address}:{port}"), origin)];
            self.draft.section("node").list("listen", listen);
        }
        let host_name = self.draft.section("node").set("host_name", ValueWithOrigin::own("accel-ppp"));
        host_name.remark("The default of accel-ppp. A LAC may check it.");
        self.copy_text(("l2tp", "host-name"), ("node", "host_name"));
        for (key, default) in L2TP_TIMERS {
            self.draft
                .section("l2tp")
                .set(key, ValueWithOrigin::own(default))
                .remark("The default of accel-ppp.");
        }
        self.copy_seconds(("l2tp", "hello-interval"), ("l2tp", "hello_interval"));
        self.copy_seconds(("l2tp", "timeout"), ("l2tp", "setup_timeout"));
        self.copy_seconds(("l2tp", "rtimeout"), ("l2tp", "first_retransmit"));
        self.copy_seconds(("l2tp", "rtimeout-cap"), ("l2tp", "retransmit_cap"));
        self.copy_number(("l2tp", "retransmit"), ("l2tp", "max_retransmits"));
        self.copy_number(("l2tp", "recv-window"), ("l2tp", "window"));
        self.copy_number(("common", "max-sessions"), ("l2tp", "max_sessions"));
    }

    /// Writes `[ppp]`.
    pub(super) fn ppp(&mut self) {
        self.packet_size();
        self.echoes();
        let dns = ["dns1", "dns2"].map(|name| self.parse::<Ipv4Addr>("dns", name, "an IPv4 address"));
        let dns = dns
            .into_iter()
            .flatten()
            .map(|(dns, setting)| ValueWithOrigin::new(dns.to_string(), setting.origin));
        let dns: Vec<ValueWithOrigin> = dns.collect();
        if !dns.is_empty() {
            self.draft.section("ppp").list("dns", dns);
        }
        self.dns6();
    }

    fn dns6(&mut self) {
        let mut servers = Vec::new();
        for setting in
            self.settings.take_all("ipv6-dns", |setting| setting.name == "dns" || setting.value.is_none())
        {
            match setting.value.as_deref().unwrap_or(&setting.name).parse::<Ipv6Addr>() {
                Ok(address) => servers.push(ValueWithOrigin::new(address.to_string(), setting.origin)),
                Err(_) => self.draft.warn(setting.origin, "is left out: it is not an IPv6 address"),
            }
        }
        if !servers.is_empty() {
            self.draft.section("ppp").list("dns6", servers);
        }
    }

    /// Converts the MTU and MRU. accel-ppp uses the smallest of three limits, two of which have defaults.
    fn packet_size(&mut self) {
        let mut limit = |section, name, default| match self.positive(section, name) {
            Some((size, setting)) => (size, Some(setting.origin)),
            None => (default, None),
        };
        let limits = [limit("l2tp", "ppp-max-mtu", L2TP_MAX_MTU), limit("ppp", "max-mtu", PPP_MAX_MTU)];
        for key in ["mtu", "mru"] {
            let own = self.positive("ppp", key).map(|(size, setting)| (size, Some(setting.origin)));
            let smallest = own.iter().chain(&limits).min_by_key(|(size, _)| *size);
            let (size, origin) = smallest.expect("there are two limits").clone();
            let is_default = origin.is_none();
            let item = ValueWithOrigin { value: i64::from(size).into(), origin };
            let entry = self.draft.section("ppp").set(key, item);
            if is_default && key == "mtu" {
                entry.remark("accel-ppp capped MTU and MRU at this size by default ([l2tp] ppp-max-mtu, [ppp] max-mtu).");
            }
        }
    }

    /// Converts the LCP echo options. With `lcp-echo-timeout`, accel-ppp counts unanswered requests only
    /// after that many seconds without traffic.
    fn echoes(&mut self) {
        let interval = self.positive("ppp", "lcp-echo-interval");
        let failures = self.positive("ppp", "lcp-echo-failure");
        let timeout = self.positive("ppp", "lcp-echo-timeout");
        let Some((seconds, setting)) = interval else {
            for (_, setting) in [failures, timeout].into_iter().flatten() {
                self.draft.leave(setting.origin, "has no effect without lcp-echo-interval");
            }
            let entry = self.draft.section("ppp").set("echo_interval", ValueWithOrigin::own("0s"));
            entry.remark("accel-ppp sent no LCP Echo-Requests. Remove this line to detect dead sessions.");
            return;
        };
        let timeout = timeout.map(|(timeout, setting)| (timeout.div_ceil(seconds), setting));
        let both = [timeout, failures].into_iter().flatten();
        let count = both.reduce(|(a, setting), (b, _)| (a.saturating_add(b), setting));
        let ppp = self.draft.section("ppp");
        ppp.set("echo_interval", ValueWithOrigin::new(format!("{seconds}s"), setting.origin.clone()));
        match count {
            Some((count, setting)) => {
                let most = i64::from(count.min(ECHO_FAILURES_MAX));
                ppp.set("echo_failures", ValueWithOrigin::new(most, setting.origin.clone()));
                if count > ECHO_FAILURES_MAX {
                    let why = format!("a session ends after {ECHO_FAILURES_MAX} unanswered Echo-Requests, Holdfast's maximum");
                    self.draft.warn(setting.origin, why);
                }
            }
            None => self.draft.warn(
                setting.origin,
                "lcp-echo-failure is not set; Holdfast ends a session after 5 unanswered Echo-Requests ([ppp] echo_failures)",
            ),
        }
    }

    /// Writes `[[lac]]`.
    pub(super) fn lac(&mut self) {
        let mut lac = DraftTable::new("lac", None);
        lac.set("name", ValueWithOrigin::own("any"));
        lac.set("host_name", ValueWithOrigin::own("*"));
        let mut blockers = Vec::new();
        match self.client_ranges() {
            Some(ranges) if ranges.is_empty() => {
                blockers.push((SourceLocation::default_of("[client-ip-range]"), NO_RANGE))
            }
            Some(ranges) => drop(lac.list("addresses", ranges)),
            None => {}
        }
        if !self.modules.has("l2tp") {
            blockers.push((SourceLocation::default_of("[modules] l2tp"), NO_L2TP));
        }
        blockers.extend(self.mppe(&mut lac).map(|origin| (origin, MPPE_REQUIRED)));
        for (origin, why) in blockers {
            lac.set("allowed", ValueWithOrigin::own(false))
                .remark("The notes at the top of this file give the reason.");
            self.draft.warn(origin, why);
        }
        if let Some(setting) = self.take("l2tp", "secret").filter(|secret| !secret.text().is_empty()) {
            lac.set("secret", self.secret(setting.text(), &setting));
        }
        if let Some((number, setting)) = self.number("l2tp", "avp_permissive") {
            lac.set("permissive", ValueWithOrigin::new(number > 0, setting.origin));
        }
        if lac.get("allowed").is_some() {
            self.draft.add(loopback_only(&lac));
        }
        self.draft.add(lac);
    }

    /// Returns the source prefixes from which LACs may connect, or `None` for any address.
    fn client_ranges(&mut self) -> Option<Vec<ValueWithOrigin>> {
        let mut items = Vec::new();
        let mut is_disabled = false;
        for setting in self.settings.take_all("client-ip-range", |_| true) {
            let nets: Vec<Ipv4Net> =
                match (setting.name.parse::<Ipv4Net>(), parse_last_octet_range(&setting.name)) {
                    (Ok(net), _) => vec![net.trunc()],
                    (_, Some((first, last))) => Ipv4Subnets::new(first, last, 0).collect(),
                    _ if setting.name == "disable" => vec![Ipv4Net::default()],
                    _ => {
                        self.draft.warn(
                            setting.origin,
                            "is left out, as in accel-ppp: it is neither a prefix nor a range",
                        );
                        continue;
                    }
                };
            is_disabled |= nets.contains(&Ipv4Net::default());
            items
                .extend(nets.iter().map(|net| ValueWithOrigin::new(net.to_string(), setting.origin.clone())));
        }
        (!is_disabled).then_some(items)
    }
}

/// Returns a LAC profile for test calls from the host itself, with the secret of the disabled profile
/// `closed`. A configuration must allow at least one LAC.
fn loopback_only(closed: &DraftTable) -> DraftTable {
    let mut lac = DraftTable::new("lac", None);
    lac.remark = Some("Only for test calls from this host.".to_owned());
    lac.set("name", ValueWithOrigin::own("loopback"));
    lac.list("addresses", vec![ValueWithOrigin::own("127.0.0.1/32")]);
    lac.entries.extend(closed.get("secret").cloned());
    lac
}
