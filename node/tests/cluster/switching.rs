//! Tests of tunnel switching. The next LNS is a standalone node at the address of node 4.

use std::assert_matches;

use holdfast_config::radius_attributes::dictionary::attribute;
use holdfast_host::process::Process;
use holdfast_protocol::CallEnd;
use holdfast_protocol::avp::ResultCode;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, SECRET, TestCluster, stop_all, text};
use crate::mock_radius::{MockRadius, ReceivedAccountingRequest, START, STOP};
use crate::subscriber_traffic::PingingLac;
use crate::test_lac::open_tunnel;

pub(crate) mod mocks;
pub(crate) mod next_lns;
mod share;

/// The address pool of the next LNS.
const NEXT_POOL: &str = "100.66.0.0/24";
const NEXT_LNS_SECRET: &str = "between two LNSs";

/// Starts the next LNS, which is not a member of the cluster.
pub(crate) fn start_next_lns(cluster: &TestCluster, pool: &str) -> Process {
    let address = cluster.address(4);
    let config = format!(
        "[[pool]]\nname = \"p\"\nprefixes = [\"{pool}\"]\n\
         [[lac]]\nname = \"resellers\"\nhost_name = \"wholesale\"\nsecret = \"{NEXT_LNS_SECRET}\"\n\
         [ppp]\nauth = [\"pap\"]\n{}[[user]]\nname = \"ada@shop.example\"\npassword = \"pw\"\n\
         [[user]]\nname = \"{address}@next.example\"\npassword = \"pw\"\n",
        cluster.users()
    );
    cluster.start_outsider("next", &config)
}

/// Returns a `[[forward]]` section. Nothing listens at its first endpoint.
pub(crate) fn forward_section(cluster: &TestCluster, selector: &str) -> String {
    format!(
        "[[forward]]\nname = \"shops\"\n{selector}\nendpoints = [\"{}\", \"{}\"]\nsecret = \"{NEXT_LNS_SECRET}\"\nhost_name = \"wholesale\"\n",
        cluster.address(0),
        cluster.address(4)
    )
}

#[test]
fn s_202_s_203_sessions_of_a_lac_are_served_by_another_lns() {
    let fixture = TestCluster::new();
    fixture.configure_three(&forward_section(&fixture, "lacs = [\"any\"]"));
    let _next = start_next_lns(&fixture, NEXT_POOL);
    let cluster = fixture.start_three();
    let mut caller = open_tunnel(&fixture, 1, 1);
    for call in 1..=3 {
        caller.place_call(call);
    }
    caller.until("they are online at the other LNS", |caller| {
        (1..=3).all(|call| {
            let id = holdfast_protocol::SessionId::new(call).expect("not zero");
            caller.lac.call(id).client.is_up()
        })
    });
    let remote = fixture.json(4, &["sessions"]);
    let rows = remote.as_array().expect("a list");
    assert_eq!(rows.len(), 3, "{remote}");
    for row in rows {
        assert_eq!(row["lac"], "wholesale");
        assert!(row["address"].as_str().is_some_and(|address| address.starts_with("100.66.0.")), "{row}");
        assert_eq!(row["tx_bits_per_second"], 100_000_000);
        assert!(row["calling_number"].as_str().is_some_and(|number| number.starts_with("030")));
    }
    // The next LNS ends one session, and the LAC receives its result code.
    let ended_user = rows[0]["user"].as_str().expect("a name").to_owned();
    fixture.succeed(4, &["disconnect", "--user", &ended_user]);
    let id = holdfast_protocol::SessionId::new(ended_user.parse::<u16>().expect("a number") & 0xff)
        .expect("not zero");
    caller.until("the LAC is notified", |caller| caller.lac.call(id).over);
    let end = caller.lac.call(id).end.clone();
    assert_matches!(&end, Some(CallEnd::Peer(Some(cdn))) if cdn.result == ResultCode::new(3));
    // The other subscribers hang up, which clears their calls at the next LNS.
    for call in 1..=3 {
        caller.hang_up(call);
    }
    fixture.until("the next LNS has no sessions", || {
        caller.step();
        fixture.json(4, &["sessions"]).as_array().is_some_and(Vec::is_empty)
    });
    stop_all(cluster, Signal::SIGTERM);
}

/// When the user name selects the next LNS, this LNS asks for the credentials, and the next LNS continues
/// from there.
#[test]
fn s_207_sessions_are_switched_by_realm_and_by_radius() {
    let fixture = TestCluster::new();
    let server = MockRadius::start(&fixture.address(0));
    let radius = format!("[aaa]\nforward = true\nlocal = \"first\"\n{}", server.section());
    fixture.configure_three(&(radius + &forward_section(&fixture, "realms = [\"shop.example\"]")));
    let _next = start_next_lns(&fixture, NEXT_POOL);
    let cluster = fixture.start_three();
    let call = |user: &str| {
        let target = fixture.address(1);
        let mut command = fixture.command(&["call", &target, "--user", user, "--timeout", "60s"]);
        let output = command.env("HOLDFAST_CALL_PASSWORD", "pw").env("HOLDFAST_CALL_SECRET", SECRET).output();
        let output = output.expect("the program runs");
        (output.status.success(), text(&output.stdout) + &text(&output.stderr))
    };
    // Each subscriber pings the gateway address of the next LNS.
    let by_radius = format!("{}@next.example", fixture.address(4));
    for user in ["ada@shop.example", by_radius.as_str()] {
        let (is_up, printed) = call(user);
        assert!(is_up && printed.contains("100.66.0."), "{user}: {printed}\n{}", fixture.logs());
    }
    // The switching cluster sends accounting records for both sessions.
    fixture.until("each session has a Start and a Stop with its traffic", || {
        let stops = server.records(STOP);
        let has_moved = |stop: &ReceivedAccountingRequest| {
            stop.octets(attribute::ACCT_INPUT_OCTETS, attribute::ACCT_INPUT_GIGAWORDS) > 0
        };
        let is_remote = |stop: &ReceivedAccountingRequest| stop.number(attribute::ACCT_AUTHENTIC) == Some(3);
        server.records(START).len() >= 2
            && stops.len() >= 2
            && stops.iter().all(|stop| has_moved(stop) && is_remote(stop))
    });
    let (is_up, printed) = call("257");
    assert!(is_up && printed.contains("100.64.0."), "a local user is not switched: {printed}");
    // The next LNS rejects an unknown user, and the rejection reaches the caller.
    let (is_up, printed) = call("nobody@shop.example");
    assert!(!is_up, "{printed}");
    let (is_up, printed) = call(&format!("{}@next.example", fixture.address(1)));
    assert!(is_up && printed.contains("100.64.0."), "a reply that names a member is served here: {printed}");
    stop_all(cluster, Signal::SIGTERM);
}

/// The next LNS sends to node 2 whichever node has dialled it, as can happen behind an ECMP router.
#[test]
fn s_216_switched_session_is_sequenced_if_the_lac_requires_it() {
    let fixture = TestCluster::new();
    let source = format!("lacs = [\"any\"]\nsource = \"{}\"", fixture.address(2));
    fixture.configure_three(&forward_section(&fixture, &source));
    let _next = start_next_lns(&fixture, POOL);
    let cluster = fixture.start_three();
    let mut line = PingingLac::dial(&fixture, 1, true);
    let pings = line.ping_evenly(&fixture, &[1, 2, 3]);
    line.assert_unique_ns(pings as usize);
    stop_all(cluster, Signal::SIGTERM);
}
