//! Tests that sessions survive IKE and ESP rekeys. The node uses the generated strongSwan configuration.

use holdfast_host::Result;
use holdfast_lab::Lab;
use holdfast_lab::capture::retry;
use holdfast_lab::error::expect_that;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;

use super::fixture::{
    self, IKEV2_PFS, IkeAndEspProposals, LNS, Node, WINDOWS, dial, initiate, ping, wait_online,
};
use super::libreswan;
use super::transport::{boot_behind_nat, with_node};

const MACOS: IkeAndEspProposals = IkeAndEspProposals(
    1,
    "aes256-sha256-modp2048, aes256-sha1-modp2048",
    "aes256-sha256, aes256-sha1, aes128-sha1",
);
/// RouterOS's default proposals, and the same with the Diffie-Hellman group that the manual recommends.
const MIKROTIK: IkeAndEspProposals = IkeAndEspProposals(1, "aes128-sha1-modp2048", "aes256-sha1-modp1024");
const MIKROTIK_ADJUSTED: IkeAndEspProposals = IkeAndEspProposals(1, MIKROTIK.1, "aes256-sha1-modp2048");

/// The states of an IKE SA and of an ESP SA that are in use.
pub(crate) const IKE: &str = "ESTABLISHED";
const ESP: &str = "INSTALLED";

pub(crate) fn desktops(image: &Image) -> Result<()> {
    with_node(image, |lab, node| {
        let [guest, _] = strongswan_clients(lab, image, node, [WINDOWS, MACOS])?;
        expires(node, &guest)
    })
}

pub(crate) fn with_pfs(image: &Image) -> Result<()> {
    with_node(image, |lab, node| {
        let [guest, _] = strongswan_clients(lab, image, node, [MIKROTIK_ADJUSTED, IKEV2_PFS])?;
        guest.check("swanctl --terminate --ike l2tp")?;
        fixture::load(&guest, &fixture::client_connection(MIKROTIK))?;
        let is_refused =
            initiate(&guest).is_err_and(|error| error.to_string().contains("NO_PROPOSAL_CHOSEN"));
        expect_that(is_refused, || "modp1024 was not refused".to_owned())
    })
}

/// Tests rekeys by Libreswan clients. Libreswan has no command to rekey IKEv1, so short lifetimes trigger the
/// rekeys.
pub(crate) fn libreswan_clients(image: &Image) -> Result<()> {
    with_node(image, |lab, node| {
        node.start_charon()?;
        for (user, ikev2) in [("ada", "no"), ("bob", "yes")] {
            // In IKEv2, Libreswan rejects the traffic selectors of transport mode behind a NAT (RFC 7296 §2.23.1).
            let guest =
                if ikev2 == "no" { boot_behind_nat(lab, image, 2)? } else { fixture::boot(lab, image)? };
            let (own, lifetimes) = (guest.address, libreswan::SHORT_LIFETIMES);
            libreswan::start(&guest)?;
            libreswan::load(
                &guest,
                &format!(
                    "ikev2={ikev2} type=transport left={own} leftprotoport=17/1701 right={LNS} rightprotoport=17/1701 {lifetimes}"
                ),
            )?;
            libreswan::initiate(&guest)?;
            let client = dial(&guest, user)?;
            let address = wait_online(&client)?;
            through_rekeys(node, |_| Ok(()), || ping(lab, address))?;
            client.expect_undisturbed()?;
        }
        Ok(())
    })
}

/// Has the charon of `initiator` rekey IKE and ESP twice each.
pub(super) fn twice(node: &Node, initiator: &Guest, traffic: impl Fn() -> Result<()>) -> Result<()> {
    let rekey = |state: &str| {
        let kind = if state == IKE { "ike" } else { "child" };
        let id = newest_sa_id(initiator, state)?;
        initiator.check(&format!("swanctl --rekey --{kind}-id {id}")).map(drop)
    };
    through_rekeys(node, rekey, traffic)
}

/// Waits for two new IKE SAs and two new ESP SAs, and checks the traffic after each. `start` triggers each
/// rekey, and is called with `IKE` or `ESP`.
pub(crate) fn through_rekeys(
    node: &Node,
    start: impl Fn(&str) -> Result<()>,
    traffic: impl Fn() -> Result<()>,
) -> Result<()> {
    let refusals = || {
        let log = node.guest.read("charon.log");
        ["N(NO_PROP)", "N(INVAL_SYN)", "failed to establish"].map(|text| log.matches(text).count())
    };
    let before = refusals();
    for state in [IKE, ESP, IKE, ESP] {
        let old = newest_sa_id(&node.guest, state)?;
        start(state)?;
        retry(|| expect_that(newest_sa_id(&node.guest, state)? > old, || format!("no new SA is {state}")))?;
        retry(&traffic)?;
    }
    // A peer may recover from a refused rekey by connecting again, which gives new SAs too.
    expect_that(refusals() == before, || "a rekey has failed".to_owned())
}

/// Checks that the node has scheduled an expiry but no rekey, and that its SAs have the large replay window.
pub(crate) fn expect_node_does_not_rekey(node: &Node) -> Result<()> {
    let sas = node.guest.check("swanctl --list-sas; ip xfrm state")?;
    let found =
        ["rekeying in", "reauth in", "expires in", "replay_window 1024"].map(|text| sas.contains(text));
    expect_that(found == [false, false, true, true], || format!("wrong timers or replay window:\n{sas}"))
}

/// Connects two strongSwan clients behind one NAT, and has each rekey.
fn strongswan_clients(
    lab: &Lab,
    image: &Image,
    node: &Node,
    proposals: [IkeAndEspProposals; 2],
) -> Result<[Guest; 2]> {
    node.start_charon()?;
    let guests = [boot_behind_nat(lab, image, 2)?, boot_behind_nat(lab, image, 3)?];
    let (mut clients, mut addresses) = (Vec::new(), Vec::new());
    for ((guest, proposals), user) in guests.iter().zip(proposals).zip(["ada", "bob"]) {
        fixture::start_client_charon(guest, proposals)?;
        initiate(guest)?;
        let client = dial(guest, user)?;
        addresses.push(wait_online(&client)?);
        clients.push(client);
    }
    for client in clients {
        twice(node, client.guest, || addresses.iter().try_for_each(|address| ping(lab, *address)))?;
        client.expect_undisturbed()?;
    }
    expect_node_does_not_rekey(node)?;
    Ok(guests)
}

/// Checks that the SA of a client that does not rekey expires at `life_time`.
fn expires(node: &Node, guest: &Guest) -> Result<()> {
    guest.check("swanctl --terminate --ike l2tp")?;
    fixture::load(
        &node.guest,
        &fixture::with_setting(&node.cli("ipsec swanctl-config")?, "life_time", "5s"),
    )?;
    initiate(guest)?;
    retry(|| {
        let has_expired = node.guest.read("charon.log").contains("closing expired CHILD_SA");
        expect_that(has_expired, || "the SA does not expire".to_owned())
    })?;
    node.expect("why ada", "has no IPsec SA")
}

/// The highest ID of an SA in this state, or 0. charon counts the IDs up.
fn newest_sa_id(guest: &Guest, state: &str) -> Result<u32> {
    let sas = guest.check("swanctl --list-sas")?;
    let id = |line: &str| line.split_once('#')?.1.split_once(',')?.0.parse().ok();
    Ok(sas.lines().filter(|line| line.contains(state)).filter_map(id).max().unwrap_or(0))
}
