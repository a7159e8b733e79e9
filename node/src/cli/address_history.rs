//! `holdfast why ADDRESS --at TIME`: which subscriber had an address at a time.

use std::net::IpAddr;

use holdfast_api::{HolderReport, Reply, Request, Tenure};
use holdfast_telemetry::dates::{local_offset, parse_date, parse_offset, parse_time_of_day};
use holdfast_telemetry::names;
use time::{Duration, OffsetDateTime, Time, UtcOffset};

use super::output::{self, BufferedStdout};
use super::{CliError, NodeArgs, request};

/// Asks the node and prints the answer.
pub(super) fn show(node: &NodeArgs, address: &str, at_unix_s: u64, json: bool) -> Result<(), CliError> {
    let (address, vrf) = holdfast_api::support::split_vrf(address.trim());
    let address: IpAddr = address.parse().map_err(|_| {
        CliError::Usage(format!("--at needs an IPv4 or IPv6 address, not \"{}\"", names::printable(address)))
    })?;
    let lookup = match vrf.map(str::to_owned) {
        Some(vrf) => Request::HolderInVrf { address, vrf, at_unix_s },
        None => Request::Holder { address, at_unix_s },
    };
    let Reply::Holder(report) = request::request_reply(node, lookup)? else {
        return Err(request::unexpected_reply());
    };
    if json {
        return output::print_json(&report);
    }
    let mut output = BufferedStdout::new();
    lines(address, &report, local_offset).iter().try_for_each(|line| output.line(names::printable(line)))?;
    output.finish()
}

/// Parses the value of `--at` into seconds since 1970.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    let time = parse(text.trim(), OffsetDateTime::now_utc(), local_offset)?;
    u64::try_from(time.unix_timestamp()).map_err(|_| "must not be before 1970".to_owned())
}

fn lines(address: IpAddr, report: &HolderReport, zone: fn(OffsetDateTime) -> UtcOffset) -> Vec<String> {
    let at = |unix_s: u64| {
        let time = OffsetDateTime::from_unix_timestamp(unix_s.try_into().unwrap_or_default())
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let local = time.to_offset(zone(time));
        let (hours, minutes, _) = local.offset().as_hms();
        let (hour, minute, second) = local.to_hms();
        format!("{} {hour:02}:{minute:02}:{second:02}{hours:+03}:{:02}", local.date(), minutes.abs())
    };
    let period = |it: &Tenure| {
        format!(
            "{}, from {} to {}",
            name(it),
            at(it.from_unix_s),
            it.until_unix_s.map_or_else(|| "now".to_owned(), at)
        )
    };
    let (when, holders) = (at(report.at_unix_s), Vec::from_iter(report.holders.iter().map(name)));
    let mut lines = vec![match report.since_unix_s {
        _ if !holders.is_empty() => format!("At {when}, {address} belonged to {}.", holders.join(" and ")),
        Some(since) if since <= report.at_unix_s => {
            format!("No session in this node's call history had {address} at {when}.")
        }
        Some(since) => format!(
            "It is not known which subscriber had {address} at {when}: this node's call history begins at {}. Try another node, or the RADIUS accounting records.",
            at(since)
        ),
        None => format!(
            "No current session had {address} at {when}, and this node has no call history. Try another node, or the RADIUS accounting records."
        ),
    }];
    for it in &report.holders {
        let details = [
            ("network", &it.network),
            ("calling", &it.calling_number),
            ("circuit ID", &it.circuit_id),
            ("remote ID", &it.remote_id),
            ("LAC", &it.lac),
            ("accounting ID", &it.acct_session_id),
        ];
        let details = details.into_iter().filter(|(_, value)| !value.is_empty());
        lines.push(format!("Session: {}", period(it)));
        lines.extend(details.map(|(name, value)| format!("  {name:<15}{value}")));
    }
    lines.extend(report.before.iter().map(|it| format!("Before: {}", period(it))));
    lines.extend(report.after.iter().map(|it| format!("After: {}", period(it))));
    lines
}

fn name(lease: &Tenure) -> String {
    match lease.site.as_str() {
        "" if lease.unverified.is_some() => format!("a line with the unverified name \"{}\"", lease.user),
        "" if lease.vrf.is_empty() => format!("\"{}\"", lease.user),
        "" => format!("\"{}\" in the VRF {}", lease.user, lease.vrf),
        site => format!("site \"{site}\""),
    }
}

/// Parses a time. A time without a date means its most recent occurrence. A time without an offset is local
/// time in `zone`.
fn parse(
    text: &str,
    now: OffsetDateTime,
    zone: impl Fn(OffsetDateTime) -> UtcOffset,
) -> Result<OffsetDateTime, String> {
    let invalid = || {
        "must be a time such as 19:00, \"2026-12-24 19:00:05\", 2026-12-24T18:00:05Z or @1798135205"
            .to_owned()
    };
    if let Some(seconds) = text.strip_prefix('@') {
        return seconds
            .parse()
            .ok()
            .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
            .ok_or_else(invalid);
    }
    let text = text.to_ascii_uppercase().replace("UTC", "Z").replace("GMT", "Z");
    let (date, rest) = match text.split_once(['T', ' ']).filter(|(date, _)| !date.contains(':')) {
        Some((date, rest)) => (
            Some(parse_date(date).filter(|date| (1970..9999).contains(&date.year())).ok_or_else(invalid)?),
            rest,
        ),
        None => (None, text.as_str()),
    };
    let (time, offset) = rest.split_at(rest.find(['Z', '+', '-']).unwrap_or(rest.len()));
    let offset = (!offset.is_empty()).then(|| parse_offset(offset).ok_or_else(invalid)).transpose()?;
    let (time, local) = (
        parse_time_of_day(time.trim()).ok_or_else(invalid)?,
        now.to_offset(offset.unwrap_or_else(|| zone(now))),
    );
    let date = date.or(if time > local.time() - Time::MIDNIGHT {
        local.date().previous_day()
    } else {
        Some(local.date())
    });
    let wall = date.ok_or_else(invalid)?.midnight().saturating_add(time);
    if let Some(offset) = offset {
        return Ok(wall.assume_offset(offset));
    }
    // Around a daylight saving change, a local time can be ambiguous or nonexistent.
    let offsets = [-Duration::DAY, Duration::DAY].map(|shift| zone(wall.assume_utc().saturating_add(shift)));
    let mut moments = Vec::from_iter(
        offsets.map(|offset| wall.assume_offset(offset)).into_iter().filter(|it| zone(*it) == it.offset()),
    );
    moments.dedup();
    match moments[..] {
        [moment] => Ok(moment),
        _ => {
            Err("the clocks were changed at that local time; add the offset from UTC, such as +01:00"
                .to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-24 18:00:05 UTC
    const SAMPLE_TIME: i64 = 1_798_135_205;
    /// 2026-10-25 01:00:00 UTC
    const END_OF_DST: i64 = 1_792_890_000;

    fn berlin(time: OffsetDateTime) -> UtcOffset {
        UtcOffset::from_hms(if time.unix_timestamp() < END_OF_DST { 2 } else { 1 }, 0, 0).unwrap()
    }

    fn parsed(text: &str) -> Result<i64, String> {
        parse(text, OffsetDateTime::from_unix_timestamp(SAMPLE_TIME + 12 * 3_600).unwrap(), berlin)
            .map(OffsetDateTime::unix_timestamp)
    }

    #[test]
    fn time_formats_of_abuse_reports_are_parsed() {
        let same = [
            "19:00:05",
            "2026-12-24 19:00:05",
            "2026-12-24T18:00:05Z",
            "2026-12-24t18:00:05.750z",
            "2026-12-24 18:00:05 UTC",
            "2026-12-24 13:00:05 -0500",
            "2026-12-24T23:30:05+05:30",
            "18:00:05 GMT",
            "2026-12-24 19:00:05 UTC+1",
            "@1798135205",
        ];
        same.iter().for_each(|text| assert_eq!(parsed(text), Ok(SAMPLE_TIME), "{text}"));
        assert_eq!(
            ["2026-12-24 24:00", "24:00"].map(|text| parsed(text).ok()),
            [Some(SAMPLE_TIME + 5 * 3_600 - 5); 2]
        );
        assert_eq!(parsed("2026-10-24 03:00"), Ok(END_OF_DST - 86_400), "summer time");
        assert!(parsed("2026-10-25 02:30").unwrap_err().contains("clocks were changed"));
        for text in [
            "",
            "yesterday",
            "2026-12-24",
            "25:00",
            "2026-13-01 10:00",
            "19:00 CET",
            "19:00 PM",
            "19:00+é1",
            "@x",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }

    #[test]
    fn address_before_history_start_is_unknown_rather_than_unassigned() {
        let report = |since: i64| HolderReport {
            at_unix_s: SAMPLE_TIME as u64,
            since_unix_s: Some(since as u64),
            ..HolderReport::default()
        };
        let headline = |since| lines([192, 0, 2, 9].into(), &report(since), berlin).remove(0);
        assert_eq!(
            headline(SAMPLE_TIME - 9),
            "No session in this node's call history had 192.0.2.9 at 2026-12-24 19:00:05+01:00."
        );
        assert!(headline(SAMPLE_TIME + 9).starts_with("It is not known"));
    }
}
