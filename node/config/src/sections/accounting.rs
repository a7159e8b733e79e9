//! `[accounting]`: the accounting settings that apply to all RADIUS server groups.

use std::time::Duration;

use crate::Config;
use crate::keys::{default_from_keys, duration, section, value};
use crate::load::read::Section;
use crate::values::duration::{self, HOUR, MINUTE};

section! {
    /// `[accounting]`: the accounting settings of all RADIUS server groups.
    pub struct AccountingConfig {
        /// Interval between Interim-Updates, 1m to 24h, for sessions without an Acct-Interim-Interval from
        /// RADIUS. `"0s"` disables Interim-Updates for these sessions.
        interim_interval: Duration = duration(Duration::ZERO..=24 * HOUR).described_as_text().example("5m")
            .default("10m").public(),
        /// Whether accounting reports the user name of the Access-Request, after `[login] default_realm` and
        /// `strip_realm`, instead of the name that the subscriber sent. It applies to new sessions.
        authenticated_name: Option<bool> = value().optional("`false`, with a warning in `holdfast check`").since(17)
            .public(),
        /// Whether a call that fails after its Access-Accept gets a Stop without a Start, so that the server
        /// releases the address that it has leased.
        stop_failed_logins: Option<bool> = value().optional("`false`, with a warning in `holdfast check`").since(17)
            .public(),
        /// Whether a Stop is sent a second time if a late Interim-Update could have overwritten it. The billing system
        /// must recognize the duplicate, as FreeRADIUS with SQL does.
        repeat_stop: Option<bool> = value().optional("`false`, with a warning in `holdfast check`").since(17)
            .public(),
    }
}

default_from_keys!(AccountingConfig);

/// The shortest interval between Interim-Updates (RFC 2869 §5.16).
const INTERIM_MIN: Duration = MINUTE;

pub(crate) fn accounting_rules(config: &mut AccountingConfig, s: &Section<'_>) {
    let interim_interval = config.interim_interval;
    if !interim_interval.is_zero() && interim_interval < INTERIM_MIN {
        let [given, least] = [interim_interval, INTERIM_MIN].map(duration::format);
        s.add_error(
            "interim_interval",
            format!("{given} is too short; use at least {least}, or \"0s\" to disable Interim-Updates"),
        );
    }
}

/// Returns a warning for each key that is not set although its default can cause wrong bills. The defaults stay,
/// because the other values change what a billing system receives.
pub fn unset_key_warnings(config: &Config) -> Vec<String> {
    if config.radius.iter().all(|server| server.acct_port == 0) {
        return Vec::new();
    }
    let is_renamed = config.login.strip_realm || config.login.default_realm.is_some();
    let name = (is_renamed && config.accounting.authenticated_name.is_none()).then_some(
        "[accounting] authenticated_name is not set: [login] default_realm or strip_realm changes the user name in \
         Access-Requests but not in accounting, so a subscriber can escape the server's session and volume limits; \
         set it to true, or to false if your billing needs the name as the subscriber sent it",
    );
    let stop = config.accounting.stop_failed_logins.is_none().then_some(
        "[accounting] stop_failed_logins is not set: if the RADIUS server leases addresses, each call that fails \
         after its Access-Accept holds one until the lease expires; set it to true, or to false if your billing \
         cannot handle a Stop without a Start",
    );
    let repeat = config.accounting.repeat_stop.is_none().then_some(
        "[accounting] repeat_stop is not set: after a redial or a restart, an Interim-Update that the server stores \
         late can lower the bill; set it to true if your billing system recognizes a duplicate Stop, as FreeRADIUS \
         with SQL does, or else to false",
    );
    [name, stop, repeat].into_iter().flatten().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_get_a_warning_only_while_they_are_unset_and_matter() {
        let keys = |more: &str| {
            let config =
                crate::test_config::with(&format!("[[radius]]\naddress = '10.0.0.5'\nsecret = 's'\n{more}"));
            let warnings = unset_key_warnings(&config);
            Vec::from_iter(warnings.iter().filter_map(|text| text.split(' ').nth(1))).join(" ")
        };
        assert_eq!(keys(""), "stop_failed_logins repeat_stop");
        for login in ["[login]\nstrip_realm = true", "[login]\ndefault_realm = 'isp.example'"] {
            assert_eq!(keys(login), "authenticated_name stop_failed_logins repeat_stop");
            assert_eq!(keys(&format!("acct_port = 0\n{login}")), "");
            assert_eq!(
                keys(&format!(
                    "{login}\n[accounting]\nauthenticated_name = false\nstop_failed_logins = false\nrepeat_stop = false"
                )),
                ""
            );
        }
    }
}
