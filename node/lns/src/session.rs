//! The state machine of one session: a PPP link backed by a row of the session table.
//!
//! When the link enters or leaves the open state, the session asks its tunnel to commit a new row
//! ([`SessionRequest::Put`]). The link holds its frames until the table has accepted the row. Router
//! Solicitations and DHCPv6 are also answered from the row ([`ipv6`]). The caller does all I/O,
//! authentication and address allocation, and passes the result in as a [`AuthorizedLogin`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::commands::SessionKey;
use holdfast_cluster::records::{Opened, PppRow, Reason, SessionRow};
use holdfast_cluster::replica::CAUSE_KEYS_OUTDATED;
use holdfast_ppp::frame::Frame;
use holdfast_ppp::iana::protocol;
use holdfast_ppp::{
    AuthRequest, Cause, Direction, Handed, InterfaceId, Link, LinkConfig, Ncp, Output, Seed, Transition,
};
use holdfast_protocol::SessionId;
use holdfast_protocol::message::Proxy;

use super::entropy::SeededRng;
use super::hold_down_transfer::ReusedPrefix;
use super::ipv6::dhcp6::Duid;
use super::ipv6::{self, Ipv6Offer, Ipv6Services, PrefixDelegationClient};
use super::rows::mppe::{self, KeyDesyncDetector};
use super::rows::{grant_row, terminating};
use super::session_change::SessionSettingsChange;
use super::session_timeouts::Timeouts;
use super::token_bucket::TokenBucket;
use super::tunnel::SessionRequest;
use super::{Now, rows};
use renegotiation_limit::{RENEGOTIATION_BURST, RENEGOTIATION_INTERVAL};
pub use stale_session_echo_timeout::LIVENESS_TIMEOUT;

mod authorization;
mod mppe_negotiation;
mod progress;
mod renegotiation_limit;
mod site;
mod stale_session_echo_timeout;
mod termination;

pub use authorization::{AuthorizedLogin, LoginDenial};
pub use mppe_negotiation::preferring_ms_chap;
pub use progress::{CallSetupPhase, CallSetupProgress};

/// Data sequence numbers are reserved in the session table in blocks of this many. After a restart or
/// failover, sending continues beyond the reserved block.
pub const SEQUENCE_BLOCK: u64 = 4096;

/// How long IPCP and IPV6CP wait for each other. Opening both at once saves a change on every node and an
/// Interim-Update.
const SECOND_NCP_TIMEOUT: Duration = Duration::from_millis(500);

/// Our interface identifier: fe80::1 on every link.
const INTERFACE_ID: InterfaceId = [0, 0, 0, 0, 0, 0, 0, 1];

/// Turns a random number into an interface identifier that is not universal (RFC 5072 §4.1), not zero and not
/// ours.
fn random_interface_id(drawn: u64) -> InterfaceId {
    const UNIVERSAL: u64 = 0x02 << 56;
    (drawn & !UNIVERSAL).max(2).to_be_bytes()
}

/// An output of the session. The caller must execute the commands in order.
#[derive(Debug)]
pub enum Command {
    /// Send this PPP frame to the subscriber.
    SendFrame(Vec<u8>),
    /// Authenticate the subscriber, and pass the result to [`Session::handle_grant`] or
    /// [`Session::handle_refusal`].
    Authenticate {
        /// Matches the result to this request.
        serial: u32,
        /// The subscriber's name and credentials.
        request: Box<AuthRequest>,
    },
    /// Send this request to the session's tunnel.
    Request(SessionRequest),
    /// The subscriber is online: the Configure-Ack has just been released.
    Online,
    /// A link that was open before opens again.
    Renegotiated,
    /// The link is dead; the call is being cleared.
    Ended(Cause),
    /// Increment a PPP counter.
    Count(holdfast_ppp::Counter),
    /// Increment an IPv6 counter.
    CountIpv6(ipv6::Ipv6Counter),
    /// A Configure-Request was dropped, because the subscriber renegotiates too often.
    RenewalHeld,
    /// The subscriber has answered a liveness check.
    StillThere,
    /// The subscriber gets no IPv6, because this link MTU (in bytes) is too small.
    TooNarrowForIpv6(u16),
}

/// The state machine of one PPP session.
#[derive(Debug)]
pub struct Session {
    id: SessionId,
    row: Arc<SessionRow>,
    link: Link,
    timeouts: Timeouts,
    grant: Option<Box<AuthorizedLogin>>,
    /// Router Advertisements and the DHCPv6 server, while IPV6CP is open.
    ipv6: Option<Box<Ipv6Services>>,
    /// The DHCPv6 client of a site-to-site link that requests a prefix, while IPV6CP is open.
    delegation: Option<Box<PrefixDelegationClient>>,
    duid: Duid,
    /// Whether the peer has sent an IPV6CP frame to this instance.
    wants_ipv6: bool,
    /// The largest packet in bytes that this node can send to the subscriber. See [`Session::set_carried`].
    max_packet: u16,
    entropy: SeededRng,
    /// Whether a liveness check is in progress.
    probed: bool,
    /// The user name that the peer sent, authenticated or not.
    name: Vec<u8>,
    /// Whether an authentication request is pending.
    auth_pending: bool,
    /// Why the login was rejected or the session is ending, if that is more specific than the link's cause.
    reason: Option<Box<Reason>>,
    renewals: TokenBucket,
    desync: Option<Box<KeyDesyncDetector>>,
    /// Rows that are proposed but not yet accepted.
    proposed: VecDeque<(ProposalOrigin, Arc<SessionRow>)>,
    next_serial: u32,
    commands: VecDeque<Command>,
}

/// Why a row was proposed, which determines what happens when it is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProposalOrigin {
    Link(u32),
    Sequence,
    Checkpoint,
    Change,
}

impl Session {
    /// Starts a session from its row. An open row resumes the open link, a terminating row finishes
    /// terminating, and any other row starts LCP. `proxy` holds the ICCN's proxy AVPs, which are available
    /// only at the first start.
    pub fn restore(
        now: Now,
        config: Arc<LinkConfig>,
        row: Arc<SessionRow>,
        proxy: Option<&Proxy>,
        seed: impl Into<Seed>,
    ) -> Self {
        let mut entropy = SeededRng::new(seed);
        let id = row.id().expect("a row in the table has a session id");
        let ending = terminating::cause(&row);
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
                    link.open_together(SECOND_NCP_TIMEOUT);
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
            wants_ipv6: false,
            max_packet: u16::MAX,
            probed: false,
            name: name.unwrap_or_default(),
            auth_pending: false,
            reason: None,
            renewals: TokenBucket::default(),
            desync: None,
            proposed: VecDeque::new(),
            // Start at a random serial, so that late replies to an earlier instance of this session do not
            // match.
            next_serial: entropy.next_u64() as u32,
            entropy,
            commands: VecDeque::new(),
        };
        session.timeouts.follow(now, &session.row);
        session.sync_delegation(now);
        if rows::is_ncp_open(&session.row, Ncp::Ipv6cp) && !session.is_ppp_client() {
            let seed = session.entropy.seed();
            session.ipv6 = Some(Box::new(Ipv6Services::go_on(now.monotonic, seed)));
        }
        session.drain_link_output(now);
        if let Some(cause) = ending {
            if terminating::terminate_cause(&session.row) == Some(CAUSE_KEYS_OUTDATED) {
                session.give_reason(crate::reason::of_outdated_keys());
            }
            session.close(now, cause);
        }
        session
    }

    /// Sets the DHCPv6 DUID, which is the same on all nodes of the cluster.
    pub fn serve_as(&mut self, duid: Duid) {
        self.duid = duid;
    }

    /// Sets the size in bytes of the largest packet that this node can send to the subscriber, regardless of
    /// the MRU. Call it before each input, because routes change.
    pub fn set_carried(&mut self, octets: u16) {
        self.max_packet = octets;
    }

    /// Sets what Router Advertisements and DHCPv6 offer beside the row's values. Call it before each input, because
    /// policies and the table's version change.
    pub fn set_ipv6_offer(&mut self, offer: impl FnOnce(&SessionRow) -> Ipv6Offer) {
        if let Some(services) = &mut self.ipv6 {
            services.offer = offer(&self.row);
        }
    }

    /// Applies reloaded PPP settings.
    pub fn reconfigure(&mut self, now: Now, config: Arc<LinkConfig>) {
        self.link.reconfigure(now.monotonic, config);
    }

    /// Returns the local session ID.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Returns the LCP and authentication state that tunnel switching passes to the next LNS. See
    /// [`Link::handed`].
    pub fn handed(&self) -> Option<Handed> {
        self.link.handed()
    }

    /// The row as last accepted.
    pub fn row(&self) -> &Arc<SessionRow> {
        &self.row
    }

    /// Replaces this session's copy of the row with the table's copy if they are equal, so that both share
    /// one allocation.
    pub fn share_row(&mut self, row: Arc<SessionRow>) {
        if !Arc::ptr_eq(&self.row, &row) && self.row == row {
            self.row = row;
        }
    }

    /// Handles a PPP control frame from the peer, or an IPv6 packet addressed to the LNS.
    pub fn handle_input(&mut self, now: Now, frame: &[u8]) {
        self.confirm_liveness();
        let parsed = Frame::parse(frame).ok();
        if parsed.is_some_and(|parsed| self.starts_renegotiation(parsed))
            && !self.renewals.allows(now.monotonic, RENEGOTIATION_BURST, RENEGOTIATION_INTERVAL)
        {
            // The peer's restart timer will retransmit the request.
            self.commands.push_back(Command::RenewalHeld);
            return;
        }
        self.wants_ipv6 |= parsed.is_some_and(|parsed| parsed.protocol == protocol::IPV6CP);
        if is_terminate_request(frame) {
            self.note_terminate_text(parsed.map_or(&[], |frame| frame.information));
            self.announce_ending(Cause::Terminated(Direction::Peer));
        }
        match parsed {
            Some(Frame { protocol: protocol::IPV6, information }) if self.is_ppp_client() => {
                self.handle_site_ipv6(now, information)
            }
            Some(Frame { protocol: protocol::IPV6, information }) if self.ipv6.is_some() => {
                self.link.note_received(now.monotonic);
                self.with_ipv6(|services, row, duid| {
                    services.handle_packet(now.monotonic, row, duid, information)
                });
            }
            _ => self.link.handle_input(now.monotonic, frame),
        }
        self.drain_link_output(now);
    }

    fn with_ipv6(&mut self, act: impl FnOnce(&mut Ipv6Services, &SessionRow, Duid) -> ipv6::Ipv6Output) {
        let Some(services) = &mut self.ipv6 else {
            return;
        };
        services.set_carried(self.max_packet);
        let ipv6::Ipv6Output { frame, count } = act(services, &self.row, self.duid);
        self.commands.extend(frame.map(Command::SendFrame));
        self.commands.extend(count.map(Command::CountIpv6));
    }

    /// Records that a packet arrived from the subscriber at the monotonic time `at`, which proves that the
    /// line is alive.
    pub fn note_heard(&mut self, at: Duration) {
        self.link.note_received(at);
    }

    /// Records that the subscriber has sent data since the last call, so the line is alive and in use.
    pub fn note_data(&mut self, now: Now) {
        self.confirm_liveness();
        self.link.note_received(now.monotonic);
        self.link.set_data_seen();
    }

    /// Records user data in either direction since the last call, for the idle timeout.
    pub fn note_traffic(&mut self, now: Now) {
        self.timeouts.note_traffic(now.monotonic);
    }

    /// Sets the time up to which the other nodes have reported their traffic.
    pub fn note_reports(&mut self, until: Duration) {
        self.timeouts.note_reports(until);
    }

    /// Handles the acceptance of the row proposed with `serial`. Acceptances arrive in order, so an
    /// unexpected serial belongs to an earlier instance and is ignored.
    pub fn handle_accepted(&mut self, now: Now, serial: u32) {
        let awaited = self.next_serial.wrapping_sub(self.proposed.len() as u32);
        if serial != awaited {
            return;
        }
        let Some((origin, row)) = self.proposed.pop_front() else {
            return;
        };
        let was_open = self.row.is_open();
        self.row = row;
        match origin {
            ProposalOrigin::Link(link_serial) => self.link.commit_accepted(now.monotonic, link_serial),
            ProposalOrigin::Change | ProposalOrigin::Sequence | ProposalOrigin::Checkpoint => {}
        }
        if !matches!(origin, ProposalOrigin::Sequence | ProposalOrigin::Checkpoint) {
            self.timeouts.follow(now, &self.row);
        }
        self.sync_delegation(now);
        if self.proposed.is_empty() {
            // Free the queue's memory: there are many open sessions, and they rarely propose rows.
            self.proposed = VecDeque::new();
        }
        if matches!(origin, ProposalOrigin::Link(_)) && self.row.is_open() {
            self.grant = None;
        }
        self.drain_link_output(now);
        if !was_open && self.row.is_open() {
            self.commands.push_back(Command::Online);
        }
    }

    /// Reserves the next block of data sequence numbers. Called when half of the reserved numbers are used.
    pub fn reserve_sequence(&mut self, now: Now) {
        if self.proposed.iter().any(|(origin, ..)| *origin == ProposalOrigin::Sequence) {
            return;
        }
        let mut row = self.latest().clone();
        row.sequence_reserved += SEQUENCE_BLOCK;
        self.propose_row(ProposalOrigin::Sequence, row);
        self.drain_link_output(now);
    }

    /// Proposes a change to the settings of an open session without a quota. The requester reads the result from
    /// the session table.
    pub fn change(&mut self, now: Now, change: &SessionSettingsChange) {
        if let Some(row) = change.applied(self.latest().clone()) {
            self.propose_change(row);
        }
        self.drain_link_output(now);
    }

    /// Proposes new settings, which the caller has derived from [`Self::latest`].
    pub fn propose_change(&mut self, row: SessionRow) {
        self.propose_row(ProposalOrigin::Change, row);
    }

    /// Returns the user name that the CPE sent to this instance, authenticated or not.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Handles all timers that are due.
    pub fn handle_timeout(&mut self, now: Now) {
        if let Some(cause) = self.timeouts.expired(now.monotonic) {
            self.announce_ending(cause);
            self.link.close(now.monotonic, cause);
        }
        self.link.handle_timeout(now.monotonic);
        self.with_ipv6(|services, row, _| services.handle_timeout(now.monotonic, row));
        self.delegation_timeout(now);
        self.drain_link_output(now);
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Option<Duration> {
        let own = self.timeouts.deadline();
        let ipv6 = self.ipv6.as_ref().map(|services| services.poll_timeout());
        let delegation = self.delegation.as_ref().map(|delegation| delegation.poll_timeout());
        let link = self.link.poll_timeout();
        [link, own, ipv6, delegation].into_iter().flatten().min()
    }

    /// Returns the next command.
    pub fn poll_output(&mut self) -> Option<Command> {
        let command = self.commands.pop_front();
        if command.is_none() {
            // Free the empty queue's memory, because a session is idle most of the time.
            self.commands = VecDeque::new();
        }
        command
    }

    /// Returns all commands at once.
    pub fn take_output(&mut self) -> VecDeque<Command> {
        std::mem::take(&mut self.commands)
    }

    fn drain_link_output(&mut self, now: Now) {
        while let Some(output) = self.link.poll_output() {
            match output {
                Output::Frame(frame) => self.commands.push_back(Command::SendFrame(frame)),
                Output::Authenticate { serial, request } => {
                    self.name.clone_from(&request.name);
                    self.auth_pending = true;
                    self.commands.push_back(Command::Authenticate { serial, request });
                }
                Output::Commit { serial, transition } => self.commit(now, serial, transition),
                Output::Finished(cause) => self.finish(cause),
                Output::Count(counter) => self.commands.push_back(Command::Count(counter)),
                Output::Refused(text) => self.on_login_rejected(&text),
                Output::Up(Ncp::Ipv6cp) if self.is_ppp_client() => {}
                Output::Up(Ncp::Ipv6cp) => {
                    let seed = self.entropy.seed();
                    self.ipv6 = Some(Box::new(Ipv6Services::begin(now.monotonic, seed)));
                }
                Output::Down(Ncp::Ipv6cp) => self.ipv6 = None,
                Output::Up(Ncp::Ipcp) | Output::Down(Ncp::Ipcp) => {}
            }
        }
    }

    fn commit(&mut self, now: Now, serial: u32, transition: Transition) {
        let mut row = self.latest().clone();
        let (mut replaces, mut inherits) = (None, Vec::new());
        match transition {
            Transition::Open(link) => {
                if row.ppp.as_ref().is_some_and(|ppp| !ppp.is_open()) {
                    self.commands.push_back(Command::Renegotiated);
                }
                let opened = row.ppp.as_ref().and_then(|ppp| ppp.opened);
                let opened = opened.unwrap_or(Opened { table_ms: now.table_ms, elapsed_ms: now.elapsed_ms });
                let mut ppp = rows::ppp_row(&link, opened);
                self.write_mppe(&mut ppp, row.ppp.as_ref());
                row.ppp = Some(ppp);
                if let Some(grant) = &mut self.grant {
                    row.grant = grant_row::of(grant);
                    replaces = grant.replaces;
                    // The networks reused from another user are named only when the first NCP opens. After
                    // that, they are already in this row.
                    inherits = std::mem::take(&mut grant.inherits);
                }
            }
            Transition::Leave { ending } => terminating::mark_not_open(&mut row, ending),
        }
        self.propose_row_with(ProposalOrigin::Link(serial), row, replaces, inherits);
    }

    fn propose_row(&mut self, origin: ProposalOrigin, row: SessionRow) {
        self.propose_row_with(origin, row, None, Vec::new());
    }

    fn propose_row_with(
        &mut self,
        origin: ProposalOrigin,
        row: SessionRow,
        replaces: Option<SessionKey>,
        inherits: Vec<ReusedPrefix>,
    ) {
        let serial = self.next_serial;
        self.next_serial = self.next_serial.wrapping_add(1);
        let row = row.into_shared();
        self.proposed.push_back((origin, row.clone()));
        self.commands.push_back(Command::Request(SessionRequest::Put { serial, row, replaces, inherits }));
    }

    /// Returns the row that the next change builds on: the newest proposed row, or else the accepted one.
    pub fn latest(&self) -> &SessionRow {
        self.proposed.back().map_or(&self.row, |(_, row)| row)
    }
}

/// Returns whether the frame is an LCP Terminate-Request (RFC 1661 §5.5), with or without the address and
/// control fields.
fn is_terminate_request(frame: &[u8]) -> bool {
    let frame = frame.strip_prefix(&[0xff, 0x03]).unwrap_or(frame);
    frame.starts_with(&[0xc0, 0x21, 0x05])
}

#[cfg(test)]
mod tests;
