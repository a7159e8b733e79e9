//! Converts `chap-secrets` to local users. Each line is `NAME SERVER PASSWORD ADDRESS [DOWN/UP]`: pppd's format,
//! followed by an optional rate limit.
//!
//! Any field except the name may be part of an unquoted password that contains spaces, so the notes never show those
//! fields.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use holdfast_config::is_valid_rate;

use super::OptionConverter;
use super::pools::SourcesWithGateway;
use super::shaper::{RateAndTimeoutDefaults, Rates};
use crate::NOT_UTF8;
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::{Files, SourceError, SourceLine, SourceLocation};

/// The default path of `chap-secrets`.
const FILE: &str = "/etc/ppp/chap-secrets";

const NO_ADDRESS: &str = "imported without an address or a pool: the field after the password is neither an address nor a known pool; \
                          a password with spaces needs quotes";
const NO_POOL: &str = "is left out: the field after the password is neither an address nor a known pool, so accel-ppp gave this user no address; \
                       a password with spaces needs quotes";
const NO_RATE: &str =
    "imported without a rate limit of its own: the last field is not a rate from 1 kbit/s to 400 Gbit/s";
const NO_SHAPER: &str =
    "imported without a rate limit: accel-ppp applied none, because [modules] does not load shaper";
const NO_GATEWAY: &str = "now gets the address or pool of this line. accel-ppp ignored it, because [chap-secrets] gw-ip-address is not set";
const HASHED: &str = "the users of chap-secrets are left out: their passwords are hashes, and Holdfast \
                      needs cleartext; move these users to a RADIUS server, which can use the hashes";
const BESIDE_RADIUS: &str = "with radius loaded, accel-ppp sent every login to RADIUS and never used chap-secrets. The [[user]]s are imported, \
                             but stay unused unless you set [aaa] local to \"first\" or \"fallback\"";

/// The context that is needed to convert a user's line.
struct ChapSecretsImportState<'l> {
    pools: BTreeSet<String>,
    /// The rates that have a policy already.
    rates: BTreeSet<String>,
    limits: &'l RateAndTimeoutDefaults,
    /// Whether accel-ppp used the address field.
    has_gateway: bool,
}

impl OptionConverter<'_> {
    /// Writes the `[[user]]` sections, and a `[[policy]]` for each distinct rate limit.
    pub(super) fn users(
        &mut self,
        files: &mut Files<'_, '_>,
        limits: &RateAndTimeoutDefaults,
        gateways: SourcesWithGateway,
    ) -> Result<(), SourceError> {
        if !self.modules.has("chap-secrets") {
            return Ok(());
        }
        let path = self.take("chap-secrets", "chap-secrets");
        if let Some((_, setting)) = self.positive("chap-secrets", "encrypted") {
            self.draft.warn(setting.origin, HASHED);
            return Ok(());
        }
        let has_radius = self.modules.has("radius");
        let name = path.as_ref().and_then(|setting| setting.value.as_deref()).unwrap_or(FILE);
        let lines = match files.more(name)? {
            Ok(lines) => lines,
            Err(why) if has_radius => {
                let why = format!(
                    "was not in use, because radius is loaded, and its users are not imported: {why}"
                );
                self.draft.leave(SourceLocation::default_of("[modules] chap-secrets"), why);
                return Ok(());
            }
            Err(why) => {
                let mut user = DraftTable::new("user", None);
                user.remark = Some(format!("Fill in the users of chap-secrets: {why}."));
                user.set("name", ValueWithOrigin::own(""));
                user.set("password", ValueWithOrigin::own(""));
                self.draft.add(user);
                return Ok(());
            }
        };
        let pools = self.draft.all("pool").filter_map(|pool| pool.text("name"));
        let mut known = ChapSecretsImportState {
            pools: pools.map(str::to_owned).collect(),
            rates: BTreeSet::new(),
            limits,
            has_gateway: gateways.chap_secrets,
        };
        for line in &lines {
            self.user(line, &mut known);
        }
        if self.draft.all("radius").next().is_some() {
            self.draft.section("aaa").set("local", ValueWithOrigin::own("never"));
            self.draft.warn(SourceLocation::default_of("[modules] chap-secrets"), BESIDE_RADIUS);
        }
        Ok(())
    }

    fn user(&mut self, line: &SourceLine, known: &mut ChapSecretsImportState<'_>) {
        let text = line.text.trim_ascii_start();
        if text.starts_with('#') || text.is_empty() {
            return;
        }
        let fields = fields(text);
        // A user whose line lacks a field could not log in before, and must not now.
        let [name, _, password, address, rest @ ..] = &fields[..] else {
            let why = "lacks one of the fields name, server, password and address, so accel-ppp skips it; \
                       write * for any address";
            self.draft.leave(line.origin("a line"), why);
            return;
        };
        let origin = line.origin(format!("user {name}"));
        if line.is_latin1 && !(name.is_ascii() && password.is_ascii()) {
            self.draft.warn(origin.clone(), NOT_UTF8);
        }
        let item = |text: &str| ValueWithOrigin::new(text, origin.clone());
        let mut user = DraftTable::new("user", Some(origin.clone()));
        user.set("name", item(name));
        user.set("password", item(password));
        let key = match address.as_str() {
            any if any.starts_with(['*', '-', '!']) => None,
            address if address.parse::<Ipv4Addr>().is_ok() => Some("address"),
            pool if known.pools.contains(pool) => Some("pool"),
            _ if known.has_gateway => return self.draft.warn(origin, NO_POOL),
            _ => {
                self.draft.warn(origin.clone(), NO_ADDRESS);
                None
            }
        };
        if let Some(key) = key {
            user.set(key, item(address));
            if !known.has_gateway {
                self.draft.warn(origin.clone(), NO_GATEWAY);
            }
        }
        if let Some(policy) = rest.first().and_then(|text| self.policy_for(text, &origin, known)) {
            user.set("policy", policy);
        }
        self.draft.add(user);
    }

    /// Returns the name of the policy for a user's rate limit, and adds the policy if it is new. The name is
    /// the rate as written.
    fn policy_for(
        &mut self,
        text: &str,
        origin: &SourceLocation,
        known: &mut ChapSecretsImportState<'_>,
    ) -> Option<ValueWithOrigin> {
        if text.starts_with(['#', '*']) {
            return None;
        }
        if !self.modules.has("shaper") {
            self.draft.warn(origin.clone(), NO_SHAPER);
            return None;
        }
        let Some(rates) = rate(text, known.limits.multiplier) else {
            self.draft.warn(origin.clone(), NO_RATE);
            return None;
        };
        // 0 is no limit, which needs a policy only to override the default rate.
        if rates == (0, 0) && !known.limits.has_default_rate {
            return None;
        }
        let name = ValueWithOrigin::new(text, origin.clone());
        if known.rates.insert(text.to_owned()) {
            let mut policy = known.limits.policy(name.clone(), Some((rates, origin)));
            policy.origin = Some(origin.clone());
            self.draft.add(policy);
        }
        Some(name)
    }
}

/// Reads `DOWN/UP` or one number for both as bit/s, as accel-ppp does: in kbit/s unless B, K, M or G follows,
/// times `[shaper] rate-multiplier`.
fn rate(text: &str, multiplier: f64) -> Option<Rates> {
    let (down, up) = text.split_once(['/', '\\', ':']).unwrap_or((text, text));
    Some((amount(down, multiplier)?, amount(up, multiplier)?))
}

fn amount(text: &str, multiplier: f64) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "b" | "B" => 1,
        "" | "k" | "K" => 1_000,
        "m" | "M" => 1_000_000,
        "g" | "G" => 1_000_000_000,
        _ => return None,
    };
    let is_plain = digits.bytes().all(|octet| octet.is_ascii_digit());
    let number: Option<u64> = digits.parse().ok().filter(|_| is_plain);
    let bits = (number?.checked_mul(unit)? as f64 * multiplier).round() as u64;
    (bits == 0 || is_valid_rate(bits)).then_some(bits)
}

/// Splits a line into fields at whitespace. Inside quotes, a backslash escapes the next character.
fn fields(line: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut chars = line.chars().peekable();
    loop {
        while chars.next_if(|c| c.is_ascii_whitespace()).is_some() {}
        let Some(first) = chars.next() else {
            return fields;
        };
        let mut field = String::new();
        if matches!(first, '"' | '\'') {
            while let Some(c) = chars.next().filter(|c| *c != first) {
                field.extend(if c == '\\' { chars.next() } else { Some(c) });
            }
        } else {
            field.push(first);
            while let Some(c) = chars.next_if(|c| !c.is_ascii_whitespace()) {
                field.push(c);
            }
        }
        fields.push(field);
    }
}

#[cfg(test)]
mod tests {
    use super::super::shaper::format_rate;
    use super::fields;

    fn rate(text: &str) -> Option<(u64, u64)> {
        super::rate(text, 1.0)
    }

    #[test]
    fn rates_are_parsed_with_their_units() {
        let read = |text| rate(text).map(|(down, up)| [down, up].map(format_rate).join(" "));
        for (text, expected) in [
            ("10M/2M", "10M 2M"),
            ("10240K", "10240k 10240k"),
            ("512/128", "512k 128k"),
            ("50000\\10m", "50M 10M"),
            ("1g:64500b", "1G 64500"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
        assert_eq!(rate("0"), Some((0, 0)));
        assert_eq!(rate("0/512"), Some((0, 512_000)));
        for wrong in [
            "",
            "/",
            "10/",
            "M",
            "+5",
            "-1",
            "10Mbit/2Mbit",
            "1/2/3",
            "#",
            "*",
            "401G",
            "5b",
            "99999999999999999999",
        ] {
            assert_eq!(rate(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn fields_are_split_at_whitespace_outside_quotes() {
        assert_eq!(fields("ada\t*  pa#ss * 10/5"), ["ada", "*", "pa#ss", "*", "10/5"]);
        assert_eq!(fields(r#""a b" '*' "say \"x\\y\"""#), ["a b", "*", "say \"x\\y\""]);
        assert_eq!(fields("x \"open"), ["x", "open"]);
        assert!(fields("  ").is_empty());
    }
}
