//! Parses and formats durations, written as a whole number and a unit: `500ms`, `60s`, `5m`, `1h`.
//!
//! The parser of `jiff` is not used, because it also accepts forms such as `1.5s`. The previous release rejects those, so
//! a file that contained one would prevent a rollback.

use std::time::Duration;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

/// Parses a duration. The error message shows the valid forms.
pub fn parse(text: &str) -> Result<Duration, String> {
    let error = || format!("must be a duration such as \"500ms\", \"60s\", \"5m\" or \"1h\", not \"{text}\"");
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().map_err(|_| error())?;
    let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit.trim()).ok_or_else(error)?;
    number.checked_mul(*factor).map(Duration::from_millis).ok_or_else(error)
}

/// Like [`parse`], but also accepts days, such as `7d`.
pub fn parse_with_days(text: &str) -> Option<Duration> {
    match text.strip_suffix('d') {
        Some(days) => Some(24 * HOUR * days.parse::<u32>().ok()?),
        None => parse(text).ok(),
    }
}

/// The inverse of [`parse`]. Uses the largest unit that is exact, and drops fractions of a millisecond.
pub fn format(duration: Duration) -> String {
    let milliseconds = duration.as_millis();
    let exact = |(_, factor): &&(&str, u64)| milliseconds.is_multiple_of(u128::from(*factor));
    match UNITS.iter().rev().filter(|_| milliseconds > 0).find(exact) {
        Some((unit, factor)) => format!("{}{unit}", milliseconds / u128::from(*factor)),
        None => "0s".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for (text, milliseconds) in
            [("500ms", 500), ("60ms", 60), ("59s", 59_000), ("5m", 300_000), ("1h", 3_600_000), ("0s", 0)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)));
            assert_eq!(format(Duration::from_millis(milliseconds)), text);
        }
        assert_eq!(parse("60 s"), Ok(Duration::from_secs(60)));
        assert_eq!(format(Duration::from_secs(60)), "1m");
    }

    #[test]
    fn invalid_durations_are_rejected() {
        for text in
            ["", "60", "s", "-1s", "1.5s", "60seconds", "99999999999999999999s", "18446744073709551615h"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
