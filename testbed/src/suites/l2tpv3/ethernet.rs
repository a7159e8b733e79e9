//! Signalled Ethernet pseudowires between two nodes, beside PPP. Each node's trunk leads to the namespace `lan`.

use std::path::Path;
use std::time::Duration;

use holdfast_api::EthernetInfo;
use holdfast_host::{Error, Result};
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{BROADCAST, Mac, VlanPort, cable, expect_state, frame, tagged};
use holdfast_lab::freeradius::{self, FreeRadius};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::topology::{LAC, NamespacePair, SECRET, restart, restart_without_data, with_logs};

const HOSTS: [Mac; 2] = [[2, 0, 0, 0, 0, 1], [2, 0, 0, 0, 0, 2]];

/// For each pseudowire: its name, its VLAN at each end, and its further settings at each end.
const WIRES: [(&str, [u16; 2], [&str; 2]); 5] = [
    (
        "port",
        [10, 110],
        [
            "cookie = 8\nremote_end_id = '1234'\nremote_end_id_as_text = true",
            "remote_end_id = '1234'\naccounting = 'default'",
        ],
    ),
    ("vlan", [20, 120], ["mode = 'vlan'\nsequencing = true", "mode = 'vlan'"]),
    ("both", [30, 130], ["", "signalling = 'dial'\npeer = '192.0.2.1'"]),
    ("other-mode", [40, 140], ["", "mode = 'vlan'"]),
    ("unknown", [50, 150], ["", "remote_end_id = 'another'"]),
];

/// The first `WORKING` entries of `WIRES` must come up.
const WORKING: usize = 3;

struct EthernetLab {
    /// Keeps the namespaces alive.
    _namespaces: NamespacePair,
    lan: Namespace,
    nodes: [NodeUnderTest; 2],
    radius: FreeRadius,
}

pub(crate) fn between_two_nodes(program: &Path) -> Result<()> {
    let (bed, lan) = (NamespacePair::build(program, false)?, Namespace::create("lan")?);
    cable(&bed.near, &lan, "trunk", "lan0")?;
    cable(&bed.far, &lan, "trunk", "lan1")?;
    let radius = FreeRadius::start_in(&bed.far, "")?;
    let mut sections = [
        format!(
            "[[site]]\nname = 's'\nendpoints = ['192.0.2.2']\nsecret = '{SECRET}'\nuser = 'u'\npassword = 'x'\nversions = [3]\nipv6 = false\n\n"
        ),
        format!(
            "[aaa]\nlocal = 'first'\n\n[[user]]\nname = 'u'\npassword = 'x'\n\n[[policy]]\nname = 'slow'\nrate_up = '8k'\nrate_down = '8k'\n\n\
             [[radius]]\naddress = '127.0.0.1'\nauth_port = {}\nacct_port = {}\nsecret = '{}'\n\n",
            radius.auth_port,
            radius.acct_port,
            freeradius::SECRET
        ),
    ];
    for (name, vlans, keys) in WIRES {
        for (end, dial) in ["signalling = 'dial'\npeer = '192.0.2.2'\n", ""].into_iter().enumerate() {
            sections[end] += &format!(
                "[[pseudowire]]\nname = '{name}'\nlac = 'any'\ntrunk = 'trunk'\nvlan = {}\n{dial}{}\n\n",
                vlans[end], keys[end]
            );
        }
    }
    let [near, far] = sections.map(|sections| Settings { lac: LAC, sections, ..Settings::default() });
    let far = bed.start(1, far)?;
    let near = bed.start(0, Settings { pool: "100.120.0.0/16", ..near })?;
    let mut lab = EthernetLab { _namespaces: bed, lan, nodes: [near, far], radius };
    lab.run_scenario().map_err(|error| with_logs(error, &lab.nodes))
}

impl EthernetLab {
    fn run_scenario(&mut self) -> Result<()> {
        self.expect_all_carry()?;
        retry(|| {
            expect_that(self.nodes[0].ask(&["sites"])?.contains(" up "), || "the site is down".to_owned())
        })?;
        // V-28 and V-29: a mismatched pseudowire type and an unknown Remote End ID are refused, and both ends
        // show why.
        retry(|| expect_state(&self.wires(0)?, "other-mode", Some("has the type 4, and not 5")))?;
        retry(|| {
            expect_state(&self.wires(0)?, "unknown", Some("no pseudowire with the Remote End ID \"unknown\""))
        })?;
        for (name, reason) in
            [("other-mode", "has the type 4, and not 5"), ("unknown", "Remote End ID \"unknown\"")]
        {
            retry(|| expect_state(&self.wires(1)?, name, Some(reason)))?;
        }
        let why = self.nodes[1].ask(&["why", "unknown"])?;
        expect_that(why.contains("is down: waiting for the peer"), || why.clone())?;
        let before = self.sessions()?;
        for end in [1, 0] {
            restart(&mut self.nodes[end])?;
            self.expect_all_carry()?;
        }
        self.unplug_trunk()?;
        self.limit_the_rate()?;
        let after = self.sessions()?;
        expect_that(before == after, || format!("the sessions {before:?} have become {after:?}"))?;
        self.replace_by_a_new_peer()?;
        self.remove_and_account()
    }

    /// V-42: both ends report a trunk that loses its carrier.
    fn unplug_trunk(&self) -> Result<()> {
        self.lan.ip("link set lan1 down")?;
        retry(|| expect_state(&self.wires(1)?, "port", Some("trunk VLAN 110 is down or has no carrier")))?;
        retry(|| expect_state(&self.wires(0)?, "port", Some("the peer reports its circuit as down")))?;
        self.lan.ip("link set lan1 up")?;
        self.expect_all_carry()
    }

    /// Checks that a rate limit drops frames in both directions. Its burst size is about one large frame, and
    /// the rate allows the next one after 1.5 s.
    fn limit_the_rate(&self) -> Result<()> {
        self.reload(1, "vlan = 130\n", "vlan = 130\npolicy = 'slow'\n")?;
        for (from, reason) in [(0, "rate_up"), (1, "rate_down")] {
            let port = self.port(from, 2)?;
            retry(|| {
                (0..20).for_each(|number| port.send(&frame(HOSTS[1 - from], HOSTS[from], number, 1514)));
                let counters = self.nodes[1].ask(&["status", "--counters"])?;
                let is_counted =
                    counters.lines().any(|line| line.contains(reason) && !line.trim_end().ends_with(" 0"));
                expect_that(is_counted, || format!("no drops for {reason}:\n{counters}"))
            })?;
        }
        self.reload(1, "policy = 'slow'\n", "")
    }

    /// V-32: the dialling node loses its data, and its new sessions replace the old ones.
    fn replace_by_a_new_peer(&mut self) -> Result<()> {
        let before = self.sessions()?;
        restart_without_data(&mut self.nodes[0])?;
        self.expect_all_carry()?;
        retry(|| {
            let (after, listed) = (self.sessions()?, self.nodes[1].ask(&["sessions"])?);
            let is_replaced = after.iter().all(|ids| !before.contains(ids))
                && listed.matches("pseudowire:").count() == WORKING;
            expect_that(is_replaced, || format!("the old sessions are not replaced:\n{listed}"))
        })
    }

    fn remove_and_account(&self) -> Result<()> {
        self.reload(1, "remote_end_id = '1234'", "remote_end_id = '4321'")?;
        retry(|| expect_state(&self.wires(0)?, "port", Some("the peer ended or refused")))?;
        retry(|| {
            let records = self.radius.accounting();
            let has_traffic = |record: &&freeradius::AccountingRecord| {
                ["Acct-Input-Octets", "Acct-Output-Octets"]
                    .iter()
                    .all(|name| record.get(*name).is_some_and(|bytes| bytes != "0"))
            };
            let stops = records
                .iter()
                .filter(|record| record["Acct-Status-Type"] == "Stop" && record["User-Name"] == "port");
            expect_that(stops.filter(has_traffic).count() == 2, || {
                format!("two sessions should be accounted for: {records:?}")
            })
        })
    }

    /// Checks that each pseudowire carries a full-size frame with a customer VLAN tag in both directions,
    /// into the pseudowire's own VLAN (V-44, V-45).
    fn expect_all_carry(&self) -> Result<()> {
        for (wire, from) in (0..WORKING).flat_map(|wire| [(wire, 0), (wire, 1)]) {
            let (sender, receiver) = (self.port(from, wire)?, self.port(1 - from, wire)?);
            let sent = tagged(&frame(BROADCAST, HOSTS[from], 1, 1514), 999);
            retry(|| {
                sender.send(&sent);
                std::thread::sleep(Duration::from_millis(20));
                let has_arrived = std::iter::from_fn(|| receiver.receive()).any(|frame| frame == sent);
                expect_that(has_arrived, || {
                    format!("{} carries nothing from end {from}: {:?}", WIRES[wire].0, self.wires(from))
                })
            })?;
        }
        Ok(())
    }

    fn port(&self, end: usize, wire: usize) -> Result<VlanPort> {
        VlanPort::open(&self.lan, &format!("lan{end}"), Some(WIRES[wire].1[end]))
    }

    fn wires(&self, end: usize) -> Result<Vec<EthernetInfo>> {
        serde_json::from_str(&self.nodes[end].ask(&["pseudowires", "--json"])?).map_err(Error::unmet)
    }

    fn sessions(&self) -> Result<Vec<(u16, u16)>> {
        Ok(self.wires(1)?.iter().take(WORKING).map(|wire| (wire.tunnel_id, wire.session_id)).collect())
    }

    fn reload(&self, end: usize, from: &str, to: &str) -> Result<()> {
        self.nodes[end].reload(|text| text.replace(from, to))
    }
}
