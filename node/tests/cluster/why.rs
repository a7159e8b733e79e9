//! Tests of `holdfast why`: every node explains why a subscriber is offline, even after the node that saw the
//! cause has failed.

use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::process::{Output, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

use holdfast_aaa::radius::{Builder, Packet};
use holdfast_config::radius_attributes::dictionary::Code;
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_ppp_client::Client;
use holdfast_protocol::SessionId;
use holdfast_protocol::avp::VendorAvp;
use holdfast_protocol::iana::VENDOR_ADSL_FORUM;
use nix::sys::signal::Signal;

use crate::fixture::{POOL, SECRET, TestCluster};
use crate::mock_radius::{MockRadius, SECRET as RADIUS_SECRET};
use crate::test_lac::{log_in, open_tunnel};

/// The number of lines that go down together.
const LINES: u16 = 6;

/// The user of the second call, which gets a fixed address and a walled garden for an unpaid bill.
const UNPAID_USER: &str = "name = \"258\"\npassword = \"pw\"\n";

/// A pool with only one assignable address.
const TINY_POOL: &str = "[[pool]]\nname = \"full\"\nprefixes = [\"100.99.0.0/30\"]\n";

/// Returns configuration sections that make each user fail for a different reason.
fn sections(server: &MockRadius, cluster: &TestCluster) -> String {
    let (address, port) = (server.access.ip(), server.access.port());
    let unused = cluster.address(4);
    format!(
        "[aaa]\nradius = []\nlocal = \"first\"\npatience = \"2s\"\n\
         [[radius]]\ngroup = \"alive\"\naddress = \"{address}\"\nauth_port = {port}\nacct_port = 0\nsecret = \"{RADIUS_SECRET}\"\n\
         [[radius]]\ngroup = \"dead\"\naddress = \"{unused}\"\nacct_port = 0\nsecret = \"x\"\ntimeout = \"200ms\"\n\
         [[realm]]\nname = \"isp.example\"\nradius = [\"alive\"]\n[[realm]]\nname = \"dead.example\"\nradius = [\"dead\"]\n\
         [history]\ntrace_packets = true\n[[lac]]\nname = \"strangers\"\nhost_name = \"stranger*\"\nallowed = false\n\
         [[filter]]\nname = \"walled-garden\"\nrules = [\"permit both ip from any to 192.0.2.0/24\"]\n\
         [[policy]]\nname = \"unpaid\"\nfilters = [\"walled-garden\"]\n\
         [[user]]\nname = \"ada\"\npassword = \"pw\"\n\
         [[user]]\nname = \"grace\"\npassword = \"pw\"\n\
         [[user]]\nname = \"early\"\npassword = \"pw\"\npool = \"full\"\n\
         [[user]]\nname = \"late\"\npassword = \"pw\"\npool = \"full\"\n"
    )
}

struct WhyCommandFixture {
    cluster: TestCluster,
}

impl WhyCommandFixture {
    fn call(&self, user: &str, password: &str, secret: &str, host_name: &str) -> Output {
        let target = self.cluster.address(1);
        let args = ["call", &target, "--user", user, "--host-name", host_name, "--timeout", "60s"];
        let mut command = self.cluster.command(&args);
        command
            .args(["--calling-number", &format!("030-{user}")])
            .env("HOLDFAST_CALL_PASSWORD", password)
            .env("HOLDFAST_CALL_SECRET", secret);
        command.output().expect("the program runs")
    }

    /// Starts a trace on node 2, and dials at node 1 until the trace contains all of `wanted`.
    fn assert_trace_contains(&self, query: &str, more: &[&str], wanted: &[&str], dial: impl Fn()) {
        let mut trace = self.cluster.command_on(2, &["trace", query, "--for", "2m"]);
        trace.args(more);
        let mut trace = Process::start(trace.stdout(Stdio::piped()).stderr(Stdio::null()));
        let out = trace.child.stdout.take().expect("it is piped");
        let (lines, receiver) = channel();
        std::thread::spawn(move || {
            let traced = BufReader::new(out).lines().map_while(Result::ok);
            traced.map_while(|line| lines.send(line).ok()).for_each(drop);
        });
        let mut output = String::new();
        self.cluster.until("the trace has it all", || {
            dial();
            let traced = receiver.try_iter().map(|line| line + "\n");
            output.extend(traced.inspect(|line| print!("{line}")));
            wanted.iter().all(|word| output.contains(word))
        });
        assert!(!output.contains("pw"), "{output}");
    }

    /// Waits until the output of `holdfast why` on `node` contains all of `words`.
    fn until_why_contains(&self, node: u8, query: &str, words: &[&str]) {
        let mut printed = String::new();
        let what = format!("node {node} reports for {query}: {words:?}");
        self.cluster.until(&what, || {
            printed = self.cluster.printed(node, &["why", query]);
            assert!(!printed.contains('\u{1b}'), "{printed:?}");
            let found = words.iter().all(|word| printed.contains(word));
            if !found {
                println!("{printed}");
            }
            found
        });
    }
}

#[test]
fn every_node_explains_why_a_subscriber_is_offline() {
    let cluster = TestCluster::new();
    let server = MockRadius::start(&cluster.address(0));
    let held = format!("{UNPAID_USER}address = \"100.64.0.77\"\npolicy = \"unpaid\"\n");
    for node in 1..=3 {
        cluster.configure(node, &[1, 2, 3], POOL, &sections(&server, &cluster));
        let short_timeout = "[ppp]\nsetup_timeout = \"5s\"\n";
        // Append this pool after the one that all other users get.
        cluster.rewrite(node, |file| {
            file.replace("[ppp]\n", short_timeout).replace(UNPAID_USER, &held) + TINY_POOL
        });
    }
    cluster.succeed(1, &["check"]);
    let [first, _second, _third] = cluster.start_three();
    let fixture = WhyCommandFixture { cluster };

    let refused =
        |user: &str, password: &str| assert!(!fixture.call(user, password, SECRET, "bng-1").status.success());
    refused("ada", "wrong");
    refused("nobody", "pw");
    refused("suspended@isp.example", "pw");
    refused("ada@dead.example", "pw");
    // This call takes the pool's only address, which stays reserved for its user for a while after the
    // hang-up.
    let _ = fixture.call("early", "pw", SECRET, "bng-1");
    refused("late", "pw");
    assert!(!fixture.call("ada", "pw", SECRET, "stranger-9").status.success());
    assert!(!fixture.call("ada", "pw", "another secret", "bng-2").status.success());

    let mut caller = open_tunnel(&fixture.cluster, 1, 1);
    let stalled = caller.place_call(100);
    caller.until("it authenticates", |caller| caller.lac.call(stalled).client.pap_requests > 0);
    caller.silent = Some(stalled);
    for call in 1..=LINES {
        log_in(&mut caller, call);
    }
    fixture.until_why_contains(2, &(1 << 8 | 1).to_string(), &["has been online since", "100.64.0."]);
    fixture.until_why_contains(
        3,
        "258",
        &["has been online", "walled garden because of the policy unpaid", "walled-garden"],
    );
    refused("twin@isp.example", "pw");
    let query = |command: &[&str]| fixture.cluster.succeed(2, command);
    let oldest = query(&["sessions", "--find", "LAC-1", "--sort", "age", "--top", "3"]);
    // The unresponsive call is among the three oldest if a second has passed during the other logins.
    assert_eq!(oldest.matches(" 030").count(), 3, "{oldest}");
    let unpaid = query(&["sessions", "--find", "100.64.0.77"]);
    let id = unpaid.lines().nth(1).and_then(|line| line.split(' ').next());
    let whole = query(&["session", id.expect("the session exists")]);
    assert!(whole.contains("unpaid") && whole.contains("lac-1 at 127."), "{whole}");
    let last = log_in(&mut caller, LINES + 1);
    let last_user = (1 << 8 | (LINES + 1)).to_string();
    fixture.until_why_contains(2, &last_user, &["has been online"]);
    assert!(query(&["disconnect", "--user", &last_user]).contains("disconnected 1 session of"));
    caller.until("it is over", |caller| caller.lac.call(last).over);
    fixture.until_why_contains(3, &last_user, &["has been offline since", "ended by an operator"]);
    let wanted = [
        "node 1",
        "LCP Configure-Request",
        "user twin@isp.example",
        "waiting for RADIUS",
        "the address is in use",
    ];
    fixture.assert_trace_contains("twin", &[], &wanted, || refused("twin@isp.example", "pw"));
    let with_packets = ["--packets", "ticket 4711"];
    let wanted = ["LCP Configure-Request", "<- ICMP echo request", "-> ICMP echo reply"];
    fixture.assert_trace_contains("grace", &with_packets, &wanted, || {
        fixture.call("grace", "pw", SECRET, "bng-1");
    });
    assert!(fixture.cluster.log(2).contains("ticket 4711"));
    caller.until("the stalled call times out", |caller| caller.lac.call(stalled).over);
    for call in 1..=LINES {
        caller.hang_up(call);
    }
    let mut other = open_tunnel(&fixture.cluster, 1, 2);
    log_in(&mut other, 1);
    other.hang_up(1);
    let off = (2 << 8 | 1).to_string();
    let printed: [(&str, &[&str]); 12] = [
        (
            &off,
            &[
                "has been offline since",
                "the carrier reported that the line went down",
                "router, line or carrier",
            ],
        ),
        ("ada", &["ada failed to connect", "wrong password", "Enter the right password"]),
        ("030-nobody", &["unknown user name", "the subscriber's account"]),
        ("SUSPENDED", &["rejected by RADIUS: account suspended", "pay first"]),
        ("dead.example", &["no RADIUS server answered", "the provider's network"]),
        ("late", &["the address pool is exhausted", "the pool \"full\""]),
        ("twin", &["the address is in use", "100.64.0.77", "\"258\""]),
        ("stranger-9", &["no [[lac]] section allows this LAC", "Add a [[lac]] section"]),
        ("bng-2", &["the LAC uses a different tunnel secret"]),
        (
            "never-seen",
            &["No session or past call matches \"never-seen\"", "LAC stranger-9", "was refused at"],
        ),
        ("lac-1", &["6 lines of LAC lac-1 went down in the same minute", "the carrier"]),
        (&(1 << 8 | 100).to_string(), &["did not agree on addresses"]),
    ];
    for (search, words) in printed {
        for node in 1..=3 {
            fixture.until_why_contains(node, search, words);
        }
    }

    first.stop(Signal::SIGKILL);
    fixture.cluster.until_all_groups_owned(2, &[2, 3]);
    for (search, words) in printed {
        fixture.until_why_contains(3, search, words);
    }
    let _first = fixture.cluster.start(1);
    fixture.cluster.until_all_groups_owned(1, &[1, 2, 3]);
    fixture.until_why_contains(1, "ada", &["wrong password"]);

    assert!(query(&["export", "ada"]).contains("\"wrong_password\""));
    assert!(query(&["forget", "ADA"]).contains("1 call deleted from the history"));
    for node in 1..=3 {
        fixture.until_why_contains(node, "ada", &["ada@dead.example"]);
        fixture.until_why_contains(node, "030-ada", &["ada@dead.example"]);
    }
    assert!(fixture.cluster.log(2).contains("an operator deleted the call history of a user"));
}

/// Places a call of this user from a line with a circuit ID and a remote ID.
fn dial(caller: &mut ConnectedLac, call: u16, user: &str) -> SessionId {
    let avp = |attribute, value: String| VendorAvp {
        vendor: VENDOR_ADSL_FORUM,
        attribute,
        value: value.into_bytes(),
    };
    let (id, now) = (SessionId::new(call).expect("not zero"), caller.now());
    let line = &mut caller.lac.line;
    line.vendor_avps = vec![avp(1, format!("olt-3 pon 1/{call}")), avp(2, format!("DEU.X.{call}"))];
    assert!(line.place_call(now, id, call.into(), Client::new(user, call.into())));
    caller.step();
    id
}

/// Accepts the next request, but without a Message-Authenticator.
fn answer_unsigned(server: &UdpSocket) -> bool {
    let mut buffer = [0; 4096];
    let Ok((length, from)) = server.recv_from(&mut buffer) else {
        return false;
    };
    let request = Packet::parse(&buffer[..length]).expect("a request");
    let reply = Builder::new(Code::ACCESS_ACCEPT, request.id())
        .finish_reply(RADIUS_SECRET.as_bytes(), &request.authenticator());
    server.send_to(&reply.expect("it fits"), from).is_ok()
}

/// Node 1 owns the sessions, node 3 drops a packet, and the command runs on node 2.
#[test]
fn why_command_includes_diagnostics_from_other_nodes() {
    let cluster = TestCluster::new();
    let server = UdpSocket::bind((cluster.address(0), 0)).expect("a loopback address");
    server.set_read_timeout(Some(Duration::from_millis(2))).expect("a timeout");
    let (address, port) = (cluster.address(0), server.local_addr().expect("bound").port());
    let users = ["ann@a", "ann@b", "joanna@a"]
        .map(|name| format!("[[user]]\nname = \"{name}\"\npassword = \"pw\"\n"));
    let sections = format!(
        "[aaa]\nlocal = \"first\"\n[[radius]]\naddress = \"{address}\"\nauth_port = {port}\nacct_port = 0\nsecret = \"{RADIUS_SECRET}\"\n{}",
        users.concat()
    );
    cluster.configure_three(&sections);
    let _nodes = cluster.start_three();
    let fixture = WhyCommandFixture { cluster };
    let mut caller = open_tunnel(&fixture.cluster, 1, 1);
    let [ann, ..] = [(1, "ann@a"), (2, "ann@b"), (3, "joanna@a")].map(|(call, user)| {
        let call = dial(&mut caller, call, user);
        caller.until("it is online", |caller| caller.lac.call(call).client.is_up());
        call
    });
    caller.hang_up(2);
    fixture.until_why_contains(
        2,
        "ann",
        &["2 subscribers match", "ann@a (line 0301) is online", "ann@b (line 0302) is offline"],
    );
    fixture.until_why_contains(2, "olt-3 pon 1/2", &["ann@b has been offline"]);
    fixture.until_why_contains(2, "DEU.X.3", &["joanna@a has been online", "no DNS server"]);

    let mut forged = vec![0xff, 3, 0, 0x21];
    let packet = etherparse::PacketBuilder::ipv4([192, 0, 2, 9], [192, 0, 2, 1], 64).udp(1, 1);
    packet.write(&mut forged, &[]).expect("it fits");
    fixture.until_why_contains(3, "ann@a", &["has been online"]);
    caller.send_to(&fixture.cluster.address(3));
    caller.lac.call(ann).client.out.extend([forged]);
    caller.step();
    caller.send_to(&fixture.cluster.address(1));
    fixture.until_why_contains(2, "ann@a", &["1 packet dropped by the source address check"]);
    let shown = fixture.cluster.stdout(2, &["session", "ann@a"]);
    for wanted in ["olt-3 pon 1/1", "DEU.X.1", "100 Mbit/s down", "(source_address)"] {
        assert!(shown.contains(wanted), "{shown}");
    }

    dial(&mut caller, 4, "zoe");
    caller.until("RADIUS receives a request", |_| answer_unsigned(&server));
    fixture.until_why_contains(
        2,
        "zoe",
        &["zoe is not online yet", "waiting for RADIUS", "discarded as unsigned"],
    );
    caller.hang_up(4);
    fixture.until_why_contains(
        2,
        "zoe",
        &["zoe failed to connect", "discarded as unsigned", "require_message_authenticator"],
    );

    // This CPE authenticates, and then stops responding for long enough to be considered stuck.
    let stuck = dial(&mut caller, 6, "ann@b");
    caller.until("it authenticates", |caller| caller.lac.call(stuck).client.pap_requests > 0);
    caller.silent = Some(stuck);
    fixture.until_why_contains(2, "ann@b", &["phase: IPCP"]);
    let since = std::time::Instant::now();
    caller.until("it is stuck", |_| since.elapsed() > Duration::from_secs(3));
    fixture.until_why_contains(2, "ann@b", &["phase: IPCP"]);
    caller.hang_up(6);
    fixture.until_why_contains(2, "ann@b", &["ann@b failed to connect", "ended during IPCP"]);

    // The LAC sends one more ICRQ, and then nothing.
    dial(&mut caller, 5, "last");
    fixture.until_why_contains(
        2,
        "joanna",
        &["unacknowledged control message", "Where to look: the carrier"],
    );
}
