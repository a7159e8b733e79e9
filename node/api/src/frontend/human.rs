//! Formats durations, sizes, rates and counts for people to read.

/// Formats a duration with at most two units, so that a column stays narrow: `45s`, `3m 20s`, `2h 05m`,
/// `3d 04h`.
pub fn duration(seconds: u64) -> String {
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match () {
        () if days > 0 => format!("{days}d {:02}h", hours % 24),
        () if hours > 0 => format!("{hours}h {:02}m", minutes % 60),
        () if minutes > 0 => format!("{minutes}m {:02}s", seconds % 60),
        () => format!("{seconds}s"),
    }
}

/// Formats a size: `512 B`, `1.4 KiB`, `20.0 MiB`.
pub fn octets(octets: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if octets < 1024 {
        return format!("{octets} B");
    }
    let mut value = octets as f64 / 1024.0;
    let mut unit = 0;
    // 1023.95 would be printed as 1024.0.
    while value >= 1023.95 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}

/// Formats a rate limit exactly, in the syntax of the configuration: `512k`, `100M`, `2500k`, `1G`, or `-`
/// for no limit.
pub fn rate(bits_per_second: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    let exact = |(factor, _): &&(u64, &str)| bits_per_second.is_multiple_of(*factor);
    match UNITS.iter().find(exact) {
        _ if bits_per_second == 0 => dash(),
        Some((factor, unit)) => format!("{}{unit}", bits_per_second / factor),
        None => bits_per_second.to_string(),
    }
}

/// Formats a measured bit rate, rounded: `950k`, `12.3M`, `1.0G`.
pub fn speed(bits_per_second: u64) -> String {
    let value = bits_per_second as f64;
    match bits_per_second {
        0..1_000 => bits_per_second.to_string(),
        1_000..999_500 => format!("{:.0}k", value / 1e3),
        999_500..999_950_000 => format!("{:.1}M", value / 1e6),
        _ => format!("{:.1}G", value / 1e9),
    }
}

/// Formats a measured bit rate with its unit: `950 kbit/s`, `12.3 Mbit/s`.
pub fn throughput(bits_per_second: u64) -> String {
    let text = speed(bits_per_second);
    let (number, prefix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    format!("{number} {prefix}bit/s")
}

/// Formats a bit rate with up to three decimals: `950 kbit/s`, `12.3 Mbit/s`.
pub fn bit_rate(bits_per_second: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(1_000_000_000, "G"), (1_000_000, "M"), (1_000, "k")];
    let unit = UNITS.into_iter().find(|(factor, _)| bits_per_second >= *factor);
    let (factor, prefix) = unit.unwrap_or((1, ""));
    let value = format!("{:.3}", bits_per_second as f64 / factor as f64);
    format!("{} {prefix}bit/s", value.trim_end_matches('0').trim_end_matches('.'))
}

/// Parses a period such as `90m`, `6h` or `30d` into seconds.
pub fn parse_period(text: &str) -> Result<u64, String> {
    let seconds = holdfast_config::values::duration::parse_with_days(text).map(|period| period.as_secs());
    seconds.filter(|seconds| *seconds > 0).ok_or_else(|| "must be a period such as 90m, 6h or 30d".to_owned())
}

/// Formats a percentage: `0 %`, `0.03 %`, `4.2 %`, `37 %`. A nonzero value is never rounded to zero.
pub fn percent(value: f64) -> String {
    let text = match value {
        0.0 => "0".to_owned(),
        ..0.995 => format!("{:.2}", value.max(0.01)),
        ..9.95 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    };
    format!("{} %", text.strip_suffix(".0").unwrap_or(&text))
}

/// Formats a latency: `0.25 ms`, `4.2 ms`, `37 ms`.
pub fn latency(microseconds: u64) -> String {
    let milliseconds = microseconds as f64 / 1e3;
    match microseconds {
        ..995 => format!("{milliseconds:.2} ms"),
        995..9_950 => format!("{milliseconds:.1} ms"),
        _ => format!("{milliseconds:.0} ms"),
    }
}

/// Returns the placeholder for a missing value.
pub fn dash() -> String {
    "-".to_owned()
}

/// Returns `text`, or a dash if it is empty.
pub fn or_dash(text: &str) -> String {
    match text {
        "" => dash(),
        text => text.to_owned(),
    }
}

/// Formats a number with thousands separators: `950`, `12,345`.
pub fn number(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", self::number(number / 1_000), number % 1_000),
    }
}

/// Formats a count with its noun: `1 session`, `3 sessions`.
pub fn count(number: u64, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_rates() {
        let shown = [0, 512_000, 100_000_000, 2_500_000, 1_000_000_000, 1_500].map(rate);
        assert_eq!(shown, ["-", "512k", "100M", "2500k", "1G", "1500"]);
        let measured = [0, 950_400, 12_340_000, 1_000_000_000].map(speed);
        assert_eq!(measured, ["0", "950k", "12.3M", "1.0G"]);
        let rounded_up = [999_499, 999_600, 999_940_000, 999_960_000].map(speed);
        assert_eq!(rounded_up, ["999k", "1.0M", "999.9M", "1.0G"]);
    }

    #[test]
    fn formats_durations() {
        let cases = [
            (0, "0s"),
            (59, "59s"),
            (60, "1m 00s"),
            (3599, "59m 59s"),
            (7500, "2h 05m"),
            (273_600, "3d 04h"),
        ];
        for (seconds, text) in cases {
            assert_eq!(duration(seconds), text);
        }
    }

    #[test]
    fn formats_sizes() {
        let cases = [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            (1536, "1.5 KiB"),
            (1_048_575, "1.0 MiB"),
            (u64::MAX, "16.0 EiB"),
        ];
        for (number, text) in cases {
            assert_eq!(octets(number), text);
        }
    }

    #[test]
    fn counts_use_singular_or_plural() {
        assert_eq!(count(1, "session"), "1 session");
        assert_eq!(count(0, "session"), "0 sessions");
    }
}
