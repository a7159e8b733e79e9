//! Scenario that sends CoA and Disconnect requests to nodes that do not own the session, while nodes are
//! killed.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use holdfast_api::types::SessionInfo;
use holdfast_lab::cluster::error::{Error, Result};
use holdfast_lab::cluster::features::radius::COA_PORT;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::topology::ChaosLab;
use holdfast_lab::freeradius::{AccountingRecord, SECRET};
use holdfast_lab::load_generator::{Command, Impairment};
use holdfast_lab::radclient;
use rand::RngExt;

use super::{check_accounting, subscriber_records, wait_until};
use crate::chaos::scenarios::steps::node_ids;

/// Extra sessions that the requests target.
const TARGET_SESSIONS: u32 = 60;
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// One-way delay between nodes. A request needs several such hops.
const MESH_DELAY_MS: u64 = 15;
/// Maximum delay between sending a request and the kill. After this time the request would be complete.
const MAX_KILL_DELAY: Duration = Duration::from_millis(120);
/// Attempts by `radclient`, one per second. Enough to span a node restart or a failover.
const TRIES: u32 = 20;
/// The Class value in every CoA request that a kill interrupts.
const NEW_CLASS: &str = "0x6c617465";
/// How often the owner is killed right after a Disconnect-ACK.
const KILLS_AFTER_DISCONNECT: usize = 2;
const DROP_ALL: Impairment = Impairment { loss: 100.0, duplication: 0.0, reordering: 0.0, delay_ms: 0 };

/// The effect of a CoA request on its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CoaEffect {
    /// The new Session-Timeout ends the session at once, so the Stop shows both the new Class and the
    /// timeout.
    Ending,
    /// The session continues until a Disconnect request.
    Lasting,
}

/// Sends requests to every node for sessions that other nodes own, first without and then with kills.
pub(crate) fn coa_and_disconnect(fixture: &mut ChaosFixture) -> Result<()> {
    fixture.simulator.request(&Command::Mark)?;
    // Dial extra sessions, because the permanent ones must not be disconnected.
    fixture.simulator.dial(TARGET_SESSIONS, None)?;
    fixture.simulator.wait_until("the calls", DIAL_TIMEOUT, |report| report.sessions_pending == 0)?;
    for node in node_ids(&fixture.bed) {
        check_requests_at(fixture, node)?;
    }
    for change in [CoaEffect::Ending, CoaEffect::Lasting] {
        owner_dies(fixture, change)?;
        owner_dies(fixture, change)?;
        receiver_dies(fixture, change)?;
    }
    for _ in 0..KILLS_AFTER_DISCONNECT {
        owner_dies_after_disconnect(fixture)?;
    }
    check_accounting(fixture, "after the CoA and Disconnect requests")
}

/// Sends a valid CoA, an unsupported CoA and a Disconnect request to `node`, and checks the replies and the
/// Stop.
fn check_requests_at(fixture: &mut ChaosFixture, node: u8) -> Result<()> {
    let session = session_on_other_node(fixture, node)?;
    let user = &session.user;
    let order = |kind: &str, more: &str| send_request(fixture, node, kind, &attributes(user, more));
    let change = "Class=0x73696c766572,WISPr-Bandwidth-Max-Down=2000000";
    expect(&order("coa", change)?, "Received CoA-ACK")?;
    expect(&order("coa", "Class=0x626164,Framed-Pool=x")?, "Unsupported-Attribute")?;
    expect(&order("disconnect", "")?, "Received Disconnect-ACK")?;
    // Check the state too, because the session stays in the table until the LAC has been notified.
    let is_online = |found: &SessionInfo| found.user == *user && found.state == "open";
    if fixture.bed.nodes[&node].sessions()?.iter().any(is_online) {
        fixture.violation(format!("{user} was disconnected at node {node}, which still has the session"));
    }
    let stop = wait_for_stop(fixture, &session)?;
    expect_attribute(&stop, "Class", "0x73696c766572")?;
    expect_attribute(&stop, "Acct-Terminate-Cause", "Admin-Reset")?;
    expect(
        &self::send_request(fixture, node, "disconnect", &attributes(user, ""))?,
        "Session-Context-Not-Found",
    )
}

/// Kills the owner during a CoA request that another node received.
fn owner_dies(fixture: &mut ChaosFixture, change: CoaEffect) -> Result<()> {
    let receiver = *fixture.bed.nodes.keys().next().expect("a cluster has nodes");
    let session = session_on_other_node(fixture, receiver)?;
    let victim = owner_of(fixture, &session.user)?;
    kill_during_coa(fixture, &session, change, (receiver, victim))
}

/// Kills the node that received the CoA request. It gets the retransmission after its restart.
fn receiver_dies(fixture: &mut ChaosFixture, change: CoaEffect) -> Result<()> {
    let receiver = *fixture.bed.nodes.keys().next_back().expect("a cluster has nodes");
    let session = session_on_other_node(fixture, receiver)?;
    kill_during_coa(fixture, &session, change, (receiver, receiver))
}

/// Kills the owner after the Disconnect-ACK, while packet loss keeps the termination from reaching the
/// subscriber.
fn owner_dies_after_disconnect(fixture: &mut ChaosFixture) -> Result<()> {
    let receiver = *fixture.bed.nodes.keys().next().expect("a cluster has nodes");
    let session = session_on_other_node(fixture, receiver)?;
    let victim = owner_of(fixture, &session.user)?;
    fixture.simulator.request(&Command::Impair { impairment: DROP_ALL })?;
    let reply = send_request(fixture, receiver, "disconnect", &attributes(&session.user, ""))?;
    fixture.bed.node(victim)?.kill()?;
    fixture.simulator.request(&Command::Impair { impairment: Impairment::default() })?;
    expect(&reply, "Received Disconnect-ACK")?;
    fixture.expect_new_calls()?;
    fixture.restore()?;
    let when = format!("node {victim} killed while disconnecting {}", session.user);
    let stop = wait_for_stop(fixture, &session).map_err(|error| Error::Unmet(format!("{when}: {error}")))?;
    fixture.note(when);
    expect_attribute(&stop, "Acct-Terminate-Cause", "Admin-Reset")
}

/// Kills node `victim` at a random point of a CoA request sent to node `receiver`. The request must be applied
/// atomically, and the reply must match the outcome.
fn kill_during_coa(
    fixture: &mut ChaosFixture,
    session: &SessionInfo,
    change: CoaEffect,
    (receiver, victim): (u8, u8),
) -> Result<()> {
    let user = &session.user;
    let delay = MAX_KILL_DELAY.mul_f64(fixture.rng.random());
    fixture.bed.mesh.impair_all(Impairment { delay_ms: MESH_DELAY_MS, ..Impairment::default() });
    let (timeout, cause) = match change {
        CoaEffect::Ending => (1, "Session-Timeout"),
        CoaEffect::Lasting => (3600, "Admin-Reset"),
    };
    let wanted = attributes(user, &format!("Class={NEW_CLASS},Session-Timeout={timeout}"));
    let ChaosLab { nodes, core, mesh, .. } = &mut fixture.bed;
    let reply = std::thread::scope(|scope| {
        let asking = scope.spawn(|| {
            radclient::send_with_retries(core, coa_address(receiver), "coa", &wanted, SECRET, TRIES)
        });
        // The delay includes the start of `radclient`, so the kill may also precede the request.
        std::thread::sleep(delay);
        let node = nodes.get_mut(&victim).expect("the victim is a member");
        node.kill()?;
        mesh.heal();
        if receiver == victim {
            node.start()?;
        }
        Ok::<_, Error>(asking.join().expect("no thread panic")?)
    })?;
    fixture.expect_new_calls()?;
    fixture.restore()?;
    let when = format!(
        "{change:?}: node {receiver} told to change {user}, node {victim} killed {:.0} ms later",
        delay.as_secs_f64() * 1000.0
    );
    let word = if reply.contains("Received CoA-ACK") {
        "ACK"
    } else if change == CoaEffect::Ending && receiver == victim && reply.contains("Session-Context-Not-Found")
    {
        // The restarted node sees only the retransmission, and cannot know that the original request has
        // ended the session.
        "NAK, the session is gone"
    } else {
        return Err(Error::Unmet(format!("{when}: the answer was\n{reply}")));
    };
    fixture.note(format!("{when}: {word}"));
    if change == CoaEffect::Lasting {
        expect(
            &send_request(fixture, receiver, "disconnect", &attributes(user, ""))?,
            "Received Disconnect-ACK",
        )?;
    }
    let stop = wait_for_stop(fixture, session)
        .map_err(|error| Error::Unmet(format!("{when}: {word}, but {error}")))?;
    for (name, value) in [("Class", NEW_CLASS), ("Acct-Terminate-Cause", cause)] {
        expect_attribute(&stop, name, value)
            .map_err(|error| Error::Unmet(format!("{when}: {word}: {error}")))?;
    }
    Ok(())
}

fn attributes(user: &str, more: &str) -> String {
    let separator = if more.is_empty() { "" } else { "," };
    format!("User-Name={user}{separator}{more}")
}

/// Returns the node's CoA address on the core side.
fn coa_address(node: u8) -> SocketAddr {
    (Ipv4Addr::new(10, 2, node, 2), COA_PORT).into()
}

fn send_request(fixture: &ChaosFixture, node: u8, kind: &str, attributes: &str) -> Result<String> {
    let core = Some(&fixture.bed.core);
    Ok(radclient::send_request(core, coa_address(node), kind, attributes, SECRET)?)
}

/// Waits for the Stop of a session that a request has ended, and returns it.
fn wait_for_stop(fixture: &mut ChaosFixture, session: &SessionInfo) -> Result<AccountingRecord> {
    fixture.ordered_disconnects += 1;
    let (id, user) = (&session.acct_session_id, &session.user);
    let find = |fixture: &ChaosFixture| -> Result<Option<AccountingRecord>> {
        let mut records = subscriber_records(fixture)?;
        records.retain(|record| record["Acct-Status-Type"] == "Stop" && record["Acct-Session-Id"] == *id);
        Ok(records.pop())
    };
    wait_until(
        fixture,
        &format!("the Stop of {user}, session {id}"),
        |fixture| Ok(find(fixture)?.is_some()),
    )?;
    find(fixture)?.ok_or_else(|| Error::Unmet(format!("no Stop of {user}")))
}

fn expect(reply: &str, words: &str) -> Result<()> {
    reply.contains(words).ok_or_else(|| Error::Unmet(format!("no \"{words}\" in\n{reply}")))
}

fn expect_attribute(record: &AccountingRecord, name: &str, value: &str) -> Result<()> {
    record
        .get(name)
        .is_some_and(|found| found == value)
        .ok_or_else(|| Error::Unmet(format!("no {name} = {value} in {record:?}")))
}

/// The node that owns a user's session.
fn owner_of(fixture: &ChaosFixture, user: &str) -> Result<u8> {
    for node in fixture.bed.nodes.values() {
        if sessions_of(fixture, node.id)?.iter().any(|found| found.user == user) {
            return Ok(node.id);
        }
    }
    Err(Error::Unmet(format!("no node owns the session of {user}")))
}

/// Returns the open target sessions that `node` owns.
fn sessions_of(fixture: &ChaosFixture, node: u8) -> Result<Vec<SessionInfo>> {
    let node = &fixture.bed.nodes[&node];
    let tunnels: Vec<u16> = node.tunnels()?.iter().map(|tunnel| tunnel.tunnel_id).collect();
    let is_target = |user: &str| {
        let number = user.strip_prefix('r').and_then(|number| number.parse().ok());
        let first = fixture.params.sessions;
        number.is_some_and(|number: u32| (first..first + TARGET_SESSIONS).contains(&number))
    };
    let matches = |session: &SessionInfo| {
        session.state == "open" && is_target(&session.user) && tunnels.contains(&session.tunnel_id)
    };
    let mut sessions = node.sessions()?;
    sessions.retain(matches);
    Ok(sessions)
}

fn session_on_other_node(fixture: &ChaosFixture, node: u8) -> Result<SessionInfo> {
    for other in fixture.bed.nodes.keys().filter(|id| **id != node) {
        if let Some(session) = sessions_of(fixture, *other)?.pop() {
            return Ok(session);
        }
    }
    Err(Error::Unmet(format!("no node but {node} owns a session")))
}
