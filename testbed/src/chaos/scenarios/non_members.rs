//! Scenario: non-members connect to the cluster port. They must be rejected and counted, without disturbing
//! any session.

use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::cluster::mesh;
use holdfast_lab::cluster::topology::ChaosLab;
use rand::RngExt;

use super::super::intruder::UnauthorizedTlsClient;

/// A node ID that no member has.
const FOREIGN_NODE_ID: u8 = 99;
/// How long the node of another cluster keeps trying to connect.
const FOREIGN_NODE_RUNTIME: Duration = Duration::from_secs(5);
/// Number of datagrams, and of connections, with random data per node.
const GARBAGE: u32 = 200;
const LONGEST_GARBAGE: usize = 1200;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts a node of another cluster, with an unused ID and then with a member's ID. Then connects with that
/// cluster's certificates and with none, and finally sends random data.
pub(crate) fn connect_non_members(fixture: &mut ChaosFixture) -> Result<()> {
    let victim = fixture.owner()?;
    let seed: u64 = fixture.rng.random();
    let mut intruders = vec![UnauthorizedTlsClient::without_certificate()?];
    for number in [FOREIGN_NODE_ID, victim] {
        let mut dir = None;
        fixture.measure_event(|bed| {
            dir = Some(bed.start_foreign_node(number)?);
            Ok(())
        })?;
        std::thread::sleep(FOREIGN_NODE_RUNTIME);
        fixture.bed.stop_foreign_node();
        if let Some(dir) = dir {
            intruders.push(UnauthorizedTlsClient::with_foreign_certificate(&dir, number)?);
        }
    }
    let members: Vec<SocketAddr> = fixture.bed.nodes.keys().map(|id| cluster_address(*id)).collect();
    let before = refusals(&fixture.bed)?;
    let mut let_in = 0;
    fixture.measure_event(|bed| {
        bed.run_as_outsider(|| {
            for intruder in &intruders {
                for member in &members {
                    let_in += u32::from(intruder.try_connect(*member)?);
                }
            }
            Ok(())
        })
    })?;
    let intrusions = refusals(&fixture.bed)? - before;
    fixture.measure_event(|bed| {
        bed.run_as_outsider(|| members.iter().try_for_each(|member| send_garbage(*member, seed)))
    })?;
    let noise = refusals(&fixture.bed)? - before - intrusions;
    let tried = intruders.len() * members.len();
    if let_in > 0 {
        fixture.violation(format!("{let_in} of {tried} intruders were answered"));
    }
    if intrusions < tried as u64 || noise < u64::from(GARBAGE) {
        fixture.violation("not everything was counted".into());
    }
    fixture.note(format!("{tried} intruders, {intrusions} refusals counted; {noise} for noise"));
    fixture.restore()
}

fn cluster_address(node: u8) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(mesh::address(node)), mesh::PORT)
}

/// Sums the nodes' counters of refused cluster connections and datagrams.
fn refusals(bed: &ChaosLab) -> Result<u64> {
    bed.sum_counters(|name| name.starts_with("peers_") && name.contains("_refused"))
}

/// Sends random bytes to a node's UDP and TCP cluster ports.
fn send_garbage(member: SocketAddr, seed: u64) -> io::Result<()> {
    use rand::{Rng, SeedableRng};
    let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    for _ in 0..GARBAGE {
        let mut octets = vec![0; rng.random_range(1..LONGEST_GARBAGE)];
        rng.fill_bytes(&mut octets);
        // Errors are expected: the node may drop datagrams and close connections.
        let _ = socket.send_to(&octets, member);
        if let Ok(mut stream) = TcpStream::connect_timeout(&member, CONNECT_TIMEOUT) {
            let _ = stream.write_all(&octets);
        }
    }
    Ok(())
}
