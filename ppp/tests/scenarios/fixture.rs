//! Test fixture that drives one link packet by packet and collects its outputs.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_ppp::frame::{self, Frame};
use holdfast_ppp::packet::Packet;
use holdfast_ppp::{
    AuthMethod, AuthRequest, Cause, Counter, IpcpConfig, Ipv6cpConfig, Link, LinkConfig, Ncp, OpenLink,
    Output, Proxy, Transition, Verdict,
};

pub(crate) const LCP: u16 = 0xc021;
pub(crate) const PAP: u16 = 0xc023;
pub(crate) const CHAP: u16 = 0xc223;
pub(crate) const IPCP: u16 = 0x8021;
pub(crate) const IPV6CP: u16 = 0x8057;

pub(crate) const REQUEST: u8 = 1;
pub(crate) const ACK: u8 = 2;
pub(crate) const NAK: u8 = 3;
pub(crate) const REJECT: u8 = 4;
pub(crate) const TERMINATE: u8 = 5;
pub(crate) const TERMINATE_ACK: u8 = 6;
pub(crate) const CODE_REJECT: u8 = 7;
pub(crate) const PROTOCOL_REJECT: u8 = 8;
pub(crate) const ECHO: u8 = 9;
pub(crate) const ECHO_REPLY: u8 = 10;

pub(crate) const LOCAL: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
pub(crate) const PEER: Ipv4Addr = Ipv4Addr::new(100, 64, 3, 7);
pub(crate) const DNS: Ipv4Addr = Ipv4Addr::new(9, 9, 9, 9);

pub(crate) const METHODS: [AuthMethod; 3] = [AuthMethod::Pap, AuthMethod::ChapMd5, AuthMethod::MsChapV2];

/// The peer's magic number, which is also part of `PEER_OPTIONS`.
pub(crate) const PEER_MAGIC: u32 = 0x1122_3344;
pub(crate) const PEER_OPTIONS: [u8; 10] = [1, 4, 0x05, 0xd4, 5, 6, 0x11, 0x22, 0x33, 0x44];

/// IPCP options that request the assigned address.
pub(crate) const GOOD_IPCP: [u8; 6] = [3, 6, 100, 64, 3, 7];

/// The local interface identifier, followed by the one suggested to the peer.
pub(crate) const LOCAL_ID: [u8; 8] = [0x10, 0, 0, 0, 0, 0, 0, 1];
pub(crate) const PEER_ID: [u8; 8] = [0x20, 0, 0, 0, 0, 0, 0, 2];

/// IPV6CP options of a peer with an identifier of its own.
pub(crate) const GOOD_IPV6CP: [u8; 10] = [1, 10, 0x30, 0, 0, 0, 0, 0, 0, 3];

/// An output of the link, with frames parsed into packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkOutput {
    Packet(u16, u8, u8, Vec<u8>),
    Authenticate(u32, AuthRequest),
    Open(u32, OpenLink),
    Leave(u32, Option<Cause>),
    Up(Ncp),
    Down(Ncp),
    Finished(Cause),
}

pub(crate) fn packet(protocol: u16, code: u8, id: u8, data: &[u8]) -> LinkOutput {
    LinkOutput::Packet(protocol, code, id, data.to_vec())
}

pub(crate) const fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Returns a configuration without authentication, for tests of the other phases.
pub(crate) fn config_without_auth() -> LinkConfig {
    config_with_auth(&[])
}

pub(crate) fn config_with_auth(methods: &[AuthMethod]) -> LinkConfig {
    LinkConfig { auth: methods.to_vec(), ..LinkConfig::default() }
}

pub(crate) fn ipcp_config() -> IpcpConfig {
    IpcpConfig { local: LOCAL, peer: PEER, dns: [Some(DNS), None] }
}

pub(crate) fn ipv6cp_config() -> Ipv6cpConfig {
    Ipv6cpConfig { local: LOCAL_ID, peer: PEER_ID, fixed: false }
}

pub(crate) fn accept() -> Verdict {
    accept_with(Some(ipcp_config()), None)
}

/// Returns an acceptance that allows both IPCP and IPV6CP.
pub(crate) fn accept_dual_stack() -> Verdict {
    accept_with(Some(ipcp_config()), Some(ipv6cp_config()))
}

pub(crate) fn accept_with(ipcp: Option<IpcpConfig>, ipv6cp: Option<Ipv6cpConfig>) -> Verdict {
    Verdict::Accept { ipcp, ipv6cp, message: Vec::new(), ms_chap_success: None }
}

pub(crate) fn reject(message: &[u8]) -> Verdict {
    Verdict::Reject { message: message.to_vec(), ms_chap_error: None }
}

pub(crate) fn encode(protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<u8> {
    frame::encode(protocol, &Packet { code, id, data }.encode())
}

pub(crate) struct LinkFixture {
    pub link: Link,
    pub now: Duration,
    pub counts: Vec<Counter>,
}

impl LinkFixture {
    /// Starts a link, and returns it with its first outputs.
    pub(crate) fn start(config: LinkConfig) -> (Self, Vec<LinkOutput>) {
        Self::start_with(config, None)
    }

    pub(crate) fn start_with(config: LinkConfig, proxy: Option<&Proxy>) -> (Self, Vec<LinkOutput>) {
        let link = Link::start(Duration::ZERO, Arc::new(config), proxy, 1);
        let mut bench = Self { link, now: Duration::ZERO, counts: Vec::new() };
        let output = bench.drain();
        (bench, output)
    }

    pub(crate) fn resume(config: LinkConfig, row: &OpenLink, now: Duration, seed: u64) -> Self {
        let link = Link::resume(now, Arc::new(config), row, seed);
        Self { link, now, counts: Vec::new() }
    }

    pub(crate) fn drain(&mut self) -> Vec<LinkOutput> {
        let mut outputs = Vec::new();
        while let Some(output) = self.link.poll_output() {
            outputs.push(match output {
                Output::Frame(octets) => {
                    assert_eq!(octets[..2], [0xff, 0x03]);
                    let frame = Frame::parse(&octets).unwrap();
                    let packet = Packet::parse(frame.information).unwrap();
                    LinkOutput::Packet(frame.protocol, packet.code, packet.id, packet.data.to_vec())
                }
                Output::Authenticate { serial, request } => LinkOutput::Authenticate(serial, *request),
                Output::Commit { serial, transition: Transition::Open(row) } => {
                    LinkOutput::Open(serial, *row)
                }
                Output::Commit { serial, transition: Transition::Leave { ending } } => {
                    LinkOutput::Leave(serial, ending)
                }
                Output::Up(ncp) => LinkOutput::Up(ncp),
                Output::Down(ncp) => LinkOutput::Down(ncp),
                Output::Finished(cause) => LinkOutput::Finished(cause),
                Output::Refused(text) => panic!("Refused in the server role: {text:?}"),
                Output::Count(counter) => {
                    self.counts.push(counter);
                    continue;
                }
            });
        }
        outputs
    }

    pub(crate) fn input_raw(&mut self, octets: &[u8]) -> Vec<LinkOutput> {
        self.link.handle_input(self.now, octets);
        self.drain()
    }

    pub(crate) fn input(&mut self, protocol: u16, code: u8, id: u8, data: &[u8]) -> Vec<LinkOutput> {
        self.input_raw(&encode(protocol, code, id, data))
    }

    pub(crate) fn accept_commit(&mut self, serial: u32) -> Vec<LinkOutput> {
        self.link.commit_accepted(self.now, serial);
        self.drain()
    }

    pub(crate) fn verdict(&mut self, serial: u32, verdict: Verdict) -> Vec<LinkOutput> {
        self.link.verdict(self.now, serial, verdict);
        self.drain()
    }

    pub(crate) fn close(&mut self, cause: Cause) -> Vec<LinkOutput> {
        self.link.close(self.now, cause);
        self.drain()
    }

    /// Advances time to `until`, running each timer on the way.
    pub(crate) fn run_until(&mut self, until: Duration) -> Vec<LinkOutput> {
        let mut output = Vec::new();
        while let Some(due) = self.link.poll_timeout().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.link.handle_timeout(self.now);
            output.extend(self.drain());
        }
        self.now = until;
        output
    }

    /// Advances time to the next timer and runs it.
    pub(crate) fn next_timer(&mut self) -> Vec<LinkOutput> {
        let due = self.link.poll_timeout().expect("a timer runs");
        self.run_until(due)
    }

    /// Advances time to `until`. The last output must be the end of the link, whose cause is returned.
    #[track_caller]
    pub(crate) fn cause_by(&mut self, until: Duration) -> Cause {
        let output = self.run_until(until);
        let [.., LinkOutput::Finished(cause)] = output[..] else { panic!("{output:?}") };
        cause
    }

    /// Acknowledges the last Configure-Request for `protocol` in `output`.
    pub(crate) fn ack_request(&mut self, output: &[LinkOutput], protocol: u16) -> Vec<LinkOutput> {
        let (id, options) = last_request(output, protocol);
        self.input(protocol, ACK, id, &options)
    }

    /// Acknowledges an LCP Terminate-Request, which must be the only output.
    #[track_caller]
    pub(crate) fn ack_terminate(&mut self, output: &[LinkOutput]) -> Vec<LinkOutput> {
        let [LinkOutput::Packet(LCP, TERMINATE, id, _)] = output else { panic!("{output:?}") };
        self.input(LCP, TERMINATE_ACK, *id, &[])
    }

    /// Sends a packet whose only effect must be a commit that leaves the open state, and accepts that commit.
    pub(crate) fn input_that_leaves(
        &mut self,
        protocol: u16,
        code: u8,
        id: u8,
        data: &[u8],
    ) -> Vec<LinkOutput> {
        let serial = expect_leave_commit(&self.input(protocol, code, id, data));
        self.accept_commit(serial)
    }

    /// Opens LCP by acknowledging the link's request and sending the peer's request.
    pub(crate) fn open_lcp(&mut self, output: &[LinkOutput]) -> Vec<LinkOutput> {
        assert_eq!(self.ack_request(output, LCP), []);
        let mut output = self.input(LCP, REQUEST, 1, &PEER_OPTIONS);
        assert_eq!(output.remove(0), packet(LCP, ACK, 1, &PEER_OPTIONS));
        output
    }

    /// Returns a link without authentication in the network phase, and the identifier and options of its IPCP
    /// request.
    pub(crate) fn in_network(config: LinkConfig) -> (Self, u8, Vec<u8>) {
        let (bench, output) = Self::authorized(config, accept());
        let (id, options) = last_request(&output, IPCP);
        (bench, id, options)
    }

    /// Returns a link without authentication in the network phase, and its outputs after `verdict`.
    pub(crate) fn authorized(config: LinkConfig, verdict: Verdict) -> (Self, Vec<LinkOutput>) {
        let (mut bench, output) = Self::start(config);
        let serial = expect_auth_serial(&bench.open_lcp(&output));
        let output = bench.verdict(serial, verdict);
        (bench, output)
    }

    /// Returns an open link and its row: the state that the session table stores for it.
    pub(crate) fn open(config: LinkConfig) -> (Self, OpenLink) {
        Self::open_with(config, accept())
    }

    /// Returns a link and its row with only IPCP open, even if `verdict` allows IPV6CP too.
    pub(crate) fn open_with(config: LinkConfig, verdict: Verdict) -> (Self, OpenLink) {
        let (mut bench, output) = Self::authorized(config, verdict);
        assert_eq!(bench.ack_request(&output, IPCP), []);
        let output = bench.input(IPCP, REQUEST, 7, &GOOD_IPCP);
        let [LinkOutput::Open(serial, row)] = &output[..] else { panic!("{output:?}") };
        let output = bench.accept_commit(*serial);
        assert_eq!(output, [packet(IPCP, ACK, 7, &GOOD_IPCP), LinkOutput::Up(Ncp::Ipcp)]);
        (bench, row.clone())
    }
}

/// Returns the identifier and options of the link's last Configure-Request for `protocol`.
pub(crate) fn last_request(output: &[LinkOutput], protocol: u16) -> (u8, Vec<u8>) {
    let request = output.iter().rev().find_map(|output| match output {
        LinkOutput::Packet(number, REQUEST, id, data) if *number == protocol => Some((*id, data.clone())),
        _ => None,
    });
    request.unwrap_or_else(|| panic!("no request of {protocol:#06x} in {output:?}"))
}

pub(crate) fn expect_leave_commit(output: &[LinkOutput]) -> u32 {
    match output {
        [LinkOutput::Leave(serial, _)] => *serial,
        other => panic!("expected only a Leave: {other:?}"),
    }
}

#[track_caller]
pub(crate) fn expect_open_serial(output: &[LinkOutput]) -> u32 {
    let [LinkOutput::Open(serial, _)] = output else { panic!("expected only an Open: {output:?}") };
    *serial
}

#[track_caller]
pub(crate) fn expect_auth_serial(output: &[LinkOutput]) -> u32 {
    let [LinkOutput::Authenticate(serial, _)] = output else { panic!("expected only a login: {output:?}") };
    *serial
}
