//! Reads the timeouts, the expiry date and the interim interval of an Access-Accept.

use holdfast_telemetry::dates::{self, TimeZoneFn};

use crate::radius::attributes::Attribute;
use crate::radius::error::AttributeValueError;

/// The shortest interim interval, seconds (RFC 2869 §5.16); a shorter one is raised to it.
const SHORTEST_INTERIM_S: u32 = 60;

/// Parses Acct-Interim-Interval in seconds, and raises it to the minimum. 0 selects the configured default.
pub fn interim_interval(a: &Attribute<'_>) -> Result<u32, AttributeValueError> {
    a.u32().map(|seconds| if seconds == 0 { 0 } else { seconds.max(SHORTEST_INTERIM_S) })
}

/// Merges a timeout attribute into `seconds`. The shortest timeout applies, and 0 means no limit (S-156).
pub(crate) fn merge_timeout(seconds: &mut u32, a: &Attribute<'_>) -> Result<(), AttributeValueError> {
    let both = [*seconds, a.u32()?].into_iter();
    *seconds = both.filter(|seconds| *seconds != 0).min().unwrap_or(0);
    Ok(())
}

/// Parses an expiry date and returns it, in seconds since 1970. Updates `earliest`, because the earliest date
/// applies.
pub(crate) fn merge_expiry(
    earliest: &mut Option<u64>,
    a: &Attribute<'_>,
    zone: TimeZoneFn,
) -> Result<u64, AttributeValueError> {
    let date = dates::parse_unix_s(a.text()?, zone)
        .ok_or(a.wrong("must be a date such as 2030-01-31T23:59:59+01:00"))?;
    let date = u64::try_from(date).unwrap_or(0);
    *earliest = Some(earliest.map_or(date, |other| other.min(date)));
    Ok(date)
}
