//! Simulates a remote LNS without a session table: the peer of a site-to-site tunnel, or the next LNS of
//! tunnel switching.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use holdfast_lab::caller;
use holdfast_ppp::{AuthMethod, Cause, IpcpConfig, Link, LinkConfig, Output, Secret, Transition, Verdict};
use holdfast_protocol::avp::{Context, ResultCode};
use holdfast_protocol::header::{self, Packet};
use holdfast_protocol::iana::call_result;
use holdfast_protocol::message::{Cdn, Message, Occn, Sccrq};
use holdfast_protocol::{CloseReason, Connection, Event, SessionId, Settings, TunnelId};

use super::facts::{LossReason, ObservedEvent};
use super::obstacles::Peer;
use super::rng::SimRng;

/// Last address octet of the first remote LNS. This octet distinguishes remote LNSs from LACs.
const FIRST_HOST_OCTET: u8 = 200;
/// How long a closed tunnel keeps acknowledging retransmissions (RFC 2661 §5.7).
pub(crate) const CLOSED_TUNNEL_LINGER: Duration = Duration::from_secs(31);
/// A silent tunnel gets a HELLO after this time.
const HELLO_INTERVAL: Duration = Duration::from_secs(15);
/// Interval between LCP echoes. A link ends one interval after `ECHO_FAILURES` unanswered echoes.
pub(crate) const ECHO_INTERVAL: Duration = Duration::from_secs(20);
pub(crate) const ECHO_FAILURES: u32 = 3;

/// Returns the address of the remote LNS of site-to-site tunnel number `line`. The next LNS of tunnel
/// switching has the number after the last of those.
pub(crate) fn address(line: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(203, 0, 113, FIRST_HOST_OCTET + line as u8), 1701))
}

/// One tunnel with its calls.
#[derive(Debug)]
struct Tunnel {
    connection: Connection,
    calls: Vec<Call>,
    until: Option<Duration>,
}

#[derive(Debug)]
struct Call {
    local: SessionId,
    peer: SessionId,
    address: Ipv4Addr,
    link: Option<Link>,
}

/// A simulated remote LNS with its tunnels.
#[derive(Debug)]
pub(crate) struct RemoteLns {
    pub line: usize,
    pub address: SocketAddr,
    /// `true` for the next LNS, which terminates subscriber sessions, and `false` for a site-to-site peer.
    is_next_lns: bool,
    /// Number of accepted calls, used to give each a unique address.
    accepted: u32,
    tunnels: Vec<Tunnel>,
    echoes: bool,
    rng: SimRng,
    out: Vec<Vec<u8>>,
    events: Vec<ObservedEvent>,
}

impl RemoteLns {
    pub(crate) fn new(line: usize, is_next_lns: bool, echoes: bool, rng: SimRng) -> Self {
        Self {
            line,
            address: address(line),
            is_next_lns,
            accepted: 0,
            tunnels: Vec::new(),
            echoes,
            rng,
            out: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Returns the number of open sessions.
    pub(crate) fn links_up(&self) -> usize {
        let calls = self.tunnels.iter().flat_map(|tunnel| &tunnel.calls);
        let links = calls.filter_map(|call| call.link.as_ref());
        links.filter(|link| link.row().is_some()).count()
    }

    /// Returns whether this is a site-to-site peer, which should have one open link.
    pub(crate) fn is_site_peer(&self) -> bool {
        !self.is_next_lns
    }

    /// The cluster's IDs of the tunnels, or one `None` if there is no tunnel.
    pub(crate) fn tunnels(&self) -> impl Iterator<Item = Option<TunnelId>> {
        let has_none = self.tunnels.iter().all(|it| it.until.is_some());
        self.tunnels.iter().map(|it| it.connection.peer().tunnel).chain(has_none.then_some(None))
    }

    /// Processes a datagram from the cluster.
    pub(crate) fn handle_input(&mut self, now: Duration, datagram: &[u8]) {
        match header::decode(datagram) {
            Ok(Packet::Control(packet)) => {
                let wanted = match packet.header.tunnel {
                    Some(id) => self.tunnels.iter().position(|tunnel| tunnel.connection.local() == id),
                    None => self.handle_sccrq(now, packet.body),
                };
                if let Some(tunnel) = wanted {
                    // Invalid messages are dropped.
                    let _ = self.tunnels[tunnel].connection.handle_input(now, datagram);
                }
            }
            Ok(Packet::Data(packet)) => {
                let mut tunnels = self.tunnels.iter_mut();
                let tunnel = tunnels.find(|tunnel| Some(tunnel.connection.local()) == packet.tunnel);
                let calls = tunnel.into_iter().flat_map(|tunnel| &mut tunnel.calls);
                let mut called = calls.filter(|call| Some(call.local) == packet.session);
                if let Some(link) = called.next().and_then(|call| call.link.as_mut()) {
                    link.handle_input(now, packet.payload);
                }
            }
            Err(_) => {}
        }
        self.process_events(now);
    }

    /// Opens a tunnel for a new SCCRQ. For a repeated one, or a StopCCN without an ID, returns the tunnel's index.
    fn handle_sccrq(&mut self, now: Duration, body: &[u8]) -> Option<usize> {
        let find = |id| self.tunnels.iter().position(|tunnel| tunnel.connection.peer().tunnel == id);
        let sccrq = match Message::decode(body, &Context::default()) {
            Ok(Message::Sccrq(sccrq)) => sccrq,
            Ok(Message::StopCcn(stop)) => return find(stop.assigned_tunnel_id),
            _ => return None,
        };
        let known = find(Some(sccrq.assigned_tunnel_id));
        if known.is_none() {
            self.open(now, &sccrq);
        }
        known
    }

    fn open(&mut self, now: Duration, sccrq: &Sccrq) {
        let settings = Settings { hello_interval: HELLO_INTERVAL, ..Settings::default() };
        let local = TunnelId::new(self.rng.below(0xffff) as u16 + 1).expect("not zero");
        if let Ok(mut connection) = Connection::respond(settings, now, local, sccrq) {
            connection.report_outgoing_calls();
            self.tunnels.push(Tunnel { connection, calls: Vec::new(), until: None });
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Duration) {
        self.tunnels.retain(|tunnel| tunnel.until.is_none_or(|until| until > now));
        for tunnel in &mut self.tunnels {
            tunnel.connection.handle_timeout(now);
            for link in tunnel.calls.iter_mut().filter_map(|call| call.link.as_mut()) {
                link.handle_timeout(now);
            }
        }
        self.process_events(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Duration> {
        let of = |tunnel: &Tunnel| [tunnel.connection.poll_timeout(), tunnel.until];
        let calls = self.tunnels.iter().flat_map(|tunnel| &tunnel.calls);
        let links = calls.filter_map(|call| call.link.as_ref()?.poll_timeout());
        self.tunnels.iter().flat_map(of).flatten().chain(links).min()
    }

    /// Removes and returns the datagrams for the cluster.
    pub(crate) fn take_out(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.out)
    }

    pub(crate) fn take_facts(&mut self) -> Vec<ObservedEvent> {
        std::mem::take(&mut self.events)
    }

    fn process_events(&mut self, now: Duration) {
        let method = match self.is_next_lns {
            true => AuthMethod::Pap,
            false => AuthMethod::ChapMd5,
        };
        let link = Arc::new(LinkConfig {
            auth: vec![method],
            echo_interval: if self.echoes { ECHO_INTERVAL } else { Duration::ZERO },
            echo_failures: ECHO_FAILURES,
            ..LinkConfig::default()
        });
        let peer = Peer::Remote(self.line);
        for tunnel in &mut self.tunnels {
            let mut lost = Vec::new();
            while let Some(event) = tunnel.connection.poll_event() {
                let seed = self.rng.seed();
                match event {
                    Event::OutgoingCallRequested { peer, .. } => {
                        self.accepted += 1;
                        tunnel.answer(
                            now,
                            Call::new(peer, self.accepted),
                            Link::start(now, link.clone(), None, seed),
                        );
                    }
                    event => {
                        if matches!(event, Event::Closed(CloseReason::NoAnswer)) {
                            self.events
                                .push(ObservedEvent::PeerTimedOut { peer, local: tunnel.connection.local() });
                        }
                        self.accepted += u32::from(matches!(event, Event::CallRequested { .. }));
                        lost.extend(tunnel.on_event(now, event, &link, (seed, self.accepted)));
                    }
                }
            }
            let (links, line) = (tunnel.poll_links(now, self.is_next_lns, &mut self.out), self.line);
            if links.contains(&LossReason::TimedOut) {
                self.events.push(ObservedEvent::EchoesLost { line });
            }
            // The LACs report losses of switched sessions, so the next LNS does not.
            let reported = lost.into_iter().chain(links).filter(|_| !self.is_next_lns);
            self.events.extend(reported.map(|loss| ObservedEvent::SiteDown { line, loss }));
            tunnel.connection.accept(now, tunnel.connection.progress());
            while let Some(datagram) = tunnel.connection.poll_transmit(now) {
                self.events.extend(
                    ObservedEvent::of_sent(peer, &tunnel.connection, &datagram)
                        .filter(|_| tunnel.until.is_none()),
                );
                self.out.push(datagram);
            }
        }
    }
}

impl Call {
    fn new(peer: SessionId, number: u32) -> Self {
        Self {
            local: SessionId::new(number as u16 | 1 << 15).expect("not zero"),
            peer,
            address: Ipv4Addr::from(0x0a09_0000 + (number & 0xffff)),
            link: None,
        }
    }
}

impl Tunnel {
    /// Connects an outgoing call at once.
    fn answer(&mut self, now: Duration, call: Call, link: Link) {
        let occn = Occn { tx_speed: 64_000, framing_type: 1, rx_speed: None, sequencing_required: false };
        let accepted = self.connection.accept_outgoing_call(now, call.peer, call.local);
        if accepted.and_then(|()| self.connection.connect_outgoing_call(call.local, occn)).is_ok() {
            self.calls.push(Call { link: Some(link), ..call });
        }
    }

    /// Handles a tunnel event, and returns a loss reason for each open link that it ends. `number` identifies
    /// the latest call.
    fn on_event(
        &mut self,
        now: Duration,
        event: Event,
        link: &Arc<LinkConfig>,
        (seed, number): (u64, u32),
    ) -> Vec<LossReason> {
        match event {
            Event::CallRequested { peer, .. } => {
                let call = Call::new(peer, number);
                if self.connection.accept_call(now, peer, call.local).is_ok() {
                    self.calls.push(call);
                }
                Vec::new()
            }
            Event::CallConnected { local, .. } => {
                for call in self.calls.iter_mut().filter(|call| call.local == local) {
                    call.link = Some(Link::start(now, link.clone(), None, seed));
                }
                Vec::new()
            }
            Event::CallClosed { local, reason, .. } => {
                self.end(&LossReason::Cleared(format!("{reason:?}")), |call| Some(call.local) == local)
            }
            Event::Closed(reason) => {
                self.until = Some(now + CLOSED_TUNNEL_LINGER);
                let loss = match reason {
                    CloseReason::NoAnswer => LossReason::TimedOut,
                    other => LossReason::Closed(format!("{other:?}")),
                };
                self.end(&loss, |_| true)
            }
            _ => Vec::new(),
        }
    }

    /// Removes the matching calls, and returns `loss` once for each that had an open link.
    fn end(&mut self, loss: &LossReason, which: impl Fn(&Call) -> bool) -> Vec<LossReason> {
        let over = self.calls.extract_if(.., |call| which(call));
        let open = over.filter(|call| call.link.as_ref().is_some_and(|link| link.row().is_some()));
        open.map(|_| loss.clone()).collect()
    }

    fn poll_links(&mut self, now: Duration, serves: bool, out: &mut Vec<Vec<u8>>) -> Vec<LossReason> {
        let Some(to) = self.connection.peer().tunnel else {
            return Vec::new();
        };
        let (mut lost, mut over) = (Vec::new(), Vec::new());
        for call in &mut self.calls {
            let Some(link) = &mut call.link else { continue };
            while let Some(output) = link.poll_output() {
                match output {
                    Output::Frame(frame) => out.push(caller::data_message(to, call.peer, &frame)),
                    Output::Authenticate { serial, request } => {
                        let is_right = serves || request.verify(&Secret::new("line")).is_some();
                        link.verdict(now, serial, verdict(is_right, call.address));
                    }
                    Output::Commit { serial, transition } => {
                        if let Transition::Leave { ending } = transition {
                            lost.push(ending.map_or(LossReason::Renegotiated, |_| LossReason::Terminated));
                        }
                        link.commit_accepted(now, serial);
                    }
                    Output::Finished(Cause::EchoTimeout) => {
                        lost.push(LossReason::TimedOut);
                        over.push(call.local);
                    }
                    Output::Finished(_) if serves => over.push(call.local),
                    Output::Up(_)
                    | Output::Down(_)
                    | Output::Refused(_)
                    | Output::Finished(_)
                    | Output::Count(_) => {}
                }
            }
        }
        for session in over {
            let cdn = Cdn::new(ResultCode::new(call_result::LOSS_OF_CARRIER));
            let _ = self.connection.close_call(now, session, cdn);
            self.calls.retain(|call| call.local != session);
        }
        lost
    }
}

fn verdict(is_right: bool, peer: Ipv4Addr) -> Verdict {
    if !is_right {
        return Verdict::Reject { message: Vec::new(), ms_chap_error: None };
    }
    Verdict::Accept {
        ipcp: Some(IpcpConfig { local: Ipv4Addr::new(10, 9, 255, 255), peer, dns: [None; 2] }),
        ipv6cp: None,
        message: Vec::new(),
        ms_chap_success: None,
    }
}
