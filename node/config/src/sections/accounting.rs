//! `[accounting]`: the accounting settings that apply to all RADIUS server groups.

use std::time::Duration;

use crate::keys::{default_from_keys, duration, section, value};
use crate::load::read::Section;
use crate::values::duration::{self, HOUR, MINUTE};

section! {
    /// `[accounting]`: the accounting settings of all RADIUS server groups.
    ///
    /// The switches are `Option`s because members of the previous release compare them in that form.
    pub struct AccountingConfig {
        /// Interval between Interim-Updates, 1m to 24h, for sessions without an Acct-Interim-Interval from
        /// RADIUS. `"0s"` disables Interim-Updates for these sessions.
        interim_interval: Duration = duration(Duration::ZERO..=24 * HOUR).described_as_text().example("5m")
            .default("10m").public(),
        /// Whether accounting reports the user name of the Access-Request, after `[login] default_realm` and
        /// `strip_realm`, instead of the name that the subscriber sent. It applies to new sessions.
        authenticated_name: Option<bool> = value().optional("`true`")
            .public(),
        /// Whether a call that fails after its Access-Accept gets a Stop without a Start, so that the server
        /// releases the address that it has leased.
        stop_failed_logins: Option<bool> = value().optional("`true`")
            .public(),
        /// Whether a Stop is sent a second time if a late Interim-Update could have overwritten it. The billing system
        /// must recognize the duplicate, as FreeRADIUS with SQL does.
        repeat_stop: Option<bool> = value().optional("`true`")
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
