//! Floods a subscriber through a router that has the file of `holdfast setup`.
//!
//! ```text
//!   Internet, LAC --- router --- node, with its BIRD
//! ```

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_api::SessionInfo;
use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_host::wait::wait_until;
use holdfast_host::{Error, Result, command};
use holdfast_lab::caller::ConnectedLac;
use holdfast_lab::error::expect_that;
use holdfast_lab::frr::Frr;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};
use holdfast_lab::process::ProcessGroup;
use holdfast_lab::topology::Veth;

use super::{SuiteOutcome, TestRunContext};

const SETUP: &str = "--member a=10.71.0.2,b=10.71.0.3,c=10.71.0.4 --anycast 192.0.2.1 --router 10.71.0.1/24,fd71::1/64 \
    --lac 10.10.0.0/24 --pool 100.64.0.0/24 --delegated-prefix 2001:db8:100::/48 --dns 198.51.100.53 --radius 10.71.0.201";
const SECTIONS: &str = "[anycast]\naddresses = ['192.0.2.1']\nneighbours = ['10.71.0.1', 'fd71::1']\nbfd_interval = '0s'\n\
    [ppp]\nauth = ['pap']\n[[policy]]\nname = 'slow'\nrate_down = '200k'\n[[user]]\nname = '257'\npassword = 'pw'\npolicy = 'slow'\n";
/// An address in the pool of IPv6 prefixes, and its prefix.
const IPV6: [&str; 2] = ["2001:db8:100:702::1", "2001:db8:100:700::/56"];
const PACKET_BYTES: usize = 1_000;

struct Bed {
    lac: ConnectedLac,
    /// For IPv4 and for IPv6.
    sources: [UdpSocket; 2],
    node: NodeUnderTest,
}

pub(crate) fn run(context: &TestRunContext) -> SuiteOutcome {
    context.with_node(|program| {
        let mut outcome = SuiteOutcome::default();
        for (name, is_frr) in [("a flood behind BIRD", false), ("a flood behind FRR", true)] {
            if name.contains(&context.filter) {
                outcome.add(name, play(program, is_frr).map_err(|error| error.to_string()));
            }
        }
        outcome
    })
}

fn play(program: &Path, is_frr: bool) -> Result<()> {
    holdfast_host::apt::install_missing(&[("bird", "bird2")])?;
    let [outside, router, host] =
        ["outside", "router", "lns"].map(|role| Namespace::create_router(&format!("flood-{role}")));
    let (outside, router, host) = (outside?, router?, host?);
    for (end, link, networks) in
        [(&outside, "wan", ["10.10.0", "fd10:"]), (&host, "lns", ["10.71.0", "fd71:"])]
    {
        Veth::create([(&router, link), (end, "eth0")], "")?
            .up([1, 2].map(|it| format!("{}.{it}/24", networks[0])))?;
        router.ip(&format!("addr add {}:1/64 dev {link} nodad", networks[1]))?;
        end.ip(&format!("addr add {}:2/64 dev eth0 nodad", networks[1]))?;
        end.ip(&format!("route add default via {}.1", networks[0]))?;
        end.ip(&format!("route add default via {}:1", networks[1]))?;
    }
    [&router, &host].iter().try_for_each(|it| it.sysctl("ipv6/conf/all/forwarding", 1))?;
    let settings = Settings {
        shards: 1,
        tun: "always",
        listen: Some(([192, 0, 2, 1], 1701).into()),
        max_sessions: 100,
        pool: "100.64.0.0/24",
        pool_lines: "delegated_prefixes = ['2001:db8:100::/48']\n".to_owned(),
        sections: SECTIONS.to_owned(),
        launcher: host.launcher(),
        ..Settings::default()
    };
    let mut node = NodeUnderTest::with(program, &settings).map_err(Error::unmet)?;
    let dir = node.directory().to_owned();
    let socket = format!("[anycast]\nbird_socket = '{}'\n", dir.join("node.ctl").display());
    node.edit_configuration(|file| file.replace("[anycast]\n", &socket))?;
    command::run(
        Command::new(program)
            .arg("setup")
            .arg(dir.join("setup"))
            .args(SETUP.split_whitespace())
            .args(["--bfd-interval", "1000"]),
    )?;
    let own = command::run(
        Command::new(program).args(["anycast", "bird-config", "--config"]).arg(node.config_file()),
    )?;
    std::fs::write(dir.join("node.conf"), own).map_err(Error::unmet)?;
    let bird = |namespace: &Namespace, file: &str, socket: &str| {
        let mut bird = namespace.command("bird");
        ProcessGroup::spawn(
            bird.args(["-f", "-c"]).arg(dir.join(file)).arg("-s").arg(dir.join(socket)).stdout(Stdio::null()),
        )
    };
    let _own_bird = bird(&host, "node.conf", "node.ctl")?;
    let _bird = (!is_frr).then(|| bird(&router, "setup/router-1.bird.conf", "router.ctl")).transpose()?;
    let frr = || Frr::start_integrated(&router, &dir.join("frr"), &dir.join("setup/router-1.frr.conf"));
    let _frr = is_frr.then(frr).transpose()?;
    node.spawn()?;
    until_route(&router, "192.0.2.1", "via")?;
    until_route(&router, "2001:db8:100::/48", "via")?;

    let bind = |address: &'static str| outside.enter(|| UdpSocket::bind(address))?.map_err(Error::unmet);
    let settings = holdfast_protocol::Settings {
        host_name: b"lac".to_vec(),
        max_retransmits: 100,
        ..Default::default()
    };
    let lac = ConnectedLac::open(bind("10.10.0.2:0")?, ([192, 0, 2, 1], 1701).into(), 1, settings)
        .map_err(Error::unmet)?;
    let mut bed = Bed { lac, sources: [bind("10.10.0.2:123")?, bind("[fd10::2]:123")?], node };
    bed.lac.until("the tunnel is up", |it| it.lac.established);
    let address = bed.dial(1)?;
    if !is_frr {
        bed.flood_is_reported(&address)?;
    }
    bed.blackhole_holds(&address, &router, &host)
}

fn until_route(router: &Namespace, net: &str, word: &str) -> Result<()> {
    let (family, mut routes) = (if net.contains(':') { 6 } else { 4 }, String::new());
    let found = wait_until("the route", WAIT_TIMEOUT, || {
        routes = router.ip(&format!("-{family} route show {net}"))?;
        Ok(if word.is_empty() { routes.trim().is_empty() } else { routes.contains(word) })
    });
    found.map_err(|_: Error| {
        Error::unmet(format!("the route to {net} should have {word:?}, and is {routes:?}"))
    })
}

impl Bed {
    fn dial(&mut self, call: u16) -> Result<String> {
        let id = self.lac.place_call(call);
        self.lac.lac.call(id).client.name = b"257".to_vec();
        self.lac.until("the call is up", |it| it.lac.call(id).client.is_up());
        Ok(self.session()?.address.unwrap_or_default())
    }

    fn session(&self) -> Result<SessionInfo> {
        self.node.sessions()?.pop().ok_or_else(|| Error::unmet("the session is gone"))
    }

    /// Sends 500 packets, as from NTP servers to changing ports.
    fn flood(&mut self, address: &str) -> Result<()> {
        let address: IpAddr = address.parse().map_err(Error::unmet)?;
        for port in 20_000..20_500 {
            // An ICMP error for an earlier packet does not matter.
            let _ = self.sources[usize::from(address.is_ipv6())]
                .send_to(&[0; PACKET_BYTES], SocketAddr::new(address, port));
            if port % 20 == 0 {
                self.lac.step();
            }
        }
        Ok(())
    }

    fn flood_is_reported(&mut self, address: &str) -> Result<()> {
        wait_until::<Error>("the flood is a problem", WAIT_TIMEOUT + Duration::from_secs(60), || {
            self.flood(address)?;
            Ok(self.node.status()?.conditions.iter().any(|it| it.code == "subscriber_flooded"))
        })?;
        let why = self.node.ask(&["why", "257"])?;
        let parts = [
            "is flooded with about",
            "UDP from port 123 (100 %)",
            &format!("holdfast blackhole {address} --for"),
        ];
        expect_that(parts.iter().all(|part| why.contains(part)) && !why.contains("raise the rate"), || {
            why.clone()
        })
    }

    fn blackhole_holds(&mut self, address: &str, router: &Namespace, host: &Namespace) -> Result<()> {
        let received = || -> Result<u64> {
            let link: serde_json::Value =
                serde_json::from_str(&host.ip("-j -s link show eth0")?).map_err(Error::unmet)?;
            link[0]["stats64"]["rx"]["bytes"].as_u64().ok_or_else(|| Error::unmet(link.to_string()))
        };
        for [address, net] in [[address, address], IPV6] {
            let before = received()?;
            wait_until::<Error>("the flood arrives", WAIT_TIMEOUT, || {
                self.flood(address)?;
                Ok(received()? > before + 400 * PACKET_BYTES as u64)
            })?;
            self.node.ask(&["blackhole", address, "--for", "1h"])?;
            until_route(router, net, "blackhole")?;
            let before = received()?;
            self.flood(address)?;
            // The rest is BGP, BFD and L2TP.
            let arrived = received()? - before;
            expect_that(arrived < 20 * PACKET_BYTES as u64, || {
                format!("{arrived} bytes have reached the node")
            })?;
        }

        // A restarted node drops what a router without the rule still sends.
        self.node.kill()?;
        until_route(router, IPV6[1], "")?;
        self.node.spawn()?;
        until_route(router, IPV6[1], "blackhole")?;
        router.ip(&format!("route add {address} via 10.71.0.2 metric 1"))?;
        let before = self.session()?;
        wait_until::<Error>("the node drops the packets", WAIT_TIMEOUT, || {
            self.flood(address)?;
            Ok(self.session()?.drops > before.drops + 400)
        })?;
        let (sent, why) = (self.session()?.tx_packets - before.tx_packets, self.node.ask(&["why", "257"])?);
        expect_that(sent == 0 && why.contains("has blackholed"), || {
            format!("{sent} packets have passed\n{why}")
        })?;
        router.ip(&format!("route del {address} via 10.71.0.2 metric 1"))?;

        self.lac.hang_up(1);
        let next = self.dial(2)?;
        expect_that(next != address, || "the pool has assigned the blackholed address again".to_owned())?;
        self.node.ask(&["blackhole", address, "--for", "2s"])?;
        self.node.ask(&["blackhole", IPV6[1], "--end"])?;
        [address, IPV6[1]].iter().try_for_each(|net| until_route(router, net, ""))
    }
}
