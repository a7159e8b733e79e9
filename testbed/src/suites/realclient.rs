//! Tests Holdfast with real clients: xl2tpd and pppd on the Linux kernel's PPP. Each test has its own lab and
//! daemon.

mod authentication;
mod ds_lite;
mod fast_path;
mod host_protection;
mod ipv6;
mod mppe;
mod outgoing;
mod radius;
mod redial;
mod restart;
mod sites;
mod traffic;
mod tunnel_switching;
mod walled_garden;

use holdfast_api::types::SessionInfo;
use holdfast_host::{Error, Result};
use holdfast_lab::dialup::{DialupSettings, PppInterface, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{PASSWORD, Server, USERS};
use holdfast_lab::{CORE_HOST_ADDRESS, LNS_ADDRESS};

use super::parallel::{LabTest, run_all};
use super::{SuiteOutcome, TestRunContext};

/// At least one case with each real peer.
const TESTS: &[LabTest] = &[
    LabTest { name: "PAP", guests: 1, run: authentication::pap },
    LabTest { name: "CHAP", guests: 1, run: authentication::chap },
    LabTest { name: "FreeRADIUS: MS-CHAPv2", guests: 2, run: radius::ms_chap_v2 },
    LabTest {
        name: "fast path: ping, and 10 MB over TCP each way",
        guests: 1,
        run: fast_path::forwards_traffic,
    },
    LabTest { name: "a PPPoE client, with l2tpns as the LAC", guests: 1, run: tunnel_switching::from_l2tpns },
    LabTest { name: "a site-to-site tunnel to l2tpns", guests: 0, run: sites::to_l2tpns },
    LabTest {
        name: "a site-to-site tunnel to xl2tpd, with networks behind both ends",
        guests: 1,
        run: sites::to_xl2tpd,
    },
    LabTest { name: "IPv6: an address and a prefix by DHCPv6", guests: 1, run: ipv6::delegated },
    LabTest { name: "kill -9 and restart", guests: 1, run: restart::kill },
];

const CI_TESTS: &[LabTest] = &[
    LabTest { name: "MS-CHAPv2", guests: 1, run: authentication::ms_chap_v2 },
    LabTest { name: "wrong password", guests: 1, run: authentication::wrong_password },
    LabTest {
        name: "FreeRADIUS: route, rate limits, Session-Timeout",
        guests: 1,
        run: radius::route_rates_and_timeout,
    },
    LabTest {
        name: "FreeRADIUS: walled garden, switched by CoA",
        guests: 1,
        run: walled_garden::toggled_by_coa,
    },
    LabTest {
        name: "an outgoing call: FreeRADIUS gets the number, and tshark decodes the messages",
        guests: 1,
        run: outgoing::from_xl2tpd,
    },
    LabTest {
        name: "MPPE: IPv6, 10 MB over TCP each way, five restarts, and no clear text",
        guests: 1,
        run: mppe::required_mppe_sends_no_plaintext,
    },
    LabTest {
        name: "MPPE: keys from FreeRADIUS, optional and refused",
        guests: 1,
        run: mppe::optional_mppe_is_negotiated,
    },
    LabTest { name: "MPPE: a site dials xl2tpd", guests: 1, run: sites::encrypted_to_xl2tpd },
    LabTest { name: "correct tunnel secret", guests: 1, run: authentication::secret_right },
    LabTest { name: "wrong tunnel secret is refused", guests: 1, run: authentication::secret_wrong },
    LabTest { name: "ping a host behind the LNS", guests: 1, run: traffic::ping_behind },
    LabTest {
        name: "subscribers reach only the services that they need on the LNS host",
        guests: 1,
        run: host_protection::host_of_the_lns,
    },
    LabTest { name: "10 MB over TCP each way", guests: 1, run: traffic::transfer_both_ways },
    LabTest {
        name: "two Holdfast nodes connect two sites, and are killed in turn",
        guests: 0,
        run: sites::between_two_nodes,
    },
    LabTest { name: "MRU 1400, large pings", guests: 1, run: traffic::mru_1400 },
    LabTest { name: "MRU 1492, large pings", guests: 1, run: traffic::mru_1492 },
    LabTest { name: "four clients at once", guests: 4, run: traffic::four_clients },
    LabTest { name: "IPv6: RA-learned address, ping both ways", guests: 1, run: ipv6::advertised },
    LabTest { name: "IPv6: DS-Lite, and tshark decodes the options", guests: 2, run: ds_lite::carries_ipv4 },
    LabTest { name: "IPv6 alone", guests: 1, run: ipv6::ipv6_only },
    LabTest {
        name: "IPv6: requested by the client but not configured",
        guests: 1,
        run: ipv6::not_configured,
    },
    LabTest { name: "IPv6: kill -9 and restart", guests: 1, run: ipv6::kill },
    LabTest { name: "hang up and redial", guests: 1, run: redial::hang_up },
    LabTest {
        name: "a client vanishes and redials from the same address and port",
        guests: 2,
        run: redial::power_loss,
    },
    LabTest {
        name: "a client with a fixed address vanishes and redials",
        guests: 2,
        run: redial::power_loss_with_static_address,
    },
    LabTest { name: "SIGTERM and restart", guests: 1, run: restart::terminate },
    LabTest { name: "kill -9 during a ping flood", guests: 1, run: restart::kill_in_flood },
];

const LONG_TESTS: &[LabTest] = &[
    LabTest { name: "FreeRADIUS: PAP", guests: 2, run: radius::pap },
    LabTest { name: "FreeRADIUS: CHAP", guests: 2, run: radius::chap },
    LabTest {
        name: "tunnel switching to l2tpns: ping, and 10 MB over TCP",
        guests: 1,
        run: tunnel_switching::to_l2tpns,
    },
    LabTest { name: "50 MB over TCP each way", guests: 1, run: traffic::long_transfer_both_ways },
];

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    let tests = [TESTS, if context.ci { CI_TESTS } else { &[] }, if context.long { LONG_TESTS } else { &[] }]
        .concat();
    // The lab finds the `holdfast` binary next to the testbed's, so `with_node` only ensures that it is
    // built.
    context.with_node(|_| match Image::prepare() {
        Ok(image) => run_all(&image, &tests, &context.filter),
        Err(error) => SuiteOutcome::single("image", Err(error.to_string())),
    })
}

/// Returns the client settings of one of the configured users.
fn subscriber(number: usize) -> DialupSettings {
    DialupSettings::new(LNS_ADDRESS, USERS[number], PASSWORD)
}

/// Returns the client settings of a user, with further options for pppd.
fn dialup(user: &str, options: &[&str]) -> DialupSettings {
    let mut dialup = DialupSettings::new(LNS_ADDRESS, user, PASSWORD);
    dialup.ppp_options.extend(options.iter().map(ToString::to_string));
    dialup
}

fn only_session(server: &Server) -> Result<SessionInfo> {
    let mut sessions = server.sessions()?;
    expect_that(sessions.len() == 1, || format!("one session expected, not {sessions:?}"))?;
    Ok(sessions.remove(0))
}

/// Connects a client. Errors include the daemon's log.
fn connect<'g>(
    guest: &'g Guest,
    server: &Server,
    dialup: &DialupSettings,
) -> Result<(Xl2tpdClient<'g>, PppInterface)> {
    with_daemon_log(server, Xl2tpdClient::connect(guest, dialup))
}

/// Adds the daemon's log to a failure.
fn with_daemon_log<T>(server: &Server, result: Result<T>) -> Result<T> {
    result.map_err(|error| Error::unmet(format!("{error}\n-- holdfast\n{}", server.log())))
}

/// Pings the host behind the LNS three times; every one must be answered.
fn ping_host_behind(guest: &Guest) -> Result<()> {
    guest.check(&format!("ping -c 3 -i 0.2 -W 2 {CORE_HOST_ADDRESS}")).map(drop)
}
