//! Test fixture for IPsec: VMs (guests) with strongSwan, Holdfast in a guest, and checks of the captured
//! traffic.

use std::net::Ipv4Addr;
use std::process::Stdio;

use holdfast_host::command::{current_executable, run};
use holdfast_host::{Error, Result};
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::{BootSettings, Image};
use holdfast_lab::process::ProcessGroup;
use holdfast_lab::{CORE_HOST_ADDRESS, LNS_ADDRESS as ROUTER, Lab};
use serde_json::Value;

/// The address that LACs dial.
pub(super) const LNS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub(crate) const POOL: &str = "100.64.0.0/24";
pub(crate) const KEY: &str = "only-for-this-test";

/// Kills the daemon and waits until only its zombie is left.
const KILL: &str = "for pid in $(pidof holdfast); do
    kill -9 $pid; while [ $(ls /proc/$pid/task 2>/dev/null | wc -l) -gt 1 ]; do sleep 0.05; done
done";

const STRONGSWAN_CONF: &str = "charon {
    load = random nonce aes sha1 sha2 md5 hmac gcm gmp kdf openssl kernel-netlink socket-default vici
    install_routes = no
    threads = 8
    plugins {
        kernel-netlink {
            xfrm_acq_expires = 20
        }
    }
    filelog {
        log {
            path = /share/charon.log
            flush_line = yes
        }
    }
}
swanctl {
    load = random
}
";

/// Boots a guest that has a default route to the router.
pub(crate) fn boot(lab: &Lab, image: &Image) -> Result<Guest> {
    let guest = lab.boot_system(&BootSettings { memory: "512M", ..image.client() })?;
    guest.check(&format!(
        "echo 0 >/proc/sys/net/ipv4/conf/eth0/accept_redirects; echo 0 >/proc/sys/net/ipv4/conf/all/accept_redirects
        ip link set eth0 mtu 1500 up; ip route add default via {ROUTER}"
    ))?;
    Ok(guest)
}

/// Starts charon and loads these connections.
pub(crate) fn start_charon(guest: &Guest, connections: &str) -> Result<()> {
    guest.write("strongswan.conf", STRONGSWAN_CONF)?;
    guest.check(
        "echo /usr/bin/modprobe >/proc/sys/kernel/modprobe; modprobe -a xfrm_user esp4
        cp /share/strongswan.conf /etc/; rm -f /run/charon.*
        /usr/lib/ipsec/charon >/dev/null 2>&1 &
        until swanctl --stats >/dev/null 2>&1; do sleep 0.1; done",
    )?;
    load(guest, connections)
}

/// Replaces the connections of a running charon.
pub(super) fn load(guest: &Guest, connections: &str) -> Result<()> {
    guest.write("swanctl.conf", &format!("{connections}secrets {{\n ike {{\n secret = {KEY}\n }}\n}}\n"))?;
    guest.check("swanctl --load-creds --file /share/swanctl.conf && swanctl --load-conns --file /share/swanctl.conf").map(drop)
}

/// Kills charon, which leaves its SAs and policies in the kernel.
pub(crate) fn crash_charon(guest: &Guest) -> Result<()> {
    guest
        .check("kill -9 $(cat /run/charon.pid); while grep -q :01F4 /proc/net/udp; do sleep 0.1; done")
        .map(drop)
}

/// Replaces the value of the setting `key` in a generated swanctl configuration.
pub(crate) fn with_setting(connections: &str, key: &str, value: &str) -> String {
    let start = format!(" {key} = ");
    let (before, rest) = connections.split_once(&start).expect("the key is generated");
    let (_, after) = rest.split_once('\n').expect("the line ends");
    format!("{before}{start}{value}\n{after}")
}

/// The IKE version of a strongSwan client, and its proposals for IKE and for ESP.
#[derive(Clone, Copy)]
pub(crate) struct IkeAndEspProposals(pub u8, pub &'static str, pub &'static str);

pub(crate) const WINDOWS: IkeAndEspProposals = IkeAndEspProposals(
    1,
    "aes256-sha1-ecp384, aes128-sha1-ecp256, aes256-sha1-modp2048",
    "aes256-sha1, aes128-sha1",
);
pub(crate) const IKEV2: IkeAndEspProposals = IkeAndEspProposals(2, "aes256-sha256-ecp256", "aes128gcm16");
pub(crate) const IKEV2_PFS: IkeAndEspProposals = IkeAndEspProposals(2, IKEV2.1, "aes128gcm16-modp2048");

/// Starts charon as a client in transport mode.
pub(crate) fn start_client_charon(guest: &Guest, proposals: IkeAndEspProposals) -> Result<()> {
    start_charon(guest, &client_connection(proposals))
}

/// The connection `l2tp` of a client.
pub(crate) fn client_connection(IkeAndEspProposals(ike_version, ike, esp): IkeAndEspProposals) -> String {
    let lines = format!(
        "connections {{;l2tp {{;version = {ike_version};remote_addrs = {LNS};proposals = {ike};mobike = no;\
         local {{;auth = psk;}};remote {{;auth = psk;}};children {{;l2tp {{;mode = transport;\
         local_ts = dynamic[udp/1701];remote_ts = dynamic[udp/1701];esp_proposals = {esp};}};}};}};}};"
    );
    lines.replace(';', "\n")
}

/// Has a client's charon set up its SA. The kernel's first SA can take many seconds, for modules and entropy.
pub(super) fn initiate(guest: &Guest) -> Result<()> {
    guest.check("swanctl --initiate --child l2tp --timeout 55").map(drop)
}

/// Starts xl2tpd and dials, without waiting. The core is reachable only through PPP.
pub(super) fn dial<'g>(guest: &'g Guest, user: &str) -> Result<Xl2tpdClient<'g>> {
    guest.check(&format!("ip route replace unreachable {CORE_HOST_ADDRESS} metric 9"))?;
    let dialup = DialupSettings {
        mru: 1492,
        // A client may dial before its SA exists, and that can take a minute on a busy machine.
        long_retry: true,
        ..DialupSettings::new(LNS, user, user)
    };
    let mut client = Xl2tpdClient::start(guest, &dialup)?;
    client.dial()?;
    Ok(client)
}

/// Waits until a client is online, and returns its address.
pub(crate) fn wait_online(client: &Xl2tpdClient<'_>) -> Result<Ipv4Addr> {
    // xl2tpd doubles the pause between its SCCRQs, so a client that dialled before its SA existed can be minutes late.
    let interface = (0..7).find_map(|_| client.wait_up().ok()).map_or_else(|| client.wait_up(), Ok)?;
    let route = format!("ip route replace {CORE_HOST_ADDRESS} dev {}", interface.name);
    client.guest.check(&route)?;
    Ok(interface.local)
}

/// Pings a subscriber from the core with packets that have to be fragmented inside the tunnel.
pub(crate) fn ping(lab: &Lab, subscriber: Ipv4Addr) -> Result<()> {
    let options = ["-c", "1", "-W", "1", "-s", "1450", "-M", "dont"];
    run(lab.behind.command("ping").args(options).arg(subscriber.to_string())).map(drop)
}

/// Keeps packets flowing from the core to a subscriber, so that a gap in the protection would show. They have the DSCP
/// of voice, which must not appear on ESP.
pub(crate) fn keep_pinging(lab: &Lab, subscriber: Ipv4Addr) -> Result<ProcessGroup> {
    let mut ping = lab.behind.command("ping");
    ping.args(["-q", "-Q", "0xb8", "-i", "0.02", "-w", "600", &subscriber.to_string()]);
    ProcessGroup::spawn(ping.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()))
}

/// Captures the UDP and ESP packets of the guest behind a tap.
pub(crate) fn capture(lab: &Lab, tap: &str) -> Result<Capture> {
    Capture::start(&lab.lns, tap, "udp or esp", lab.directory())
}

/// As [`expect_no_clear_text`], for a node that must have sent ESP.
pub(crate) fn expect_only_esp(
    lab: &Lab,
    capture: &Capture,
    node: &Guest,
    esp_source: Ipv4Addr,
) -> Result<()> {
    let encrypted = expect_no_clear_text(lab, capture, node, esp_source)?;
    expect_that(encrypted > 0, || "the capture has no ESP from the LNS".to_owned())
}

/// Fails if the node has sent an L2TP datagram in clear text, a fragment, or ESP with a DSCP. Returns the number of its
/// ESP packets.
pub(crate) fn expect_no_clear_text(
    lab: &Lab,
    capture: &Capture,
    node: &Guest,
    esp_source: Ipv4Addr,
) -> Result<u32> {
    // Send an end marker. The capture is complete once it contains this datagram.
    let last =
        lab.lns.enter(|| std::net::UdpSocket::bind("0.0.0.0:0")?.send_to(b"end", (node.address, 9)))?;
    last.map_err(|source| Error::io("a UDP socket", source))?;
    let packets = retry(|| {
        let packets = capture.fields(&[
            "ip.src",
            "udp.srcport",
            "udp.dstport",
            "esp.spi",
            "ip.flags.mf",
            "ip.dsfield.dscp",
        ])?;
        expect_that(packets.contains("\t9\t"), || "the capture does not end".to_owned()).map(|()| packets)
    })?;
    let (lns, esp_source) = (LNS.to_string(), esp_source.to_string());
    let mut encrypted = 0;
    for packet in packets.lines() {
        let [source, port, _, spi, more_fragments, dscp] = packet.split('\t').collect::<Vec<_>>()[..] else {
            continue;
        };
        let is_ours = source == lns || source == esp_source;
        let is_wrong = is_ours && (port == "1701" || ["1", "True"].contains(&more_fragments));
        expect_that(!is_wrong, || format!("the LNS sent clear text or a fragment: {packet}"))?;
        let is_esp = source == esp_source && !spi.is_empty();
        expect_that(!is_esp || dscp == "0", || format!("the LNS sent ESP with a DSCP: {packet}"))?;
        encrypted += u32::from(is_esp);
    }
    Ok(encrypted)
}

/// Holdfast in a guest.
pub(super) struct Node {
    pub guest: Guest,
}

impl Node {
    /// Boots a guest and writes the configuration, to which `sections` adds. Each user's password is the user's name.
    pub(crate) fn boot(lab: &Lab, image: &Image, id: u8, sections: &str) -> Result<Self> {
        let guest = boot(lab, image)?;
        guest.put(&current_executable().with_file_name("holdfast"))?;
        let user = |name| format!("[[user]]\nname = '{name}'\npassword = '{name}'\n");
        // The guest's kernel has no nftables for IP, with which the daemon would suppress Port Unreachable. This
        // rate limit does that instead, and does not apply to Fragmentation Needed.
        guest.check("cd /proc/sys/net/ipv4 && echo 0 >icmp_msgs_burst && echo 0 >icmp_msgs_per_sec")?;
        let users = ["ada", "bob", "eve"].map(user).concat();
        guest.write(
            "holdfast.toml",
            &format!(
                "[node]\nid = {id}\ndata_dir = '/var/lib/holdfast'\nshards = 1\n[tun]\nfast_path = []\n\
                 [[pool]]\nname = 'default'\nprefixes = ['{POOL}']\n{users}{sections}"
            ),
        )?;
        guest.check(&format!(
            "modprobe tun; mkdir -p /run/holdfast; ip addr add {LNS}/32 dev lo
            echo 1 >/proc/sys/net/ipv4/ip_forward"
        ))?;
        Ok(Self { guest })
    }

    /// Has the router send the packets for a prefix to this node.
    pub(crate) fn route_here(&self, lab: &Lab, prefix: impl std::fmt::Display) -> Result<()> {
        lab.lns.ip(&format!("route replace {prefix} via {}", self.guest.address)).map(drop)
    }

    pub(super) fn start(&self) -> Result<()> {
        let run = "/share/holdfast run --config /share/holdfast.toml >>/share/holdfast.log 2>&1 &";
        self.guest.check(run).map(drop)
    }

    /// Starts charon with the connections that the node generates.
    pub(crate) fn start_charon(&self) -> Result<()> {
        start_charon(&self.guest, &self.cli("ipsec swanctl-config")?)
    }

    pub(crate) fn wait_ready(&self) -> Result<()> {
        retry(|| self.json("status")).map(drop)
    }

    pub(crate) fn kill_and_restart(&self) -> Result<()> {
        self.guest.check(KILL)?;
        self.start()?;
        self.wait_ready()
    }

    /// Runs a `holdfast` command and returns its output, ignoring the exit status.
    pub(super) fn cli(&self, command: &str) -> Result<String> {
        let output = self.guest.run(&format!("/share/holdfast {command} --config /share/holdfast.toml"))?;
        Ok(output.stdout + &output.stderr)
    }

    pub(crate) fn json(&self, command: &str) -> Result<Value> {
        let text = self.cli(&format!("{command} --json"))?;
        serde_json::from_str(&text).map_err(|_| Error::unmet(format!("holdfast {command}: {text}")))
    }

    /// Waits until the output of a command contains a text.
    pub(super) fn expect(&self, command: &str, text: &str) -> Result<()> {
        retry(|| {
            let output = self.cli(command)?;
            expect_that(output.contains(text), || {
                format!("holdfast {command} does not say {text:?}:\n{output}")
            })
        })
    }

    /// Waits until the node has dropped a packet for this reason.
    pub(crate) fn expect_drop(&self, reason: &str) -> Result<()> {
        retry(|| {
            let status = self.json("status --counters")?;
            let mut rows = status["counters"].as_array().into_iter().flatten();
            let found = rows.any(|row| row["labels"]["reason"] == reason && row["value"] != 0);
            expect_that(found, || format!("no packet was dropped as {reason}"))
        })
    }

    /// Adds the logs to a failure.
    pub(crate) fn with_logs<T>(&self, result: Result<T>) -> Result<T> {
        result.map_err(|error| {
            let charon = self.guest.read("charon.log");
            let charon: Vec<_> = charon.lines().collect();
            let charon = charon[charon.len().saturating_sub(30)..].join("\n");
            let holdfast = self.guest.read("holdfast.log");
            Error::unmet(format!("{error}\n-- charon\n{charon}\n-- holdfast\n{holdfast}"))
        })
    }
}
