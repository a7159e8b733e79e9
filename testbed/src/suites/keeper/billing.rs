//! Tests that FreeRADIUS accounting includes the packets forwarded while the daemon was down.

use std::collections::HashMap;
use std::path::Path;

use holdfast_host::Result;
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{AccountingRecord, FreeRadius, SECRET};
use holdfast_lab::node_config::{Settings, USER};

use super::FEW_SESSIONS;
use super::fixture::{KeeperFixture, Node, SLOW_PATH_TARGET, build_topology, settings, wait_for};

/// In the order of [`super::packet_stream::PacketStream::moved`].
const COUNTERS: [&str; 4] =
    ["Acct-Input-Packets", "Acct-Input-Octets", "Acct-Output-Packets", "Acct-Output-Octets"];

/// Checks that each Stop matches the delivered traffic exactly, after a kill and a restart under load.
pub(crate) fn stops_match_traffic(program: &Path) -> Result<()> {
    let bed = build_topology()?;
    let users = format!("{USER} Cleartext-Password := \"{USER}\"\n");
    let radius = FreeRadius::start_in(&bed.server, &users)?;
    let settings = Settings {
        sections: format!("[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n"),
        ..settings()
    };
    KeeperFixture::run_scenario(Node::new(&bed, program, settings)?, FEW_SESSIONS, |fixture| {
        wait_for("packets to take the slow path", || Ok(fixture.stream.round_to(SLOW_PATH_TARGET)))?;
        fixture.without_loss("kill -9 and SIGTERM with RADIUS", |node| {
            node.inner.kill()?;
            node.start()?;
            node.inner.terminate()?;
            node.start()
        })?;
        fixture.node.command_with_config("shutdown --disconnect")?;
        wait_for("all Stops", || Ok(stops(&radius).len() == FEW_SESSIONS as usize))?;
        let stops = stops(&radius);
        let mut all = fixture.stream.subscribers.iter().zip(&fixture.stream.moved);
        all.try_for_each(|(subscriber, moved)| {
            let stop = stops.get(&subscriber.address.to_string());
            let billed = COUNTERS.map(|name| stop?.get(name)?.parse().ok());
            expect_that(billed == moved.map(Some), || {
                format!("{} has transferred {moved:?}, but its Stop is {stop:?}", subscriber.address)
            })
        })
    })
}

/// Returns the Stop records by subscriber address.
fn stops(radius: &FreeRadius) -> HashMap<String, AccountingRecord> {
    let records = radius.accounting().into_iter();
    records
        .filter(|record| record.get("Acct-Status-Type").is_some_and(|kind| kind == "Stop"))
        .filter_map(|record| Some((record.get("Framed-IP-Address")?.clone(), record)))
        .collect()
}
