//! Tests site-to-site tunnels to l2tpns and xl2tpd, and between two Holdfast nodes with a network behind
//! each.

use std::net::Ipv4Addr;
use std::thread;
use std::time::Duration;

use holdfast_api::SiteInfo;
use holdfast_host::command::current_executable;
use holdfast_host::wait;
use holdfast_host::{Error, Result};
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::l2tpns::L2tpns;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{self, NodeUnderTest};
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::topology::Veth;
use holdfast_lab::{CORE_HOST_ADDRESS, Lab};

use super::traffic::{ping_from, ping_from_behind};
use super::tunnel_switching::startup_config;
use super::with_daemon_log;
use crate::bench::radius::MockRadiusServer;

/// xl2tpd's secrets file does not allow spaces.
const SECRET: &str = "between-two-sites";
/// Allows for redials, which are several seconds apart.
const UP_TIMEOUT: Duration = Duration::from_secs(40);
/// The address of l2tpns. It assigns `ASSIGNED_ADDRESS` to Holdfast.
const NEXT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 3);
const ASSIGNED_ADDRESS: Ipv4Addr = Ipv4Addr::new(100, 66, 0, 7);
/// The address of the remote Holdfast. `REMOTE_HOST` is a host behind it.
const REMOTE_NODE: Ipv4Addr = Ipv4Addr::new(10, 71, 0, 50);
const REMOTE_HOST: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 2);
const REMOTE_HOST6: &str = "2001:db8:99::2";
/// An address in the network behind the third-party LNS, configured on that LNS's host.
const PEER_LAN_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 98, 0, 1);
const ROUTES: &str = "routes = [\"10.98.0.0/24\"]\n";

fn site(endpoint: Ipv4Addr, more: &str) -> Settings {
    Settings {
        sections: format!(
            "[[site]]\nname = \"far\"\nendpoints = [\"{endpoint}\"]\nsecret = \"{SECRET}\"\nuser = \"us\"\npassword = \"ours\"\n{more}"
        ),
        ..Settings::default()
    }
}

/// Waits until the site is up, and returns its status.
fn wait_up(server: &Server) -> Result<SiteInfo> {
    let is_up = |sites: &Vec<SiteInfo>| {
        sites.first().is_some_and(|site| site.state == "up" && !site.address.is_empty())
    };
    Ok(wait::wait_for("the site is up", UP_TIMEOUT, || server.json(&["sites"]), is_up)?.remove(0))
}

pub(crate) fn to_l2tpns(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    lab.behind.ip(&format!("addr add {NEXT}/24 dev eth0"))?;
    lab.behind.ip(&format!("addr add {PEER_LAN_ADDRESS}/32 dev lo"))?;
    let _radius = MockRadiusServer::start_in(&lab.behind, ASSIGNED_ADDRESS)?;
    let next = L2tpns::start(&lab.behind, &startup_config("next", NEXT, SECRET), "100.66.0.0/24\n", &[])?;
    let server = Server::start(&lab, &site(NEXT, &format!("ipv6 = false\n{ROUTES}")))?;
    let blamed = |error| Error::unmet(format!("{error}\n-- l2tpns\n{}", next.log()));
    let line = wait_up(&server).map_err(blamed)?;
    expect_that(line.address == ASSIGNED_ADDRESS.to_string(), || format!("{line:?}"))?;
    // l2tpns routes the assigned address into the tunnel, and Holdfast's end replies.
    let answered =
        ping_from_behind(&lab, image, &format!("-c 3 -i 0.2 -W 2 -I {PEER_LAN_ADDRESS} {ASSIGNED_ADDRESS}"));
    with_daemon_log(&server, answered).map_err(blamed).map(drop)
}

/// Starts xl2tpd as an LNS, with pppd as the PPP server and a local network.
fn start_lns(guest: &Guest, authentication: &str) -> Result<()> {
    guest.write(
        "lns.conf",
        &format!(
            "[global]\nport = 1701\nlisten-addr = {}\naccess control = no\nauth file = /share/l2tp-secrets\n\n\
             [lns default]\nip range = 192.168.200.10-192.168.200.20\nlocal ip = 192.168.200.1\nchallenge = yes\n\
             ppp debug = yes\nlength bit = yes\npppoptfile = /share/lns.options\n",
            guest.address
        ),
    )?;
    guest.write("l2tp-secrets", &format!("* * {SECRET}\n"))?;
    guest.write(
        "lns.options",
        &format!("debug\nlogfile /share/pppd.log\nauth\n{authentication}\nmtu 1400\nmru 1400\nlcp-restart 1\nipcp-restart 1\n\
         lcp-echo-interval 5\nlcp-echo-failure 3\n"),
    )?;
    guest
        .check(&format!(
            "echo '\"us\" * \"ours\" *' >/etc/ppp/chap-secrets; chmod 600 /etc/ppp/chap-secrets\n\
         ip link set lo up; ip addr add {PEER_LAN_ADDRESS}/32 dev lo; rm -f /run/xl2tpd/control\n\
         /run-xl2tpd -D -c /share/lns.conf -p /run/xl2tpd.pid -C /run/xl2tpd/control >>/share/xl2tpd.log 2>&1 &\n\
         until [ -p /run/xl2tpd/control ]; do sleep 0.05; done"
        ))
        .map(drop)
}

pub(crate) fn to_xl2tpd(image: &Image) -> Result<()> {
    dial_xl2tpd(image, "require-chap", "")
}

/// With these options, pppd drops IP packets that are not encrypted.
pub(crate) fn encrypted_to_xl2tpd(image: &Image) -> Result<()> {
    dial_xl2tpd(image, "require-mschap-v2\nrequire-mppe-128", "mppe = \"required\"\n")
}

fn dial_xl2tpd(image: &Image, authentication: &str, keys: &str) -> Result<()> {
    let lab = Lab::build(image)?;
    let guest = lab.boot_guest()?;
    start_lns(&guest, authentication)?;
    let logs = || format!("-- pppd\n{}\n-- xl2tpd\n{}", guest.read("pppd.log"), guest.read("xl2tpd.log"));
    let blamed = |error| Error::unmet(format!("{error}\n{}", logs()));
    let server = Server::start(&lab, &site(guest.address, &format!("{ROUTES}{keys}")))?;
    let line = wait_up(&server).map_err(blamed)?;
    expect_that(line.far_address == "192.168.200.1", || format!("{line:?}"))?;
    guest.check("ip route add 203.0.113.0/24 dev ppp0")?;
    let pings = "ping -c 3 -i 0.2 -W 2";
    // Ping Holdfast's end of the link and the network behind Holdfast, then ping in the other direction.
    with_daemon_log(&server, guest.check(&format!("{pings} {}", line.address))).map_err(blamed)?;
    with_daemon_log(&server, guest.check(&format!("{pings} -I {PEER_LAN_ADDRESS} {CORE_HOST_ADDRESS}")))
        .map_err(blamed)?;
    let back = ping_from_behind(&lab, image, &format!("-c 3 -i 0.2 -W 2 {PEER_LAN_ADDRESS}"));
    with_daemon_log(&server, back).map_err(blamed).map(drop)
}

/// The namespaces of the remote Holdfast and of a host behind it.
struct RemoteSite {
    netns: Namespace,
    lan: Namespace,
}

impl RemoteSite {
    fn build(lab: &Lab) -> Result<Self> {
        let (netns, lan) = (Namespace::create("far")?, Namespace::create("beyond")?);
        Veth::create([(&lab.lns, "far"), (&netns, "eth0")], "")?
            .up_on_bridge("access", format!("{REMOTE_NODE}/24"))?;
        Veth::create([(&netns, "lan"), (&lan, "eth0")], "")?;
        for (network, end, link) in [(&netns, 1, "lan"), (&lan, 2, "eth0")] {
            network.ip(&format!("addr add 10.99.0.{end}/24 dev {link}"))?;
            network.ip(&format!("-6 addr add 2001:db8:99::{end}/64 dev {link} nodad"))?;
            network.ip(&format!("link set {link} up"))?;
        }
        lan.ip("route add default via 10.99.0.1")?;
        lan.ip("-6 route add default via 2001:db8:99::1")?;
        netns.sysctl("ipv4/ip_forward", 1)?;
        netns.sysctl("ipv6/conf/all/forwarding", 1)?;
        Ok(Self { netns, lan })
    }

    fn start(&self) -> Result<NodeUnderTest> {
        let settings = node_config::Settings {
            shards: 1,
            tun: "always",
            listen: Some((REMOTE_NODE, 1701).into()),
            pool: "100.96.0.0/15",
            pool_lines: "link_prefixes = [\"2001:db8:300::/48\"]\n".to_owned(),
            lac: "host_name = \"*\"\nsecret = \"between-two-sites\"",
            sections: "[[user]]\nname = \"us\"\npassword = \"ours\"\n\
                       routes = [\"203.0.113.0/24\", \"2001:db8:ff::/64\"]\n"
                .to_owned(),
            launcher: self.netns.launcher(),
            ..node_config::Settings::default()
        };
        NodeUnderTest::start(&current_executable().with_file_name("holdfast"), &settings)
            .map_err(|error| Error::unmet(format!("the remote node: {error}")))
    }
}

/// Checks that IPv4 and IPv6 pass between the two networks after either node is killed and restarted, without
/// a redial.
pub(crate) fn between_two_nodes(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let far = RemoteSite::build(&lab)?;
    let mut node = far.start()?;
    let routes = "routes = [\"10.99.0.0/24\", \"2001:db8:99::/64\"]\nkeepalive = \"5s\"\n";
    let mut server = Server::start(&lab, &site(REMOTE_NODE, routes))?;
    let before = wait_up(&server)?;
    let reach = |server: &Server, node: &NodeUnderTest| {
        let blamed = |error| {
            let log = node.daemon.tail();
            Error::unmet(format!("{error}\n-- the remote node\n{log}"))
        };
        let pings = "-c 3 -i 0.2 -W 2";
        for to in [format!("{pings} {REMOTE_HOST}"), format!("-6 {pings} {REMOTE_HOST6}")] {
            with_daemon_log(server, ping_from_behind(&lab, image, &to)).map_err(blamed)?;
        }
        for to in [format!("{pings} {CORE_HOST_ADDRESS}"), format!("-6 {pings} 2001:db8:ff::2")] {
            with_daemon_log(server, ping_from(&far.lan, image, &to)).map_err(blamed)?;
        }
        Ok(())
    };
    reach(&server, &node)?;
    server.kill();
    thread::sleep(Duration::from_secs(2));
    server.resume()?;
    reach(&server, &node)?;
    let failed = |error: holdfast_lab::daemon::Error| Error::unmet(format!("the remote node: {error}"));
    node.daemon.kill().map_err(failed)?;
    thread::sleep(Duration::from_secs(2));
    node.daemon.start().map_err(failed)?;
    // Retry, because `start` returns once the port is bound, which is before the node forwards.
    retry(|| reach(&server, &node))?;
    let after = wait_up(&server)?;
    let ids = |site: &SiteInfo| (site.tunnel_id, site.session_id, site.address.clone());
    expect_that(ids(&after) == ids(&before), || {
        format!("the site was redialled: {before:?}, {after:?}\n{}", server.log())
    })?;
    let log = node.daemon.printed().unwrap_or_default();
    expect_that(log.matches("subscriber online").count() == 1, || log.clone())
}
