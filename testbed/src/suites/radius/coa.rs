//! Tests CoA and Disconnect requests from Debian's `radclient` and from FreeRADIUS.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use holdfast_host::command::current_executable;
use holdfast_host::port::unused_port;
use holdfast_host::{Error, Result, wait};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::load_generator::{AllowedAuthMethods, LoadGeneratorConfig, Simulator};
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_lab::radclient;

use super::Test;
use super::fixture::{RadiusFixture, coa_sections};

pub(super) const TESTS: &[Test] = &[
    Test { name: "radclient: CoA, refused requests and Disconnect", run: radclient_requests },
    Test { name: "freeradius: originate-coa", run: freeradius_originate_coa },
    Test { name: "radclient: a CoA may repeat a route's tag, but not change it", run: route_tags },
];

/// The `pre-proxy` setting that Holdfast's log recommends for FreeRADIUS's `originate-coa` site.
const ADD_EVENT_TIMESTAMP: &str = "update proxy-request { Event-Timestamp := \"%l\" }";

const USERS: &str = "ada Cleartext-Password := \"secret\"\n    Class = 0x676f6c64\n";

/// Timeout for the Stop record to arrive.
const TIMEOUT: Duration = Duration::from_secs(30);

fn radclient_requests(program: &Path) -> Result<()> {
    let radius = FreeRadius::start(USERS)?;
    let port = unused_port().map_err(|error| Error::io("port", error))?;
    let target = SocketAddr::from(([127, 0, 0, 1], port));
    let fixture = RadiusFixture::for_freeradius(program, &radius, &coa_sections(port, SECRET))?;
    let (_ada, _) = fixture.expect_up("ada")?;
    let change = "Session-Timeout=3600,WISPr-Bandwidth-Max-Down=2000000,Class=0x73696c766572";
    for (kind, attributes, secret, expected) in [
        ("disconnect", "User-Name=eve", SECRET, "Error-Cause = Session-Context-Not-Found"),
        ("coa", &format!("User-Name=ada,{change}"), SECRET, "Received CoA-ACK"),
        // S-158: a CoA with one supported and one unsupported attribute is refused as a whole.
        (
            "coa",
            "User-Name=ada,Class=0x62726f6e7a65,Framed-Pool=x",
            SECRET,
            "Error-Cause = Unsupported-Attribute",
        ),
        ("disconnect", "User-Name=ada", "another-secret", "No reply"),
        ("disconnect", "User-Name=ada", SECRET, "Acct-Terminate-Cause = Admin-Reset"),
    ] {
        let reply = radclient::send_request(None, target, kind, attributes, secret)?;
        fixture.expect(reply.contains(expected), || {
            format!("{kind} {attributes}: no \"{expected}\" in\n{reply}")
        })?;
    }
    let records = wait::wait_for(
        "a Stop",
        TIMEOUT,
        || Result::Ok(radius.records()),
        |all| all.contains("Acct-Status-Type = Stop"),
    )?;
    let stop = records.split("Acct-Status-Type = Stop").nth(1).unwrap_or_default();
    fixture.expect(
        stop.contains("Acct-Terminate-Cause = Admin-Reset") && records.contains("Class = 0x73696c766572"),
        || format!("the Stop of a session that was changed and ended:\n{records}"),
    )
}

/// The node runs in a namespace, because `[anycast]` adds an interface and routes.
fn route_tags(program: &Path) -> Result<()> {
    let host = Namespace::create("tags")?;
    let [l2tp, coa] = [1701, 3799].map(|port| SocketAddr::from(([192, 0, 2, 1], port)));
    let settings = Settings {
        tun: "always",
        max_sessions: 100,
        listen: Some(l2tp),
        launcher: host.launcher(),
        sections: format!(
            "[anycast]\naddresses = ['192.0.2.1']\ncommunities = ['5=65001:5', '7=65001:7']\n\
             [coa]\nlisten = ['{coa}']\n[[coa_client]]\naddress = '192.0.2.1'\nsecret = '{SECRET}'\n\
             [[user]]\nname = 'ada'\npassword = 'demo'\nroutes = ['203.0.113.16/28']\nroute_tag = 5\n"
        ),
        ..Settings::default()
    };
    let _node = NodeUnderTest::start(program, &settings)?;
    let plan = LoadGeneratorConfig { target: l2tp, user: "ada".into(), ..LoadGeneratorConfig::default() };
    let mut ada = Simulator::spawn_by(host.command(current_executable()), &plan)?;
    ada.dial(1, None)?;
    ada.wait_until("ada is online", TIMEOUT, |report| report.sessions_open == 1)?;
    for (tag, expected) in
        [("", "Received CoA-ACK"), (" tag 5", "Received CoA-ACK"), (" tag 7", "Unsupported-Attribute")]
    {
        let attributes =
            format!("User-Name=ada,Session-Timeout=3600,Framed-Route=\"203.0.113.16/28 0.0.0.0 1{tag}\"");
        let reply = radclient::send_request(Some(&host), coa, "coa", &attributes, SECRET)?;
        expect_that(reply.contains(expected), || format!("{attributes}: no \"{expected}\" in\n{reply}"))?;
    }
    Ok(())
}

/// Checks that the log names the setting that `originate-coa` lacks, and that requests succeed with that
/// setting.
fn freeradius_originate_coa(program: &Path) -> Result<()> {
    for lines in ["", ADD_EVENT_TIMESTAMP] {
        let port = unused_port().map_err(|error| Error::io("port", error))?;
        let lines = lines.replace("{ ", "{\n").replace(" }", "\n}");
        let radius = FreeRadius::start_with_disconnect(USERS, port, &lines)?;
        let fixture = RadiusFixture::for_freeradius(program, &radius, &coa_sections(port, SECRET))?;
        // The Disconnect-Request may end the session before the client regards it as up, so ask the node.
        let (_ada, _) = fixture.dial("ada", "secret", AllowedAuthMethods::Pap)?;
        fixture.expect_logged(&["subscriber online", "user=ada"])?;
        let counter = if lines.is_empty() { "coa_out_of_window_total" } else { "coa_done_total" };
        let observe = || fixture.counter(counter).map(|count| (count, radius.log()));
        wait::wait_for(&format!("{counter} rises with {lines:?}"), TIMEOUT, observe, |(count, _)| {
            *count > 0
        })?;
        if lines.is_empty() {
            fixture.expect_logged(&["Event-Timestamp", "originate-coa"])?;
        }
    }
    Ok(())
}
