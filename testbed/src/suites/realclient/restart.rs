//! Tests that a real client does not notice a restart of the daemon.

use std::thread;
use std::time::Duration;

use holdfast_api::types::SessionInfo;
use holdfast_host::Result;
use holdfast_lab::dialup::{PppInterface, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::{CORE_HOST_ADDRESS, Lab};

use super::{connect, only_session, ping_host_behind, subscriber, with_daemon_log};

/// How long the daemon stays dead: longer than xl2tpd's and pppd's first retransmissions.
const DOWNTIME: Duration = Duration::from_secs(4);
/// Long enough after the restart for a renegotiation to show.
const OBSERVATION_TIME: Duration = Duration::from_secs(5);
/// Long enough for the daemon to write its traffic counters to disk once. A kill may lose the counts since
/// the last write.
const CHECKPOINT: Duration = Duration::from_secs(11);

pub(super) fn kill(image: &Image) -> Result<()> {
    survives(image, "ping -i 0.2 -W 1", |server| {
        server.kill();
        Ok(())
    })
}

pub(crate) fn terminate(image: &Image) -> Result<()> {
    survives(image, "ping -i 0.2 -W 1", |server| {
        let status = server.terminate()?;
        expect_that(status.success(), || format!("SIGTERM: {status}\n{}", server.log()))
    })
}

pub(crate) fn kill_in_flood(image: &Image) -> Result<()> {
    survives(image, "ping -f", |server| {
        server.kill();
        Ok(())
    })
}

/// Pings continuously while `stop` ends the daemon and the daemon restarts. Checks that the session and its
/// counters survive.
fn survives(image: &Image, ping: &str, stop: impl Fn(&mut Server) -> Result<()>) -> Result<()> {
    let lab = Lab::build(image)?;
    let mut server = Server::start(&lab, &Settings::default())?;
    let guest = lab.boot_guest()?;
    let mut dialup = subscriber(0);
    dialup.ppp_options = vec!["lcp-echo-interval 1".into(), "lcp-echo-failure 20".into()];
    let (client, interface) = connect(&guest, &server, &dialup)?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let before = ClientSnapshot::now(&client, &interface)?;

    guest.start(&format!("{ping} -w 60 {CORE_HOST_ADDRESS} >/dev/null"))?;
    thread::sleep(CHECKPOINT);
    let old = only_session(&server)?;
    stop(&mut server)?;
    thread::sleep(DOWNTIME);
    server.resume()?;
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let resumed = only_session(&server)?;
    thread::sleep(OBSERVATION_TIME);
    with_daemon_log(&server, ping_host_behind(&guest))?;
    let new = only_session(&server)?;

    with_daemon_log(&server, client.expect_undisturbed())?;
    with_daemon_log(&server, before.expect_same(&ClientSnapshot::now(&client, &interface)?))?;
    expect_same_session(&old, &resumed)?;
    expect_same_session(&resumed, &new)?;
    let moved = new.rx_packets > resumed.rx_packets && new.tx_packets > resumed.tx_packets;
    expect_that(moved, || format!("the counters do not increase: {resumed:?} and {new:?}"))
}

/// Client state that changes if the link goes down or is renegotiated.
#[derive(Debug, PartialEq, Eq)]
struct ClientSnapshot {
    interface_index: u32,
    configure_requests: usize,
}

impl ClientSnapshot {
    fn now(client: &Xl2tpdClient, interface: &PppInterface) -> Result<Self> {
        Ok(Self {
            interface_index: client.interface_index(interface)?,
            configure_requests: client.configure_requests(),
        })
    }

    fn expect_same(&self, later: &Self) -> Result<()> {
        expect_that(self == later, || format!("the client noticed the restart: {self:?} became {later:?}"))
    }
}

/// Checks that the session is the same and that no counter has decreased.
fn expect_same_session(old: &SessionInfo, new: &SessionInfo) -> Result<()> {
    let identity = |session: &SessionInfo| {
        (session.tunnel_id, session.session_id, session.address.clone(), session.acct_session_id.clone())
    };
    expect_that(identity(old) == identity(new), || format!("another session: {old:?} became {new:?}"))?;
    let decreased = counters(old).iter().zip(counters(new)).any(|(old, new)| new < *old);
    expect_that(!decreased, || format!("counters decreased: {old:?} became {new:?}"))
}

fn counters(session: &SessionInfo) -> [u64; 5] {
    let connected = session.connected_seconds.unwrap_or_default();
    [session.rx_packets, session.rx_octets, session.tx_packets, session.tx_octets, connected]
}
