//! Adds one LAC for each kind of session that the rollback scenario's fixture lacks. Each call has its own
//! tunnel, so every release creates tunnels too.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_host::Error;
use holdfast_lab::caller::v3::Transport;
use holdfast_lab::capture::retry;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::next_lns;
use holdfast_lab::cluster::topology::{ANYCAST, CORE, ChaosLab, FIRST_LAC, LACS};
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, LoadGeneratorConfig, Simulator};
use holdfast_lab::node_api;
use holdfast_lab::node_config::NodeUnderTest;

use crate::chaos::scenarios::steps::{reconfigure_all, spawn_lacs};

/// Calls of each kind per round. With outgoing calls enabled, one call in eight is outgoing.
const CALLS: u32 = 8;
const ROUNDS_MAX: u32 = 5;
const TIMEOUT: Duration = Duration::from_secs(60);

struct TestedSessionKind {
    /// The name of the LAC and of its profile.
    name: &'static str,
    /// Further settings of the `[[lac]]` profile, as TOML.
    keys: &'static str,
    adjust: fn(&mut LoadGeneratorConfig),
}

const KINDS: [TestedSessionKind; 7] = [
    TestedSessionKind {
        name: "dual-stack-and-outgoing",
        keys: "",
        adjust: |plan| (plan.ipv6, plan.outgoing) = (true, true),
    },
    TestedSessionKind {
        name: "proxy-and-shaped",
        keys: "",
        adjust: |plan| (plan.proxy, plan.user) = (true, "shaped".into()),
    },
    TestedSessionKind { name: "sequenced", keys: "", adjust: |plan| plan.sequencing = true },
    TestedSessionKind { name: "mppe", keys: "mppe = 'required'", adjust: |_| {} },
    TestedSessionKind {
        name: "l2tpv3-udp",
        keys: "versions = [3]",
        adjust: |plan| plan.l2tpv3 = Some(Transport::Udp),
    },
    TestedSessionKind { name: "ipsec", keys: "ipsec = 'routed'", adjust: |_| {} },
    TestedSessionKind { name: "switched", keys: "", adjust: |plan| plan.proxy = true },
];

/// As in the scenario `ipsec`, the link to the LAC router represents the IPsec interface.
const SECTIONS: &str = "\n[ipsec]\ninterfaces = ['r1']\n\n[[policy]]\nname = 'shaped'\nrate_up = '10M'\nrate_down = '50M'\n\n\
                        [[user]]\nname = 'shaped'\npassword = 'bench'\npolicy = 'shaped'\n\n";

/// The LACs, and the LNS that takes the switched calls.
pub(crate) struct LacsAndNextLns {
    lacs: Vec<Simulator>,
    /// Calls of each LAC so far.
    placed: u64,
    _next_lns: NodeUnderTest,
}

impl LacsAndNextLns {
    /// Adds the profiles to every node's configuration, and starts the LACs.
    pub(super) fn start(bed: &ChaosLab) -> Result<Self> {
        bed.router(2).namespace.ip(&format!("route add {ANYCAST} via 10.30.0.1"))?;
        let next_lns = next_lns::start(bed.program(), &bed.core)?;
        let addresses = (u32::from(FIRST_LAC) + u32::from(LACS)..).map(Ipv4Addr::from);
        let (mut profiles, mut lacs) = (String::new(), Vec::new());
        for (TestedSessionKind { name, keys, adjust }, address) in KINDS.into_iter().zip(addresses) {
            profiles += &format!("[[lac]]\nname = '{name}'\naddresses = ['{address}/32']\n{keys}\n\n");
            let mut plan = LoadGeneratorConfig {
                lacs: 1,
                source: address.into(),
                host_name: name.into(),
                tunnels: CALLS * ROUNDS_MAX,
                sessions: CALLS * ROUNDS_MAX,
                user: holdfast_lab::node_config::USER.into(),
                password: holdfast_lab::node_config::USER.into(),
                ping_interval_ms: 1_000,
                ping_host: Some(CORE),
                ..bed.plan()
            };
            adjust(&mut plan);
            lacs.push(spawn_lacs(bed, &plan)?);
        }
        let forward = next_lns::sections().replace("\"any\"", "\"switched\"");
        reconfigure_all(bed, |text| format!("{profiles}{text}{SECTIONS}{forward}"))?;
        Ok(Self { lacs, placed: 0, _next_lns: next_lns })
    }

    /// Closes all tunnels, so that the background billing checks see the accounting Stops of these calls too.
    pub(super) fn close(mut self, bed: &ChaosLab) -> Result<()> {
        for lac in &mut self.lacs {
            lac.request(&Command::Close)?;
        }
        Ok(retry(|| {
            let mut open = node_api::tunnels(&bed.nodes[&1].socket()).map_err(Error::unmet)?;
            open.retain(|session| {
                session.state != "closed" && KINDS.iter().any(|kind| kind.name == session.profile)
            });
            expect_that(open.is_empty(), || format!("tunnels are not closed: {open:?}"))
        })?)
    }

    /// Places more calls of every kind, and checks that these and all earlier ones are up and have never been
    /// disturbed.
    pub(crate) fn place_and_check(&mut self, bed: &ChaosLab) -> Result<()> {
        self.placed += u64::from(CALLS);
        for (lac, TestedSessionKind { name, .. }) in self.lacs.iter_mut().zip(KINDS) {
            lac.dial(CALLS, None)?;
            lac.wait_until(&format!("the calls of {name} are up"), TIMEOUT, |report| {
                report.sessions_open == self.placed
            })?;
            let (checked, report) = (lac.check(TIMEOUT)?, lac.report()?);
            let faults = [
                (report.sessions_lost, "sessions lost"),
                (report.sessions_renegotiated, "sessions renegotiated"),
                (report.data_numbers_wrong(), "wrong sequence numbers"),
                (checked.sessions_silent(), "sessions silent"),
                (checked.control_channels_stuck(&report), "control channels stuck"),
            ];
            for (count, what) in faults {
                expect_that(count == 0, || format!("{name}: {count} {what}"))?;
            }
        }
        let sessions = bed.nodes[&1].sessions()?;
        let encrypted = sessions.iter().filter(|session| session.mppe).count();
        let switched = sessions.iter().filter(|session| session.state == "forwarded").count();
        Ok(expect_that([encrypted, switched] == [self.placed as usize; 2], || {
            format!("{encrypted} sessions have MPPE and {switched} are switched, not {} each", self.placed)
        })?)
    }
}
