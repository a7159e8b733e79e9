//! Tests of the RADIUS client against scripted servers, in virtual time.

use std::time::Duration;

use holdfast_config::{Requirement, Secret, Transport};
use holdfast_ppp::{AuthRequest, Credential, Secret as Password};
use holdfast_protocol::TunnelId;

use super::*;
use crate::radius::request::ReportedSessionInfo;
use crate::radius::{Builder, Code, Packet, verify_request};

mod hung_logins;
mod ignored_records;
mod login_storm;
mod shared_server;
mod test_logins;
mod tls_connections;

const SECRET: &[u8] = b"s3cret";

/// A client with a virtual clock, and servers 10.0.0.1, 10.0.0.2 and so on, whose replies the test controls.
struct ClientFixture {
    client: Client,
    now: Duration,
    drawn: u8,
    outputs: Vec<Output>,
}

fn server(host: u8, priority: u32) -> EndpointSettings {
    EndpointSettings {
        group: "main".to_owned(),
        purpose: AuthOrAccounting::Access,
        address: ([10, 0, 0, host], 1812).into(),
        secret: Secret::new(SECRET),
        priority,
        message_authenticator: Requirement::Yes,
        status_interval: None,
        timeout: Duration::from_secs(2),
        tries: 3,
        dead_time: Duration::from_secs(30),
        transport: Transport::Udp,
    }
}

fn content(name: &str) -> RequestContent {
    let request = AuthRequest {
        name: name.as_bytes().to_vec(),
        credential: Credential::Pap { password: Password::new(*b"hello") },
    };
    let row = holdfast_cluster::records::SessionRow::default();
    let facts = ReportedSessionInfo {
        tunnel: TunnelId::new(1).expect("nonzero ID"),
        row: &row,
        lac: None,
        local: None,
        lac_name: b"lac",
        own_name: "lns",
    };
    let nas = NasIdentity { identifier: "nas".to_owned(), ..NasIdentity::default() };
    RequestContent::access(&request, &nas, &facts).expect("packet fits")
}

fn login_request(token: u64, name: &str) -> RadiusRequest {
    RadiusRequest {
        token,
        groups: vec!["main".into()],
        purpose: AuthOrAccounting::Access,
        content: content(name),
        timeout: Duration::from_secs(20),
        wanted: None,
        lac: None,
    }
}

/// A packet that the client has sent to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SentPacket {
    endpoint: EndpointId,
    socket: u16,
    octets: Arc<[u8]>,
}

impl ClientFixture {
    fn new(endpoints: Vec<EndpointSettings>) -> Self {
        let mut bench =
            Self { client: Client::default(), now: Duration::from_secs(1000), drawn: 0, outputs: Vec::new() };
        bench.configure(endpoints);
        bench
    }

    fn configure(&mut self, endpoints: Vec<EndpointSettings>) {
        let settings = Settings { nas: NasIdentity::default(), endpoints };
        self.client.configure(self.now, settings);
        self.drain();
    }

    fn drain(&mut self) {
        self.outputs.extend(std::iter::from_fn(|| self.client.poll_output()));
    }

    fn submit(&mut self, request: RadiusRequest) -> Result<(), SubmitError> {
        let drawn = &mut self.drawn;
        let sent_request = self.client.ask(self.now, &mut || mock_random(drawn), request);
        self.drain();
        sent_request
    }

    /// Submits a login for each token.
    fn submit_logins(&mut self, tokens: impl IntoIterator<Item = u64>) {
        for token in tokens {
            self.submit(login_request(token, "bob")).expect("taken");
        }
    }

    /// Submits a login, and returns the first packet that was sent since the outputs were last taken.
    fn send_login(&mut self, token: u64, name: &str) -> SentPacket {
        self.submit(login_request(token, name)).expect("taken");
        self.sent().remove(0)
    }

    /// Advances time until the client produces an output, but by at most `limit`.
    fn advance_until_output(&mut self, limit: Duration) {
        let end = self.now + limit;
        while let Some(at) = self.client.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            let drawn = &mut self.drawn;
            self.client.handle_timeout(self.now, &mut || mock_random(drawn));
            self.drain();
            if !self.outputs.is_empty() {
                return;
            }
        }
        self.now = end;
    }

    fn run_for_seconds(&mut self, seconds: u64) -> Vec<Output> {
        let end = self.now + Duration::from_secs(seconds);
        let mut all = std::mem::take(&mut self.outputs);
        while self.now < end {
            self.advance_until_output(end - self.now);
            all.append(&mut self.outputs);
        }
        all
    }

    /// Takes all outputs since the last call, and returns the sent packets among them.
    fn sent(&mut self) -> Vec<SentPacket> {
        sent(&std::mem::take(&mut self.outputs))
    }

    fn reply(&mut self, to: &SentPacket, code: Code, write: impl FnOnce(&mut Builder)) {
        let reply = reply(to, code, SECRET, write);
        self.deliver(to, &reply);
    }

    fn deliver(&mut self, to: &SentPacket, octets: &[u8]) {
        self.client.handle_reply(self.now, to.endpoint, to.socket, octets);
        self.drain();
    }

    fn answers(&mut self) -> Vec<(u64, Code)> {
        let outputs = std::mem::take(&mut self.outputs);
        let answer = |output: &Output| match output {
            Output::Answered { token, reply, .. } => Some((*token, Code(reply[0]))),
            _ => None,
        };
        outputs.iter().filter_map(answer).collect()
    }

    fn health(&self) -> Vec<&'static str> {
        self.client.servers().iter().map(|server| server.health.name()).collect()
    }
}

/// Returns different bytes on each call. The first byte is fixed, so that there is no jitter.
fn mock_random(drawn: &mut u8) -> [u8; 16] {
    *drawn = drawn.wrapping_add(1);
    let mut octets = [*drawn; 16];
    octets[0] = 127;
    octets
}

fn sent(outputs: &[Output]) -> Vec<SentPacket> {
    let sent = |output: &Output| match output {
        Output::Send { endpoint, socket, octets } => {
            Some(SentPacket { endpoint: *endpoint, socket: *socket, octets: octets.clone() })
        }
        _ => None,
    };
    outputs.iter().filter_map(sent).collect()
}

fn reply(to: &SentPacket, code: Code, secret: &[u8], write: impl FnOnce(&mut Builder)) -> Vec<u8> {
    let request = Packet::parse(&to.octets).expect("well-formed");
    let mut builder = Builder::new(code, request.id());
    write(&mut builder);
    builder.finish_reply(secret, &request.authenticator()).expect("packet fits")
}

fn signed(builder: &mut Builder) {
    builder.message_authenticator();
}

fn to_host(sent: &SentPacket) -> u32 {
    sent.endpoint.0 + 1
}

#[test]
fn request_completes_with_a_valid_reply() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    bench.submit(login_request(7, "bob")).expect("taken");
    let sent = bench.sent();
    assert_eq!(sent.len(), 1);
    assert!(verify_request(&sent[0].octets, SECRET).is_ok());
    bench.reply(&sent[0], Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.answers(), [(7, Code::ACCESS_ACCEPT)]);
    assert_eq!((bench.client.under_way(), bench.client.poll_timeout()), (0, None));
    let server = &bench.client.servers()[0];
    assert_eq!((server.counts.sent, server.counts.accepted, server.outstanding), (1, 1, 0));
}

#[test]
fn retransmissions_are_the_same_octets_at_growing_intervals() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    let first = bench.send_login(7, "bob");
    let began = bench.now;
    let mut waits = Vec::new();
    for _ in 0..2 {
        bench.advance_until_output(Duration::from_secs(60));
        waits.push((bench.now - began).as_secs_f64().round() as u64);
        assert_eq!(bench.sent(), std::slice::from_ref(&first));
    }
    assert_eq!(waits, [2, 6]);
    assert_eq!(bench.client.servers()[0].counts.retransmitted, 2);
}

/// The request fails over after all tries at the first server. A late reply from that server is still
/// accepted.
#[test]
fn request_fails_over_and_first_valid_reply_wins() {
    for late in [false, true] {
        let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
        let first = bench.send_login(7, "bob");
        let all = bench.run_for_seconds(15);
        let packets = sent(&all);
        let second = packets.last().expect("sent again").clone();
        assert_eq!((to_host(&first), to_host(&second)), (1, 2));
        assert_ne!(first.octets[4..20], second.octets[4..20], "another authenticator");
        assert_eq!(bench.health(), ["dead", "alive"]);
        let (decides, other) = if late { (&first, &second) } else { (&second, &first) };
        bench.reply(decides, Code::ACCESS_ACCEPT, signed);
        assert_eq!(bench.answers(), [(7, Code::ACCESS_ACCEPT)]);
        bench.reply(other, Code::ACCESS_REJECT, signed);
        assert_eq!(bench.answers(), []);
        assert_eq!(bench.client.poll_timeout(), None);
    }
}

/// An Access-Reject follows an Access-Accept with the same identifier.
#[test]
fn s_152_the_first_valid_reply_decides() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    let sent = bench.send_login(7, "bob");
    bench.reply(&sent, Code::ACCESS_ACCEPT, signed);
    bench.reply(&sent, Code::ACCESS_REJECT, signed);
    assert_eq!(bench.answers(), [(7, Code::ACCESS_ACCEPT)]);
    assert_eq!(bench.client.servers()[0].counts.unknown, 1);
}

/// Replies with a wrong authenticator, an unknown identifier or another source are dropped, and the request
/// stays pending.
#[test]
fn s_150_unverifiable_replies_are_dropped() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    let request = bench.send_login(7, "bob");
    let timeout = bench.client.poll_timeout();
    let right = reply(&request, Code::ACCESS_ACCEPT, SECRET, signed);
    bench.deliver(&request, &reply(&request, Code::ACCESS_ACCEPT, b"other", signed));
    let mut forged = right.clone();
    forged[10] ^= 1;
    bench.deliver(&request, &forged);
    let mut unknown = right.clone();
    unknown[1] ^= 1;
    bench.deliver(&request, &unknown);
    bench.deliver(&request, &right[..19]);
    let other = SentPacket { endpoint: EndpointId(1), ..request.clone() };
    bench.deliver(&other, &right);
    let other_socket = SentPacket { socket: 1, ..request.clone() };
    bench.deliver(&other_socket, &right);
    bench.reply(&request, Code::ACCOUNTING_RESPONSE, signed);
    assert_eq!(bench.answers(), []);
    assert_eq!(bench.client.poll_timeout(), timeout, "nothing else has changed");
    let counts = bench.client.servers()[0].counts;
    assert_eq!((counts.unverified, counts.unknown), (4, 2));
    bench.deliver(&request, &right);
    assert_eq!(bench.answers(), [(7, Code::ACCESS_ACCEPT)]);
}

/// A reply without Message-Authenticator is dropped if the attribute is required or, in `auto` mode, if the
/// server has sent it before.
#[test]
fn s_151_message_authenticator_requirement_is_enforced() {
    for (requirement, expected) in [
        (Requirement::Yes, [false, true, false]),
        (Requirement::Auto, [true, true, false]),
        (Requirement::No, [true, true, true]),
    ] {
        let mut bench =
            ClientFixture::new(vec![EndpointSettings { message_authenticator: requirement, ..server(1, 1) }]);
        for (token, signs) in [(1, false), (2, true), (3, false)] {
            let sent = bench.send_login(token, "bob");
            bench.reply(&sent, Code::ACCESS_ACCEPT, if signs { signed } else { |_: &mut Builder| {} });
            let counted = expected[usize::try_from(token).expect("small") - 1];
            assert_eq!(!bench.answers().is_empty(), counted, "{requirement:?}, {token}");
            bench.client.forget(token);
        }
    }
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    let sent = bench.send_login(1, "bob");
    bench.reply(&sent, Code::ACCESS_ACCEPT, |builder| {
        builder.message_authenticator().octets(33, b"proxy");
    });
    assert_eq!(bench.answers(), [], "Proxy-State");
}

#[test]
fn request_fails_after_its_overall_timeout() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    bench.submit(login_request(7, "bob")).expect("taken");
    let began = bench.now;
    loop {
        bench.advance_until_output(Duration::from_secs(60));
        if bench.outputs.contains(&Output::Unanswered { token: 7, discarded: None }) {
            break;
        }
        bench.outputs.clear();
    }
    assert_eq!(bench.now - began, Duration::from_secs(20));
    assert_eq!((bench.client.under_way(), bench.client.poll_timeout()), (0, None));
}

#[test]
fn dead_server_is_skipped_and_then_tested_with_one_request() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    bench.submit(login_request(1, "bob")).expect("taken");
    let all = bench.run_for_seconds(15);
    bench.reply(sent(&all).last().expect("sent"), Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.health(), ["dead", "alive"]);
    bench.outputs.clear();
    assert_eq!(to_host(&bench.send_login(2, "bob")), 2);
    bench.client.forget(2);
    bench.run_for_seconds(31);
    assert_eq!(to_host(&bench.send_login(3, "bob")), 1, "the dead time has expired");
    assert_eq!(bench.health(), ["on trial", "alive"]);
    assert_eq!(to_host(&bench.send_login(4, "bob")), 2, "one at a time");
    bench.client.forget(4);
    let all = bench.run_for_seconds(3);
    assert_eq!(to_host(&sent(&all)[0]), 2, "one try on trial");
    assert_eq!(bench.health(), ["dead", "alive"]);
    bench.client.forget(3);
    bench.run_for_seconds(31);
    let request = bench.send_login(5, "bob");
    bench.reply(&request, Code::ACCESS_REJECT, signed);
    assert_eq!(bench.health(), ["alive", "alive"]);
}

#[test]
fn longest_dead_server_is_tried_first_if_all_are_dead() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    bench
        .submit(RadiusRequest { timeout: Duration::from_secs(29), ..login_request(1, "bob") })
        .expect("taken");
    bench.run_for_seconds(29);
    assert_eq!(bench.health(), ["dead", "dead"]);
    let first = bench.send_login(2, "ada");
    assert_eq!(to_host(&first), 1);
    let all = bench.run_for_seconds(3);
    assert_eq!(to_host(&sent(&all)[0]), 2, "each gets one try");
    // The second server has recovered.
    bench.reply(&sent(&all)[0], Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.answers(), [(2, Code::ACCESS_ACCEPT)]);
    assert_eq!(bench.health(), ["dead", "alive"]);
}

#[test]
fn a_suspect_server_comes_after_those_that_are_alive() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    bench.submit_logins(0..3);
    bench.run_for_seconds(3);
    assert_eq!(bench.health(), ["suspect", "alive"]);
    assert_eq!(to_host(&bench.send_login(9, "ada")), 2);
}

#[test]
fn servers_of_equal_priority_are_used_round_robin() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 1), server(3, 2)]);
    let hosts = [0, 1, 2, 3].map(|token| to_host(&bench.send_login(token, "bob")));
    assert_eq!(hosts, [1, 2, 1, 2]);
}

#[test]
fn server_groups_are_tried_in_order() {
    let second = EndpointSettings { group: "second".to_owned(), ..server(1, 0) };
    let mut bench = ClientFixture::new(vec![second, server(2, 9)]);
    bench
        .submit(RadiusRequest { groups: vec!["main".into(), "second".into()], ..login_request(1, "bob") })
        .expect("taken");
    let first = bench.sent().remove(0);
    assert_eq!(to_host(&first), 2);
    let all = bench.run_for_seconds(15);
    let last = sent(&all).last().expect("sent").clone();
    assert_eq!(to_host(&last), 1);
    bench.reply(&last, Code::ACCESS_ACCEPT, signed);
    let of_group = |output: &Output| matches!(output, Output::Answered { group, .. } if group == "second");
    assert!(bench.outputs.iter().any(of_group));
    let nowhere = RadiusRequest { groups: vec!["third".into()], ..login_request(2, "bob") };
    assert_eq!(bench.submit(nowhere), Err(SubmitError::NoServer));
    let accounting = RadiusRequest { purpose: AuthOrAccounting::Accounting, ..login_request(3, "bob") };
    assert_eq!(bench.submit(accounting), Err(SubmitError::NoServer));
}

/// A session that is restored from its row repeats its request while the first one is still pending.
#[test]
fn resubmitted_request_is_merged_if_identical_and_replaced_if_not() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    let first = bench.send_login(7, "bob");
    bench.submit(login_request(7, "bob")).expect("joined");
    assert_eq!(bench.sent(), []);
    let second = bench.send_login(7, "ada");
    bench.reply(&first, Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.answers(), []);
    bench.reply(&second, Code::ACCESS_REJECT, signed);
    assert_eq!(bench.answers(), [(7, Code::ACCESS_REJECT)]);
}

#[test]
fn requests_are_queued_while_the_window_is_full() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    let first = congestion_window::INITIAL_WINDOW as u64;
    bench.submit_logins(0..first);
    let sent = bench.sent();
    assert_eq!(sent.len(), congestion_window::INITIAL_WINDOW);
    let waiter = Arc::new(());
    for token in first..first + 3 {
        let wanted = (token == first).then(|| Arc::downgrade(&waiter));
        bench.submit(RadiusRequest { wanted, ..login_request(token, "ada") }).expect("request is queued");
        assert_eq!(std::mem::take(&mut bench.outputs), [Output::NoRoom]);
    }
    drop(waiter);
    bench.reply(sent.last().expect("sent"), Code::ACCESS_ACCEPT, signed);
    bench.outputs.clear();
    bench.advance_until_output(Duration::ZERO);
    let unwanted = Output::Unwanted { token: first };
    assert!(bench.outputs.contains(&unwanted), "the caller is no longer waiting");
    // The server replied quickly, so its window has grown.
    assert_eq!(bench.sent().iter().map(to_host).collect::<Vec<_>>(), [1, 1]);
}

#[test]
fn queued_request_fails_over_when_its_server_becomes_suspect() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    let first = congestion_window::INITIAL_WINDOW as u64;
    bench.submit_logins(0..=first);
    bench.outputs.clear();
    let all = bench.run_for_seconds(3);
    assert_eq!(bench.health(), ["suspect", "alive"]);
    let other: Vec<_> = sent(&all).iter().filter(|sent| to_host(sent) == 2).cloned().collect();
    assert_eq!(other.len(), 1);
    bench.reply(&other[0], Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.answers(), [(first, Code::ACCESS_ACCEPT)]);
}

#[test]
fn additional_sockets_are_used_under_load() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    bench.submit_logins(0..600);
    let mut waiting: std::collections::VecDeque<SentPacket> = bench.sent().into();
    let mut sockets = BTreeSet::new();
    while let Some(sent) = waiting.pop_front() {
        sockets.insert(sent.socket);
        bench.reply(&sent, Code::ACCESS_ACCEPT, signed);
        bench.advance_until_output(Duration::ZERO);
        waiting.extend(bench.sent());
    }
    assert_eq!(bench.client.under_way(), 0);
    assert_eq!(sockets.into_iter().collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn late_reply_with_a_reused_identifier_does_not_suggest_a_wrong_secret() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    for token in 0..256 {
        bench.submit(login_request(token, "bob")).expect("taken");
        bench.client.forget(token);
    }
    let abandoned = bench.sent().remove(0);
    bench.drawn += 1;
    bench.submit(login_request(256, "ada")).expect("taken");
    assert_eq!(bench.sent()[0].octets[1], abandoned.octets[1]);
    bench.reply(&abandoned, Code::ACCESS_ACCEPT, signed);
    assert_eq!((bench.outputs, bench.client.discarded(256)), (Vec::new(), None));
}

#[test]
fn queued_login_reports_the_wrong_secret_of_those_ahead() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    bench.submit_logins(0..100);
    let first = bench.sent().remove(0);
    bench.deliver(&first, &reply(&first, Code::ACCESS_ACCEPT, b"other", signed));
    bench.run_for_seconds(3);
    assert_eq!(bench.client.discarded(50).map(|it| it.why), Some(VerifyError::Authenticator));
}

/// Answers the packets to one server for this long. Returns the number of completed requests.
fn answer_at(bench: &mut ClientFixture, host: u32, seconds: u64) -> usize {
    let (end, mut answered) = (bench.now + Duration::from_secs(seconds), 0);
    while bench.now < end {
        for packet in bench.sent().iter().filter(|packet| to_host(packet) == host) {
            bench.reply(packet, Code::ACCESS_ACCEPT, signed);
        }
        answered += bench.answers().len();
        bench.advance_until_output(end - bench.now);
    }
    answered
}

#[test]
fn queued_logins_with_little_patience_reach_the_backup() {
    let mut bench = ClientFixture::new(vec![EndpointSettings { tries: 1, ..server(1, 1) }, server(2, 2)]);
    let timeout = Duration::from_secs(3);
    (0..100).for_each(|token| {
        bench.submit(RadiusRequest { timeout, ..login_request(token, "bob") }).expect("taken")
    });
    assert_eq!(answer_at(&mut bench, 2, 3), 100);
}

#[test]
fn lost_requests_do_not_block_a_server_that_has_answered_a_probe() {
    let probed = EndpointSettings { status_interval: Some(Duration::from_secs(6)), ..server(1, 1) };
    let mut bench = ClientFixture::new(vec![probed]);
    bench.submit_logins(0..16);
    let probe = sent(&bench.run_for_seconds(10)).pop().expect("sent");
    bench.reply(&probe, Code::ACCESS_ACCEPT, signed);
    assert_eq!((bench.health(), bench.client.under_way()), (vec!["alive"], 16));
    bench.submit_logins(16..66);
    assert_eq!(answer_at(&mut bench, 1, 1), 50);
}

#[test]
fn requests_do_not_queue_at_a_dead_backup_while_the_primary_answers() {
    let mut bench =
        ClientFixture::new([1, 2].map(|it| EndpointSettings { tries: 1, ..server(it, it.into()) }).into());
    bench.submit(login_request(0, "bob")).expect("taken");
    bench.run_for_seconds(5);
    assert_eq!((answer_at(&mut bench, 1, 9), bench.health()), (1, vec!["alive", "dead"]));
    bench.submit_logins(1..=16);
    let last = bench.sent().pop().expect("sent");
    bench.reply(&last, Code::ACCESS_ACCEPT, signed);
    assert_eq!(answer_at(&mut bench, 1, 5), 15);
}

#[test]
fn requests_are_bounded() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 1), server(3, 1), server(4, 1)]);
    let limit = u64::try_from(EXCHANGES_MAX).expect("small");
    bench.submit_logins(0..limit);
    assert_eq!(bench.submit(login_request(limit, "bob")), Err(SubmitError::TooMany));
}

#[test]
fn status_server_detects_that_a_server_has_recovered() {
    let probed = EndpointSettings { status_interval: Some(Duration::from_secs(30)), ..server(1, 1) };
    let mut bench = ClientFixture::new(vec![probed, server(2, 2)]);
    bench.submit(login_request(1, "bob")).expect("taken");
    let all = bench.run_for_seconds(16);
    bench.reply(sent(&all).last().expect("sent"), Code::ACCESS_ACCEPT, signed);
    bench.outputs.clear();
    assert_eq!(bench.health(), ["dead", "alive"]);
    let all = bench.run_for_seconds(100);
    let probes = sent(&all);
    assert!(probes.len() >= 3, "{}", probes.len());
    assert!(probes.iter().all(|probe| probe.octets[0] == 12 && to_host(probe) == 1));
    assert_ne!(probes[0].octets[4..20], probes[1].octets[4..20], "each is new");
    assert_eq!(to_host(&bench.send_login(2, "bob")), 2, "no real request is risked");
    bench.reply(&probes[0], Code::ACCESS_ACCEPT, |_| {});
    assert_eq!(bench.health()[0], "dead", "a reply to an old probe is ignored");
    bench.reply(probes.last().expect("some"), Code::ACCESS_ACCEPT, |_| {});
    assert_eq!(bench.health(), ["alive", "alive"]);
    bench.client.forget(2);
    assert_eq!(bench.client.poll_timeout(), None, "no more probes");
}

#[test]
fn reload_moves_only_the_requests_of_removed_servers() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    let first = bench.send_login(1, "bob");
    bench.configure(vec![server(2, 2), server(3, 3)]);
    assert!(bench.outputs.contains(&Output::Close(first.endpoint)));
    bench.outputs.clear();
    bench.advance_until_output(Duration::from_secs(1));
    let second = bench.sent().remove(0);
    assert_eq!(to_host(&second), 2);
    bench.configure(vec![server(2, 2)]);
    bench.reply(&second, Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.answers(), [(1, Code::ACCESS_ACCEPT)]);
}

#[test]
fn request_fails_when_a_reload_removes_its_last_server() {
    let mut bench = ClientFixture::new(vec![server(1, 1)]);
    bench.submit(login_request(1, "bob")).expect("taken");
    bench.configure(Vec::new());
    let all = bench.run_for_seconds(1);
    assert!(all.contains(&Output::Unanswered { token: 1, discarded: None }), "{all:?}");
    assert_eq!((bench.client.under_way(), bench.client.poll_timeout()), (0, None));
}

#[test]
fn a_suspect_server_is_tried_again() {
    let mut bench = ClientFixture::new(vec![server(1, 1), server(2, 2)]);
    bench.submit_logins(0..3);
    bench.run_for_seconds(3);
    (0..3).for_each(|token| bench.client.forget(token));
    assert_eq!(bench.health(), ["suspect", "alive"]);
    bench.run_for_seconds(31);
    let request = bench.send_login(8, "ada");
    assert_eq!(to_host(&request), 1);
    assert_eq!(to_host(&bench.send_login(9, "eve")), 2, "one at a time");
    bench.reply(&request, Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.health(), ["alive", "alive"]);
}

#[test]
fn dead_backup_recovers_although_the_primary_takes_all_requests() {
    let mut bench =
        ClientFixture::new([1, 2].map(|it| EndpointSettings { tries: 1, ..server(it, it.into()) }).into());
    bench.submit(login_request(0, "bob")).expect("taken");
    bench.run_for_seconds(5);
    assert_eq!((answer_at(&mut bench, 1, 40), bench.health()), (1, vec!["alive", "dead"]));
    bench.submit_logins(1..=5);
    let to_backup = Vec::from_iter(bench.sent().into_iter().filter(|packet| to_host(packet) == 2));
    assert_eq!(Vec::from_iter(to_backup.iter().map(|packet| packet.octets[0])), [12], "one Status-Server");
    bench.reply(&to_backup[0], Code::ACCESS_ACCEPT, signed);
    assert_eq!(bench.health(), ["alive", "alive"]);
}
