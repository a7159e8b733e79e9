//! Reports a flood and a blackhole.

use super::DiagnosisFinding;
use crate::frontend::human;
use crate::{Diagnosis, SessionInfo};

/// Also removes the drop counters that the findings explain, whose own advice would be wrong.
pub(super) fn findings(session: &SessionInfo, diagnosis: &mut Diagnosis) -> Vec<DiagnosisFinding> {
    let blackholes = diagnosis.blackholes.iter().map(|it| {
        DiagnosisFinding::fault(
            format!("An operator has blackholed {}, so it gets no downloads.", it.network),
            "the blackhole",
            "It ends by itself; \"holdfast blackhole\" shows when. With addresses from a pool, a redial brings new ones.",
        )
    });
    let is_stopped = |flood: &crate::Flood| {
        let target = flood.target.parse::<std::net::IpAddr>();
        let mut nets = diagnosis.blackholes.iter().filter_map(|it| it.network.parse::<ipnet::IpNet>().ok());
        target.is_ok_and(|target| nets.any(|net| net.contains(&target)))
    };
    let flood = diagnosis.flood.iter().filter(|flood| !is_stopped(flood)).map(|flood| {
        let mut text = format!(
            "The subscriber is flooded with about {} ({} per second), and the rate limit is {}.",
            human::throughput(flood.bits_per_second),
            human::count(flood.packets_per_second, "packet"),
            human::bit_rate(session.rate_down_bits_per_second),
        );
        if !flood.traffic.is_empty() {
            text += &format!(" It is mostly {}.", flood.traffic.join(", "));
        }
        let target = if flood.target.is_empty() { "ADDRESS" } else { &flood.target };
        let remedy = format!("A higher rate limit does not help. To stop it at the routers, run \"holdfast blackhole {target} --for 1h\".");
        DiagnosisFinding::fault(text, "an attack from the Internet", &remedy)
    });
    let findings = blackholes.chain(flood).collect();
    let explained = [("rate_down", diagnosis.flood.is_some()), ("filter", !diagnosis.blackholes.is_empty())];
    diagnosis.dropped.retain(|count| !explained.contains(&(&count.reason, true)));
    findings
}
