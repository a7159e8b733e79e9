//! Tests L2TPv3 site-to-site tunnels between two nodes.

use std::path::Path;

use holdfast_host::Result;
use holdfast_host::command::run;
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::node_api;
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::topology::{LAC, NamespacePair, SECRET, printed, with_logs};

/// The settings of each `[[site]]`, and the transport and digest that `holdfast tunnels` shows for it.
const SITES: [(&str, &str); 6] = [
    ("versions = [3]", "udp md5"),
    ("versions = [2, 3]\ncookie = 8\nsequencing = true\ndigest = \"sha1\"", "udp sha1"),
    ("versions = [3]\ndigest = \"none\"\ncookie = 4", "udp none"),
    ("versions = [3]\ntransport = \"ip\"", "ip md5"),
    ("versions = [3]\ntransport = \"ip\"\ncookie = 8\nsequencing = true", "ip md5"),
    ("versions = [3]\ntransport = \"ip\"\ncookie = 4\nmppe = \"optional\"", "ip md5"),
];

/// Permits the pings. They go to addresses of the nodes' own hosts, which are protected by default.
const OPEN: &str = "[protect]\nopen = [\"permit in ip from any to 10.96.0.0/14\"]\n\n";

pub(crate) fn between_two_nodes(program: &Path, is_ipv6: bool) -> Result<()> {
    let bed = NamespacePair::build(program, is_ipv6)?;
    let (mut sites, mut users) = (OPEN.to_owned(), OPEN.to_owned());
    for (number, (keys, _)) in SITES.iter().enumerate() {
        bed.far.ip(&format!("addr add 10.98.{number}.1/32 dev lo"))?;
        let (endpoint, mppe) = (
            std::net::SocketAddr::new(bed.ends[1], 1701),
            if keys.contains("mppe") { "required" } else { "off" },
        );
        sites += &format!(
            "[[site]]\nname = \"s{number}\"\nendpoints = [\"{endpoint}\"]\nsecret = \"{SECRET}\"\nuser = \"u{number}\"\n\
             password = \"x\"\nipv6 = false\nroutes = [\"10.98.{number}.0/24\"]\n{keys}\n\n"
        );
        users += &format!(
            "[[user]]\nname = \"u{number}\"\npassword = \"x\"\nmppe = \"{mppe}\"\nroutes = [\"10.97.{number}.0/24\"]\n\n"
        );
        bed.near.ip(&format!("addr add 10.97.{number}.1/32 dev lo"))?;
    }
    // Send frequent HELLOs, so that wrong digests would close a tunnel. Send line quality probes (LCP echoes)
    // less often, because their replies would suppress the HELLOs.
    let common = Settings {
        l2tp_lines: "hello_interval = \"1s\"\n[quality]\nprobe_interval = \"3s\"",
        ..Settings::default()
    };
    let far = bed.start(1, Settings { lac: LAC, sections: users, ..common.clone() })?;
    let near = bed.start(0, Settings { pool: "100.120.0.0/16", sections: sites, ..common })?;
    let mut nodes = [near, far];
    run_scenario(&bed, &mut nodes).map_err(|error| with_logs(error, &nodes))
}

fn run_scenario(bed: &NamespacePair, nodes: &mut [NodeUnderTest; 2]) -> Result<()> {
    retry(|| ping_all(bed))?;
    let before = sessions(&nodes[1])?;
    expect_tunnels(&nodes[1])?;
    for end in [1, 0] {
        nodes[end].daemon.kill()?;
        // V-46: the other node gets "port unreachable" and "protocol unreachable" meanwhile.
        for number in 0..SITES.len() {
            expect_that(ping(bed, 1 - end, number, "-W 0.1").is_err(), || "a dead node forwards".to_owned())?;
        }
        nodes[end].daemon.start()?;
        retry(|| ping_all(bed))?;
    }
    let old = format!("secret = \"{SECRET}\"");
    let both = format!("secret = \"another\"\nprevious_{old}");
    for (from, to) in [(&old, both.as_str()), (&both, "secret = \"another\"")] {
        for node in nodes.iter() {
            node.reload(|text| text.replace(from, to))?;
            expect_accepted_messages(nodes)?;
        }
    }
    ping_all(bed)?;
    let after = sessions(&nodes[1])?;
    expect_that(before == after && after.len() == SITES.len(), || {
        format!("sessions before: {before:?}, and after: {after:?}")
    })
}

/// Pings through every tunnel, with a small packet and with one that must be fragmented inside the session.
fn ping_all(bed: &NamespacePair) -> Result<()> {
    for (number, size) in (0..SITES.len()).flat_map(|number| [(number, 56), (number, 3000)]) {
        ping(bed, 0, number, &format!("-W 2 -M dont -s {size}"))?;
    }
    Ok(())
}

/// Pings through a site from `near` (0) or `far` (1).
fn ping(bed: &NamespacePair, from: usize, site: usize, options: &str) -> Result<String> {
    let arguments = format!("-c 1 {options} -I 10.{}.{site}.1 10.{}.{site}.1", 97 + from, 98 - from);
    run([&bed.near, &bed.far][from].command("ping").args(arguments.split(' ')))
}

fn sessions(node: &NodeUnderTest) -> Result<Vec<(u16, u16, u32)>> {
    let sessions = node.sessions()?;
    let mut ids: Vec<_> =
        sessions.iter().map(|info| (info.tunnel_id, info.session_id, info.peer_session_id)).collect();
    ids.sort_unstable();
    Ok(ids)
}

fn expect_tunnels(node: &NodeUnderTest) -> Result<()> {
    let tunnels = node.tunnels()?;
    let tunnels = tunnels.iter().filter(|info| info.version == 3);
    let mut found: Vec<_> = tunnels
        .map(|info| format!("{} {}", info.transport, info.digest.as_deref().unwrap_or("none")))
        .collect();
    let mut wanted = SITES.map(|(_, shown)| shown);
    found.sort_unstable();
    wanted.sort_unstable();
    expect_that(found == wanted, || format!("L2TPv3 tunnels: {found:?}"))
}

/// Waits for further control messages, of which neither node may refuse any.
fn expect_accepted_messages(nodes: &[NodeUnderTest; 2]) -> Result<()> {
    let count = |name| -> Result<u64> {
        let of = |node: &NodeUnderTest| node.counter(name);
        nodes.iter().map(of).sum()
    };
    let wanted = count("control_received_total")? + 2 * SITES.len() as u64;
    retry(|| expect_that(count("control_received_total")? >= wanted, || "no HELLOs arrive".to_owned()))?;
    expect_that(count("control_digest_refused_total")? == 0, || "a digest was refused".to_owned())
}

pub(crate) fn wrong_secret(program: &Path) -> Result<()> {
    let bed = NamespacePair::build(program, false)?;
    let node = bed.start(1, Settings { lac: LAC, ..Settings::default() })?;
    retry(|| run(&mut bed.call(SECRET, "--versions 3")))?;
    // A raw socket on the node's own host also gets its own packets.
    run(&mut bed.call_from(&bed.far, SECRET, "--versions 3 --transport ip"))?;
    let output = printed(bed.call("a wrong one", "--versions 3 --timeout 2s"))?;
    let status = node.status()?;
    let (refused, log) = (node_api::counter(&status, "control_digest_refused_total"), node.daemon.tail());
    expect_that(
        refused > 0 && log.contains("configure the same secret") && !output.contains("established"),
        || format!("{refused} refused\n{output}\n{log}"),
    )
}
