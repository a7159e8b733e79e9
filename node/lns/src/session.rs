//! One session as the LNS runs it: a PPP link over a row of the session table.
//!
//! Pure. Entering and leaving open become rows that the tunnel commits ([`SessionRequest::Put`]); the link holds its frames until
//! the table has accepted them. Router Solicitations and DHCPv6 come here too, and are answered from the row ([`ipv6`]). Who the subscriber is and which address they get is decided elsewhere and comes in as a [`Grant`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::records::{PppRow, Reason, SessionRow};
use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::{code, protocol};
use holdfast_ppp::{
    AuthRequest, Cause, Direction, Handed, InterfaceId, Link, LinkConfig, Ncp, Output, Seed, Transition,
};
use holdfast_protocol::SessionId;
use holdfast_protocol::message::Proxy;

use super::change::Change;
use super::entropy::Entropy;
use super::expiry::ExpiryChange;
use super::inherited::Inherited;
use super::ipv6::dhcp6::Duid;
use super::ipv6::{self, Delegation, Services};
use super::line_rate::LineRate;
use super::mppe::{self, Complaints};
use super::pace::Pace;
use super::timeouts::Timeouts;
use super::tunnel::SessionRequest;
use super::{Now, ending, rows};

mod authorization;
mod encryption;
mod progress;
mod site;
mod termination;

pub use authorization::{Denial, Grant};
pub use encryption::preferring_ms_chap;
pub use progress::{Phase, Progress};

/// Data sequence numbers are reserved in blocks of this many, so that a successor can start after the block's end.
pub const SEQUENCE_BLOCK: u64 = 4096;

/// A subscriber may negotiate anew so often at once, and once more in each interval. Each time costs all nodes two changes, and the servers
/// a question; routers do it after a power cut or a change of their settings.
const RENEWALS_AT_ONCE: u32 = 5;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// How long a subscriber who is asked for a sign of life may take.
pub const SILENCE: Duration = Duration::from_secs(2);

/// How long IPCP and IPV6CP wait for each other. Opening both at once saves a change on every node and an Interim-Update.
const SECOND_PROTOCOL_PATIENCE: Duration = Duration::from_millis(500);

/// Our interface identifier: fe80::1 on every link.
const INTERFACE_ID: InterfaceId = [0, 0, 0, 0, 0, 0, 0, 1];

/// An interface identifier for a subscriber who has none: not universal (RFC 5072 §4.1), neither zero nor ours.
fn made_up(drawn: u64) -> InterfaceId {
    const UNIVERSAL: u64 = 0x02 << 56;
    (drawn & !UNIVERSAL).max(2).to_be_bytes()
}

/// What the shell has to do for its session, in order.
#[derive(Debug)]
pub enum Command {
    /// Send this PPP frame to the subscriber.
    SendFrame(Vec<u8>),
    /// Ask who this is; the answer comes back through [`Session::handle_grant`] or [`Session::handle_refusal`].
    Authenticate {
        /// Names the question in the answer.
        serial: u32,
        /// What the subscriber offers.
        request: Box<AuthRequest>,
    },
    /// Ask the tunnel.
    Request(SessionRequest),
    /// The subscriber is online: the Configure-Ack has just been released.
    Online,
    /// A link that was open before opens again.
    Renegotiated,
    /// The link is dead; the call is being cleared.
    Ended(Cause),
    /// A frame or an attempt to count.
    Count(holdfast_ppp::Counter),
    /// An IPv6 packet between the subscriber and us to count.
    CountIpv6(ipv6::Counter),
    /// The subscriber negotiates anew without end: this time he has to wait.
    RenewalHeld,
    /// The subscriber, of whom a sign of life was wanted, has given one.
    StillThere,
    /// The subscriber gets no IPv6: the link carries packets of so many octets, which is too few for it.
    TooNarrowForIpv6(u16),
}

/// See the module.
#[derive(Debug)]
pub struct Session {
    id: SessionId,
    row: Arc<SessionRow>,
    link: Link,
    timeouts: Timeouts,
    grant: Option<Box<Grant>>,
    /// While IPV6CP is open.
    ipv6: Option<Box<Services>>,
    /// The same on a line of our own, if a prefix is wanted.
    delegation: Option<Box<Delegation>>,
    duid: Duid,
    /// See [`Session::set_carried`].
    carried: u16,
    entropy: Entropy,
    /// Somebody waits for a sign of life.
    probed: bool,
    /// Who wants to come in, or has.
    name: Vec<u8>,
    /// Somebody is being asked who he is.
    is_judged: bool,
    /// Why he was refused, or why the session is being ended, where the link knows less of it.
    reason: Option<Box<Reason>>,
    renewals: Pace,
    complaints: Option<Box<Complaints>>,
    /// Rows asked for and not accepted yet.
    asked: VecDeque<(Serial, Arc<SessionRow>)>,
    next_serial: u32,
    commands: VecDeque<Command>,
}

/// Who asked for a row, to be told of its acceptance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Serial {
    Link(u32),
    Sequence,
    Checkpoint,
    Change,
}

impl Session {
    /// Born from its row: open if the row is open, from LCP on otherwise. One that was being ended is ended. `proxy` is what the ICCN
    /// brought of the LAC's own negotiation, if this is the first birth.
    pub fn born(
        now: Now,
        config: Arc<LinkConfig>,
        row: Arc<SessionRow>,
        proxy: Option<&Proxy>,
        seed: impl Into<Seed>,
    ) -> Self {
        let mut entropy = Entropy::new(seed);
        let id = row.id().expect("a row in the table has a session id");
        let ending = ending::cause(&row);
        let name = config.calling.as_ref().map(|calling| calling.peer.clone());
        let resumes = |ppp: &&PppRow| ppp.is_open() || ending.is_some();
        let link = match row.ppp.as_ref().filter(resumes) {
            Some(ppp) => {
                let mut link = Link::resume(now.monotonic, config, &rows::open_link(ppp), entropy.seed());
                if mppe::is_on(ppp) {
                    link.resume_mppe();
                }
                link
            }
            None => {
                let (proxy, is_server) = (proxy.map(rows::ppp_proxy), config.calling.is_none());
                let mut link = Link::start(now.monotonic, config, proxy.as_ref(), entropy.seed());
                if is_server {
                    link.open_together(SECOND_PROTOCOL_PATIENCE);
                }
                link
            }
        };
        let mut session = Self {
            id,
            row,
            link,
            timeouts: Timeouts::default(),
            grant: None,
            ipv6: None,
            delegation: None,
            duid: Duid::default(),
            carried: u16::MAX,
            probed: false,
            name: name.unwrap_or_default(),
            is_judged: false,
            reason: None,
            renewals: Pace::default(),
            complaints: None,
            asked: VecDeque::new(),
            // Answers to an earlier core of this session may still be on their way: ours must not look like them.
            next_serial: entropy.next_u64() as u32,
            entropy,
            commands: VecDeque::new(),
        };
        session.timeouts.follow(now, &session.row);
        session.follow_delegation(now);
        if rows::has_open(&session.row, Ncp::Ipv6cp) && !session.is_ppp_client() {
            let seed = session.entropy.seed();
            session.ipv6 = Some(Box::new(Services::go_on(now.monotonic, seed)));
        }
        session.settle(now);
        if let Some(cause) = ending {
            session.close(now, cause);
        }
        session
    }

    /// Who we are to DHCPv6 clients: the same on all nodes of the cluster.
    pub fn serve_as(&mut self, duid: Duid) {
        self.duid = duid;
    }

    /// The largest packet, octets, that this node can send to the subscriber, whatever he takes: told before each input, for routes change.
    pub fn set_carried(&mut self, octets: u16) {
        self.carried = octets;
    }

    /// Our id.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// See [`Link::handed`].
    pub fn handed(&self) -> Option<Handed> {
        self.link.handed()
    }

    /// The row as last accepted.
    pub fn row(&self) -> &Arc<SessionRow> {
        &self.row
    }

    /// The table's own copy of the row: kept instead of ours if it says the same.
    pub fn share_row(&mut self, row: Arc<SessionRow>) {
        if self.row == row {
            self.row = row;
        }
    }

    /// A PPP control frame of the subscriber, or an IPv6 packet for us.
    pub fn handle_input(&mut self, now: Now, frame: &[u8]) {
        self.note_alive();
        let parsed = Frame::parse(frame).ok();
        if parsed.is_some_and(|parsed| self.leaves_open(parsed))
            && !self
                .renewals
                .allows(now.monotonic, RENEWALS_AT_ONCE, RENEWAL_INTERVAL)
        {
            // His own timer repeats it.
            self.commands.push_back(Command::RenewalHeld);
            return;
        }
        if is_terminate_request(frame) {
            self.note_terminate_text(parsed.map_or(&[], |frame| frame.information));
            self.note_ending(Cause::Terminated(Direction::Peer));
        }
        match parsed {
            Some(Frame {
                protocol: protocol::IPV6,
                information,
            }) if self.is_ppp_client() => self.hear_far_end(now, information),
            Some(Frame {
                protocol: protocol::IPV6,
                information,
            }) if self.ipv6.is_some() => {
                self.link.note_received(now.monotonic);
                self.with_ipv6(|services, ppp, duid| {
                    services.handle_packet(now.monotonic, ppp, duid, information)
                });
            }
            _ => self.link.handle_input(now.monotonic, frame),
        }
        self.settle(now);
    }

    /// Whether the frame begins the negotiation of something anew that is open.
    fn leaves_open(&self, frame: Frame<'_>) -> bool {
        let is_open = match frame.protocol {
            protocol::LCP => self.link.is_established(),
            protocol::IPCP => rows::has_open(&self.row, Ncp::Ipcp),
            protocol::IPV6CP => rows::has_open(&self.row, Ncp::Ipv6cp),
            _ => false,
        };
        is_open && frame.information.first() == Some(&code::CONFIGURE_REQUEST)
    }

    fn with_ipv6(&mut self, act: impl FnOnce(&mut Services, &PppRow, Duid) -> ipv6::Answer) {
        let (Some(services), Some(ppp)) = (&mut self.ipv6, &self.row.ppp) else {
            return;
        };
        services.set_carried(self.carried);
        let ipv6::Answer { frame, count } = act(services, ppp, self.duid);
        self.commands.extend(frame.map(Command::SendFrame));
        self.commands.extend(count.map(Command::CountIpv6));
    }

    /// Something came from the subscriber at this time, by the monotonic clock: the line is alive.
    pub fn note_heard(&mut self, at: Duration) {
        self.link.note_received(at);
    }

    /// Ends the session unless its subscriber gives a sign of life within [`SILENCE`]: he seems to dial anew.
    pub fn probe(&mut self, now: Now) {
        if self.row.is_open() {
            self.probed = true;
            self.link.probe(now.monotonic, SILENCE);
            self.settle(now);
        }
    }

    fn note_alive(&mut self) {
        if std::mem::take(&mut self.probed) {
            self.commands.push_back(Command::StillThere);
        }
    }

    /// Data came from the subscriber at some time since the last call: the line is alive and, if open, in use.
    pub fn note_data(&mut self, now: Now) {
        self.note_alive();
        self.link.note_received(now.monotonic);
        self.link.set_data_seen();
    }

    /// There was user data, either way, since the last call.
    pub fn note_traffic(&mut self, now: Now) {
        self.timeouts.note_traffic(now.monotonic);
    }

    /// The traffic of other nodes is known only up to this time.
    pub fn note_reports(&mut self, until: Duration) {
        self.timeouts.note_reports(until);
    }

    /// The row asked for under `serial` is accepted. Answers come in order; one that is not the next was for an earlier core.
    pub fn handle_accepted(&mut self, now: Now, serial: u32) {
        let awaited = self.next_serial.wrapping_sub(self.asked.len() as u32);
        if serial != awaited {
            return;
        }
        let Some((who, row)) = self.asked.pop_front() else {
            return;
        };
        let was_open = self.row.is_open();
        self.row = row;
        match who {
            Serial::Link(link_serial) => self.link.commit_accepted(now.monotonic, link_serial),
            Serial::Change | Serial::Sequence | Serial::Checkpoint => {}
        }
        if !matches!(who, Serial::Sequence | Serial::Checkpoint) {
            self.timeouts.follow(now, &self.row);
        }
        self.follow_delegation(now);
        if self.asked.is_empty() {
            // Open sessions are many and ask seldom: give the memory back.
            self.asked = VecDeque::new();
        }
        if matches!(who, Serial::Link(_)) && self.row.is_open() {
            self.grant = None;
        }
        self.settle(now);
        if !was_open && self.row.is_open() {
            self.commands.push_back(Command::Online);
        }
    }

    /// Half of the reserved data sequence numbers are used: reserve the next block.
    pub fn reserve_sequence(&mut self, now: Now) {
        if self.asked.iter().any(|(who, _)| *who == Serial::Sequence) {
            return;
        }
        let mut row = self.latest_row();
        row.sequence_reserved += SEQUENCE_BLOCK;
        self.ask(Serial::Sequence, row);
        self.settle(now);
    }

    /// Replaces some of what the session is held to, if it is open. Whoever wants to know what came of it looks at the table.
    pub fn change(&mut self, now: Now, change: &Change) {
        if let Some(row) = change.applied(self.latest_row()) {
            let expiry = ExpiryChange::of_coa(change.expires_unix_s);
            self.ask_for(Serial::Change, row, None, Vec::new(), expiry);
        }
        self.settle(now);
    }

    /// Who wants to come in, or has, as his router has named him to this core.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Lets time pass.
    pub fn handle_timeout(&mut self, now: Now) {
        if let Some(cause) = self.timeouts.expired(now.monotonic) {
            self.note_ending(cause);
            self.link.close(now.monotonic, cause);
        }
        self.link.handle_timeout(now.monotonic);
        self.with_ipv6(|services, ppp, _| services.handle_timeout(now.monotonic, ppp));
        self.delegation_timeout(now);
        self.settle(now);
    }

    /// When [`Self::handle_timeout`] wants to be called.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let own = self.timeouts.deadline();
        let ipv6 = self.ipv6.as_ref().map(|services| services.poll_timeout());
        let delegation = self
            .delegation
            .as_ref()
            .map(|delegation| delegation.poll_timeout());
        let link = self.link.poll_timeout();
        [link, own, ipv6, delegation].into_iter().flatten().min()
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Command> {
        let command = self.commands.pop_front();
        if command.is_none() {
            // Silent for most of its life: a drained queue gives its memory back.
            self.commands = VecDeque::new();
        }
        command
    }

    fn settle(&mut self, now: Now) {
        while let Some(output) = self.link.poll_output() {
            match output {
                Output::Frame(frame) => self.commands.push_back(Command::SendFrame(frame)),
                Output::Authenticate { serial, request } => {
                    self.name.clone_from(&request.name);
                    self.is_judged = true;
                    self.commands.push_back(Command::Authenticate { serial, request });
                }
                Output::Commit { serial, transition } => self.commit(now, serial, transition),
                Output::Finished(cause) => self.finish(cause),
                Output::Count(counter) => self.commands.push_back(Command::Count(counter)),
                Output::Refused(text) => self.on_turned_away(&text),
                Output::Up(Ncp::Ipv6cp) if self.is_ppp_client() => {}
                Output::Up(Ncp::Ipv6cp) => {
                    let seed = self.entropy.seed();
                    self.ipv6 = Some(Box::new(Services::begin(now.monotonic, seed)));
                }
                Output::Down(Ncp::Ipv6cp) => self.ipv6 = None,
                Output::Up(Ncp::Ipcp) | Output::Down(Ncp::Ipcp) => {}
            }
        }
    }

    fn commit(&mut self, now: Now, serial: u32, transition: Transition) {
        let mut row = self.latest_row();
        let (mut replaces, mut inherits, mut expiry) = (None, Vec::new(), ExpiryChange::Keep);
        match transition {
            Transition::Open(link) => {
                if row.ppp.as_ref().is_some_and(|ppp| !ppp.is_open()) {
                    self.commands.push_back(Command::Renegotiated);
                }
                let opened = row.ppp.as_ref().and_then(|ppp| ppp.opened());
                let opened = opened.map_or((now.table_ms, now.elapsed_ms), |at| (at.table_ms, at.elapsed_ms));
                let mut ppp = rows::ppp_row(&link, self.grant.as_deref(), row.ppp.as_ref(), opened);
                self.write_mppe(&mut ppp, row.ppp.as_ref());
                row.ppp = Some(ppp);
                if let Some(grant) = &mut self.grant {
                    let service = &grant.profile.service;
                    LineRate::store(&mut row, [service.line_up, service.line_down]);
                    replaces = grant.replaces;
                    expiry = ExpiryChange::of_login(grant.profile.expires_unix_s);
                    // With the first protocol that opens: the next one finds them in the row.
                    inherits = std::mem::take(&mut grant.inherits);
                }
            }
            Transition::Leave { ending } => ending::leave_open(&mut row, ending),
        }
        self.ask_for(Serial::Link(serial), row, replaces, inherits, expiry);
    }

    fn ask(&mut self, who: Serial, row: SessionRow) {
        self.ask_for(who, row, None, Vec::new(), ExpiryChange::Keep);
    }

    fn ask_for(
        &mut self,
        who: Serial,
        row: SessionRow,
        replaces: Option<SessionKey>,
        inherits: Vec<Inherited>,
        expiry: ExpiryChange,
    ) {
        let serial = self.next_serial;
        self.next_serial = self.next_serial.wrapping_add(1);
        self.asked.push_back((who, Arc::new(row.clone())));
        self.commands.push_back(Command::Request(SessionRequest::Put {
            serial,
            row: Box::new(row),
            replaces,
            inherits,
            expiry,
        }));
    }

    /// The row that the next change builds upon: the newest one asked for.
    fn latest_row(&self) -> SessionRow {
        SessionRow::clone(self.asked.back().map_or(&self.row, |(_, row)| row))
    }
}

/// LCP, code 5, with or without address and control field (RFC 1661 §5.5).
fn is_terminate_request(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    frame.starts_with(&[0xc0, 0x21, 0x05])
}

#[cfg(test)]
mod tests;
