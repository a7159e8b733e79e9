//! Parses rate limits in the vendors' formats. A rate of 0 means unlimited, as on routers.
//!
//! A malformed or implausible rate is an error, so that a typo does not give a subscriber unlimited
//! bandwidth.

use holdfast_config::radius_attributes::Direction;

/// The lowest rate limit, bit/s.
const MIN_RATE: u64 = 1_000;
/// The highest rate limit, bit/s.
const MAX_RATE: u64 = 400_000_000_000;

/// The highest value of a ZTE attribute that is read as kbit/s. A higher one is more likely in bit/s.
const ZTE_KILOBITS_MAX: u64 = 1_000_000;

/// One kbit/s in bit/s.
pub(crate) const KILO: u64 = 1_000;
const SEPARATORS: [char; 3] = ['/', '\\', ':'];
const INVALID_RATE: &str = "must be a rate between 1 kbit/s and 400 Gbit/s, or 0 for no limit";

type ParseResult<T> = Result<T, &'static str>;

/// The rate limit of one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RateAndBurst {
    /// Rate in bit/s, or 0 for unlimited.
    pub rate: u64,
    /// Burst size in bytes, or 0 for the rate's default.
    pub burst: u32,
}

/// A rate limit in Cisco's or mpd's format, which may apply to only a part of the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScopedRateLimit {
    /// Upstream or downstream.
    pub direction: Direction,
    /// The rate and burst.
    pub limit: RateAndBurst,
    /// Which packets it limits.
    pub traffic: RateLimitScope,
}

/// The packets that a [`ScopedRateLimit`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RateLimitScope {
    /// All of the subscriber's traffic.
    All,
    /// Packets that match an access list. accel-ppp reads the list number as a time range instead, so a reply
    /// written for accel-ppp means all traffic.
    AccessGroup,
    /// Packets of a QoS class, QoS group or DSCP value.
    Class,
}

impl RateAndBurst {
    /// Creates a limit of `count` times `unit` bit/s, and checks its range.
    pub(crate) fn new(count: u64, unit: u64) -> ParseResult<Self> {
        match count.checked_mul(unit) {
            Some(rate @ (0 | MIN_RATE..=MAX_RATE)) => Ok(Self { rate, burst: 0 }),
            _ => Err(INVALID_RATE),
        }
    }

    /// Parses a number in `unit` bit/s, or with one of the suffixes B, K, M and G.
    pub(crate) fn parse(text: &str, unit: u64) -> ParseResult<Self> {
        let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let unit = match text[digits.len()..].to_ascii_lowercase().as_str() {
            "" => unit,
            "b" => 1,
            "k" => KILO,
            "m" => KILO * KILO,
            "g" => KILO * KILO * KILO,
            _ => return Err(INVALID_RATE),
        };
        let count = Some(digits).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()));
        Self::new(count.and_then(|digits| digits.parse().ok()).ok_or(INVALID_RATE)?, unit)
    }
}

/// Returns whether a Filter-Id looks like a rate, even an invalid one, rather than a name.
pub(crate) fn is_rate_like(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_digit() || SEPARATORS.contains(&c) || "bBkKmMgG".contains(c);
    text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(is_part)
}

/// Parses two rates, or one rate for both directions. Text after a space (MikroTik's bursts and priorities)
/// is ignored.
pub(crate) fn parse_pair(text: &str, unit: u64) -> ParseResult<[RateAndBurst; 2]> {
    let text = text.split_ascii_whitespace().next().unwrap_or_default();
    let (first, second) = text.split_once(SEPARATORS).unwrap_or((text, text));
    Ok([RateAndBurst::parse(first, unit)?, RateAndBurst::parse(second, unit)?])
}

/// Parses `input` or `output`, from the viewpoint of the router's subscriber interface.
pub(crate) fn cisco_direction(word: &str) -> Option<Direction> {
    match word.to_ascii_lowercase().as_str() {
        "in" | "input" | "ingress" => Some(Direction::Up),
        "out" | "output" | "egress" => Some(Direction::Down),
        _ => None,
    }
}

/// Parses the arguments of `rate-limit`: `input|output [access-group N] BIT/S BURST ...`.
pub(super) fn rate_limit(arguments: &str) -> ParseResult<ScopedRateLimit> {
    const WRONG: &str = "must be \"rate-limit output|input [access-group N] BIT/S BURST\"";
    let words: Vec<&str> = arguments.split_ascii_whitespace().collect();
    let (direction, rest) = words.split_first().ok_or(WRONG)?;
    let (traffic, rest) = match rest {
        ["access-group", "rate-limit", _, rest @ ..] | ["qos-group" | "dscp", _, rest @ ..] => {
            (RateLimitScope::Class, rest)
        }
        ["access-group", _, rest @ ..] => (RateLimitScope::AccessGroup, rest),
        rest => (RateLimitScope::All, rest),
    };
    let [rate, burst, ..] = rest else {
        return Err(WRONG);
    };
    Ok(ScopedRateLimit {
        direction: cisco_direction(direction).ok_or(WRONG)?,
        limit: RateAndBurst { burst: burst.parse().map_err(|_| WRONG)?, ..RateAndBurst::parse(rate, 1)? },
        traffic,
    })
}

/// Parses the arguments of `traffic-shape`: `rate BIT/S ...` or `group N BIT/S ...`. The limit is always
/// downstream, because a router shapes only its output.
pub(crate) fn traffic_shape(arguments: &str) -> ParseResult<ScopedRateLimit> {
    let (traffic, rate) = match arguments.split_ascii_whitespace().collect::<Vec<_>>()[..] {
        ["rate", rate, ..] => (RateLimitScope::All, rate),
        ["group", _, rate, ..] => (RateLimitScope::Class, rate),
        _ => return Err("must be \"traffic-shape rate BIT/S\""),
    };
    Ok(ScopedRateLimit { direction: Direction::Down, limit: RateAndBurst::parse(rate, 1)?, traffic })
}

/// Parses `add-class(sub,(CLASSES),ACTION,...)`. Returns `None` unless the actions include `shape(RATE)` or
/// `police(RATE,...)`.
pub(crate) fn qos_class(text: &str, direction: Direction, unit: u64) -> ParseResult<Option<ScopedRateLimit>> {
    const WRONG: &str = "must be \"add-class(sub,(class-default),shape(BIT/S))\", or the same with police()";
    let text = text.split_ascii_whitespace().collect::<String>().to_ascii_lowercase();
    let classes = text.strip_prefix("add-class(sub,(").ok_or(WRONG)?;
    let (classes, actions) = classes.split_once(')').ok_or(WRONG)?;
    let mut limits = Vec::new();
    for (action, arguments) in actions.split(')').filter_map(|action| action.split_once('(')) {
        match action.trim_start_matches(',') {
            "shape" | "police" => {
                limits.push(RateAndBurst::parse(arguments.split(',').next().unwrap_or_default(), unit)?)
            }
            // An unsupported variant, such as a percentage of the interface's speed.
            other if other.contains("shape") || other.contains("police") => return Err(WRONG),
            _ => {}
        }
    }
    let is_default = classes.split(',').all(|class| class == "class-default");
    Ok(limits.into_iter().reduce(stricter).map(|limit| ScopedRateLimit {
        direction,
        limit,
        traffic: if is_default { RateLimitScope::All } else { RateLimitScope::Class },
    }))
}

/// Parses the text after the `Q` of Cisco-Account-Info: `U;BIT/S[;BURST[;BURST]];D;BIT/S[;BURST[;BURST]]`.
/// One direction may be omitted.
pub(crate) fn account_info(text: &str) -> ParseResult<Vec<(Direction, RateAndBurst)>> {
    const WRONG: &str = "must be \"QU;BIT/S;D;BIT/S\", with optional bursts";
    let mut limits = Vec::new();
    let mut fields = text.split(';').map(str::trim).filter(|field| !field.is_empty()).peekable();
    while let Some(field) = fields.next() {
        let direction = match field {
            "U" | "u" => Direction::Up,
            "D" | "d" => Direction::Down,
            _ => return Err(WRONG),
        };
        limits.push((direction, RateAndBurst::parse(fields.next().ok_or(WRONG)?, 1)?));
        while fields.next_if(|burst| burst.parse::<u64>().is_ok()).is_some() {}
    }
    Some(limits).filter(|limits| !limits.is_empty()).ok_or(WRONG)
}

/// Parses mpd's `in|out#NUMBER[#NAME]=all [shape|rate-limit BIT/S [BURST [BURST]]] [pass]`. The bursts are
/// ignored.
pub(crate) fn mpd_limit(text: &str) -> ParseResult<ScopedRateLimit> {
    const WRONG: &str = "must be \"in|out#N=all shape|rate-limit BIT/S\"; use a [[filter]] to block traffic";
    let (head, rule) = text.split_once('=').ok_or(WRONG)?;
    let (direction, _) = head.split_once('#').ok_or(WRONG)?;
    let words: Vec<&str> = rule.split_ascii_whitespace().collect();
    let is_number = |word: &&str| word.parse::<f64>().is_ok();
    let limit = match words.strip_suffix(&["pass"]).unwrap_or(&words) {
        ["all"] => RateAndBurst::default(),
        ["all", "shape" | "rate-limit", rate, bursts @ ..] if bursts.iter().all(is_number) => {
            RateAndBurst::parse(rate, 1)?
        }
        _ => return Err(WRONG),
    };
    Ok(ScopedRateLimit {
        direction: cisco_direction(direction).ok_or(WRONG)?,
        limit,
        traffic: RateLimitScope::All,
    })
}

/// Converts a ZTE rate from kbit/s, and rejects ambiguous values. ABillS sends kbit/s, but ToughRADIUS sends
/// bit/s, and reading that as kbit/s would lift the limit.
pub(crate) fn zte(value: u64) -> ParseResult<RateAndBurst> {
    match value {
        0..=ZTE_KILOBITS_MAX => RateAndBurst::new(value, KILO),
        _ => {
            Err("is above 1000000, so it may be in bit/s or in kbit/s; set the unit in a [[rate_attribute]]")
        }
    }
}

/// The stricter of two limits.
pub(crate) fn stricter(one: RateAndBurst, other: RateAndBurst) -> RateAndBurst {
    match one.rate == 0 || (other.rate != 0 && other.rate < one.rate) {
        true => other,
        false => one,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEGA: u64 = 1_000_000;

    #[test]
    fn rate_pairs_are_parsed_with_all_separators_and_units() {
        let rates = |text| parse_pair(text, KILO).map(|pair| pair.map(|limit| limit.rate));
        assert_eq!(rates("50000/10000"), Ok([50 * MEGA, 10 * MEGA]));
        assert_eq!(rates("50M\\10m"), Ok([50 * MEGA, 10 * MEGA]));
        assert_eq!(rates("1G:512K"), Ok([1_000 * MEGA, 512_000]));
        assert_eq!(rates("2000000b"), Ok([2 * MEGA, 2 * MEGA]));
        assert_eq!(rates("0/10"), Ok([0, 10_000]), "0 is no limit");
        assert_eq!(rates("10M/50M 20M/100M 8M/40M 5/5 8"), Ok([10 * MEGA, 50 * MEGA]));
        for wrong in ["10/", "1M2", "401G", "1000000M/1", "10/20/30", "99999999999999999999"] {
            assert!(is_rate_like(wrong) && rates(wrong).is_err(), "{wrong}");
        }
        for wrong in ["", " ", "fast", "1T", "+5", "1,2000/2000", "customers-in", "10-customers"] {
            assert!(!is_rate_like(wrong) && rates(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn cisco_rate_limit_output_is_downstream() {
        let read = |text| {
            rate_limit(text)
                .map(|parsed| (parsed.direction, parsed.limit.rate, parsed.limit.burst, parsed.traffic))
        };
        assert_eq!(
            read("output access-group 101 20000000 256000 512000 conform-action transmit exceed-action drop"),
            Ok((Direction::Down, 20 * MEGA, 256_000, RateLimitScope::AccessGroup))
        );
        assert_eq!(
            read("input 5000000 64000 64000"),
            Ok((Direction::Up, 5 * MEGA, 64_000, RateLimitScope::All))
        );
        for wrong in ["", "sideways 8000 2", "output 1 1", "output fast", "output 8000"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn qos_class_shape_and_police_actions_are_parsed() {
        let read = |text| {
            qos_class(text, Direction::Up, 1)
                .map(|parsed| parsed.map(|parsed| (parsed.limit.rate, parsed.traffic)))
        };
        for (text, expected) in [
            ("add-class(sub, (class-default), shape(2000000))", Some((2 * MEGA, RateLimitScope::All))),
            (
                "add-class(sub,(class-default),queue-limit(30),police(64000,0,0,transmit,drop,drop))",
                Some((64_000, RateLimitScope::All)),
            ),
            ("add-class(sub,(class-default,voip),shape(64000))", Some((64_000, RateLimitScope::Class))),
            ("add-class(sub,(voip),set-ip-dscp(46))", None),
        ] {
            assert_eq!(read(text), Ok(expected), "{text}");
        }
        for wrong in [
            "gold",
            "remove-class(sub,(voip))",
            "add-class(sub,(class-default),shape(x))",
            "add-class(sub,(class-default),shape-rpct(50))",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn account_info_rates_are_parsed_with_and_without_bursts() {
        let limit = |rate| RateAndBurst { rate, burst: 0 };
        let both = vec![(Direction::Up, limit(MEGA)), (Direction::Down, limit(2 * MEGA))];
        assert_eq!(account_info("U;1000000;D;2000000"), Ok(both.clone()));
        assert_eq!(account_info("U;1000000;187500;375000;D;2000000;375000;"), Ok(both.clone()));
        assert_eq!(account_info("D;2000000"), Ok(both[1..].to_vec()));
        for wrong in ["", "U", "U;D;2000000", "X;1000", "U;9"] {
            assert!(account_info(wrong).is_err(), "{wrong}");
        }
    }
}
