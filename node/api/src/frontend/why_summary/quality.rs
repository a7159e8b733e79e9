//! Puts the verdict on a line's measurements into words, with the figures behind it. This module does no I/O.

use crate::{EchoQuirk, FaultParty, LineQuality, LineSymptom, LineVerdict, Measurement, Trouble};

use super::LocalTimeFormatter;
use super::drops::CARRIER;
use super::findings::DiagnosisFinding;
use crate::frontend::human;

pub(super) const LINE: &str = "the line, or the subscriber's router";
const TRAFFIC: &str = "the subscriber's own traffic";
const SHARED_PATH: &str = "the provider's network (the path that all LACs share)";
const BEYOND_THE_LINE: &str = "the path between the LNS and the LAC";
const UNDECIDED: &str = "the line, or the path to its LAC";

/// A usual latency from a shorter time may be that of a fault.
const BASELINE_MIN_S: u64 = 600;

/// Reports the periods of trouble, the decisive one first. A period that has ended is not a fault.
pub fn findings(line: &LineQuality, clock: LocalTimeFormatter) -> Vec<DiagnosisFinding> {
    let finding = |trouble: &Trouble| {
        let text = format!(
            "{} {}{}.{}{}",
            observation(trouble, line),
            period(trouble, clock),
            other_lines(trouble),
            other_lacs(trouble),
            traffic(trouble)
        );
        let (fault, remedy) = advice(trouble);
        match trouble.until_unix_s {
            Some(_) => DiagnosisFinding::caveat(text + " This is over."),
            None => DiagnosisFinding::fault(text, fault, remedy),
        }
    };
    line.troubles().into_iter().map(finding).collect()
}

/// Whether this location of a fault is one that other lines share.
pub(super) fn is_beyond_the_line(fault: &str) -> bool {
    [CARRIER, SHARED_PATH, BEYOND_THE_LINE, UNDECIDED].contains(&fault)
}

/// States the line's baseline, or that there are too few measurements.
pub(super) fn basis(line: &LineQuality) -> Option<String> {
    let is_known = line.delay.is_some() || line.baseline_seconds >= BASELINE_MIN_S;
    Some(match (line.verdict?, line.usual_latency_us.filter(|_| is_known)) {
        (LineVerdict::TooFewMeasurements, _) => {
            "There are too few recent probes to rule out loss or high latency.".to_owned()
        }
        (_, Some(usual)) => format!(
            "The line's usual latency is {}, from {} of measurements.",
            human::latency(usual),
            human::duration(line.baseline_seconds)
        ),
        (_, None) => "The line's usual latency is not known yet.".to_owned(),
    })
}

/// Formats the measurements of the last minutes, such as `0 % loss, latency 12 ms (10 ms to 31 ms)`.
pub fn recent(recent: &Measurement) -> Option<String> {
    if recent.echoes == Some(EchoQuirk::Ignored) {
        return Some("loss and latency are unknown, because the CPE does not answer LCP echoes".to_owned());
    }
    let loss = recent
        .loss_percent()
        .map(|loss| format!("{} loss in {}", human::percent(loss), human::count(recent.probes, "probe")));
    let times = recent.latency_mean_us.zip(recent.latency_min_us.zip(recent.latency_max_us));
    let latency = times.map(|(mean, (min, max))| {
        let [mean, min, max] = [mean, min, max].map(human::latency);
        format!("latency {mean} ({min} to {max})")
    });
    let limited =
        recent.echoes.map(|_| "probed less often because the CPE rate-limits LCP echoes".to_owned());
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

fn observation(Trouble { symptom, measured, .. }: &Trouble, line: &LineQuality) -> String {
    match symptom {
        LineSymptom::Silence => {
            format!("The line is silent: no answer to {}", human::count(measured.lost, "probe"))
        }
        LineSymptom::Loss => format!("{} loss", human::percent(measured.loss_percent().unwrap_or_default())),
        LineSymptom::Latency => {
            let [mean, usual] = [measured.latency_mean_us, line.usual_latency_us]
                .map(|us| human::latency(us.unwrap_or_default()));
            format!("Latency of {mean} instead of {usual}")
        }
        LineSymptom::Load => "Heavy traffic".to_owned(),
    }
}

fn other_lines(trouble: &Trouble) -> String {
    let (affected, compared) = (trouble.affected_lines, trouble.compared_lines);
    let is_sample = compared < trouble.other_lines;
    let all = human::count(compared, if is_sample { "sampled line" } else { "other line" });
    match (compared, affected, trouble.is_shared) {
        (0, _, _) => String::new(),
        (_, 0, _) => format!(", but not on the {all} of this LAC"),
        (_, _, true) if is_sample => format!(", as on {affected} of {all} of this LAC"),
        (_, _, true) => format!(", as on {} of this LAC", human::count(affected, "other line")),
        (_, _, false) => format!(", and on {affected} of the {all} of this LAC"),
    }
}

fn other_lacs(trouble: &Trouble) -> String {
    let (affected, compared) = (trouble.affected_lacs, trouble.compared_lacs);
    let figures = format!(" Other LACs with the same symptom: {affected} of {compared} compared.");
    match trouble.party {
        FaultParty::Line | FaultParty::Traffic => String::new(),
        FaultParty::Undecided => {
            " There are too few measurements of other lines to locate the fault.".to_owned()
        }
        FaultParty::Carrier if compared == 0 => " There is no other LAC to compare with.".to_owned(),
        FaultParty::Carrier | FaultParty::Provider => figures,
        FaultParty::CarrierOrProvider => {
            figures + " There are too few measurements to tell whose network is at fault."
        }
    }
}

fn traffic(trouble: &Trouble) -> String {
    let rates = trouble.measured.rates();
    let [down, up] = rates.map(human::throughput);
    let carried = format!(" The line carried {down} down and {up} up");
    match (trouble.party, trouble.reached_bits_per_second) {
        (FaultParty::Traffic, Some(speed)) => {
            format!("{carried}, and is full at {}.", human::bit_rate(speed))
        }
        (FaultParty::Traffic, None) => format!("{carried}, more than at any time with its usual latency."),
        _ if trouble.is_shared || rates == [0, 0] => String::new(),
        _ => carried + ".",
    }
}

/// Where to look, and what to do.
fn advice(trouble: &Trouble) -> (&'static str, &'static str) {
    use LineSymptom::{Latency, Load, Loss, Silence};
    match (trouble.party, trouble.symptom) {
        (FaultParty::Line | FaultParty::Undecided, Silence) if trouble.measured.up_bytes > 0 => (
            LINE,
            "The CPE still sends, so it receives nothing or has stopped answering LCP echoes. Restart the CPE.",
        ),
        (FaultParty::Traffic, _) if trouble.reached_bits_per_second.is_none() => (
            TRAFFIC,
            "Most likely the line is full. Check what is using it, and have it checked if it stays slow when idle.",
        ),
        (FaultParty::Traffic, _) => {
            (TRAFFIC, "The line is full. Check what is using it, such as a backup or a download.")
        }
        (FaultParty::Line, Silence) => {
            (LINE, "Check that the CPE has power and is plugged in. If so, report a line fault.")
        }
        (FaultParty::Line, Loss) => {
            (LINE, "Check the cabling and restart the CPE. If the loss continues, report a line fault.")
        }
        (FaultParty::Line, Latency | Load) => (
            LINE,
            "The line is slower than it used to be. Restart the CPE, and then have the line and its profile checked.",
        ),
        (FaultParty::Carrier, Silence) => {
            (CARRIER, "Check that this LAC is reachable from the LNS, and report an outage to the carrier.")
        }
        (FaultParty::Carrier, _) => {
            (CARRIER, "Check the link to this LAC for congestion; \"holdfast lacs\" compares the LACs.")
        }
        (FaultParty::Provider, _) => (
            SHARED_PATH,
            "Check the nodes' NICs and CPU load, and the routers and links that all LACs use; see \"holdfast status\".",
        ),
        (FaultParty::CarrierOrProvider, _) => {
            (BEYOND_THE_LINE, "Compare the LACs with \"holdfast lacs\" before you report a fault.")
        }
        (FaultParty::Undecided, Silence) => {
            (UNDECIDED, "Check that the CPE has power, and that the LAC is reachable from the LNS.")
        }
        (FaultParty::Undecided, _) => (
            UNDECIDED,
            "Ping the LAC from the LNS. If that shows no fault, restart the CPE, and then have the line checked.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared_loss() -> Trouble {
        Trouble {
            party: FaultParty::Carrier,
            measured: Measurement { from_unix_s: 68_400, probes: 3_600, lost: 144, ..Measurement::default() },
            is_shared: true,
            other_lines: 300,
            compared_lines: 32,
            affected_lines: 29,
            compared_lacs: 2,
            ..Trouble::default()
        }
    }

    fn describe(loss: Trouble) -> DiagnosisFinding {
        let clock = LocalTimeFormatter { now_unix_s: 72_000, offset: time::UtcOffset::UTC };
        findings(&LineQuality { loss: Some(loss), ..LineQuality::default() }, clock).remove(0)
    }

    #[test]
    fn loss_of_many_subscribers_blames_the_carrier_and_past_loss_is_no_fault() {
        let current = describe(shared_loss());
        assert_eq!(
            current.text,
            "4 % loss since 19:00, as on 29 of 32 sampled lines of this LAC. \
             Other LACs with the same symptom: 0 of 2 compared."
        );
        assert_eq!(current.fault, CARRIER);
        let past = describe(Trouble { until_unix_s: Some(70_200), ..shared_loss() });
        assert!(past.text.starts_with("4 % loss from 19:00 to 19:30") && past.fault.is_empty(), "{past:?}");
    }
}
