//! Tests of outgoing calls (OCRQ) to a `[[site]]`, a remote network that Holdfast dials as a PPP client,
//! through a tunnel that a LAC has opened.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::caller::data_message;
use holdfast_ppp::{AuthMethod, IpcpConfig, Link, LinkConfig, Output, Verdict};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::iana::call_result;
use holdfast_protocol::message::{Cdn, Occn};
use holdfast_protocol::{Connection, Event, Secret, SessionId, Settings, State, TunnelId};
use nix::sys::signal::Signal;

use crate::fixture::{SECRET, TestCluster, others, stop_all};

const SITE: &str = "[[site]]\nname = \"shop\"\nlac = \"any\"\ncall_number = \"0800\"\nuser = \"us\"\npassword = \"pw\"\nipv6 = false\n";

/// A LAC that accepts outgoing calls, with a PPP server behind the called number.
struct OutgoingCallLac {
    socket: UdpSocket,
    target: String,
    connection: Connection,
    /// The result code with which the LAC clears calls after the OCRP. With `None`, calls are connected.
    failure: Option<u16>,
    numbers: Vec<Vec<u8>>,
    /// The LNS's session ID and the PPP link of the current call.
    call: Option<(SessionId, Link)>,
    started: Instant,
}

impl OutgoingCallLac {
    fn new(target: String) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a loopback socket");
        socket.set_read_timeout(Some(Duration::from_millis(2))).expect("a timeout");
        let settings = Settings {
            secret: Some(Secret::new(SECRET)),
            bearer: 1,
            max_retransmits: 100,
            setup_timeout: WAIT_TIMEOUT,
            ..Settings::default()
        };
        let mut connection =
            Connection::initiate(settings, Duration::ZERO, TunnelId::new(1).expect("not zero"));
        connection.report_outgoing_calls();
        Self {
            socket,
            target,
            connection,
            failure: None,
            numbers: Vec::new(),
            call: None,
            started: Instant::now(),
        }
    }

    fn until(&mut self, what: &str, cluster: &TestCluster, mut done: impl FnMut(&Self) -> bool) {
        let start = Instant::now();
        while !done(self) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "in vain: {what}\n{}", cluster.logs());
            (0..20).for_each(|_| self.poll());
        }
    }

    fn poll(&mut self) {
        let (mut buffer, now) = ([0; 2048], self.started.elapsed());
        if let Ok(length) = self.socket.recv(&mut buffer) {
            match (header::decode(&buffer[..length]).expect("a node sends L2TP"), &mut self.call) {
                (Packet::Control(_), _) => _ = self.connection.handle_input(now, &buffer[..length]),
                (Packet::Data(data), Some((_, link))) => link.handle_input(now, data.payload),
                (Packet::Data(_), None) => {}
            }
        }
        self.connection.handle_timeout(now);
        while let Some(event) = self.connection.poll_event() {
            match event {
                Event::OutgoingCallRequested { peer, ocrq } => self.dial(now, peer, ocrq.called_number),
                Event::CallClosed { .. } => self.call = None,
                _ => {}
            }
        }
        self.connection.accept(now, self.connection.progress());
        let mut datagrams: Vec<_> = std::iter::from_fn(|| self.connection.poll_transmit(now)).collect();
        datagrams.extend(self.serve_ppp(now));
        for datagram in datagrams {
            // The node may be dead.
            let _ = self.socket.send_to(&datagram, (self.target.as_str(), 1701));
        }
    }

    fn dial(&mut self, now: Duration, peer: SessionId, number: Vec<u8>) {
        self.numbers.push(number);
        let local = SessionId::new(self.numbers.len() as u16).expect("not zero");
        self.connection.accept_outgoing_call(now, peer, local).expect("requested");
        if let Some(result) = self.failure {
            return self
                .connection
                .close_call(now, local, Cdn::new(ResultCode::new(result)))
                .expect("accepted");
        }
        let occn = Occn { tx_speed: 64_000, framing_type: 1, rx_speed: None, sequencing_required: false };
        self.connection.connect_outgoing_call(local, occn).expect("accepted");
        let config = LinkConfig {
            auth: vec![AuthMethod::Pap],
            echo_interval: Duration::ZERO,
            ..LinkConfig::default()
        };
        self.call = Some((peer, Link::start(now, Arc::new(config), None, 1)));
    }

    fn serve_ppp(&mut self, now: Duration) -> Vec<Vec<u8>> {
        let (Some((peer, link)), Some(tunnel)) = (&mut self.call, self.connection.peer().tunnel) else {
            return Vec::new();
        };
        let mut datagrams = Vec::new();
        link.handle_timeout(now);
        while let Some(output) = link.poll_output() {
            match output {
                Output::Frame(frame) => datagrams.push(data_message(tunnel, *peer, &frame)),
                Output::Authenticate { serial, .. } => link.verdict(now, serial, accept()),
                Output::Commit { serial, .. } => link.commit_accepted(now, serial),
                _ => {}
            }
        }
        datagrams
    }
}

fn accept() -> Verdict {
    Verdict::Accept {
        ipcp: Some(IpcpConfig {
            local: Ipv4Addr::new(10, 9, 0, 1),
            peer: Ipv4Addr::new(10, 9, 0, 2),
            dns: [None; 2],
        }),
        ipv6cp: None,
        message: Vec::new(),
        ms_chap_success: None,
    }
}

#[test]
fn outgoing_call_survives_a_failover_and_its_end_keeps_the_tunnel() {
    let fixture = TestCluster::new();
    fixture.configure_three(SITE);
    let mut cluster = fixture.start_three().map(Some);
    let ended_with = |text: &str| fixture.json(1, &["sites"])[0]["last_end"].to_string().contains(text);
    fixture.until("the missing tunnel is named", || ended_with("no LAC of [[lac]] any has a tunnel"));
    let mut lac = OutgoingCallLac::new(fixture.address(1));
    for (result, text) in [(call_result::BUSY, "the number is busy"), (call_result::NO_CARRIER, "no answer")]
    {
        lac.failure = Some(result);
        lac.until(text, &fixture, |_| ended_with(text));
    }
    lac.failure = None;
    lac.until("the site is up", &fixture, |_| fixture.json(1, &["sites"])[0]["address"] == "10.9.0.2");
    let (before, calls) = (fixture.json(1, &["sites"])[0].take(), lac.numbers.len());
    assert!(lac.numbers.iter().all(|number| number == b"0800"));

    let owner = fixture.json(1, &["tunnels"])[0]["owner"].as_u64().expect("an owner") as u8;
    stop_all(cluster[usize::from(owner) - 1].take(), Signal::SIGKILL);
    let survivors = others(owner);
    lac.target = fixture.address(survivors[0]);
    lac.until("another node owns the tunnel", &fixture, |_| {
        survivors.iter().any(|node| fixture.json(survivors[0], &["tunnels"])[0]["owner"] == *node)
    });
    let after = fixture.json(survivors[0], &["sites"])[0].take();
    assert_eq!((&after["state"], &after["session_id"]), (&before["state"], &before["session_id"]));

    for node in &survivors {
        fixture.edit(*node, |text| text.replace(SITE, ""));
    }
    lac.until("the call is cleared", &fixture, |lac| lac.call.is_none());
    assert_eq!((lac.numbers.len(), lac.connection.state()), (calls, State::Established));
    assert_eq!(fixture.json(survivors[0], &["tunnels"])[0]["state"], "established");
    stop_all(cluster.into_iter().flatten(), Signal::SIGTERM);
}
