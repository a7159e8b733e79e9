//! `ipsec = "required"` on a standalone node.

use std::net::Ipv4Addr;

use super::bed::{self, LNS, Node, POOL, dial, initiate, ping, wait_online};
use crate::lab::Lab;
use crate::lab::capture::retry;
use crate::lab::dialup::Client;
use crate::lab::error::{Result, expect_that};
use crate::lab::guest::Guest;
use crate::lab::image::Image;
use crate::lab::process::run;

const PROFILE: &str = "[[lac]]\nname = 'remote'\nhost_name = '*'\nipsec = 'required'\n";
/// The router's address for the clients behind its NAT.
const HOME_ROUTER: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 1);

pub fn one_node(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let node = Node::boot(&lab, image, 1, PROFILE)?;
    node.attract(&lab, LNS)?;
    node.attract(&lab, POOL)?;
    let capture = bed::capture(&lab, "tap0")?;
    node.explain(play(&lab, image, &node))?;
    bed::expect_only_esp(&lab, &capture, &node.guest, LNS)
}

fn play(lab: &Lab, image: &Image, node: &Node) -> Result<()> {
    node.start()?;
    start_nat(lab)?;
    let guests = [home(lab, image, 2)?, home(lab, image, 3)?, bed::boot(lab, image)?];
    node.expect("status", "no IKE daemon listens")?;
    bed::start_charon(&node.guest, &node.ask("ipsec swanctl-config")?)?;

    // This client dials before it has IPsec, and gets in with a retransmission afterwards.
    let eve = dial(&guests[2], "eve")?;
    node.expect_drop("clear_text")?;
    node.expect("status", "tunnels    none")?;
    for (guest, ike_version) in guests.iter().zip([1, 2, 2]).rev() {
        bed::start_client_charon(guest, ike_version)?;
        initiate(guest)?;
    }
    let clients = [dial(&guests[0], "ada")?, dial(&guests[1], "bob")?, eve];
    let addresses = clients.iter().map(wait_online).collect::<Result<Vec<_>>>()?;
    let ping_all = || {
        addresses
            .iter()
            .try_for_each(|address| retry(|| ping(lab, *address)))
    };
    ping_all()?;
    node.expect("tunnels", "cbc(aes), NAT")?;
    node.expect("why ada", "IPsec protects the tunnel: SPI ")?;
    node.expect(
        "status",
        "3 tunnels, 0 without an SA or route; 3 transport-mode SAs",
    )?;

    let _pings = addresses
        .iter()
        .map(|address| bed::keep_pinging(lab, *address))
        .collect::<Result<Vec<_>>>()?;
    lose_association(lab, node, &clients[0], addresses[0])?;
    node.kill_and_restart()?;
    ping_all()?;
    lose_charon(node, &guests)?;
    ping_all()?;
    clients.iter().try_for_each(Client::expect_undisturbed)
}

/// The session outlives its SA, although the client sends nothing by itself.
fn lose_association(lab: &Lab, node: &Node, client: &Client<'_>, address: Ipv4Addr) -> Result<()> {
    client.guest.check("swanctl --terminate --ike l2tp")?;
    node.expect("why ada", "has no IPsec SA")?;
    node.expect_drop("no_ipsec")?;
    expect_that(ping(lab, address).is_err(), || {
        "the client answers without an SA".to_owned()
    })?;
    initiate(client.guest)?;
    retry(|| ping(lab, address))
}

/// The kernel's SAs and policies are deleted behind Holdfast's back. The new charon hands out the same marks again, to other
/// clients.
fn lose_charon(node: &Node, clients: &[Guest]) -> Result<()> {
    node.guest
        .check("killall -9 charon; ip xfrm state flush; ip xfrm policy deleteall action allow")?;
    node.expect("status", "3 tunnels, 3 without an SA or route")?;
    bed::start_charon(&node.guest, &node.ask("ipsec swanctl-config")?)?;
    for guest in clients {
        guest.check("swanctl --terminate --force --ike l2tp")?;
        initiate(guest)?;
    }
    Ok(())
}

fn start_nat(lab: &Lab) -> Result<()> {
    lab.lns.ip(&format!("addr add {HOME_ROUTER}/24 dev access"))?;
    let rules = format!(
        "add table ip nat; add chain ip nat out {{ type nat hook postrouting priority 100; }}; \
         add rule ip nat out ip saddr {HOME_ROUTER}/24 ip daddr {LNS} masquerade"
    );
    run(lab.lns.command("nft").arg(rules)).map(drop)
}

/// A guest behind the NAT.
fn home(lab: &Lab, image: &Image, host: u8) -> Result<Guest> {
    let mut guest = bed::boot(lab, image)?;
    let [a, b, c, _] = HOME_ROUTER.octets();
    guest.take_address(Ipv4Addr::new(a, b, c, host))?;
    guest.check(&format!("ip route replace default via {HOME_ROUTER}"))?;
    Ok(guest)
}
