//! The summary of `holdfast why` for an Ethernet pseudowire.

use crate::{EthernetInfo, WhyReport};

use super::drops::PEER;
use super::findings::{self, DiagnosisFinding};
use super::{LocalTimeFormatter, Story, node_problems, quoted};

pub(super) fn summarize(wire: &EthernetInfo, report: &WhyReport, clock: LocalTimeFormatter) -> Story {
    let name = quoted(&wire.name);
    let mut findings: Vec<DiagnosisFinding> = node_problems(report).collect();
    if !wire.is_up() {
        let location = if wire.reason.contains(&wire.trunk) { "the trunk" } else { PEER };
        return Story::new(format!("Pseudowire {name} is down: {}.", wire.reason), findings, location);
    }
    for session in &report.sessions {
        findings.extend(findings::check_pseudowire(session));
    }
    if wire.rx_frames == 0 {
        let remedy =
            "Check that the peer sends, and that both ends have the same Session IDs, cookies and sublayer.";
        findings.push(DiagnosisFinding::fault(
            "No frame has arrived from the peer.".to_owned(),
            PEER,
            remedy,
        ));
    }
    if wire.tx_frames == 0 {
        let remedy = "Check that the switch carries this VLAN to every node.";
        findings.push(DiagnosisFinding::fault(
            "No frame has arrived from the trunk.".to_owned(),
            "the trunk",
            remedy,
        ));
    }
    let since = clock.since(report.now_unix_s.saturating_sub(wire.age_seconds));
    let mut summary = Story::new(
        format!("Pseudowire {name} has been up since {since}."),
        findings,
        "nothing is wrong with the pseudowire",
    );
    summary.notes.extend(super::sources::rate_notes(&report.sessions));
    summary
}
