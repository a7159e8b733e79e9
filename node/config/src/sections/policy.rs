//! `[[policy]]`: the rate limits, filters, timeouts and IPv6 options of a product.

use std::collections::HashSet;
use std::time::Duration;

use holdfast_dataplane::bond::BondMode;
use holdfast_dataplane::rate::{OVERHEAD_MAX, RATE_MAX};
use holdfast_lns::ipv6::cpe_options::{CpeOptions, DhcpOption, DomainName, Nat64Prefix};
use holdfast_lns::line_percent_and_overhead::{LineRatePolicy, LineType};

use super::filter::FILTERS_MAX;
use crate::keys::{KeyValueType, choices, converted, duration, list, name, number, section, value};
use crate::load::read::{RawValue, Reader, Scalar, Section};
use crate::model::Config;

/// The longest timeout.
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// The minimum burst in bytes: one full-size packet with its headers.
const BURST_MIN: u32 = 1_600;
/// The maximum burst in bytes.
const BURST_MAX: u32 = 1 << 30;
/// The minimum rate limit in bit/s. A lower value probably lacks its unit.
const RATE_MIN: u64 = 1_000;
const UNITS: [(char, u64); 3] = [('k', 1_000), ('M', 1_000_000), ('G', 1_000_000_000)];

section! {
    /// `[[policy]]`. A rate limit or burst size that is not set is 0.
    pub struct PolicyConfig {
        /// Name of the policy. It must be unique among policies and filters.
        name: String = name::<253>().example("fibre-100").required().public(),
        /// The [VRF](vrfs.md) of the sessions that log in with this policy.
        vrf: Option<String> = value().example("red").optional("none").listed_after("metric").public(),
        /// Upload rate limit (from the subscriber), 1k to 400G bit/s.
        rate_up: u64 = converted(|rate: Rate| rate.0).example("40M").unset("unlimited", 0).public(),
        /// Download rate limit (to the subscriber), 1k to 400G bit/s.
        rate_down: u64 = converted(|rate: Rate| rate.0).example("100M").unset("unlimited", 0).public(),
        /// Upload burst size: how many bytes the subscriber may send faster than `rate_up`.
        burst_up: u32 = number(BURST_MIN..=BURST_MAX).unset("10 ms at the rate limit; 250 ms with `rate_mode = \"police\"`; 125 ms for an Ethernet pseudowire", 0)
            .public(),
        /// Download burst size: how many bytes the subscriber may receive faster than `rate_down`.
        burst_down: u32 = number(BURST_MIN..=BURST_MAX).unset("10 ms at the rate limit; 250 ms with `rate_mode = \"police\"`; 125 ms for an Ethernet pseudowire", 0)
            .public(),
        /// Names of the `[[filter]]` sections to apply to the sessions, at most 16.
        filters: Vec<String> = list().example("no-mail").default("").listed_after("idle_timeout").public(),
        /// Maximum duration of a session. `"0s"` means no limit.
        session_timeout: Duration = duration(Duration::ZERO..=YEAR).default("0s").public(),
        /// A session ends after this long without user traffic. `"0s"` means no limit.
        idle_timeout: Duration = duration(Duration::ZERO..=YEAR).default("0s").public(),
        /// Also limits uploads to this percentage of the line's upstream speed, as the LAC reports it.
        /// Requires `rate_up`.
        line_percent_up: u8 = number(1..=100).example("95").unset("the line's speed is not used", 0).public(),
        /// Also limits downloads to this percentage of the line's downstream speed. Requires `rate_down`.
        line_percent_down: u8 = number(1..=100).example("95").unset("the line's speed is not used", 0).public(),
        /// How the line carries packets, which decides their overhead. `"auto"` means ATM if the LAC says so,
        /// and otherwise PTM.
        line_type: LineType = value().default("auto"),
        /// Bytes that the line adds to each IP packet, without ATM's cell headers and PTM's 64/65 encoding.
        line_overhead: Option<u8> = number(0..=OVERHEAD_MAX).example("30").optional("as `line_type` implies")
            .public(),
        /// With `"backup"`, the [lines of one customer](business-lines.md#backup-lines) may have the same fixed address
        /// and prefixes. With `"bond"`, lines with the same metric also [share the
        /// downloads](business-lines.md#bonding), and `"bond-flows"` always keeps each flow on one line. Each line
        /// needs the setting at its login.
        multi_line: MultiLineMode = value().default("off"),
        /// With `multi_line`: the working line with the lowest metric gets the downloads. The value is also added to
        /// the metrics of the line's routes.
        metric: u32 = number(0..=65_535).default(0).public(),
        /// The sessions' share of a full `[[aggregate]]`, relative to other sessions. A reload applies it to
        /// existing sessions.
        weight: u8 = number(1..=u8::MAX).default(1).public(),
        /// Whether traffic above the rate limit is queued or dropped. Policing needs far less CPU, but suits
        /// only lines that are much faster than the limit. A reload applies it to existing sessions.
        rate_mode: RateMode = value().default("shape"),
        /// With `false`, a login with this policy gets no IPv4 address, unless RADIUS or its `[[user]]` names an address
        /// or a pool.
        ipv4: bool = value().default(true).since(18),
        /// The DNS name of the [DS-Lite](ipv6.md#ipv4-as-a-service) tunnel endpoint, which DHCPv6 offers.
        aftr_name: Option<DomainName> = value().example("aftr.isp.example").optional("none").since(18).public(),
        /// The NAT64 prefix, which Router Advertisements announce: a /96, /64, /56, /48, /40 or /32.
        nat64_prefix: Option<Nat64Prefix> = value().example("64:ff9b::/96").optional("none").since(18).public(),
        /// [Further DHCPv6 options](ipv6.md#other-dhcpv6-options), each as `NUMBER TYPE VALUE`. Together with `aftr_name`,
        /// they may have 512 bytes.
        dhcpv6_options: Vec<DhcpOption> = list().example("24 domain isp.example").default("").since(18).withheld(),
    }
}

choices! {
    /// What the XDP fast path does with a subscriber's packets above the rate limit.
    pub enum RateMode {
        /// Passes them to the queues of the packet threads.
        Shape = "shape",
        /// Drops them.
        Police = "police",
    }
}

choices! {
    /// How a session relates to the other lines of its customer.
    pub enum MultiLineMode {
        /// The session's addresses are its own.
        Off = "off",
        /// The lines share their fixed addresses, and one line gets the downloads.
        Backup = "backup",
        /// The lines also share the downloads, by packet if their delays allow it.
        Bond = "bond",
        /// The lines share the downloads by flow.
        BondFlows = "bond-flows",
    }
}

choices!(LineType {
    LineType::Auto => "auto",
    LineType::Ethernet => "ethernet",
    LineType::Ptm => "ptm",
    LineType::Atm => "atm"
});

impl PolicyConfig {
    /// Returns the limits that are relative to the line speed: upstream, then downstream.
    pub fn line_rates(&self) -> [LineRatePolicy; 2] {
        [self.line_percent_up, self.line_percent_down].map(|percent| match percent {
            0 => LineRatePolicy::default(),
            percent => LineRatePolicy { percent, line_type: self.line_type, overhead: self.line_overhead },
        })
    }

    /// Returns `metric` if the policy has `multi_line`.
    pub fn line_metric(&self) -> Option<u32> {
        (self.multi_line != MultiLineMode::Off).then_some(self.metric)
    }

    /// The kind of bonding that `multi_line` selects.
    pub fn bond(&self) -> Option<BondMode> {
        match self.multi_line {
            MultiLineMode::Off | MultiLineMode::Backup => None,
            MultiLineMode::Bond => Some(BondMode::Packets),
            MultiLineMode::BondFlows => Some(BondMode::Flows),
        }
    }

    /// What the CPE is told about the ISP's services, if anything.
    pub fn cpe_options(&self) -> Option<CpeOptions> {
        let (aftr_name, dhcp) = (self.aftr_name.clone(), self.dhcpv6_options.clone());
        Some(CpeOptions { aftr_name, nat64_prefix: self.nat64_prefix, dhcp })
            .filter(|it| *it != CpeOptions::default())
    }

    /// Whether it has `rate_mode = "police"`.
    pub fn polices(&self) -> bool {
        self.rate_mode == RateMode::Police
    }

    /// Whether a rate limit is derived from the line speed.
    pub fn follows_line(&self) -> bool {
        self.line_rates().iter().any(LineRatePolicy::is_set)
    }
}

macro_rules! parsed_from_text {
    ($($type:ty),*) => {$(
        impl Scalar for $type {
            fn from_raw(raw: &RawValue) -> Result<Self, String> {
                raw.text()?.parse()
            }

            fn show(&self) -> Option<String> {
                Some(self.to_string())
            }
        }

        crate::digest_text::digest_texts! { $type => |it| it.to_string(); }
    )*};
}

parsed_from_text!(DomainName, Nat64Prefix, DhcpOption);

/// A rate in bit/s, written as `512k`, `10M`, `1G` or a plain number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rate(pub(crate) u64);

impl Scalar for Rate {
    const KIND: KeyValueType = KeyValueType::Rate;

    fn from_raw(raw: &RawValue) -> Result<Self, String> {
        let text = match raw.whole_number() {
            Some(number) => &number.to_string(),
            None => raw.text()?,
        };
        let unit = UNITS.iter().find(|(unit, _)| text.ends_with(*unit));
        let (digits, factor) =
            unit.map_or((text, 1), |(unit, factor)| (text.trim_end_matches(*unit), *factor));
        let number: Option<u64> = digits.trim_end().parse().ok();
        let rate = number.and_then(|number| number.checked_mul(factor));
        match rate {
            Some(rate) if is_valid_rate(rate) => Ok(Self(rate)),
            Some(rate) if (1..RATE_MIN).contains(&rate) => Err(format!(
                "is {rate} bit/s, below the minimum of 1k; add a unit, as in \"512k\" or \"10M\""
            )),
            Some(0) => Err("must not be 0; omit the key for no rate limit".to_owned()),
            Some(_) => {
                Err(format!("is above {} Gbit/s; omit the key for no rate limit", RATE_MAX / 1_000_000_000))
            }
            None => {
                Err(format!("must be a rate in bit/s such as \"512k\", \"10M\" or \"1G\", not \"{text}\""))
            }
        }
    }
}

/// Whether `bits` per second is within the supported range of rate limits.
pub fn is_valid_rate(bits: u64) -> bool {
    (RATE_MIN..=RATE_MAX).contains(&bits)
}

pub(crate) fn policy_rules(policy: &mut PolicyConfig, s: &Section<'_>) {
    for (burst, key, rate) in
        [(policy.burst_up, "burst_up", policy.rate_up), (policy.burst_down, "burst_down", policy.rate_down)]
    {
        if burst > 0 && rate == 0 {
            s.add_error(key, "has no effect without a rate limit in the same direction");
        }
    }
    line_rules(policy, s);
    if policy.metric > 0 && policy.line_metric().is_none() {
        s.add_error("metric", "has no effect without multi_line; add multi_line = \"backup\"");
    }
    for (timeout, key) in [(policy.session_timeout, "session_timeout"), (policy.idle_timeout, "idle_timeout")]
    {
        if timeout.subsec_nanos() > 0 {
            s.add_error(key, "must be a whole number of seconds");
        }
    }
    let options = policy.cpe_options().unwrap_or_default().dhcp_options(None);
    let (bytes, limit) =
        (options.iter().map(|option| 4 + option.value.len()).sum::<usize>(), CpeOptions::DHCP_BYTES_MAX);
    if bytes > limit {
        s.add_error("dhcpv6_options", format!("needs {bytes} bytes in a reply; the limit is {limit}"));
    }
    let count = policy.filters.len();
    if count > FILTERS_MAX {
        s.add_error("filters", format!("has {count} names; the limit is {FILTERS_MAX}"));
    }
}

fn line_rules(policy: &PolicyConfig, s: &Section<'_>) {
    if policy.bond().is_some() && policy.polices() {
        s.add_error(
            "rate_mode",
            "\"police\" would drop the packets that the other bonded lines should carry; remove it, \
             or use multi_line = \"backup\"",
        );
    }
    if policy.follows_line() && policy.polices() {
        s.add_error(
            "rate_mode",
            "\"police\" would fill the queue of a line that is barely faster than the rate; remove it, or remove line_percent_up and line_percent_down",
        );
    }
    for (percent, key, rate, rate_key) in [
        (policy.line_percent_up, "line_percent_up", policy.rate_up, "rate_up"),
        (policy.line_percent_down, "line_percent_down", policy.rate_down, "rate_down"),
    ] {
        if percent > 0 && rate == 0 {
            s.add_error(
                key,
                format!("would leave a session unlimited if its LAC reports no speed; also set {rate_key}"),
            );
        }
    }
    for (is_set, key) in
        [(policy.line_type != LineType::Auto, "line_type"), (policy.line_overhead.is_some(), "line_overhead")]
    {
        if is_set && !policy.follows_line() {
            s.add_error(key, "has no effect without line_percent_up or line_percent_down");
        }
    }
}

/// Reports users whose policy does not exist.
pub(crate) fn check(config: &Config, reader: &Reader) {
    let names: HashSet<&String> = config.policies.iter().map(|policy| &policy.name).collect();
    for (index, user) in config.users.iter().enumerate() {
        if let Some(name) = &user.policy
            && !names.contains(name)
        {
            reader.mistake(
                &format!("user[{index}].policy"),
                format!("there is no [[policy]] named \"{name}\""),
            );
        }
    }
}
