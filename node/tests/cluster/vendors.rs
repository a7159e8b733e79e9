//! Tests with LACs that have the timers and habits of a vendor.

use std::net::UdpSocket;
use std::time::Duration;

use etherparse::PacketBuilder;
use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::caller::ConnectedLac;
use holdfast_lab::vendor_profiles::VendorProfile;
use holdfast_ppp_client::Client;
use holdfast_protocol::header::ControlHeader;
use holdfast_protocol::message::Message;
use holdfast_protocol::{CallEnd, Secret, SessionId, Settings};
use nix::sys::signal::Signal;

use crate::fixture::{SECRET, TestCluster, others, stop_all};
use crate::test_lac::log_in;

fn socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").expect("a loopback socket")
}

fn open(cluster: &TestCluster, vendor: VendorProfile, socket: UdpSocket) -> ConnectedLac {
    let settings = Settings {
        host_name: vendor.name.into(),
        vendor_name: vendor.name.into(),
        secret: Some(Secret::new(SECRET)),
        setup_timeout: WAIT_TIMEOUT,
        ..Settings::default()
    };
    let target = format!("{}:1701", cluster.address(1)).parse().expect("an address");
    let mut lac = ConnectedLac::open_as(vendor, socket, target, 1, settings).expect("a loopback socket");
    lac.until(vendor.name, |lac| lac.lac.established);
    lac
}

#[test]
fn the_lac_of_each_vendor_connects_calls_before_and_after_a_failover() {
    let cluster = TestCluster::new();
    let [first, _second, _third] = cluster.start_three();
    let mut lacs = VendorProfile::ALL.map(|vendor| open(&cluster, vendor, socket()));
    (1..).zip(&mut lacs).for_each(|(call, lac)| _ = log_in(lac, call));
    first.stop(Signal::SIGKILL);
    for (call, lac) in (20..).zip(&mut lacs) {
        lac.send_to(&cluster.address(2));
        log_in(lac, call);
        assert!(!lac.lac.first().over && lac.lac.first().client.is_up(), "{lac:?}");
    }
}

#[test]
fn a_fault_of_one_realm_causes_a_lockout_only_if_configured() {
    let cluster = TestCluster::new();
    let more = format!(
        "[aaa]\nradius = []\n[l2tp]\n[[realm]]\nname = 'shop'\nradius = ['shop']\n\
         [[radius]]\ngroup = 'shop'\naddress = '{0}'\nacct_port = 0\nsecret = 's'\ntimeout = '500ms'\ntries = 1\n\
         [[forward]]\nname = 'far'\nrealms = ['far']\nendpoints = ['{0}']\n",
        cluster.address(4)
    );
    cluster.configure_three(&more);
    let _daemons = cluster.start_three();
    let mut lac = open(&cluster, VendorProfile::CISCO, socket());
    let mut locks_out = |call, user: &str| {
        let call = lac.place_call(call);
        lac.lac.call(call).client = Client::new(user, 1);
        lac.until("the call fails", |lac| lac.lac.call(call).over);
        let Some(CallEnd::Peer(Some(cdn))) = &lac.lac.call(call).end else { panic!("no CDN for {user}") };
        VendorProfile::CISCO.lockout.follows_cdn(cdn.result.result, cdn.result.error)
    };
    assert_eq!([locks_out(1, "ada@shop"), locks_out(2, "bob@far")], [false; 2]);
    cluster.edit_three(|file| file.replace("[l2tp]", "[l2tp]\ntry_another_lns = true"));
    assert!(locks_out(3, "eve@shop"));
}

#[test]
fn in_ride_through_only_xl2tpd_gets_guesses_for_a_repeated_message() {
    let cluster = TestCluster::new();
    let [_first, second, third] = cluster.start_three();
    let peers = [(1, "go-l2tp", false), (2, "xelerance.com", true)].map(|(call, name, gets_guesses)| {
        let socket = socket();
        let mut lac =
            open(&cluster, VendorProfile { name, ..VendorProfile::RFC_2661 }, socket.try_clone().unwrap());
        log_in(&mut lac, call);
        // The reply to a later call shows that the node has the first login in its log.
        log_in(&mut lac, call + 10);
        (socket, lac, gets_guesses)
    });
    stop_all([second, third], Signal::SIGKILL);
    cluster.until("the node rides through", || cluster.log(1).to_lowercase().contains("riding through"));
    for (socket, lac, gets_guesses) in peers {
        let (own, tunnel) = (lac.lac.line.connection.progress(), lac.lac.line.connection.peer().tunnel);
        let (mut ns, mut acks, mut has_guess) = (own.queued, Vec::new(), false);
        cluster.until("a repeated HELLO is acknowledged", || {
            let hello =
                Message::Hello.encode(ControlHeader { tunnel, session: None, ns, nr: own.received }, None);
            (0..2).for_each(|_| _ = socket.send_to(&hello, lac.target));
            ns += 1;
            let mut reply = [0; 2048];
            while let Ok(length) = socket.recv(&mut reply) {
                let [ns, nr] = [8, 10].map(|at| u16::from_be_bytes([reply[at], reply[at + 1]]));
                if length == 12 && nr > own.queued {
                    has_guess |= ns > own.received;
                    acks.push(nr);
                }
            }
            acks.dedup();
            acks.len() > 2
        });
        assert_eq!(has_guess, gets_guesses);
    }
}

/// Stops a LAC's control plane while a CDN is pending, and kills the tunnel's owner halfway. The LAC's data goes to a
/// node that is not the owner. `half` runs the LAC until the given owner would have closed the tunnel.
fn upgrade_in_service(timers: &str, half: impl Fn(&TestCluster, &mut ConnectedLac, u8)) {
    let cluster = TestCluster::new();
    // A short stall of a busy host must not move the tunnel.
    let more = format!("failure_timeout = '2s'\n{timers}");
    cluster.configure_three(&more);
    let mut daemons = cluster.start_three().map(Some);
    cluster.until("the long timeout applies", || cluster.status(1)["lease_ms"].as_u64() > Some(1_000));
    cluster.edit_three(|file| file.replace("[ppp]", "[ppp]\necho_interval = '0s'"));
    let mut lac = open(&cluster, VendorProfile::JUNIPER, socket());
    let [stays, ends] = [1, 2].map(|call| log_in(&mut lac, call));
    let owner_at = |node| cluster.json(node, &["tunnels"])[0]["owner"].as_u64().expect("a tunnel") as u8;
    let owner = owner_at(1);
    let survivors = others(owner);
    lac.send_to(&cluster.address(survivors[0]));
    lac.is_upgrading = true;
    cluster.succeed(owner, &["disconnect", "--user", "258"]);
    half(&cluster, &mut lac, owner);

    stop_all(daemons[usize::from(owner) - 1].take(), Signal::SIGKILL);
    lac.until("the tunnel has a new owner", |_| survivors.contains(&owner_at(survivors[0])));
    let owner = owner_at(survivors[0]);
    lac.send_to(&cluster.address(survivors[usize::from(survivors[0] == owner)]));
    half(&cluster, &mut lac, owner);

    lac.is_upgrading = false;
    lac.until("the CDN arrives", |lac| lac.lac.call(ends).end.is_some());
    log_in(&mut lac, 3);
    assert!(!lac.lac.call(stays).over && lac.lac.call(stays).client.is_up());
}

fn run_for(lac: &mut ConnectedLac, duration: Duration) {
    let end = lac.now() + duration;
    lac.until("time passes", |lac| lac.now() >= end);
}

#[test]
fn an_idle_subscriber_outlives_an_in_service_upgrade_and_a_failover() {
    upgrade_in_service("[l2tp]\nretransmit_cap = '1s'\nmax_retransmits = 7", |cluster, lac, _| {
        let stalls = || (1..=3).map(|node| cluster.log(node).matches("stall_timeout").count()).sum::<usize>();
        let before = stalls();
        cluster.until("the owner keeps the tunnel", || {
            run_for(lac, Duration::from_millis(100));
            stalls() > before
        });
    });
}

mod long {
    use super::*;

    #[test]
    fn packets_at_another_node_keep_a_tunnel_for_five_minutes_without_acknowledgements() {
        upgrade_in_service("", |cluster, lac, owner| {
            let call = SessionId::new(1).expect("not zero");
            // Without echo replies, the owner has only the other node's counters.
            lac.impair = Box::new(move |session, _| (session != call).then_some(Duration::ZERO));
            run_for(lac, Duration::from_secs(10));
            let row = cluster.json(owner, &["sessions"])[0].take();
            let address: std::net::Ipv4Addr = row["address"].as_str().unwrap().parse().unwrap();
            let mut ping = vec![0xff, 3, 0, 0x21];
            let packet = PacketBuilder::ipv4(address.octets(), [100, 64, 0, 1], 64).icmpv4_echo_request(1, 1);
            packet.write(&mut ping, &[]).unwrap();
            for _ in 0..145 {
                lac.lac.call(call).client.out.push(ping.clone());
                run_for(lac, Duration::from_secs(1));
            }
            assert_eq!(cluster.counter(owner, "tunnels_stalled_total"), 1, "{}", cluster.logs());
        });
    }
}
