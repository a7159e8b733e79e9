//! Tests a signalled Ethernet pseudowire through configuration reloads, loss of the peer's state, and a small
//! path MTU.

use std::path::Path;
use std::time::Duration;

use holdfast_api::{EthernetInfo, TunnelInfo};
use holdfast_host::{Error, Result};
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::ethernet::{VlanPort, cable, expect_state, frame};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings, USER};

use super::topology::{LAC, NamespacePair, SECRET, restart_without_data, with_logs};

const WIRE: &str = "[[pseudowire]]\nname = 'w'\nlac = 'any'\ntrunk = 'trunk'\nvlan = 7\n";

struct ConfigChangeLab {
    bed: NamespacePair,
    lan: Namespace,
    nodes: [NodeUnderTest; 2],
}

pub(crate) fn follow_the_configuration(program: &Path, is_ipv6: bool) -> Result<()> {
    let (bed, lan) = (NamespacePair::build(program, is_ipv6)?, Namespace::create("lan")?);
    cable(&bed.near, &lan, "trunk", "lan0")?;
    cable(&bed.far, &lan, "trunk", "lan1")?;
    if is_ipv6 {
        // Shrink the MTU at the near end only, so that the far node does not know that its larger packets are
        // lost. In IPv4, a router would fragment them.
        bed.near.ip("link set eth0 mtu 1400")?;
    }
    let site = format!(
        "[[site]]\nname = 's'\nendpoints = ['{}']\nsecret = '{SECRET}'\nuser = '{USER}'\npassword = '{USER}'\nversions = [3]\nipv6 = false\n",
        bed.ends[1]
    );
    let settings = |sections, pool| Settings { lac: LAC, sections, pool, ..Settings::default() };
    let far = bed.start(1, settings(String::new(), "100.121.0.0/16"))?;
    let nodes = [bed.start(0, settings(site + WIRE, "100.120.0.0/16"))?, far];
    let mut lab = ConfigChangeLab { bed, lan, nodes };
    lab.run_scenario().map_err(|error| with_logs(error, &lab.nodes))
}

impl ConfigChangeLab {
    fn run_scenario(&mut self) -> Result<()> {
        retry(|| {
            expect_that(self.nodes[0].ask(&["sites"])?.contains(" up "), || "the site is down".to_owned())
        })?;
        // The existing site-to-site tunnel does not accept pseudowires, so the far node must open another
        // tunnel.
        let dial = format!("{WIRE}signalling = 'dial'\npeer = '{}'\n", self.bed.ends[0]);
        self.nodes[1].reload(|text| text.replace(LAC, &format!("{LAC}\npath_mtu = 1400")) + &dial)?;
        self.expect_full_frames()?;

        self.nodes[1].reload(|text| text + "transport = 'ip'\n")?;
        retry(|| {
            let tunnels: Vec<TunnelInfo> = self.run_json(1, "tunnels")?;
            let id = self.run_json::<Vec<EthernetInfo>>(1, "pseudowires")?[0].tunnel_id;
            expect_that(
                tunnels.iter().any(|tunnel| tunnel.tunnel_id == id && tunnel.transport == "ip"),
                || format!("{tunnels:?}"),
            )
        })?;
        self.expect_full_frames()?;

        // The session that is replaced must not count against the limit.
        self.nodes[0].reload(|text| text.replace(LAC, &format!("{LAC}\nmax_sessions = 1")))?;
        restart_without_data(&mut self.nodes[1])?;
        self.expect_full_frames()?;

        if self.bed.ends[0].is_ipv6() {
            return Ok(());
        }
        // There is no IPsec here, so the pseudowire must stop. Routed IPsec exists only for IPv4 peers.
        let routed = format!("{LAC}\naddresses = ['{}']\nipsec = 'routed'", self.bed.ends[0]);
        self.nodes[1].reload(|text| text.replace(LAC, &routed))?;
        retry(|| {
            expect_state(&self.run_json::<Vec<_>>(1, "pseudowires")?, "w", Some("no control connection"))
        })
    }

    fn expect_full_frames(&self) -> Result<()> {
        let (receiver, sender) =
            (VlanPort::open(&self.lan, "lan0", Some(7))?, VlanPort::open(&self.lan, "lan1", Some(7))?);
        let sent = frame([2, 0, 0, 0, 0, 1], [2, 0, 0, 0, 0, 2], 1, 1514);
        retry(|| {
            sender.send(&sent);
            std::thread::sleep(Duration::from_millis(20));
            expect_that(receiver.receive().as_ref() == Some(&sent), || {
                format!("no frame arrives: {:?}", self.run_json::<Vec<EthernetInfo>>(1, "pseudowires"))
            })
        })
    }

    fn run_json<T: serde::de::DeserializeOwned>(&self, end: usize, command: &str) -> Result<T> {
        serde_json::from_str(&self.nodes[end].ask(&[command, "--json"])?).map_err(Error::unmet)
    }
}
