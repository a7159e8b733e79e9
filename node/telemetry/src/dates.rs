//! Parses dates and times in the notation of ISO 8601.
//!
//! The crate `time` is used instead of `jiff`, because rcgen and x509-parser already depend on it.

use time::macros::format_description;
use time::{Date, Duration, OffsetDateTime, Time, UtcOffset};

/// A time zone: its offset from UTC at each moment.
pub type TimeZoneFn = fn(OffsetDateTime) -> UtcOffset;

/// The UTC time zone.
pub const UTC: TimeZoneFn = |_| UtcOffset::UTC;

/// The current wall-clock time and time zone, for code that may not read a clock.
#[derive(Clone, Copy, Debug)]
pub struct WallTime {
    /// Seconds since 1970.
    pub unix_s: u64,
    /// The time zone for timestamps without an explicit offset.
    pub zone: TimeZoneFn,
}

impl Default for WallTime {
    fn default() -> Self {
        Self { unix_s: 0, zone: UTC }
    }
}

/// Returns the UTC offset of the host's time zone at `time`.
pub fn local_offset(time: OffsetDateTime) -> UtcOffset {
    UtcOffset::local_offset_at(time).unwrap_or(UtcOffset::UTC)
}

/// Formats seconds since 1970 as `YYYY-MM-DD HH:MM:SS` in a time zone.
pub fn format_unix_s(unix_s: u64, zone: impl Fn(OffsetDateTime) -> UtcOffset) -> String {
    let utc = i64::try_from(unix_s).ok().and_then(|it| OffsetDateTime::from_unix_timestamp(it).ok());
    let local = utc.and_then(|it| it.checked_to_offset(zone(it))).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second) = local.to_hms();
    format!("{} {hour:02}:{minute:02}:{second:02}", local.date())
}

/// Converts `DATE[THH:MM[:SS][OFFSET]]` to seconds since 1970. A space may replace the `T`.
pub fn parse_unix_s(text: &str, zone: impl Fn(OffsetDateTime) -> UtcOffset) -> Option<i64> {
    let text = text.trim().to_ascii_uppercase();
    let (date, rest) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00"));
    let (time, offset) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let wall = parse_date(date)?.midnight().saturating_add(parse_time_of_day(time.trim())?).assume_utc();
    let offset = match offset {
        // Look up the offset twice, because the first result can be wrong near a daylight saving change.
        "" => zone(wall.saturating_sub(Duration::seconds(zone(wall).whole_seconds().into()))),
        offset => parse_offset(offset)?,
    };
    Some(wall.unix_timestamp() - i64::from(offset.whole_seconds()))
}

/// Parses `YYYY-MM-DD`.
pub fn parse_date(text: &str) -> Option<Date> {
    let form = format_description!("[year]-[month padding:none]-[day padding:none]");
    Date::parse(text, form).ok().filter(|date| date.year() >= 1000)
}

/// Parses `HH:MM[:SS]` into the time since midnight, ignoring fractions of a second. Accepts the end of the day too:
/// `24:00[:00]`, or the leap second `23:59:60`.
pub fn parse_time_of_day(text: &str) -> Option<Duration> {
    let form = format_description!(
        version = 2,
        "[hour padding:none]:[minute padding:none][optional [:[second padding:none][optional [.[subsecond]]]]]"
    );
    match text.trim_end_matches('0').strip_suffix('.').unwrap_or(text) {
        "24:00" | "24:00:00" | "23:59:60" => Some(Duration::DAY),
        text => Some(Time::parse(text, form).ok()?.truncate_to_second() - Time::MIDNIGHT),
    }
}

/// Parses a UTC offset: `Z`, `+01`, `+0100` or `+01:00`.
pub fn parse_offset(text: &str) -> Option<UtcOffset> {
    let form = format_description!(
        version = 2,
        "[offset_hour padding:none][optional [[optional [:]][offset_minute]]]"
    );
    match text.strip_prefix('Z').unwrap_or(text) {
        "" => Some(UtcOffset::UTC),
        text => UtcOffset::parse(text, form).ok().filter(|offset| offset.whole_hours().abs() <= 14),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn explicit_offset_applies_and_local_time_is_the_default() {
        let parse = |text| parse_unix_s(text, |_| UtcOffset::from_hms(6, 0, 0).expect("an offset"));
        for text in [
            "2026-12-24T18:00:00Z",
            "2026-12-24T18:00:00.250-00:00",
            "2026-12-25T01:00:00+07:00",
            "2026-12-24 14:30 -0330",
            "2026-12-25T00:00:00",
            "2026-12-25",
            "2026-12-25 0:00:00.0",
            "2026-12-24 17:30-00:30",
            "2026-12-24 19:00Z+1",
            "2026-12-24T24:00:00",
            "2026-12-24 24:00",
            "2026-12-24T24:00:00.000+06:00",
            "2026-12-24T23:59:60",
        ] {
            assert_eq!(parse(text), Some(1_798_135_200), "{text}");
        }
        assert_eq!(parse("9999-12-31T23:59:59-01"), Some(253_402_304_399));
        assert_eq!(parse("2026-12-31T24:00:00Z"), parse("2027-01-01T00:00:00Z"));
        assert_eq!(parse("9999-12-31T24:00:00Z"), parse("9999-12-31T23:59:59Z"));
        for wrong in ["2026-12-24T24:00:01", "2026-12-24T24:01", "2026-12-24T24:00:00.5", "2026-02-30T24:00"]
        {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        for wrong in ["", "0", "26-12-24", "2026-02-30T00:00", "2026-12-24T25:00", "2026-12-24T18:00+"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
