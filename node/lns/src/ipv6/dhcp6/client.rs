//! DHCPv6 client for a site-to-site tunnel (RFC 8415 §18.2). It obtains and renews a delegated prefix.
//!
//! | State | Sends | Next state |
//! |---|---|---|
//! | soliciting | Solicit with Rapid Commit | requesting if an Advertise has a prefix; bound if a Reply has one |
//! | requesting | Request | bound if the Reply has a prefix; soliciting if not, or after ten tries |
//! | bound | nothing | renewing after T1 |
//! | renewing | Renew, to the delegating server | bound if the Reply has a prefix; rebinding after T2 |
//! | rebinding | Rebind, to any server | bound if the Reply has a prefix; soliciting when the prefix expires |
//!
//! The session's row stores only the prefix, so after a failover the new owner starts by rebinding.

use std::time::Duration;

use holdfast_ppp::Seed;
use ipnet::Ipv6Net;

use super::options::{MessageBuilder, Options, code, put_prefix};
use super::{Duid, IdentityAssociation, message};
use crate::entropy::SeededRng;
use crate::fnv1a;

/// Number of unanswered Requests after which the client solicits again (RFC 8415 §7.6).
const REQUESTS_MAX: u32 = 10;
/// The lifetime assumed for a prefix after a failover, when its real lifetime is unknown.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(3600);

/// The state machine of the DHCPv6 prefix delegation client.
#[derive(Debug)]
pub struct Client {
    /// The IAID. It distinguishes our site-to-site links, which share one DUID.
    association: [u8; 4],
    entropy: SeededRng,
    state: State,
    transaction: [u8; 3],
    /// When the first message of this exchange was sent.
    began: Duration,
    sent: u32,
    /// The current retransmission timeout.
    wait: Duration,
    due: Duration,
    lease: Option<Lease>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Soliciting,
    /// Contains the DUID of the selected server.
    Requesting(Vec<u8>),
    Bound,
    Renewing,
    Rebinding,
}

/// A delegated prefix with its server and deadlines.
#[derive(Clone, Debug)]
struct Lease {
    prefix: Ipv6Net,
    server: Vec<u8>,
    renew: Duration,
    rebind: Duration,
    end: Duration,
}

impl Client {
    /// Starts the client for the site-to-site link named `site`. `held` is the prefix already stored in the
    /// session's row.
    pub fn begin(now: Duration, site: &str, held: Option<Ipv6Net>, seed: impl Into<Seed>) -> Self {
        let lease = held.map(|prefix| Lease {
            prefix,
            server: Vec::new(),
            renew: now,
            rebind: now,
            end: now + ASSUMED_LIFETIME,
        });
        let state = match lease {
            Some(_) => State::Rebinding,
            None => State::Soliciting,
        };
        let mut client = Self {
            association: fnv1a(site).to_be_bytes(),
            entropy: SeededRng::new(seed),
            state: State::Soliciting,
            transaction: [0; 3],
            began: now,
            sent: 0,
            wait: Duration::ZERO,
            due: now,
            lease,
        };
        client.enter(now, state);
        client
    }

    /// Returns the currently delegated prefix.
    pub fn prefix(&self) -> Option<Ipv6Net> {
        self.lease.as_ref().map(|lease| lease.prefix)
    }

    /// Returns when [`Self::handle_timeout`] must be called next.
    pub fn poll_timeout(&self) -> Duration {
        self.due
    }

    /// Returns the next message if one is due. The prefix may expire in this call.
    pub fn handle_timeout(&mut self, now: Duration, duid: Duid) -> Option<Vec<u8>> {
        if now < self.due {
            return None;
        }
        let lease = |time: fn(&Lease) -> Duration| self.lease.as_ref().is_none_or(|lease| time(lease) <= now);
        match &self.state {
            State::Bound => self.enter(now, State::Renewing),
            State::Renewing if lease(|lease| lease.rebind) => self.enter(now, State::Rebinding),
            State::Rebinding if lease(|lease| lease.end) => {
                self.lease = None;
                self.enter(now, State::Soliciting);
            }
            State::Requesting(_) if self.sent >= REQUESTS_MAX => self.enter(now, State::Soliciting),
            _ => {}
        }
        let message = self.message(now, duid);
        self.sent += 1;
        self.schedule_retransmission(now);
        Some(message)
    }

    /// Handles a server's message, and returns whether the delegated prefix changed or was lost.
    pub fn handle_message(&mut self, now: Duration, duid: Duid, octets: &[u8]) -> bool {
        let before = self.prefix();
        if let Some(answer) = ServerMessage::parse(octets, (self.transaction, self.association), duid) {
            self.handle_server_message(now, &answer);
        }
        self.prefix() != before
    }

    fn handle_server_message(&mut self, now: Duration, answer: &ServerMessage<'_>) {
        match (&self.state, answer.kind, &answer.given) {
            (State::Soliciting, message::ADVERTISE, Some(_)) => {
                self.enter(now, State::Requesting(answer.server.to_vec()));
            }
            (State::Soliciting, message::REPLY, Some(given)) if answer.is_rapid => {
                self.bind(now, given, answer.server);
            }
            (State::Soliciting | State::Bound, ..) => {}
            (_, message::REPLY, Some(given)) => self.bind(now, given, answer.server),
            // A Reply without our IA, such as UnspecFail, leaves the lease unchanged. Retransmission
            // continues (RFC 8415 §18.2.10, §18.2.10.1).
            (State::Renewing | State::Rebinding, message::REPLY, None) if !answer.has_our_ia => {}
            (_, message::REPLY, None) => {
                self.lease = None;
                self.enter(now, State::Soliciting);
                // Back off before soliciting a server that has just refused.
                self.schedule_retransmission(now);
            }
            _ => {}
        }
    }

    fn bind(&mut self, now: Duration, given: &OfferedPrefix, server: &[u8]) {
        let seconds = |seconds: u32| now + Duration::from_secs(seconds.into());
        let or = |time: u32, otherwise: u32| if time == 0 { otherwise } else { time };
        self.lease = Some(Lease {
            prefix: given.prefix,
            server: server.to_vec(),
            renew: seconds(or(given.renew, given.preferred / 2)),
            rebind: seconds(or(given.rebind, given.preferred / 5 * 4)),
            end: seconds(given.valid),
        });
        self.enter(now, State::Bound);
    }

    fn enter(&mut self, now: Duration, state: State) {
        let [a, b, c, ..] = self.entropy.next_u64().to_be_bytes();
        self.transaction = [a, b, c];
        (self.began, self.sent, self.wait) = (now, 0, Duration::ZERO);
        self.due = match (&state, &self.lease) {
            // Wait at least a second, because a server may send lifetimes of zero.
            (State::Bound, Some(lease)) => lease.renew.max(now + Duration::from_secs(1)),
            _ => now,
        };
        self.state = state;
    }

    /// Doubles the retransmission timeout and adds ±10 % jitter (RFC 8415 §15).
    fn schedule_retransmission(&mut self, now: Duration) {
        let (first, longest) = match self.state {
            State::Soliciting => (1, 120),
            State::Requesting(_) => (1, 30),
            State::Bound | State::Renewing | State::Rebinding => (10, 600),
        };
        let doubled = (self.wait * 2).clamp(Duration::from_secs(first), Duration::from_secs(longest));
        self.wait = doubled;
        self.due = now + doubled * (90 + u32::from(self.entropy.next_u16() % 21)) / 100;
        let deadline = self.lease.as_ref().map(|lease| match self.state {
            State::Renewing => lease.rebind,
            _ => lease.end,
        });
        self.due = self.due.min(deadline.unwrap_or(Duration::MAX).max(now));
    }

    fn message(&self, now: Duration, duid: Duid) -> Vec<u8> {
        let (kind, server) = match (&self.state, &self.lease) {
            (State::Requesting(server), _) => (message::REQUEST, Some(server)),
            (State::Renewing, Some(lease)) => (message::RENEW, Some(&lease.server)),
            (State::Rebinding, Some(_)) => (message::REBIND, None),
            _ => (message::SOLICIT, None),
        };
        let mut writer = MessageBuilder::new(kind, self.transaction);
        writer.option(code::CLIENT_ID, &duid.0);
        if let Some(server) = server {
            writer.option(code::SERVER_ID, server);
        }
        let hundredths = now.saturating_sub(self.began).as_millis() / 10;
        let elapsed = u16::try_from(hundredths).unwrap_or(u16::MAX);
        writer.option(code::ELAPSED_TIME, &elapsed.to_be_bytes());
        writer.option(code::OPTION_REQUEST, &code::SOL_MAX_RT.to_be_bytes());
        if kind == message::SOLICIT {
            writer.option(code::RAPID_COMMIT, &[]);
        }
        let mut association = [&self.association[..], &[0; 8]].concat();
        if let Some(lease) = &self.lease {
            put_prefix(&mut association, lease.prefix, [0; 2], None);
        }
        writer.option(code::IA_PD, &association);
        writer.finish()
    }
}

/// A prefix from a server, with T1, T2 and its lifetimes in seconds.
#[derive(Clone, Copy, Debug)]
struct OfferedPrefix {
    prefix: Ipv6Net,
    renew: u32,
    rebind: u32,
    preferred: u32,
    valid: u32,
}

/// A server's message that matches our transaction ID and DUID.
#[derive(Debug)]
struct ServerMessage<'a> {
    kind: u8,
    server: &'a [u8],
    is_rapid: bool,
    has_our_ia: bool,
    given: Option<OfferedPrefix>,
}

impl<'a> ServerMessage<'a> {
    fn parse(octets: &'a [u8], (transaction, ours): ([u8; 3], [u8; 4]), duid: Duid) -> Option<Self> {
        let ([kind, named @ ..], rest) = octets.split_first_chunk::<4>()?;
        let options = Options::parse(rest)?;
        let is_ours = *named == transaction && options.find(code::CLIENT_ID) == Some(&duid.0[..]);
        let server = options.find(code::SERVER_ID).filter(|_| is_ours)?;
        let associations = options.all().filter(|(code, _)| *code == code::IA_PD);
        let mut matching = associations
            .filter_map(|(code, value)| Some((IdentityAssociation::parse(code, value)?, value)))
            .filter(|(association, _)| association.id == ours)
            .peekable();
        let has_our_ia = matching.peek().is_some();
        let given = matching.find_map(|(association, value)| parse_offered_prefix(association, value));
        Some(Self {
            kind: *kind,
            server,
            is_rapid: options.find(code::RAPID_COMMIT).is_some(),
            has_our_ia,
            given,
        })
    }
}

fn parse_offered_prefix(association: IdentityAssociation<'_>, value: &[u8]) -> Option<OfferedPrefix> {
    let word = |octets: &[u8], at: usize| {
        let word = octets.get(at..at + 4)?;
        Some(u32::from_be_bytes(word.try_into().ok()?))
    };
    let (renew, rebind) = (word(value, 4)?, word(value, 8)?);
    let prefixes = association.options.all().filter(|(code, _)| *code == code::IA_PREFIX);
    let mut given = prefixes.filter_map(|(_, value)| {
        let (preferred, valid) = (word(value, 0)?, word(value, 4)?);
        let address = <[u8; 16]>::try_from(value.get(9..25)?).ok()?;
        let prefix = Ipv6Net::new(address.into(), *value.get(8)?).ok()?.trunc();
        Some(OfferedPrefix { prefix, renew, rebind, preferred, valid })
    });
    given.find(|given| given.valid > 0 && given.prefix.prefix_len() > 0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Server, build_reply};
    use super::*;

    const START: Duration = Duration::from_secs(100);

    fn duid() -> Duid {
        Duid::of_cluster("isp-2")
    }

    fn net(text: &str) -> Ipv6Net {
        text.parse().expect("a prefix")
    }

    fn answer(delegated: Option<Ipv6Net>, request: &[u8]) -> Vec<u8> {
        let server =
            Server { duid: Duid::of_cluster("isp-1"), delegated: delegated.as_slice(), ..Server::default() };
        build_reply(&server, request, &mut Default::default()).expect("a reply")
    }

    /// Sends the next message to Holdfast's own server, handles the reply, and returns the type of the sent
    /// message.
    fn exchange(client: &mut Client, delegated: Option<Ipv6Net>) -> u8 {
        let now = client.poll_timeout();
        let sent = client.handle_timeout(now, duid()).expect("the timer is due");
        let reply = answer(delegated, &sent);
        client.handle_message(now, duid(), &reply);
        sent[0]
    }

    #[test]
    fn s_214_client_renews_its_prefix_and_drops_it_when_the_server_stops_replying() {
        let ours = net("2001:db8:200::/56");
        let mut client = Client::begin(START, "berlin", None, 1);
        assert_eq!(exchange(&mut client, Some(ours)), message::SOLICIT);
        assert_eq!(client.prefix(), Some(ours), "by rapid commit");
        let first_renewal = client.poll_timeout();
        assert!(first_renewal > START + Duration::from_secs(600));
        assert_eq!(exchange(&mut client, Some(ours)), message::RENEW);
        // The server stops answering.
        let mut sent = Vec::new();
        while client.prefix().is_some() {
            sent.extend(client.handle_timeout(client.poll_timeout(), duid()).map(|octets| octets[0]));
        }
        sent.dedup();
        assert_eq!(sent, [message::RENEW, message::REBIND, message::SOLICIT]);
    }

    #[test]
    fn server_without_rapid_commit_gets_solicit_then_request() {
        let ours = net("2001:db8:200::/56");
        let mut client = Client::begin(START, "berlin", None, 1);
        let solicit = client.handle_timeout(START, duid()).expect("the timer is due");
        let advertise = answer(Some(ours), &without_option(&solicit, code::RAPID_COMMIT));
        assert!(!client.handle_message(START, duid(), &advertise));
        assert_eq!(exchange(&mut client, Some(ours)), message::REQUEST);
        assert_eq!(client.prefix(), Some(ours));
    }

    fn without_option(octets: &[u8], left_out: u16) -> Vec<u8> {
        let mut writer = MessageBuilder::new(octets[0], [octets[1], octets[2], octets[3]]);
        let options = Options::parse(&octets[4..]).expect("valid options");
        options
            .all()
            .filter(|(code, _)| *code != left_out)
            .for_each(|(code, value)| writer.option(code, value));
        writer.finish()
    }

    #[test]
    fn new_owner_rebinds_the_stored_prefix_and_accepts_a_changed_one() {
        let (before, now) = (net("2001:db8:200::/56"), net("2001:db8:300::/56"));
        let mut client = Client::begin(START, "berlin", Some(before), 1);
        assert_eq!(exchange(&mut client, Some(before)), message::REBIND);
        assert_eq!(client.prefix(), Some(before));
        assert_eq!(exchange(&mut client, Some(now)), message::RENEW);
        assert_eq!(client.prefix(), Some(now));
        exchange(&mut client, None);
        assert_eq!(client.prefix(), None);
        assert!(client.poll_timeout() > START, "no immediate retry after a refusal");
    }

    #[test]
    fn reply_without_our_ia_keeps_the_lease() {
        let ours = Some(net("2001:db8:200::/56"));
        let mut client = Client::begin(START, "berlin", ours, 1);
        for kind in [message::REBIND, message::RENEW] {
            let now = client.poll_timeout();
            let request = client.handle_timeout(now, duid()).expect("the timer is due");
            let reply = answer(ours, &request);
            client.handle_message(now, duid(), &without_option(&reply, code::IA_PD));
            assert_eq!(client.prefix(), ours);
            assert_eq!(exchange(&mut client, ours), kind);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_answers_never_panic(
            octets in proptest::collection::vec(any::<u8>(), 0..200),
            lifetimes in any::<[u32; 4]>(),
        ) {
            let mut client = Client::begin(START, "berlin", None, 1);
            client.handle_timeout(START, duid());
            client.handle_message(START, duid(), &octets);
            let given = OfferedPrefix {
                prefix: net("2001:db8::/48"),
                renew: lifetimes[0],
                rebind: lifetimes[1],
                preferred: lifetimes[2],
                valid: lifetimes[3],
            };
            client.bind(START, &given, &octets);
            for _ in 0..20 {
                let due = client.poll_timeout();
                client.handle_timeout(due, duid());
                prop_assert!(client.poll_timeout() >= due);
            }
        }
    }
}
