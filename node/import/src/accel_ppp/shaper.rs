//! Converts `[shaper]` and `session-timeout`: which RADIUS attributes carry rate limits, their unit, and the
//! default limits.

use holdfast_config::AttributeName;

use super::parser::Setting;
use super::{OptionConverter, leading_number};
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::notes::sanitize_name;
use crate::source::SourceLocation;

/// accel-ppp's rates are in kbit/s.
const KBIT: u64 = 1_000;
/// The attribute from which accel-ppp reads rates unless `attr` is set.
const FILTER_ID: &str = "Filter-Id";
const FILTER_ID_TYPE: &str = "11";
/// Holdfast reads the `rate-limit` lines of this attribute as accel-ppp does, without a setting.
const CISCO_AVPAIR: &str = "Cisco-AVPair";
const DEFAULT_POLICY: &str = "default";

/// Enterprise numbers by the names that RADIUS dictionaries use.
const VENDORS: [(&str, u32); 9] = [
    ("Cisco", 9),
    ("Microsoft", 311),
    ("Ascend", 529),
    ("Huawei", 2011),
    ("Alcatel", 3041),
    ("Roaring-Penguin", 10055),
    ("WISPr", 14122),
    ("ChilliSpot", 14559),
    ("Mikrotik", 14988),
];

const NO_SHAPER: &str = "is not loaded, so accel-ppp itself applied no rate limit. Holdfast applies the \
                         rate limits in RADIUS replies, such as Filter-Id and Mikrotik-Rate-Limit, unless \
                         [aaa] ignore_attributes lists them";
const UNLIMITED_BY_REPLY: &str = "becomes the [[policy]] \"default\". Unlike in accel-ppp, this default \
                                  also applies to a direction for which a RADIUS reply sets the rate 0, \
                                  and to the other direction if the reply limits only one";

/// Downstream and upstream, in bit/s; 0 is no limit.
pub(super) type Rates = (u64, u64);

/// The rate and timeout settings that apply to all subscribers.
#[derive(Debug)]
pub(super) struct RateAndTimeoutDefaults {
    /// The value of `rate-multiplier`.
    pub(super) multiplier: f64,
    /// Whether `rate-limit` is set.
    pub(super) has_default_rate: bool,
    session_timeout: Option<ValueWithOrigin>,
}

impl RateAndTimeoutDefaults {
    /// Builds a policy with these rates. Every policy repeats the session timeout, because a subscriber with
    /// a policy does not get the default policy.
    pub(super) fn policy(
        &self,
        name: ValueWithOrigin,
        rates: Option<(Rates, &SourceLocation)>,
    ) -> DraftTable {
        let mut policy = DraftTable::new("policy", None);
        policy.set("name", name);
        if let Some(((down, up), origin)) = rates {
            for (key, bits) in
                [("rate_down", down), ("rate_up", up)].into_iter().filter(|(_, bits)| *bits > 0)
            {
                policy.set(key, ValueWithOrigin::new(format_rate(bits), origin.clone()));
            }
        }
        if let Some(timeout) = &self.session_timeout {
            policy.set("session_timeout", timeout.clone());
        }
        policy
    }
}

impl OptionConverter<'_> {
    /// Writes `[[rate_attribute]]`, `[aaa] default_policy` and `ignore_attributes`.
    pub(super) fn limits(&mut self) -> RateAndTimeoutDefaults {
        let multiplier = self.multiplier();
        match (self.modules.has("radius"), self.modules.has("shaper")) {
            (true, true) => self.rate_attributes(multiplier.as_ref()),
            (true, false) => self.draft.warn(SourceLocation::default_of("[modules] shaper"), NO_SHAPER),
            (false, _) => {}
        }
        let [of_l2tp, common] = ["l2tp", "common"].map(|section| self.positive(section, "session-timeout"));
        let timeout = of_l2tp.or(common);
        let rates = self.default_rates();
        let limits = RateAndTimeoutDefaults {
            multiplier: multiplier.map_or(1.0, |(multiplier, _)| multiplier),
            has_default_rate: rates.is_some(),
            session_timeout: timeout
                .map(|(seconds, setting)| ValueWithOrigin::new(format!("{seconds}s"), setting.origin)),
        };
        if limits.has_default_rate || limits.session_timeout.is_some() {
            let rates = rates.as_ref().map(|(rates, origin)| (*rates, origin));
            self.draft.add(limits.policy(ValueWithOrigin::own(DEFAULT_POLICY), rates));
            self.draft.section("aaa").set("default_policy", ValueWithOrigin::own(DEFAULT_POLICY));
        }
        limits
    }

    fn multiplier(&mut self) -> Option<(f64, Setting)> {
        let setting = self.take("shaper", "rate-multiplier")?;
        let number = setting.text().split_ascii_whitespace().next().and_then(|word| word.parse::<f64>().ok());
        let Some(multiplier) = number.filter(|number| number.is_finite() && *number > 0.0) else {
            self.draft.warn(
                setting.origin,
                "is left out, so rates are read as kbit/s: it is not a positive number",
            );
            return None;
        };
        Some((multiplier, setting))
    }

    /// Reads `rate-limit=DOWN/UP`, in kbit/s. accel-ppp applies neither suffixes nor the multiplier to it.
    fn default_rates(&mut self) -> Option<(Rates, SourceLocation)> {
        let setting = self.take("shaper", "rate-limit")?;
        let origin = setting.origin.clone();
        let Some((down, rest)) = leading_number(setting.text()) else {
            self.draft
                .warn(origin, "is left out, so there is no default rate limit: it is not DOWN/UP in kbit/s");
            return None;
        };
        let (up, rest) = match rest.strip_prefix('/') {
            Some(up) => leading_number(up).unwrap_or((0, up)),
            None => (down, rest),
        };
        if !rest.is_empty() {
            let why =
                format!("is read as {down}/{up} kbit/s, as in accel-ppp, which ignores units in this option");
            self.draft.warn(origin.clone(), why);
        }
        let rates = (u64::from(down) * KBIT, u64::from(up) * KBIT);
        if rates != (0, 0) && self.modules.has("radius") {
            self.draft.warn(origin.clone(), UNLIMITED_BY_REPLY);
        }
        (rates != (0, 0)).then_some((rates, origin))
    }

    fn rate_attributes(&mut self, multiplier: Option<&(f64, Setting)>) {
        let [vendor, both, down, up] =
            ["vendor", "attr", "attr-down", "attr-up"].map(|name| self.take("shaper", name));
        let [down, up] =
            [down, up].map(|own| self.attribute(vendor.as_ref(), own.as_ref().or(both.as_ref())));
        let name = |item: &Option<ValueWithOrigin>| {
            item.as_ref().and_then(|item| item.value.as_str().map(str::to_owned))
        };
        let names = [name(&down), name(&up)];
        // Scripts get all attributes of the reply, and may have used Filter-Id.
        if !names.contains(&Some(FILTER_ID.to_owned())) && !self.modules.has("pppd_compat") {
            self.ignore_attribute(FILTER_ID);
        }
        let unit =
            multiplier.filter(|(multiplier, _)| *multiplier != 1.0).map(|multiplier| self.unit(multiplier));
        let uses = match names[0] == names[1] {
            true => vec![(down, "both")],
            false => vec![(down, "down"), (up, "up")],
        };
        for (name, direction) in uses {
            let Some(name) = name else { continue };
            // Skip only Cisco-AVPair, which needs no setting. Filter-Id gets a `[[rate_attribute]]`, so that
            // it takes precedence over rate attributes that accel-ppp did not read.
            if name.value.as_str() == Some(CISCO_AVPAIR) {
                continue;
            }
            let origin = name.origin.clone().or_else(|| unit.as_ref()?.origin.clone());
            let mut table = DraftTable::new("rate_attribute", origin);
            table.set("name", name);
            table.set("direction", ValueWithOrigin::own(direction));
            table.set("unit", unit.clone().unwrap_or_else(|| ValueWithOrigin::own(KBIT as i64)));
            self.draft.add(table);
        }
    }

    /// Returns the unit of a rate without a suffix, in bit/s.
    fn unit(&mut self, (multiplier, setting): &(f64, Setting)) -> ValueWithOrigin {
        let unit = (multiplier * KBIT as f64).round() as i64;
        let why = format!(
            "a plain number in a rate attribute is multiplied by {unit} bit/s, as before. A number with K, M or G is taken as written, \
             whereas accel-ppp applied the multiplier to it too"
        );
        self.draft.warn(setting.origin.clone(), why);
        ValueWithOrigin::new(unit, setting.origin.clone())
    }

    /// Holdfast's name for the attribute that `attr` names, or for accel-ppp's default.
    fn attribute(&mut self, vendor: Option<&Setting>, attr: Option<&Setting>) -> Option<ValueWithOrigin> {
        let Some(origin) = attr.or(vendor).map(|setting| setting.origin.clone()) else {
            return Some(ValueWithOrigin::own(FILTER_ID));
        };
        let text = attr.map_or(FILTER_ID_TYPE, Setting::text);
        let name = match (text.parse::<u8>(), vendor.map(|vendor| vendor_number(vendor.text()))) {
            (Err(_), _) | (Ok(_), None) => Some(text.to_owned()),
            (Ok(kind), Some(vendor)) => vendor.map(|vendor| format!("26.{vendor}.{kind}")),
        };
        let name = name.map(|name| match name.as_str() {
            FILTER_ID_TYPE => FILTER_ID.to_owned(),
            "26.9.1" => CISCO_AVPAIR.to_owned(),
            _ => name,
        });
        let Some(name) = name.filter(|name| name.parse::<AttributeName>().is_ok()) else {
            let why = format!(
                "Holdfast does not know the attribute {} or its vendor, so these subscribers have NO rate limit. Add a [[rate_attribute]] \
                 with its number from your dictionary, such as name = \"26.VENDOR.TYPE\"",
                sanitize_name(text)
            );
            self.draft.warn(origin, why);
            return None;
        };
        Some(ValueWithOrigin::new(name, origin))
    }
}

fn vendor_number(text: &str) -> Option<u32> {
    let known = VENDORS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
    known.map(|(_, number)| *number).or_else(|| text.parse().ok())
}

/// Formats a rate for the configuration file with the largest exact unit, such as `10M`.
pub(super) fn format_rate(bits: u64) -> String {
    let units = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    let unit = units.into_iter().find(|(unit, _)| bits.is_multiple_of(*unit));
    unit.map_or_else(|| bits.to_string(), |(unit, name)| format!("{}{name}", bits / unit))
}
