//! `ipsec = "routed"` on a standalone node, with a VTI at both ends. The node's default route leads to the same peer in
//! clear text.

use std::net::Ipv4Addr;

use super::bed::{self, LNS, Node, POOL, dial, ping, wait_online};
use crate::lab::Lab;
use crate::lab::capture::retry;
use crate::lab::error::{LabError, Result, expect_that};
use crate::lab::guest::Guest;
use crate::lab::image::Image;

/// The carrier's LAC, behind its gateway.
const LAC: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);

pub fn one_node(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    // Nothing answers the site, whose SCCRQs must not leak either.
    let sections = format!(
        "[[lac]]\nname = 'carrier'\naddresses = ['{LAC}/32']\nipsec = 'routed'\n\
         [[site]]\nname = 'branch'\nendpoints = ['10.99.0.2']\nsource = '{LNS}'\nipsec = 'routed'\n\
         user = 'we'\npassword = 'we'\n"
    );
    let node = Node::boot(&lab, image, 1, &sections)?;
    let mut carrier = bed::boot(&lab, image)?;
    node.attract(&lab, LNS)?;
    node.attract(&lab, POOL)?;
    lab.lns
        .ip(&format!("route add 10.99.0.0/24 via {}", carrier.address))?;
    let capture = bed::capture(&lab, "tap0")?;
    node.explain(play(&lab, &node, &mut carrier))?;
    bed::expect_only_esp(&lab, &capture, &node.guest, node.guest.address)
}

fn play(lab: &Lab, node: &Node, carrier: &mut Guest) -> Result<()> {
    node.start()?;
    node.expect("status", "this node has no IPsec interface")?;
    let (own, gateway) = (node.guest.address, carrier.address);
    carrier.check(&format!("ip addr add {LAC}/32 dev lo"))?;
    carrier.address = LAC;
    let client = dial(carrier, "ada")?;
    node.expect_drop("clear_text")?;
    for (guest, local, remote) in [(&*carrier, gateway, own), (&node.guest, own, gateway)] {
        let connections = node.ask(&format!(
            "ipsec swanctl-config --interface vti --gateway {local},{remote}"
        ))?;
        create_interface(guest, &connections)?;
        // One end is enough to set up the tunnel.
        let passive = connections.replace("_action = start", "_action = none");
        bed::start_charon(guest, if local == own { &connections } else { &passive })?;
    }
    let route = |verb: &str| {
        node.guest
            .check(&format!("ip route {verb} 10.99.0.0/24 dev ipsec0"))
    };
    route("add")?;
    carrier.check(&format!("ip route add {LNS} dev ipsec0"))?;
    let address = retry(|| wait_online(&client))?;
    retry(|| ping(lab, address))?;
    node.expect("tunnels", "through ipsec0")?;

    let _pings = bed::keep_pinging(lab, address)?;
    route("del")?;
    node.expect("why ada", "has no route through an IPsec interface")?;
    expect_that(ping(lab, address).is_err(), || {
        "the client answers without a route".to_owned()
    })?;
    node.kill_and_restart()?;
    route("add")?;
    retry(|| ping(lab, address))?;
    // The node sets up the SA again by itself.
    carrier.check("swanctl --terminate --child holdfast-routed-0")?;
    retry(|| ping(lab, address))?;
    client.expect_undisturbed()
}

/// Runs the commands in the comments of the generated configuration.
fn create_interface(guest: &Guest, connections: &str) -> Result<()> {
    let commands = connections
        .lines()
        .filter_map(|line| line.trim().strip_prefix("#   ip link"));
    let script: String = commands.map(|rest| format!("ip link{rest}\n")).collect();
    if script.is_empty() {
        return Err(LabError::unmet(format!("no commands in:\n{connections}")));
    }
    guest
        .check(&format!("set -e; modprobe ip_vti\n{script}"))
        .map(drop)
}
