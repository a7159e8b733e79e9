//! The configuration file that all nodes of a run share.

use std::fmt::Write;
use std::net::Ipv4Addr;
use std::path::Path;

use holdfast_config::Config;
use holdfast_dataplane::vrf::VrfId;

use super::node::trunks::TRUNK;
use super::setup::SimulationParams;
use super::{lac, remote_lns};

/// The secret of both RADIUS servers.
pub(crate) const RADIUS_SECRET: &str = "known to both the client and the server";

/// The secret of the LACs that use L2TPv3 with digests.
pub(crate) const TUNNEL_SECRET: &str = "known to both ends of the tunnel";

/// The quota of each LAC's sixth subscriber, in a run with quotas.
pub(crate) const QUOTA_BYTES: u32 = 20_000;

/// The VRF of each LAC's fifth subscriber, in a run with VRFs. Its pool has the same addresses as the default one.
pub(crate) const VRF: VrfId = VrfId(7);

/// A user's name is a number, with the index of the LAC above the low byte and that of the subscriber in it.
pub(crate) fn user_number(user: &[u8]) -> Option<u32> {
    str::from_utf8(user).ok()?.parse().ok()
}

pub(crate) fn has_quota(user: &[u8]) -> bool {
    user_number(user).is_some_and(|number| number & 0xff == 5)
}

/// The VRF to which the configuration assigns a user.
pub(crate) fn vrf_of(setup: &SimulationParams, user: u32) -> VrfId {
    let is_switched = setup.switching && user >> 8 == 0;
    if setup.vrfs && user & 0xff == 4 && !is_switched { VRF } else { VrfId::DEFAULT }
}

/// Whether RADIUS authenticates the subscriber, in a run that has RADIUS servers.
pub(crate) fn is_radius_user(user: &[u8]) -> bool {
    user.last().is_some_and(|last| last % 2 == 1)
}

/// The address of a LAC's first subscriber, in a run with backup lines.
pub(crate) fn shared_address(lac: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 1, 0, 1 + lac as u8 / 3)
}

pub(crate) fn for_setup(setup: &SimulationParams) -> Config {
    let prefixes: Vec<String> = setup.pool.iter().map(ToString::to_string).collect();
    let mut text = format!(
        r#"
        node = {{ listen = ["192.0.2.1:1701"], shards = {shards} }}
        l2tp = {{ hello_interval = "20s" }}
        ppp = {{ auth = ["pap", "ms-chap-v2"], echo_interval = "{echoes}s" }}
        lac = [{{ name = "first", addresses = ["{first}/32"], ipsec = "routed", versions = [2, 3] }}, {{ name = "signed", host_name = "signed*", versions = [3], secret = "{TUNNEL_SECRET}" }}, {{ name = "others", host_name = "*" }}]
        "#,
        shards = setup.shards,
        echoes = if setup.echoes { 20 } else { 0 },
        first = lac::address(0).ip(),
    );
    let mut section = |name: &str, keys: &str| writeln!(text, "{name}\n{keys}").expect("infallible write");
    let addresses = format!("prefixes = {prefixes:?}\nlink_prefixes = ['2001:db8:100::/48']");
    section("[[pool]]", &format!("name = 'pool'\n{addresses}\ndelegated_prefixes = ['2001:db8:200::/40']"));
    if setup.vrfs {
        section("[[vrf]]", &format!("name = 'blue'\nid = {VRF}"));
        section("[[pool]]", &format!("name = 'blue'\nvrf = 'blue'\n{addresses}"));
    }
    if setup.radius {
        section("[aaa]", "local = 'first'\npatience = '8s'");
        for address in ["192.0.2.10", "192.0.2.11"] {
            let timers = "timeout = '500ms'\ntries = 2\ndead_time = '10s'";
            section("[[radius]]", &format!("address = '{address}'\nsecret = '{RADIUS_SECRET}'\n{timers}"));
        }
    }
    if setup.switching {
        let next = remote_lns::address(setup.sites);
        section(
            "[[forward]]",
            &format!("name = 'onward'\nlacs = ['first']\nendpoints = ['{next}']\nipsec = 'routed'"),
        );
    }
    for line in 0..setup.sites {
        let (far, login) = (remote_lns::address(line), "user = 'we'\npassword = 'line'");
        let number = if line == 1 { "call_number = '0800'" } else { "" };
        section(
            "[[site]]",
            &format!(
                "name = 'line{line}'\nendpoints = ['{far}']\n{login}\nipv6 = false\nkeepalive = '10m'\n{number}"
            ),
        );
    }
    for vlan in 1..=setup.pseudowires {
        let peer = format!(
            "signalling = 'static'\npeer = '203.0.113.{vlan}'\nsend_session_id = 1\nreceive_session_id = 1"
        );
        section("[[pseudowire]]", &format!("name = 'w{vlan}'\ntrunk = '{TRUNK}'\nvlan = {vlan}\n{peer}"));
    }
    for metric in (0..2).filter(|_| setup.backup_lines) {
        section("[[policy]]", &format!("name = 'metric{metric}'\nmulti_line = 'backup'\nmetric = {metric}"));
    }
    // One more LAC dials when the faults are over.
    for lac in 0..=setup.lacs as u32 {
        for user in (0..setup.subscribers as u32).map(|subscriber| lac << 8 | subscriber) {
            if !(setup.radius && is_radius_user(user.to_string().as_bytes())) {
                section("[[user]]", &local_user(user, setup));
            }
        }
    }
    Config::parse(Path::new("simulation.toml"), &text, []).unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the settings of a `[[user]]` section. The first subscriber of each LAC has a static address, and
/// the third may have only one session, so on redialling both must displace their stale sessions. The third
/// also needs MPPE, so its link renegotiates to MS-CHAPv2.
fn local_user(number: u32, setup: &SimulationParams) -> String {
    let own = match number & 0xff {
        0 if setup.backup_lines => {
            let (address, metric) = (shared_address(number as usize >> 8), number >> 8 & 1);
            let prefix = format!("2001:db8:9:{}00::/56", address.octets()[3]);
            format!(
                "address = '{address}'\ndelegated_prefix = '{prefix}'\nline_group = '{address}'\npolicy = 'metric{metric}'"
            )
        }
        0 => format!("address = '{}'", Ipv4Addr::from(0x0a00_0001 + number)),
        2 => "max_sessions = 1\nmppe = 'required'".to_owned(),
        _ if vrf_of(setup, number) == VRF => "vrf = 'blue'".to_owned(),
        _ => String::new(),
    };
    format!("name = '{number}'\npassword = 'pw'\n{own}")
}
