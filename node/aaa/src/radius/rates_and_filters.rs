//! Parses the rate limits, policies and filters in an Access-Accept or a CoA-Request.

mod acls;
mod rates;

pub(super) use rates::NOT_BINDING;

use std::sync::LazyLock;

use holdfast_cluster::records::Service;
use holdfast_config::AttributeSettings;
use holdfast_config::radius_attributes::{Action, Direction, RateOrFilterAttribute as Kind};
use holdfast_telemetry::dates::WallTime;

use self::acls::FilterCollector;
use self::rates::{RateCollector, RateLimitSource};
use super::attribute_results::{AttributeResult, Outcome};
use super::classification::ClassifiedAttribute;
use super::rate_formats::{self, KILO, RateAndBurst};
use crate::Policies;
use crate::filter_names::FilterScope;
use crate::policy::UnknownPolicy;

/// The policy that `throttle=yes` selects; the importer for l2tpns writes it.
const THROTTLED: &str = "throttled";
const NOT_CONFIGURED: &str = "no [[filter]] or [[policy]] has this name";

/// The configuration that is needed to interpret attributes.
#[derive(Clone, Copy, Debug)]
pub struct AttributeContext<'c> {
    /// The policies and filters that attributes may name.
    pub policies: &'c Policies,
    /// The operator's overrides of the attribute table.
    pub settings: &'c AttributeSettings,
    /// The current time and time zone, for expiry dates.
    pub time: WallTime,
    /// The session table's version, which decides what can be stored.
    pub table_version: u32,
}

/// A configuration without policies, filters or overrides of the attribute table.
impl Default for AttributeContext<'_> {
    fn default() -> Self {
        static EMPTY: LazyLock<(Policies, AttributeSettings)> = LazyLock::new(Default::default);
        let (policies, settings) = &*EMPTY;
        Self {
            policies,
            settings,
            time: WallTime::default(),
            table_version: holdfast_cluster::limits::COMMAND_VERSION,
        }
    }
}

/// Collects the service attributes of one packet: those that set rate limits, policies or filters.
#[derive(Debug)]
pub(crate) struct RateAndFilterCollector<'c> {
    context: AttributeContext<'c>,
    rates: RateCollector,
    access: FilterCollector,
    /// The policy names for the upload and the download.
    policies: [String; 2],
}

/// The rate limits, policies and filters that a packet sets.
#[derive(Debug)]
pub(crate) struct RequestedRatesAndFilters {
    /// The service settings. A rate that the packet does not set is 0.
    pub service: Service,
    /// The name of a separate policy for the download.
    pub policy_down: String,
    /// The rate limit for the upload, if the packet sets one.
    pub up: Option<RateAndBurst>,
    /// The rate limit for the download, if the packet sets one.
    pub down: Option<RateAndBurst>,
    /// The directions and address families that `service.rules` covers, if the rules come from Cisco access
    /// lists.
    pub lists: Vec<FilterScope>,
}

type ApplyResult = Result<Outcome, &'static str>;

impl<'c> RateAndFilterCollector<'c> {
    /// Creates an empty collector.
    pub(crate) fn new(context: AttributeContext<'c>) -> Self {
        Self {
            context,
            rates: RateCollector::default(),
            access: FilterCollector::default(),
            policies: Default::default(),
        }
    }

    /// Applies an attribute that sets a rate limit, policy or filter according to the attribute table or a
    /// `[[rate_attribute]]`. Returns `None` for any other attribute. `index` is its index in the `findings`
    /// that `finish` receives.
    pub(crate) fn take(&mut self, index: usize, item: &ClassifiedAttribute<'_>) -> Option<Outcome> {
        self.rates.source = RateLimitSource { place: index, is_configured: false };
        let taken = match (self.apply_configured_rate(item), item.action) {
            (Some(taken), _) => taken,
            (None, Action::Service(kind)) => self.apply_known_format(index, item, kind),
            (None, _) => return None,
        };
        Some(taken.unwrap_or_else(Outcome::Rejected))
    }

    /// Resolves the settings that depend on several attributes, and updates those attributes' outcomes.
    pub(crate) fn finish(self, findings: &mut [AttributeResult<'_>]) -> RequestedRatesAndFilters {
        let mut correct = |index: usize, outcome| {
            if !matches!(findings[index].outcome, Outcome::Rejected(_)) {
                findings[index].outcome = outcome;
            }
        };
        let [up, down] = self.rates.finish(&mut correct);
        let lists = self.access.lists();
        let (filters, rules) = self.access.finish(&mut correct);
        let [policy, policy_down] = self.policies;
        let (up_limit, down_limit) = (up.unwrap_or_default(), down.unwrap_or_default());
        let service = Service {
            policy,
            rate_up: up_limit.rate,
            rate_down: down_limit.rate,
            burst_up: up_limit.burst,
            burst_down: down_limit.burst,
            filters,
            rules,
            ..Service::default()
        };
        RequestedRatesAndFilters { service, policy_down, up, down, lists }
    }

    /// Applies a matching `[[rate_attribute]]`, which overrides the attribute table. It does not apply to
    /// policy and filter names, or to the Cisco and mpd5 formats, which contain their own direction.
    fn apply_configured_rate(&mut self, item: &ClassifiedAttribute<'_>) -> Option<ApplyResult> {
        let settings = self.context.settings.rates.iter();
        let mut configured = settings.filter(|rate| rate.name == item.name).peekable();
        configured.peek().filter(|_| !item.whole.value.is_empty())?;
        let text = item.value.text().ok();
        let kind = match item.action {
            Action::Service(kind) => Some(kind),
            _ => None,
        };
        let text = match kind {
            Some(
                Kind::RateLimit | Kind::TrafficShape | Kind::QosClass(_) | Kind::AccountInfo | Kind::MpdLimit,
            ) => {
                return None;
            }
            Some(Kind::Rate(..) | Kind::PeakRate(_) | Kind::ZteRate(_) | Kind::AscendDataRate) => None,
            Some(_) if text.is_some_and(|text| self.context.policies.knows(text)) => return None,
            Some(Kind::FilterId) if !text.is_some_and(rate_formats::is_rate_like) => return None,
            Some(_) => text,
            // An attribute such as Class can occur several times, so use only values that look like a rate.
            None if matches!(item.action, Action::Session(_) | Action::Stored(_)) => {
                Some(text.filter(|text| rate_formats::is_rate_like(text))?)
            }
            // A four-byte value of an unknown attribute is an integer, unless it looks like a rate in text
            // form.
            None => text.filter(|text| item.value.u32().is_err() || rate_formats::is_rate_like(text)),
        };
        self.rates.source.is_configured = true;
        let taken = configured.try_for_each(|rate| {
            let [down, up] = match text {
                Some(text) if kind == Some(Kind::MikrotikRate) => {
                    rate_formats::parse_pair(text, rate.unit).map(|[up, down]| [down, up])?
                }
                Some(text) => rate_formats::parse_pair(text, rate.unit)?,
                None => [RateAndBurst::new(integer(item)?, rate.unit)?; 2],
            };
            let both = [(Direction::Down, down), (Direction::Up, up)].into_iter();
            let wanted = both.filter(|(direction, _)| rate.direction.is_none_or(|only| only == *direction));
            self.rates.set_all(wanted);
            Ok(())
        });
        Some(taken.map(|()| Outcome::Applied))
    }

    // This function is long because it has one match arm per format.
    fn apply_known_format(
        &mut self,
        index: usize,
        item: &ClassifiedAttribute<'_>,
        kind: Kind,
    ) -> ApplyResult {
        let policies = self.context.policies;
        match kind {
            Kind::Rate(direction, unit) => {
                self.rates.set(direction, RateAndBurst::new(integer(item)?, unit)?)
            }
            Kind::PeakRate(direction) => {
                self.rates.add_fallback(direction, RateAndBurst::new(integer(item)?, 1)?)
            }
            Kind::ZteRate(direction) => self.rates.set(direction, rate_formats::zte(integer(item)?)?),
            Kind::MpdLimit => self.rates.add_scoped(rate_formats::mpd_limit(text(item)?)?),
            Kind::AscendDataRate => self.rates.add_ascend(RateAndBurst::new(integer(item)?, 1)?),
            Kind::FilterId => match text(item)? {
                number if super::cisco_acl::is_list_number(number) => {
                    return self.filter(number, FilterScope::ALL);
                }
                rate if rate_formats::is_rate_like(rate) && !policies.knows(rate) => {
                    self.rates.set_all(
                        [Direction::Down, Direction::Up]
                            .into_iter()
                            .zip(rate_formats::parse_pair(rate, KILO)?),
                    );
                }
                // accel-ppp reads Cisco's commands in any attribute.
                commands if commands.contains("rate-limit ") && !policies.knows(commands) => {
                    for arguments in commands.split("rate-limit ").skip(1) {
                        self.rates.add_scoped(rate_formats::rate_limit(arguments)?);
                    }
                }
                name => return self.filter(name, FilterScope::ALL),
            },
            Kind::MikrotikRate => match text(item)? {
                name if policies.knows(name) => return self.filter(name, FilterScope::ALL),
                rate => self.rates.set_all(
                    [Direction::Up, Direction::Down].into_iter().zip(rate_formats::parse_pair(rate, 1)?),
                ),
            },
            Kind::Throttle => match text(item)? {
                "no" => {}
                "yes" => return self.filter(THROTTLED, FilterScope::ALL),
                rate => self.rates.set_all(
                    [Direction::Down, Direction::Up].into_iter().zip(rate_formats::parse_pair(rate, KILO)?),
                ),
            },
            Kind::RateLimit => self.rates.add_scoped(rate_formats::rate_limit(text(item)?)?),
            Kind::TrafficShape => self.rates.add_scoped(rate_formats::traffic_shape(text(item)?)?),
            Kind::QosClass(direction) => return self.qos_class(item, direction),
            Kind::AccountInfo => match text(item)?.split_at_checked(1) {
                Some(("Q", rates)) => self.rates.set_all(rate_formats::account_info(rates)?),
                // A user name and a password may follow the name of the service.
                Some(("A", service)) => {
                    return self.filter(service.split(';').next().unwrap_or_default(), FilterScope::ALL);
                }
                _ => return Ok(Outcome::Ignored("only the codes Q and A have an effect")),
            },
            Kind::Policy(direction) => return self.policy(text(item)?, direction),
            Kind::ServicePolicy => return self.service_policy(text(item)?),
            Kind::Filter => return self.filter(text(item)?, FilterScope::ALL),
            Kind::OptionalFilter => return self.optional_filters(item),
            Kind::FilterRules => self.access.add_filter_rule(index, item.value.value),
            Kind::Acl(direction, family) => match text(item)? {
                entry if super::cisco_acl::is_entry(entry) => {
                    self.access.add_entry(index, (direction, family), item.sequence, entry)?;
                }
                name => return self.filter(name, FilterScope::of(direction, family)),
            },
            Kind::AccessGroup(family) => {
                const WRONG: &str = "must be followed by the name of an access list, and in or out";
                let (name, direction) = text(item)?.rsplit_once([' ', '\t']).ok_or(WRONG)?;
                let direction = rate_formats::cisco_direction(direction).ok_or(WRONG)?;
                return self.filter(name.trim(), FilterScope::of(direction, family));
            }
        }
        Ok(Outcome::Applied)
    }

    fn filter(&mut self, name: &str, scope: FilterScope) -> ApplyResult {
        self.access.add_name(name, scope)?;
        let for_both_families = scope.for_both_families().name(name);
        Ok(match self.context.policies.knows(&for_both_families) {
            true => Outcome::Applied,
            false => self.outcome_of(name),
        })
    }

    /// Adds the configured filters from a comma-separated MikroTik address list, and ignores unknown names.
    fn optional_filters(&mut self, item: &ClassifiedAttribute<'_>) -> ApplyResult {
        let mut outcome = Outcome::Applied;
        for name in text(item).unwrap_or_default().split(',').map(str::trim) {
            match self.context.policies.knows(name) {
                true => self.access.add_name(name, FilterScope::ALL)?,
                false => outcome = Outcome::Ignored(NOT_CONFIGURED),
            }
        }
        Ok(outcome)
    }

    /// Sets the policy for a direction. A second policy for the same direction adds its filters, and fills
    /// the values that the first leaves unset.
    fn policy(&mut self, name: &str, direction: Direction) -> ApplyResult {
        let first = &mut self.policies[direction as usize];
        if !first.is_empty() && first != name {
            return self.filter(name, FilterScope::ALL);
        }
        name.clone_into(first);
        Ok(self.outcome_of(name))
    }

    /// Parses `input|output NAME`. As in l2tpns, a number instead of a name is a rate in kbit/s.
    fn service_policy(&mut self, arguments: &str) -> ApplyResult {
        const WRONG: &str = "must be \"service-policy input|output NAME\"";
        let [direction, name] = arguments.split_ascii_whitespace().collect::<Vec<_>>()[..] else {
            return Err(WRONG);
        };
        let direction = rate_formats::cisco_direction(direction).ok_or(WRONG)?;
        match name.parse() {
            Ok(kilobits) if !self.context.policies.knows(name) => {
                self.rates.set(direction, RateAndBurst::new(kilobits, KILO)?);
                Ok(Outcome::Applied)
            }
            _ => self.policy(name, direction),
        }
    }

    /// Applies a Cisco QoS policy pair. IOS uses bit/s and IOS XR uses kbit/s, so a `[[rate_attribute]]` may
    /// set the unit.
    fn qos_class(&mut self, item: &ClassifiedAttribute<'_>, direction: Direction) -> ApplyResult {
        let text = text(item)?;
        if !text.contains('(') {
            return self.policy(text, direction);
        }
        let configured = self.context.settings.rates.iter().find(|rate| rate.name == item.name);
        let Some(limit) = rate_formats::qos_class(text, direction, configured.map_or(1, |rate| rate.unit))?
        else {
            return Ok(Outcome::Ignored("only shape() and police() have an effect"));
        };
        self.rates.add_scoped(limit);
        Ok(Outcome::Applied)
    }

    fn outcome_of(&self, name: &str) -> Outcome {
        match self.context.policies.knows(name) {
            true => Outcome::Applied,
            false => Outcome::UnknownName(UnknownPolicy(name.to_owned())),
        }
    }
}

fn integer(item: &ClassifiedAttribute<'_>) -> Result<u64, &'static str> {
    item.value.u32().map(u64::from).map_err(|wrong| wrong.expected)
}

/// Returns an item's text without the tag that some attributes have, such as ERX-Service-Activate.
fn text<'a>(item: &ClassifiedAttribute<'a>) -> Result<&'a str, &'static str> {
    let mut untagged = item.value;
    untagged.value = untagged.tagged_octets().1;
    untagged.text().map(str::trim_start).map_err(|wrong| wrong.expected)
}
