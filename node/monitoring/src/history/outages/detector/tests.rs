//! Plays calls through the classification and the detector, in virtual time.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;

use holdfast_config::Config;
use holdfast_lns::reason;

use super::super::classify::{AcceptedBy, Call};
use super::super::known_lacs::KnownLacs;
use super::super::text;
use super::*;
use crate::history::CallRecord;

const CONFIG: &str = "[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/16']\n\
    [[radius]]\naddress = '127.0.0.1'\nsecret = 's'\n\
    [[lac]]\nname = 'old'\nhost_name = 'old'\nallowed = false\n\
    [[lac]]\nname = 'carrier'\nhost_name = 'bng-*'\naddresses = ['192.0.2.0/24']\nsecret = 's'\n\
    [[lac]]\nname = 'vpn'\naddresses = ['0.0.0.0/1']\n\
    [[lac]]\nname = 'any'\naddresses = ['::/0']\nsecret = 's'\n";
const LAC: &str = "bng-1@192.0.2.1";
const BACKUP: &str = "bng-2@192.0.2.2";
const HOUR_S: u64 = 3_600;

struct Node {
    config: Config,
    detector: OutageDetector,
    census: Census,
    lacs: KnownLacs,
    now_s: u64,
    serial: u64,
}

impl Node {
    fn with_online(users: u32) -> Self {
        let mut node = Self {
            config: Config::parse(Path::new("h.toml"), CONFIG, []).unwrap(),
            detector: OutageDetector::new(1_000),
            census: Census { is_current: true, ..Census::default() },
            lacs: KnownLacs::default(),
            now_s: 1_000,
            serial: 0,
        };
        node.log_in(LAC, 0..users).wait(10);
        node
    }

    fn play(
        &mut self,
        lac: &str,
        users: Range<u32>,
        record: CallRecord,
        by: Option<AcceptedBy>,
    ) -> &mut Self {
        let (host, address) = host_and_address(lac);
        let mut record = record.by(SocketAddr::new(address.parse().unwrap(), 1701), host.as_bytes());
        for user in users {
            (record.user, record.calling_number) = (format!("u{user}").into(), user.to_string().into());
            record.over_ms = self.now_s * 1_000;
            self.serial += 1;
            let call = Call::new(&self.config, &self.lacs, &record).unwrap();
            for input in by.map_or_else(
                || call.ended(self.serial),
                |by| call.online(by, |kind| self.detector.has_failures(kind)),
            ) {
                self.detector.handle_input(self.now_s, input);
            }
        }
        self
    }

    fn log_in(&mut self, lac: &str, users: Range<u32>) -> &mut Self {
        self.census.lacs.entry(lac.into()).or_default().online += users.len() as u64;
        self.play(lac, users, CallRecord::default(), Some(AcceptedBy::Radius))
    }

    fn lose(&mut self, lac: &str, users: Range<u32>, why: Why) -> &mut Self {
        self.census.lacs.get_mut(lac).unwrap().online -= users.len() as u64;
        self.census.lacs.retain(|_, lac| lac.online > 0);
        self.play(lac, users, CallRecord { online_ms: 1, ..ended(why, "") }, None)
    }

    fn fail(&mut self, lac: &str, users: Range<u32>, why: Why) -> &mut Self {
        self.play(lac, users, ended(why, ""), None)
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            self.now_s += 1;
            self.census.table_ms += 1_000;
            self.detector.handle_timeout(self.now_s, &self.census);
            self.lacs.update(self.now_s, &self.census, [].iter());
        }
        self
    }

    fn learn_from(&mut self, other: &Self) -> &mut Self {
        let open = other.detector.open.values().cloned().map(Input::Reported);
        for input in open.chain(other.detector.ended().map(Input::Ended)) {
            self.detector.handle_input(self.now_s, input);
        }
        self
    }

    /// Checks the codes and the numbers of subscribers after five seconds.
    #[track_caller]
    fn shows(&mut self, expected: &[(&str, u64)]) -> &mut Self {
        self.wait(5);
        let problems = text::problems(&self.detector, &self.census);
        let found = problems.iter().map(|it| (it.code.as_str(), it.subscribers.unwrap_or(0)));
        assert_eq!(Vec::from_iter(found), expected, "{problems:?}");
        self
    }

    fn text(&self) -> String {
        text::problems(&self.detector, &self.census).remove(0).text
    }
}

fn ended(why: Why, detail: &str) -> CallRecord {
    CallRecord::default().because(Some(&reason::of(why, detail)))
}

#[test]
fn lost_subscribers_are_an_outage_until_they_are_back() {
    for (why, cause) in [
        (Why::LacSilent, "LAC stopped answering"),
        (Why::LacClosedTunnel, "closed the tunnel"),
        (Why::LacCleared, "cleared their calls"),
        (Why::Silent, "stopped answering together"),
        (Why::Internal, "internal error"),
    ] {
        let mut node = Node::with_online(30);
        node.lose(LAC, 0..3, Why::LineLost).lose(LAC, 3..30, why).shows(&[("lac_outage", 30)]);
        assert!(node.text().contains(cause), "{}", node.text());
        node.wait(HOUR_S).shows(&[("lac_outage", 30)]);
        assert_eq!(node.lacs.gone().count(), 1);
        node.log_in(LAC, 0..10).shows(&[("lac_outage", 20)]);
        node.log_in(BACKUP, 10..28).shows(&[]);
    }
}

#[test]
fn planned_disconnects_idle_lacs_and_moves_between_lacs_raise_nothing() {
    for why in
        [Why::Operator, Why::Shutdown, Why::RadiusOrder, Why::SessionTimeout, Why::IdleTimeout, Why::HungUp]
    {
        Node::with_online(30).lose(LAC, 0..30, why).shows(&[]);
    }
    Node::with_online(0).lose(LAC, 0..0, Why::LacSilent).shows(&[]);
    let (mut node, old) = (Node::with_online(30), "old@192.0.2.9");
    node.lose(LAC, 0..30, Why::LacCleared).log_in(old, 0..30).shows(&[]);
    node.lose(old, 0..30, Why::LacClosedTunnel).fail(old, 0..30, Why::LacUnknown).shows(&[]);
    node.play(LAC, 0..30, ended(Why::CallRefused, "shutting down"), None).shows(&[]);
}

#[test]
fn churn_on_a_large_lac_neither_raises_nor_prolongs_an_outage() {
    let mut node = Node::with_online(1_000);
    node.lose(LAC, 0..30, Why::LineLost).shows(&[]);
    node.lose(LAC, 30..38, Why::LacSilent).shows(&[("lac_outage", 8)]);
    node.lose(LAC, 40..70, Why::LineLost).shows(&[("lac_outage", 8)]);
    node.log_in(LAC, 30..38).shows(&[]);
}

#[test]
fn lines_that_share_a_user_name_are_counted_separately() {
    let mut node = Node::with_online(30);
    (0..30).for_each(|_| _ = node.lose(LAC, 0..1, Why::LacSilent));
    node.log_in(BACKUP, 0..1).shows(&[("lac_outage", 30)]);
}

#[test]
fn one_vpn_user_raises_nothing_but_all_of_them_do() {
    let mut node = Node::with_online(0);
    for _ in 0..20 {
        node.log_in("pc@10.0.0.1", 0..1).wait(1).lose("pc@10.0.0.1", 0..1, Why::LacSilent).shows(&[]);
    }
    assert_eq!(node.lacs, KnownLacs::default());
    for user in 1..12 {
        let client = format!("pc@10.0.1.{user}");
        node.log_in(&client, user..user + 1).lose(&client, user..user + 1, Why::LacSilent);
    }
    node.shows(&[("profile_outage", 12)]).log_in("pc@10.0.0.2", 0..12).shows(&[]);
}

#[test]
fn scans_raise_nothing() {
    let mut node = Node::with_online(0);
    node.fail("x@2001:db8::1", 0..50, Why::LacSecret);
    for _ in 0..5 {
        node.fail("bng-1@203.0.113.1", 0..50, Why::LacUnknown);
        node.fail("x@10.0.0.1", 0..50, Why::RadiusRefused).fail("x@10.0.0.1", 0..50, Why::NoPpp).shows(&[]);
    }
}

#[test]
fn configured_lac_that_keeps_trying_is_a_problem_until_it_opens_a_new_tunnel() {
    for (lac, why) in [(LAC, Why::LacSecret), ("typo@192.0.2.1", Why::LacUnknown)] {
        let mut node = Node::with_online(1);
        node.fail(lac, 0..2, why).shows(&[]).wait(200).fail(lac, 0..1, why);
        node.wait(HOUR_S).shows(&[("lac_cannot_connect", 0)]);
        node.census.lacs.get_mut(LAC).unwrap().newest_tunnel_ms = node.census.table_ms;
        node.shows(&[]);
    }
}

#[test]
fn problems_of_unlisted_peers_are_limited_and_expire() {
    let mut node = Node::with_online(0);
    for _ in 0..5 {
        (0..20).for_each(|host| _ = node.fail(&format!("{host}@2001:db8::1"), 0..1, Why::LacSecret));
        node.wait(2);
    }
    node.shows(&[("lac_cannot_connect", 0); UNLISTED_MAX]).wait(HOUR_S).shows(&[]);
    assert_eq!((node.detector.take_dropped(), node.detector.evidence.len()), (12, 0));
}

#[test]
fn failing_logins_are_a_problem_until_one_of_their_kind_succeeds() {
    use AcceptedBy::{LocalUsers, NextLns, Radius};
    for (why, code, unrelated, proof) in [
        (Why::RadiusSilent, "logins_unanswered", (LAC, LocalUsers), Radius),
        (Why::RadiusRefused, "logins_rejected", (LAC, LocalUsers), Radius),
        (Why::UnknownUser, "logins_rejected", (LAC, Radius), LocalUsers),
        (Why::NoFreeAddress, "pool_exhausted", (LAC, NextLns), Radius),
        (Why::CallRefused, "calls_refused", ("pc@10.0.0.1", Radius), Radius),
        (Why::NoPpp, "calls_failing", (BACKUP, Radius), Radius),
        (Why::OnwardSilent, "switching_failing", (LAC, Radius), NextLns),
    ] {
        let mut node = Node::with_online(0);
        (0..20).for_each(|_| _ = node.fail(LAC, 0..2, why));
        node.shows(&[]).fail(LAC, 0..12, why).wait(HOUR_S);
        node.play(unrelated.0, 50..51, CallRecord::default(), Some(unrelated.1)).shows(&[(code, 12)]);
        node.play(LAC, 0..1, CallRecord::default(), Some(proof)).shows(&[]);
    }
}

#[test]
fn one_freed_address_does_not_end_an_exhausted_pool() {
    let mut node = Node::with_online(0);
    node.census.exhausted.insert(Kind::PoolExhausted.of("carrier"));
    node.fail(LAC, 0..12, Why::NoFreeAddress).wait(1).log_in(LAC, 0..1).shows(&[("pool_exhausted", 12)]);
    node.census.exhausted.clear();
    node.shows(&[]);
}

#[test]
fn suspended_accounts_raise_nothing_and_no_reply_message_is_kept() {
    let mut node = Node::with_online(2_000);
    node.fail(LAC, 3_000..3_030, Why::RadiusRefused).shows(&[]).log_in(LAC, 2_000..2_001).wait(HOUR_S);
    node.fail(LAC, 3_000..3_030, Why::RadiusRefused).shows(&[]);
    node.play(LAC, 0..10, ended(Why::RadiusRefused, "Ada"), None).shows(&[("logins_rejected", 10)]);
    assert!(!format!("{:?}", node.detector).contains("Ada"));
}

#[test]
fn node_that_has_missed_an_outage_adopts_it_and_needs_a_current_table_to_end_it() {
    let (mut first, mut second) = (Node::with_online(30), Node::with_online(30));
    first.lose(LAC, 0..30, Why::LacSilent).wait(1);
    second.census.is_current = false;
    second.learn_from(&first).shows(&[("lac_outage", 30)]);
    second.census.lacs.clear();
    second.census.is_current = true;
    second.log_in(LAC, 0..10).shows(&[("lac_outage", 20)]).log_in(LAC, 10..30).shows(&[]);
    first.learn_from(&second).shows(&[]);
}

#[test]
fn dismissed_outage_returns_only_after_new_failures_whatever_the_clocks_say() {
    let [mut node, mut stale] = [30, 30].map(Node::with_online);
    stale.lose(LAC, 0..30, Why::LacSilent).wait(1);
    node.lose(LAC, 0..30, Why::LacSilent).wait(1);
    let dismissal =
        Input::Ended(Ended { code: "lac_outage".into(), subject: LAC.into(), at_s: node.now_s + HOUR_S });
    node.detector.handle_input(node.now_s, dismissal.clone());
    node.learn_from(&stale).shows(&[]);
    node.log_in(LAC, 0..9).lose(LAC, 0..9, Why::LacSilent).wait(1);
    node.detector.handle_input(node.now_s, dismissal);
    node.shows(&[("lac_outage", 9)]);
}
