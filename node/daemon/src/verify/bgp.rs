//! Asks BIRD about the BGP and BFD sessions with each router.

use std::net::IpAddr;

use holdfast_api::VerifiedItem;
use holdfast_api::VerifyResult::{Failed, Passed, Untested};
use holdfast_config::{AnycastConfig, Config};
use holdfast_io::anycast::bird_client::BirdClient;

pub(super) fn check(config: &Config) -> Vec<VerifiedItem> {
    let anycast = config.anycast.as_ref().filter(|anycast| !anycast.neighbours.is_empty());
    let Some((anycast, socket)) = anycast.and_then(|anycast| Some((anycast, anycast.speaker()?))) else {
        return vec![Untested.of("bgp", "[anycast] lists no neighbours")];
    };
    let mut bird = BirdClient::new(socket.to_owned());
    match bird.query("show protocols all").and_then(|protocols| {
        Ok((protocols, bird.query(BFD_SESSIONS[usize::from(!config.vrfs.is_empty())])?))
    }) {
        Ok((protocols, bfd)) => {
            anycast.neighbours.iter().flat_map(|it| router(anycast, *it, &protocols, &bfd)).collect()
        }
        Err(error) => vec![
            Failed
                .of("bgp", format!("BIRD does not answer: {error}; start it, or set [anycast] bird_socket")),
        ],
    }
}

/// With VRFs, BIRD has several BFD protocols, and needs the name of the default one.
const BFD_SESSIONS: [&str; 2] = ["show bfd sessions", "show bfd sessions bfd1"];

fn router(anycast: &AnycastConfig, address: IpAddr, protocols: &str, bfd: &str) -> Vec<VerifiedItem> {
    let is_router = |text: &str| text.split('%').next().and_then(|it| it.parse().ok()) == Some(address);
    // "1002-" begins a protocol. A neighbour in a VRF can have the same address.
    let mut sessions = protocols.split("1002-").filter(|it| !it.starts_with("holdfast_vrf"));
    let Some(session) = sessions.find(|it| is_router(field(it, "Neighbor address"))) else {
        return vec![
            Failed.of("bgp", format!("BIRD does not know {address}; run \"systemctl reload holdfast\"")),
        ];
    };
    if field(session, "BGP state") != "Established" {
        return vec![Failed.of(
            "bgp",
            format!("no session with {address}: {}", remedy(anycast, field(session, "Last error"))),
        )];
    }
    if field(session, "Routes").starts_with("0 imported") && !has_default_route(address) {
        let text = format!(
            "{address} announces nothing, and this node has no default route; let the routers announce it, and the LACs"
        );
        return vec![Failed.of("bgp", text)];
    }
    let has_bfd = bfd.lines().any(|line| line.split([' ', '-']).any(is_router) && line.contains(" Up "));
    let bfd = match has_bfd {
        true => Passed.of("bfd", format!("up with {address}")),
        false if anycast.bfd_interval.is_zero() => Untested.of("bfd", "switched off by [anycast] bfd_interval"),
        false => Failed.of(
            "bfd",
            format!(
                "down with {address}, so a dead node keeps its traffic for 9 s; enable BFD for this neighbour on the \
                 router, and allow UDP port 3784"
            ),
        ),
    };
    vec![Passed.of("bgp", format!("established with {address}; routes: {}", field(session, "Routes"))), bfd]
}

/// Looks up an address for benchmarks (RFC 2544, RFC 5180), of the router's IP version. No packet is sent.
fn has_default_route(router: IpAddr) -> bool {
    let far = if router.is_ipv4() {
        IpAddr::from([198, 19, 0, 1])
    } else {
        IpAddr::from([0x2001, 2, 0, 0, 0, 0, 0, 1])
    };
    holdfast_io::path_mtu_query::PathMtuQuery::default().mtu(None, (far, 1).into()).is_ok()
}

fn field<'t>(protocol: &'t str, name: &str) -> &'t str {
    protocol.lines().find_map(|line| line.split_once(name)?.1.strip_prefix(':')).unwrap_or_default().trim()
}

fn remedy(AnycastConfig { local_as, neighbour_as, .. }: &AnycastConfig, error: &str) -> String {
    match error {
        "Received: Bad peer AS" => {
            format!(
                "the router expects another AS than {local_as}; correct its remote AS, or [anycast] local_as"
            )
        }
        _ if error.ends_with("Bad peer AS") => {
            format!("the router is not in AS {neighbour_as}; correct [anycast] neighbour_as")
        }
        _ if error.ends_with("No listening socket") => {
            "BIRD cannot listen, because its TCP port is in use by another program, such as Calico's BIRD; generate its \
             configuration with \"holdfast anycast bird-config --listen-port 1790\""
                .to_owned()
        }
        _ => format!(
            "{}; configure this node on the router as a neighbour in AS {local_as}, compare the BGP passwords, and allow \
             TCP port 179",
            if error.is_empty() { "no answer" } else { error }
        ),
    }
}
