//! `ipsec = "required"` in a cluster. The test plays the part of BGP: it reads which node announces the IPsec address.

use std::net::Ipv4Addr;

use holdfast_host::command::{current_executable, run};
use holdfast_host::{Error, Result};
use holdfast_lab::Lab;
use holdfast_lab::capture::retry;
use holdfast_lab::image::Image;

use super::fixture::{self, LNS, Node, POOL, dial, initiate, ping, wait_online};

const NODES: u8 = 3;

pub(crate) fn ipsec_address_fails_over(image: &Image) -> Result<()> {
    let lab = Lab::build(image)?;
    let mut nodes = start_cluster(&lab, image)?;
    let holder = nodes.remove(find_holder(&nodes)?);
    let captures = (0..NODES).map(|number| fixture::capture(&lab, &format!("tap{number}")));
    let captures = captures.collect::<Result<Vec<_>>>()?;
    let capture_of = |node: &Node| &captures[usize::from(node.guest.address.octets()[3] - 2)];
    // The packets from the core enter at a node that has no SA.
    holder.route_here(&lab, LNS)?;
    nodes[0].route_here(&lab, POOL)?;
    let guest = fixture::boot(&lab, image)?;
    fixture::start_client_charon(&guest, fixture::IKEV2)?;
    initiate(&guest)?;
    let client = dial(&guest, "ada")?;
    let address = holder.with_logs(wait_online(&client))?;
    holder.with_logs(retry(|| ping(&lab, address)))?;
    nodes[0].expect("why ada", "IPsec protects the tunnel: SPI ")?;
    let _pings = fixture::keep_pinging(&lab, address)?;
    fixture::expect_only_esp(&lab, capture_of(&holder), &holder.guest, LNS)?;

    drop(holder);
    let (successor, other) = match find_holder(&nodes)? {
        0 => (&nodes[0], &nodes[1]),
        _ => (&nodes[1], &nodes[0]),
    };
    successor.route_here(&lab, LNS)?;
    other.route_here(&lab, POOL)?;
    other.expect("why ada", "has no IPsec SA")?;
    // Make the client set up a new SA, as its dead peer detection would.
    guest.check("swanctl --terminate --force --ike l2tp")?;
    initiate(&guest)?;
    successor.with_logs(retry(|| ping(&lab, address)))?;
    client.expect_undisturbed()?;
    fixture::expect_only_esp(&lab, capture_of(successor), &successor.guest, LNS)?;
    fixture::expect_no_clear_text(&lab, capture_of(other), &other.guest, LNS).map(drop)
}

fn start_cluster(lab: &Lab, image: &Image) -> Result<Vec<Node>> {
    let dir = lab.directory().join("certificates");
    let member = |id: u8| format!("--member={id}={}:1710", Ipv4Addr::new(10, 71, 0, id + 1));
    let mut init = std::process::Command::new(current_executable().with_file_name("holdfast"));
    init.args(["cluster", "init", "--install", "/share"]).arg(&dir);
    run(init.args((1..=NODES).map(member)))?;
    let mut nodes = Vec::new();
    for id in 1..=NODES {
        let file = dir.join(format!("node-{id}.toml"));
        let cluster = std::fs::read_to_string(&file).map_err(|source| Error::io(&file, source))?;
        // A guest has one slow processor.
        let cluster = cluster.replace("[cluster]\n", "[cluster]\nfailure_timeout = '2s'\n");
        let sections = format!(
            "[anycast]\naddresses = ['{LNS}']\n[ipsec]\naddresses = ['{LNS}']\n\
             [[lac]]\nname = 'remote'\nhost_name = '*'\nipsec = 'required'\n{cluster}"
        );
        let node = Node::boot(lab, image, id, &sections)?;
        for name in ["ca.pem".to_owned(), format!("node-{id}.pem"), format!("node-{id}.key")] {
            node.guest.put(&dir.join(name))?;
        }
        node.start_charon()?;
        nodes.push(node);
    }
    nodes.iter().try_for_each(Node::start)?;
    nodes.iter().try_for_each(|node| node.with_logs(node.wait_ready()))?;
    Ok(nodes)
}

/// The index of the only node that announces the IPsec address.
fn find_holder(nodes: &[Node]) -> Result<usize> {
    retry(|| {
        let announces = |node: &Node| {
            let routes = node.guest.run(&format!("ip route show table 1701 {LNS}"));
            routes.is_ok_and(|routes| !routes.stdout.is_empty())
        };
        match (0..nodes.len()).filter(|index| announces(&nodes[*index])).collect::<Vec<_>>()[..] {
            [only] => Ok(only),
            ref others => nodes[0].with_logs(Err(Error::unmet(format!("announced by {others:?}")))),
        }
    })
}
