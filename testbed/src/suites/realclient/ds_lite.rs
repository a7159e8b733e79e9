//! IPv4 as a service: a CPE with dhcpcd builds its DS-Lite tunnel from what DHCPv6 tells it, and tshark decodes the
//! options. The AFTR is a second subscriber.

use holdfast_host::Result;
use holdfast_lab::capture::{Capture, retry};
use holdfast_lab::dhcp6::{global_address, leased_address};
use holdfast_lab::dialup::Xl2tpdClient;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::{dialup, with_daemon_log};

const AFTR: &str = "2001:db8:a::2";

/// The MAP-T option is the example of docs/ipv6.md.
const SECTIONS: &str = r#"
[[policy]]
name = "lite"
ipv4 = false
aftr_name = "aftr.isp.example"
nat64_prefix = "64:ff9b::/96"
dhcpv6_options = [
    "95 hex 0059 000d 00 10 18 c0000200 28 20010db802   005b 0009 40 20010db8ffff0000",
    "24 domain isp.example",
]

[[user]]
name = "cpe"
password = "correct horse"
policy = "lite"
link_prefix = "2001:db8:c:ff::/64"
delegated_prefix = "2001:db8:c::/56"

[[user]]
name = "aftr"
password = "correct horse"
ipv4 = false
link_prefix = "2001:db8:a::/64"
interface_id = "::2"
"#;

const DHCPCD: &str = "ipv6only\nnoipv6rs\nduid\nscript /share/hook\ninterface ppp0\nia_na 1\nia_pd 2 eth0/1\n\
                      option dhcp6_aftr_name, dhcp6_domain_search, dhcp6_pd_exclude, dhcp6_s46_cont_mapt\n";
const HOOK: &str =
    "#!/bin/sh\n[ \"$new_dhcp6_aftr_name\" ] && echo $new_dhcp6_aftr_name >/run/aftr\nexit 0\n";

/// The fields that tshark must find, with their values.
const DECODED: [(&str, &str); 7] = [
    ("dhcpv6.aftr_name", "aftr.isp.example"),
    ("dhcpv6.pd_exclude.pref_len", "64"),
    ("dhcpv6.s46_rule.ipv4_prefix", "192.0.2.0"),
    ("dhcpv6.s46_rule.ipv6_prefix", "2001:db8:200::"),
    ("dhcpv6.s46_dmr.dmr_prefix", "2001:db8:ffff::"),
    ("dhcpv6.iaaddr.ip", "2001:db8:c:ff:"),
    ("icmpv6.opt.pref64.prefix", "64:ff9b::"),
];

pub(crate) fn carries_ipv4(_: &Image) -> Result<()> {
    let lab = Lab::build(&Image::prepare_for_routers()?)?;
    let server =
        Server::start(&lab, &Settings { ipv6: true, sections: SECTIONS.into(), ..Settings::default() })?;
    let capture =
        Capture::start(&lab.lns, "access", &format!("udp and src host {LNS_ADDRESS}"), lab.directory())?;
    let (cpe, aftr) = (lab.boot_guest()?, lab.boot_guest()?);
    let _calls = [dial(&cpe, &server, "cpe")?, dial(&aftr, &server, "aftr")?];
    cpe.write("dhcpcd.conf", DHCPCD)?;
    cpe.write("hook", HOOK)?;
    cpe.check("chmod 755 /share/hook; dhcpcd -B -d -f /share/dhcpcd.conf ppp0 >>/share/dhcp6c.log 2>&1 &")?;
    let b4 = with_daemon_log(&server, leased_address(&cpe, "ppp0"))?;
    retry(|| cpe.check("test -s /run/aftr || { cat /share/dhcp6c.log >&2; exit 1; }"))?;
    // The addresses inside the tunnel are those of RFC 6333 §5.7. A hosts file stands in for the DNS server.
    let tunnel = |local: &str, remote: &str, own: &str| {
        format!(
            "set -e; modprobe ip6_tunnel; ip -6 tunnel add lite mode ipip6 local {local} remote {remote} encaplimit none\n\
             ip link set lite up; ip addr add {own}/29 dev lite\n"
        )
    };
    aftr.check(&tunnel(AFTR, &b4.to_string(), "192.0.0.1"))?;
    cpe.check(&format!("echo {AFTR} aftr.isp.example >/etc/hosts"))?;
    let resolved = "$(grep -w $(cat /run/aftr) /etc/hosts | cut -d' ' -f1)";
    let ping = tunnel(&b4.to_string(), resolved, "192.0.0.2") + "ping -c 3 -i 0.2 -W 2 192.0.0.1";
    with_daemon_log(&server, cpe.check(&ping))?;
    retry(|| expect_decoded(&capture))
}

fn dial<'g>(guest: &'g Guest, server: &Server, user: &str) -> Result<Xl2tpdClient<'g>> {
    let mut client = Xl2tpdClient::start(guest, &dialup(user, &["+ipv6"]))?;
    client.dial()?;
    let (interface, _) = with_daemon_log(server, client.wait_ipv6_up())?;
    with_daemon_log(server, global_address(guest, &interface))?;
    Ok(client)
}

fn expect_decoded(capture: &Capture) -> Result<()> {
    let fields = [&["_ws.expert.message"][..], &DECODED.map(|(field, _)| field)].concat();
    let decoded = capture.fields(&fields)?;
    let rows = Vec::from_iter(decoded.lines().map(|line| Vec::from_iter(line.split('\t'))));
    let has_options = |row: &&Vec<&str>| row[1..].iter().any(|value| !value.is_empty());
    let is_clean = rows.iter().filter(has_options).all(|row| row[0].is_empty());
    let is_found =
        |(at, (_, value)): (usize, &(&str, &str))| rows.iter().any(|row| row[at + 1].starts_with(value));
    expect_that(is_clean && DECODED.iter().enumerate().all(is_found), || {
        format!("{fields:?}\n{}", decoded.trim())
    })
}
