//! Tests IPsec transport mode (`ipsec = "required"`) on a standalone node.

use std::net::Ipv4Addr;

use holdfast_host::Result;
use holdfast_host::command::run;
use holdfast_lab::capture::retry;
use holdfast_lab::dialup::Xl2tpdClient;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::{LNS_ADDRESS as ROUTER, Lab};

use super::fixture::{self, LNS, Node, POOL, dial, initiate, ping, wait_online};
use super::rekey;

const PROFILE: &str = "[[lac]]\nname = 'remote'\nhost_name = '*'\nipsec = 'required'\n";
/// The router's address for the clients behind its NAT.
const HOME_ROUTER: Ipv4Addr = Ipv4Addr::new(192, 168, 7, 1);

/// SPI of an unrelated service's SA to the clients' NAT address.
const FOREIGN_SPI: &str = "0x0000f00d";

pub(crate) fn one_node(image: &Image) -> Result<()> {
    with_node(image, |lab, node| run_scenario(lab, image, node))
}

/// Runs a test with a started node and a NAT, and then checks what the node has sent.
pub(crate) fn with_node(image: &Image, test: impl FnOnce(&Lab, &Node) -> Result<()>) -> Result<()> {
    let lab = Lab::build(image)?;
    let node = Node::boot(&lab, image, 1, PROFILE)?;
    node.route_here(&lab, LNS)?;
    node.route_here(&lab, POOL)?;
    let capture = fixture::capture(&lab, "tap0")?;
    node.start()?;
    start_nat(&lab)?;
    node.with_logs(test(&lab, &node))?;
    fixture::expect_only_esp(&lab, &capture, &node.guest, LNS)
}

fn run_scenario(lab: &Lab, image: &Image, node: &Node) -> Result<()> {
    let guests =
        [boot_behind_nat(lab, image, 2)?, boot_behind_nat(lab, image, 3)?, fixture::boot(lab, image)?];
    node.expect("status", "no IKE daemon listens")?;
    node.start_charon()?;

    // This client dials before it has an SA, and connects with a later retransmission.
    let eve = dial(&guests[2], "eve")?;
    node.expect_drop("clear_text")?;
    node.expect("status", "tunnels    none")?;
    for (guest, proposals) in guests.iter().zip([fixture::WINDOWS, fixture::IKEV2_PFS, fixture::IKEV2]).rev()
    {
        fixture::start_client_charon(guest, proposals)?;
        initiate(guest)?;
    }
    let clients = [dial(&guests[0], "ada")?, dial(&guests[1], "bob")?, eve];
    let addresses = clients.iter().map(wait_online).collect::<Result<Vec<_>>>()?;
    let ping_all = || addresses.iter().try_for_each(|address| retry(|| ping(lab, *address)));
    ping_all()?;
    node.expect("tunnels", "cbc(aes), NAT")?;
    node.expect("why ada", "IPsec protects the tunnel: SPI ")?;
    node.expect("status", "3 tunnels, 0 without an SA or route; 3 transport-mode SAs")?;

    let _pings =
        addresses.iter().map(|address| fixture::keep_pinging(lab, *address)).collect::<Result<Vec<_>>>()?;
    rekey::expect_node_does_not_rekey(node)?;
    rekey::twice(node, &guests[1], || ping(lab, addresses[1]))?;
    lose_association(lab, node, &clients[0], addresses[0])?;
    node.kill_and_restart()?;
    ping_all()?;
    lose_charon(node, &guests)?;
    ping_all()?;
    crash_charon(node, &guests, ping_all)?;
    // Add the routing rule that Cilium installs. Its fwmark collides with the marks of IPsec connections, so
    // the node must warn.
    node.guest.check("ip rule add fwmark 0x200/0xf00 table 2004")?;
    node.expect("status", "IPsec connection number 512")?;
    clients.iter().try_for_each(Xl2tpdClient::expect_undisturbed)
}

/// Crashes and restarts charon, which leaves the old SAs in the kernel. On reconnecting, the second client
/// gets the XFRM mark that the first had behind the same NAT, and the third gets a new mark while its old SA
/// remains. No client sends unsolicited traffic.
fn crash_charon(node: &Node, clients: &[Guest; 3], ping_all: impl Fn() -> Result<()>) -> Result<()> {
    node.guest.check(&format!(
        "ip xfrm state add src {LNS} dst {ROUTER} proto esp spi {FOREIGN_SPI} mode transport enc aes 0x{:032x} \
             encap espinudp 4500 9 0.0.0.0",
        1
    ))?;
    fixture::crash_charon(&node.guest)?;
    node.start_charon()?;
    ping_all()?;
    // Add a stale policy, as a client with another L2TP port would leave. The kernel's timestamps are in
    // seconds.
    node.guest.check(&format!(
        "ip xfrm policy add src {LNS} dst {ROUTER} proto udp sport 1701 dport 52000 dir out mark 3 \
         tmpl proto esp mode transport && sleep 2"
    ))?;
    for guest in [&clients[1], &clients[2], &clients[0]] {
        guest.check("swanctl --terminate --force --ike l2tp")?;
        initiate(guest)?;
    }
    ping_all()?;
    let left = node.guest.check("ip xfrm state; ip xfrm policy")?;
    expect_that(left.contains(FOREIGN_SPI) && !left.contains("dport 52000"), || {
        format!("the wrong SAs or policies were deleted:\n{left}")
    })
}

/// Checks that a session survives the loss of its SA, even if the client sends no unsolicited traffic.
fn lose_association(lab: &Lab, node: &Node, client: &Xl2tpdClient<'_>, address: Ipv4Addr) -> Result<()> {
    client.guest.check("swanctl --terminate --ike l2tp")?;
    node.expect("why ada", "has no IPsec SA")?;
    node.expect_drop("no_ipsec")?;
    expect_that(ping(lab, address).is_err(), || "the client answers without an SA".to_owned())?;
    initiate(client.guest)?;
    retry(|| ping(lab, address))
}

/// Kills charon and flushes the kernel's SAs and policies. The new charon assigns the same marks to different
/// clients.
fn lose_charon(node: &Node, clients: &[Guest]) -> Result<()> {
    fixture::crash_charon(&node.guest)?;
    node.guest.check("ip xfrm state flush; ip xfrm policy deleteall action allow")?;
    node.expect("status", "3 tunnels, 3 without an SA or route")?;
    node.start_charon()?;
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

/// Boots a guest behind the NAT.
pub(crate) fn boot_behind_nat(lab: &Lab, image: &Image, host: u8) -> Result<Guest> {
    let mut guest = fixture::boot(lab, image)?;
    let [a, b, c, _] = HOME_ROUTER.octets();
    guest.take_address(Ipv4Addr::new(a, b, c, host))?;
    guest.check(&format!("ip route replace default via {HOME_ROUTER}"))?;
    Ok(guest)
}
