//! Scenario: a subscriber (the "site") with a fixed address and a routed network, both outside all pools.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_host::wait;
use holdfast_lab::cluster::error::Result;
use holdfast_lab::cluster::fixture::ChaosFixture;
use holdfast_lab::error::expect_that;

use super::steps::reconfigure_all;

const SITE: &str = "site";
const ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
const NETWORKS: [&str; 2] = ["203.0.113.7", "198.51.100.0/28"];
const BLOCKS: [&str; 2] = ["203.0.113.0/24", "198.51.100.0/24"];
/// A host of the site.
const HOST: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 9);
const ROUTES_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn routed_network(fixture: &mut ChaosFixture) -> Result<()> {
    let client = fixture.redial_as(SITE, &[])?;
    let address = client.address();
    client.add_lan_host(HOST)?;
    expect_that(address == ADDRESS, || format!("the site was given {address}"))?;
    // The router sends the site's traffic only to the session's owner, but every node has a route for it.
    let owner = wait_for(fixture, "one node to announce the site", |hops| hops.len() == 1)?[0];
    for node in fixture.bed.nodes.values() {
        for network in NETWORKS {
            let routes = node.kernel_routes(network)?;
            expect_that(routes.contains("dev "), || format!("node {} has no route for {network}", node.id))?;
        }
    }
    fixture.real_client()?.ping_from(HOST)?;
    fixture.note(format!("node {owner}"));

    // The other nodes forward the traffic while the owner's core link is down.
    fixture.bed.set_router_link(2, owner, false)?;
    wait_for(fixture, "the other nodes to announce the site", |hops| {
        hops.len() == 2 && !hops.contains(&owner)
    })?;
    fixture.real_client()?.ping_from(HOST)?;
    fixture.bed.set_router_link(2, owner, true)?;
    fixture.bed.wait_routes()?;
    wait_for(fixture, "the owner to announce the site", |hops| hops == [owner])?;

    fixture.measure_event(|bed| bed.node(owner)?.kill())?;
    fixture.real_client()?.ping_from(HOST)?;
    fixture.restore()?;
    fixture.real_client()?.expect_undisturbed()?;
    fixture.real_client()?.ping_from(HOST)?;

    check_fixed_blocks(fixture)?;
    fixture.real_client()?.hang_up()?;
    wait_for(fixture, "all nodes to withdraw the site", <[u8]>::is_empty)?;
    for node in fixture.bed.nodes.values() {
        for network in NETWORKS {
            let routes = node.kernel_routes(network)?;
            expect_that(routes.is_empty(), || format!("node {} still has {routes}", node.id))?;
        }
    }
    fixture.stop_real_client();
    Ok(())
}

/// Configures `fixed_blocks`, so that all nodes announce the covering /24s instead of the site's own routes.
/// Then removes the setting, and checks that those routes return.
fn check_fixed_blocks(fixture: &ChaosFixture) -> Result<()> {
    let section = format!("\n[login]\nfixed_blocks = {BLOCKS:?}\n");
    let nodes = fixture.bed.nodes.len();
    reconfigure_all(&fixture.bed, |text| text + &section)?;
    wait_for_routes(fixture, BLOCKS, "all nodes to announce the blocks", |hops| hops.len() == nodes)?;
    wait_for(fixture, "no routes within the blocks", <[u8]>::is_empty)?;
    fixture.real_client()?.ping_from(HOST)?;
    reconfigure_all(&fixture.bed, |text| text.replace(&section, ""))?;
    wait_for_routes(fixture, BLOCKS, "all nodes to withdraw the blocks", <[u8]>::is_empty)?;
    wait_for(fixture, "one node to announce the site", |hops| hops.len() == 1)?;
    fixture.real_client()?.ping_from(HOST)?;
    Ok(())
}

/// Waits until the core router's next hops for each of the site's networks satisfy `fits`.
fn wait_for(fixture: &ChaosFixture, what: &str, fits: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>> {
    wait_for_routes(fixture, NETWORKS, what, fits)
}

fn wait_for_routes(
    fixture: &ChaosFixture,
    networks: [&str; 2],
    what: &str,
    fits: impl Fn(&[u8]) -> bool,
) -> Result<Vec<u8>> {
    let hops = || Ok([fixture.bed.nodes_for(networks[0])?, fixture.bed.nodes_for(networks[1])?]);
    wait::wait_for(what, ROUTES_TIMEOUT, hops, |hops| hops.iter().all(|it| fits(it))).map(|[first, _]| first)
}
