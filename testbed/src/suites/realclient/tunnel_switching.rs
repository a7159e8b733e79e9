//! Tests tunnel switching with l2tpns, both as the next LNS and as the LAC.

use std::net::Ipv4Addr;

use holdfast_host::Result;
use holdfast_lab::dialup::INTERFACE_UP_TIMEOUT;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::l2tpns::L2tpns;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::next_lns::{self, SECRET};
use holdfast_lab::server::{Server, Settings};
use holdfast_lab::topology::Veth;
use holdfast_lab::{LNS_ADDRESS, Lab};

use super::traffic::{TRANSFER_BYTES, expect_transfers};
use super::{PASSWORD, connect, ping_host_behind, subscriber, with_daemon_log};
use crate::bench::radius::{self, MockRadiusServer};

/// Where l2tpns listens.
const NEXT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 3);
/// The address that l2tpns's RADIUS server assigns to the first subscriber.
const SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 66, 0, 7);
/// The address of l2tpns when it is the LAC.
const CARRIER: Ipv4Addr = Ipv4Addr::new(10, 71, 0, 40);
const WHOLESALE: &str = "wholesale";
const WHOLESALE_USER: &str = "ada@shop.example";

pub(crate) fn to_l2tpns(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    lab.behind.ip(&format!("addr add {NEXT}/24 dev eth0"))?;
    lab.behind.ip("link set lo up")?;
    let _radius = MockRadiusServer::start_in(&lab.behind, SUBSCRIBER)?;
    let next = L2tpns::start(&lab.behind, &startup_config("next", NEXT, SECRET), "100.66.0.0/24\n", &[])?;
    let settings = Settings { sections: next_lns::sections(NEXT), ..Settings::default() };
    let server = Server::start(&lab, &settings)?;
    let guest = lab.boot_guest()?;
    let blamed = |error| holdfast_host::Error::unmet(format!("{error}\n-- l2tpns\n{}", next.log()));
    let (client, interface) = connect(&guest, &server, &subscriber(0)).map_err(blamed)?;
    expect_that(interface.local == SUBSCRIBER, || format!("{interface:?}"))?;
    with_daemon_log(&server, ping_host_behind(&guest)).map_err(blamed)?;

    expect_transfers(&lab, &server, &guest, TRANSFER_BYTES).map_err(blamed)?;
    let sessions = server.sessions()?;
    expect_that(
        sessions.len() == 1
            && sessions[0].state == "forwarded"
            && sessions[0].tx_octets > TRANSFER_BYTES as u64,
        || format!("{sessions:?}"),
    )?;
    client.expect_undisturbed()
}

/// Uses l2tpns as a wholesale carrier's LAC: it terminates PPPoE, requests the user name, and tunnels the
/// user's realm to Holdfast.
pub(crate) fn from_l2tpns(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let carrier = Namespace::create("carrier")?;
    Veth::create([(&lab.lns, "wholesale"), (&carrier, "eth0")], "")?
        .up_on_bridge("access", format!("{CARRIER}/24"))?;
    let _radius = MockRadiusServer::start_in(&carrier, SUBSCRIBER)?;
    let settings = Settings {
        secret: Some(WHOLESALE),
        sections: format!("[[user]]\nname = \"{WHOLESALE_USER}\"\npassword = \"{PASSWORD}\"\n"),
        ..Settings::default()
    };
    let server = Server::start(&lab, &settings)?;
    let config = format!(
        "{}set bind_address_remotelns {CARRIER}\nset pppoe_if_to_bind eth0\nset pppoe_service_name line\n\
         set pppoe_ac_name carrier\nset cluster_master_min_adv 0\nsetforward shop.example {LNS_ADDRESS} 1701 {WHOLESALE}\n",
        startup_config("carrier", CARRIER, WHOLESALE)
    );
    let lac = L2tpns::start(&carrier, &config, "100.66.0.0/24\n", &[])?;
    let guest = lab.boot_guest()?;
    let blamed = |error| {
        let (lac, client) = (lac.log(), guest.read("pppd.log"));
        holdfast_host::Error::unmet(format!("{error}\n-- l2tpns\n{lac}\n-- pppd\n{client}"))
    };
    let interface = dial_by_pppoe(&guest).map_err(blamed)?;
    expect_that(interface.starts_with("100.64."), || interface.clone())?;
    with_daemon_log(&server, ping_host_behind(&guest)).map_err(blamed)?;
    let sessions = server.sessions()?;
    expect_that(sessions.len() == 1 && sessions[0].user == WHOLESALE_USER, || format!("{sessions:?}"))
}

/// Connects over PPPoE, and returns the interface's address.
fn dial_by_pppoe(guest: &Guest) -> Result<String> {
    let since = guest.journal_length();
    guest.write(
        "pppoe.options",
        &format!(
            "plugin pppoe.so\neth0\ndebug\nlogfile /share/pppd.log\nipparam client\nnoauth\nnoipdefault\ndefaultroute\n\
             user \"{WHOLESALE_USER}\"\npassword \"{PASSWORD}\"\nmtu 1400\nmru 1400\nlcp-restart 1\nipcp-restart 1\n"
        ),
    )?;
    guest.check("modprobe pppoe; pppd file /share/pppoe.options >>/share/pppd.log 2>&1 &")?;
    guest.wait_for("the client's PPPoE interface", INTERFACE_UP_TIMEOUT, since, |line| {
        let mut words = line.strip_prefix("ppp up")?.split_whitespace();
        words.nth(1).map(str::to_owned)
    })
}

/// Returns the l2tpns configuration. l2tpns authenticates with its global `l2tp_secret`, regardless of the
/// secret configured for the remote LNS.
pub(super) fn startup_config(name: &str, address: Ipv4Addr, secret: &str) -> String {
    format!(
        "set debug 3\nset hostname \"{name}\"\nset bind_address {address}\nset peer_address 100.66.0.1\nset l2tp_secret \"{secret}\"\n\
         set primary_radius 127.0.0.1\nset radius_secret \"{}\"\nset radius_authtypes \"pap\"\nset allow_duplicate_users yes\n\
         set send_garp no\nset cluster_interface eth0\nset cluster_hb_interval 1\nset cluster_hb_timeout 15\n\
         set cli_bind_address 127.0.0.1\nset ppp_restart_time 1\n",
        radius::SECRET
    )
}
