//! Tests `ipsec = "routed"` on a standalone node, with a VTI at both ends. The node's default route leads to
//! the same peer in clear text.

use std::net::Ipv4Addr;

use holdfast_host::{Error, Result};
use holdfast_lab::Lab;
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;

use super::fixture::{self, LNS, Node, POOL, dial, ping, wait_online};
use super::{libreswan, rekey};

/// The carrier's LAC, behind its gateway.
const LAC: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);
const CONNECTION: &str = "holdfast-routed-0";

pub(crate) fn one_node(image: &Image) -> Result<()> {
    with_carrier(image, run_scenario)
}

/// Tests rekeys with a Libreswan gateway: first the node initiates them, then the gateway. The gateway uses
/// IPsec policies instead of a VTI.
pub(crate) fn libreswan_gateway(image: &Image) -> Result<()> {
    with_carrier(image, |lab, node, carrier| {
        node.start()?;
        let (own, gateway) = (node.guest.address, carrier.address);
        carrier.check(&format!("ip addr add {LAC}/32 dev lo"))?;
        carrier.address = LAC;
        let ends =
            format!("left={gateway} leftsubnet={LAC}/32 right={own} rightsubnet={LNS}/32 narrowing=yes");
        libreswan::start(carrier)?;
        libreswan::load(carrier, &ends)?;
        let connections = generate(node, own, gateway)?;
        create_interface(&node.guest, &connections)?;
        fixture::start_charon(&node.guest, &connections)?;
        node.guest.check(&format!("ip route add {LAC} dev ipsec0"))?;
        let client = dial(carrier, "ada")?;
        let address = wait_online(&client)?;
        let traffic = || ping(lab, address);
        rekey::twice(node, &node.guest, traffic)?;
        rekey::through_rekeys(node, |state| libreswan::rekey(carrier, state == rekey::IKE), traffic)?;
        // Without PFS, Libreswan needs ESP proposals without Diffie-Hellman groups, as the manual says.
        libreswan::load(carrier, &format!("{ends} pfs=no"))?;
        fixture::load(
            &node.guest,
            &fixture::with_setting(&connections, "esp_proposals", "aes256gcm16-aes128gcm16"),
        )?;
        retry(traffic)?;
        rekey::twice(node, &node.guest, traffic)?;
        client.expect_undisturbed()
    })
}

fn with_carrier(image: &Image, play: fn(&Lab, &Node, &mut Guest) -> Result<()>) -> Result<()> {
    let lab = Lab::build(image)?;
    // The node also dials a site-to-site peer that never answers. Those SCCRQs must not leave in clear text
    // either.
    let sections = format!(
        "[[lac]]\nname = 'carrier'\naddresses = ['{LAC}/32']\nipsec = 'routed'\n\
         [[site]]\nname = 'branch'\nendpoints = ['10.99.0.2']\nsource = '{LNS}'\nipsec = 'routed'\n\
         user = 'we'\npassword = 'we'\n"
    );
    let node = Node::boot(&lab, image, 1, &sections)?;
    let mut carrier = fixture::boot(&lab, image)?;
    node.route_here(&lab, LNS)?;
    node.route_here(&lab, POOL)?;
    lab.lns.ip(&format!("route add 10.99.0.0/24 via {}", carrier.address))?;
    let capture = fixture::capture(&lab, "tap0")?;
    node.with_logs(play(&lab, &node, &mut carrier))?;
    fixture::expect_only_esp(&lab, &capture, &node.guest, node.guest.address)
}

fn run_scenario(lab: &Lab, node: &Node, carrier: &mut Guest) -> Result<()> {
    node.start()?;
    node.expect("status", "this node has no IPsec interface")?;
    let (own, gateway) = (node.guest.address, carrier.address);
    carrier.check(&format!("ip addr add {LAC}/32 dev lo"))?;
    carrier.address = LAC;
    let client = dial(carrier, "ada")?;
    node.expect_drop("clear_text")?;
    let connections = generate(node, own, gateway)?;
    // The gateway never initiates, so the node must re-establish the SA.
    let passive = ["start_action", "close_action", "dpd_action"]
        .iter()
        .fold(generate(node, gateway, own)?, |text, key| fixture::with_setting(&text, key, "none"));
    let demanding = |esp| fixture::with_setting(&passive, "esp_proposals", esp);
    for (guest, connections) in [(&*carrier, &demanding("aes128gcm16-ecp384")), (&node.guest, &connections)] {
        create_interface(guest, connections)?;
        fixture::start_charon(guest, connections)?;
    }
    let route = |verb: &str| node.guest.check(&format!("ip route {verb} 10.99.0.0/24 dev ipsec0"));
    route("add")?;
    carrier.check(&format!("ip route add {LNS} dev ipsec0"))?;
    let address = wait_online(&client)?;
    retry(|| ping(lab, address))?;
    node.expect("tunnels", "through ipsec0")?;

    let _pings = fixture::keep_pinging(lab, address)?;
    route("del")?;
    node.expect("why ada", "has no route through an IPsec interface")?;
    expect_that(ping(lab, address).is_err(), || "the client answers without a route".to_owned())?;
    node.kill_and_restart()?;
    route("add")?;
    retry(|| ping(lab, address))?;
    let traffic = || ping(lab, address);
    let sas = node.guest.check("swanctl --list-sas")?;
    expect_that(sas.matches("rekeying in").count() >= 2, || {
        format!("the node does not rekey both IKE and ESP:\n{sas}")
    })?;
    rekey::twice(node, &node.guest, traffic)?;
    // The gateway closes the SA and refuses the next one. Then it accepts one without PFS.
    fixture::load(carrier, &demanding("aes128-md5"))?;
    carrier.check(&format!("swanctl --terminate --ike {CONNECTION}"))?;
    retry(|| {
        expect_that(node.guest.read("charon.log").contains("N(NO_PROP)"), || {
            "the gateway has refused nothing".to_owned()
        })
    })?;
    fixture::load(carrier, &demanding("aes128gcm16"))?;
    // strongSwan 6 may already have closed the IKE SA, which has no child.
    carrier.check(&format!(
        "swanctl --terminate --ike {CONNECTION} 2>&1 | grep -e successfully -e 'no matching SAs'"
    ))?;
    retry(traffic)?;
    rekey::twice(node, &node.guest, traffic)?;
    fixture::crash_charon(&node.guest)?;
    fixture::start_charon(&node.guest, &connections)?;
    retry(|| node.guest.check("swanctl --list-sas | grep INSTALLED"))?;
    retry(traffic)?;
    client.expect_undisturbed()
}

fn generate(node: &Node, local: Ipv4Addr, remote: Ipv4Addr) -> Result<String> {
    node.cli(&format!("ipsec swanctl-config --interface vti --gateway {local},{remote}"))
}

/// Runs the commands in the comments of the generated configuration.
fn create_interface(guest: &Guest, connections: &str) -> Result<()> {
    let commands = connections.lines().filter_map(|line| line.trim().strip_prefix("#   ip link"));
    let script: String = commands.map(|rest| format!("ip link{rest}\n")).collect();
    if script.is_empty() {
        return Err(Error::unmet(format!("no commands in:\n{connections}")));
    }
    guest.check(&format!("set -e; modprobe ip_vti\n{script}")).map(drop)
}
