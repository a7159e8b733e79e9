//! The options that become `[login]`: address families, one session per user, and realms.

use super::OptionConverter;
use crate::draft::ValueWithOrigin;
use crate::source::SourceLocation;

const NO_ND: &str = "is not loaded, so accel-ppp sent no Router Advertisements. Holdfast sends them to every subscriber with an IPv6 prefix";
const CASE: &str = "Holdfast treats user names that differ only in letter case as one user; accel-ppp did so only with single-session-ignore-case=1";
const SPOOFING: &str = "Holdfast drops packets whose source is neither the subscriber's address nor in one of the subscriber's routes. \
                        accel-ppp left this to the host; a network behind a subscriber now needs a Framed-Route, or routes in its [[user]]";

impl OptionConverter<'_> {
    /// Writes `[login]`, except for its pool keys, and `[ppp] address_conflict`. Returns whether IPv6 is allowed.
    pub(super) fn login(&mut self) -> bool {
        self.family("ipv4", true);
        let ipv6 = self.family("ipv6", false);
        if ipv6 && !self.modules.has("ipv6_nd") {
            self.draft.warn(SourceLocation::default_of("[modules] ipv6_nd"), NO_ND);
        }
        self.draft.warn(SourceLocation::default_of("source addresses"), SPOOFING);
        self.duplicates();
        if let Some((_, setting)) = self.positive("radius", "strip-realm") {
            self.draft.section("login").set("strip_realm", ValueWithOrigin::new(true, setting.origin));
        }
        self.copy_text(("radius", "default-realm"), ("login", "default_realm"));
        ipv6
    }

    /// Reads `[ppp] ipv4` or `ipv6`, and returns whether the family is allowed.
    fn family(&mut self, key: &'static str, is_default: bool) -> bool {
        let Some(setting) = self.take("ppp", key) else {
            if !is_default {
                let entry = self.draft.section("login").set(key, ValueWithOrigin::own(false));
                entry.remark("accel-ppp denies IPv6 unless [ppp] ipv6 allows it.");
            }
            return is_default;
        };
        let origin = setting.origin.clone();
        match setting.text() {
            "allow" | "prefer" | "prefere" | "1" | "2" => return true,
            "require" | "3" => {
                let why = "require: Holdfast keeps a session that has negotiated only the other address \
                           family, whereas accel-ppp ended such a session";
                self.draft.warn(origin, why);
                return true;
            }
            "deny" | "0" => {}
            _ => self.draft.warn(
                origin.clone(),
                "is not deny, allow, prefer or require, so it is read as deny, as in accel-ppp",
            ),
        }
        self.draft.section("login").set(key, ValueWithOrigin::new(false, origin));
        false
    }

    /// Converts `single-session` and `check-ip`.
    fn duplicates(&mut self) {
        let ignores_case = self.positive("common", "single-session-ignore-case").is_some();
        let mut replaces = false;
        if let Some(setting) = self.take("common", "single-session") {
            replaces = setting.text() == "replace";
            if replaces || setting.text() == "deny" {
                let rule = if replaces { "replace" } else { "refuse" };
                self.draft
                    .section("login")
                    .set("duplicate", ValueWithOrigin::new(rule, setting.origin.clone()));
                if !ignores_case {
                    self.draft.warn(setting.origin, CASE);
                }
            } else {
                self.draft.warn(
                    setting.origin,
                    "is neither replace nor deny, so a user may log in more than once, as before",
                );
            }
        }
        // With `replace`, accel-ppp ends a user's earlier session before it checks the address. That matches
        // Holdfast's default, so no setting is needed.
        let [older, newer] = ["ppp", "common"].map(|section| self.number(section, "check-ip"));
        match older.or(newer) {
            Some((0, setting)) => self.draft.warn(
                setting.origin,
                "two sessions cannot share an address: a new session of the same user replaces the old one, and another user is \
                 rejected ([ppp] address_conflict)",
            ),
            Some((_, setting)) if !replaces => {
                self.draft.section("ppp").set("address_conflict", ValueWithOrigin::new("refuse", setting.origin));
            }
            Some(_) | None => {}
        }
    }
}
