//! Explains the loss and latency of a line. This module does no I/O.

use holdfast_management::api::{EchoQuirk, LineQuality, Measurement, Trouble};

use super::LocalTimeFormatter;
use super::drops::CARRIER;
use super::findings::DiagnosisFinding;
use crate::human;

const LINE: &str = "the line, or the subscriber's router";

/// Reports the periods of loss and of high latency. A period that has ended is not a fault.
pub fn findings(line: &LineQuality, clock: LocalTimeFormatter) -> Vec<DiagnosisFinding> {
    let loss = line.loss.iter().map(|episode| {
        let loss = human::percent(episode.measured.loss_percent().unwrap_or_default());
        let others = match (episode.is_shared, episode.other_lossy_lines, episode.other_lines) {
            (_, _, 0) => String::new(),
            (true, lossy, _) => format!(", as on {} of this LAC", human::count(lossy, "other line")),
            (false, 0, _) => ", and none on the other lines of this LAC".to_owned(),
            (false, lossy, all) => format!("; {lossy} of the {all} other lines of this LAC had some loss"),
        };
        finding(
            format!("{loss} loss {}{others}.", period(episode, clock)),
            episode,
        )
    });
    let delay = line.delay.iter().map(|episode| {
        let [mean, usual] = [episode.measured.latency_mean_us, line.usual_latency_us]
            .map(|us| human::latency(us.unwrap_or_default()));
        let others = if episode.is_shared {
            ", and it rose on the other lines of this LAC too"
        } else {
            ""
        };
        finding(
            format!(
                "Latency of {mean} instead of {usual} {}{others}.",
                period(episode, clock)
            ),
            episode,
        )
    });
    let mut findings: Vec<DiagnosisFinding> = loss.chain(delay).collect();
    findings.sort_by_key(|finding| finding.fault.is_empty());
    findings
}

/// Formats the measurements of the last minutes, such as `0 % loss, latency 12 ms (10 ms to 31 ms)`.
pub fn recent(recent: &Measurement) -> Option<String> {
    if recent.echoes == Some(EchoQuirk::Ignored) {
        return Some("loss and latency are unknown, because the CPE does not answer LCP echoes".to_owned());
    }
    let loss = recent.loss_percent().map(|loss| {
        format!(
            "{} loss in {}",
            human::percent(loss),
            human::count(recent.probes, "probe")
        )
    });
    let times = recent
        .latency_mean_us
        .zip(recent.latency_min_us.zip(recent.latency_max_us));
    let latency = times.map(|(mean, (min, max))| {
        let [mean, min, max] = [mean, min, max].map(human::latency);
        format!("latency {mean} ({min} to {max})")
    });
    let limited = recent
        .echoes
        .map(|_| "probed less often because the CPE rate-limits LCP echoes".to_owned());
    let parts: Vec<String> = [loss, latency, limited].into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn period(episode: &Trouble, clock: LocalTimeFormatter) -> String {
    let from = clock.at(episode.measured.from_unix_s);
    match episode.until_unix_s {
        None => format!("since {from}"),
        Some(until) => format!("from {from} to {}", clock.at(until)),
    }
}

fn finding(mut text: String, episode: &Trouble) -> DiagnosisFinding {
    let [down, up] = episode.measured.rates();
    if !episode.is_shared && down + up > 0 {
        text += &format!(
            " The line carried {} down and {} up.",
            human::throughput(down),
            human::throughput(up)
        );
    }
    match (episode.until_unix_s, episode.is_shared) {
        (Some(_), _) => DiagnosisFinding::caveat(text),
        (None, true) => DiagnosisFinding::fault(
            text,
            CARRIER,
            "Check the link to this LAC for congestion; \"holdfast lacs\" compares the LACs.",
        ),
        (None, false) => DiagnosisFinding::fault(
            text,
            LINE,
            "If the line is full, check what is using it. Otherwise restart the CPE, and then report a line fault.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_of_many_subscribers_blames_the_carrier_and_past_loss_is_no_fault() {
        let clock = LocalTimeFormatter {
            now_unix_s: 72_000,
            offset: time::UtcOffset::UTC,
        };
        let measured = Measurement {
            from_unix_s: 68_400,
            probes: 3_600,
            lost: 144,
            ..Measurement::default()
        };
        let shared = Trouble {
            measured,
            until_unix_s: None,
            other_lines: 300,
            other_lossy_lines: 212,
            is_shared: true,
        };
        let describe = |loss| {
            findings(
                &LineQuality {
                    loss: Some(loss),
                    ..LineQuality::default()
                },
                clock,
            )
            .remove(0)
        };
        let current = describe(shared.clone());
        assert_eq!(
            (&*current.text, &*current.fault),
            (
                "4 % loss since 19:00, as on 212 other lines of this LAC.",
                CARRIER
            )
        );
        let past = describe(Trouble {
            until_unix_s: Some(70_200),
            other_lossy_lines: 0,
            is_shared: false,
            ..shared
        });
        assert_eq!(
            (&*past.text, &*past.fault),
            (
                "4 % loss from 19:00 to 19:30, and none on the other lines of this LAC.",
                ""
            )
        );
    }
}
