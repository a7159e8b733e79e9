//! Scenarios for the link reset tests, each with the number of resets that it may cause.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use holdfast_host::{Error, Result};
use holdfast_io::netlink::NotrackTable;
use holdfast_lab::error::expect_that;
use holdfast_lab::load_generator::{Command, Simulator};

use super::member::Member;
use super::topology::{NicKind, NicTopology};
use crate::suites::keeper::{wait_for, wait_within};

/// Allows three nodes to attach one after another. The leader reserves each turn for 15 seconds longer than
/// it takes.
const ALL_TURNS_TIMEOUT: Duration = Duration::from_secs(240);

type ScenarioStepFn = fn(&mut NicFixture) -> Result<()>;

struct NicFixture {
    lac: Simulator,
    bed: NicTopology,
}

/// After the start, no link is reset until a route moves to another NIC.
pub(super) fn cluster(program: &Path, wiring: NicKind) -> Result<()> {
    let steps: [(&str, ScenarioStepFn); 5] = [
        ("the first call, kill -9 and flushed neighbours", NicFixture::killed_after_first_call),
        ("the last call ends", NicFixture::last_call_ends),
        ("a firewall rule, and a restart with it", NicFixture::firewall),
        ("reload", NicFixture::reload),
        ("an orderly restart", NicFixture::restart),
    ];
    NicFixture::run_scenario(NicTopology::build(program, wiring, 3)?, |fixture| {
        let at_start = fixture.resets()?;
        for (name, step) in steps {
            step(fixture).map_err(|error| Error::unmet(format!("{name}: {error}")))?;
            fixture.expect_resets(name, at_start)?;
        }
        // Each further member would add 15 seconds to the quick run.
        let moved = if wiring == NicKind::Igb { 3 } else { 2 };
        fixture.attach_in_turn(moved)?;
        fixture.expect_resets("routes move to another NIC", at_start + moved)
    })
}

/// Checks a standalone node: with a subscriber online, only a reload attaches the XDP program to another NIC.
/// Only `keeper --end` detaches it.
pub(super) fn standalone(program: &Path) -> Result<()> {
    NicFixture::run_scenario(NicTopology::build(program, NicKind::Veth, 1)?, |fixture| {
        fixture.call()?;
        let node = &fixture.bed.members[0];
        node.use_spare()?;
        wait_for("status to ask for a reload", || Ok(node.fast_path().text.contains("holdfast reload")))?;
        fixture.expect_resets("a route moves while a subscriber is online", 2)?;
        node.cli("reload")?;
        wait_for("spare to open", || Ok(node.fast_path().interfaces.len() == 3))?;
        fixture.expect_pings()?;
        fixture.hang_up()?;
        let node = &mut fixture.bed.members[0];
        node.node.terminate()?;
        expect_that(node.programs("")? == 3, || "a stop has detached the XDP program".to_owned())?;
        node.end_keeper()?;
        wait_for("the keeper to detach the XDP program", || Ok(node.programs("")? == 0))
    })
}

impl NicFixture {
    fn run_scenario(bed: NicTopology, scenario: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let mut fixture = Self { lac: bed.lac()?, bed };
        let result = fixture.wait_for_fast_path().and_then(|()| scenario(&mut fixture));
        result.map_err(|error| fixture.bed.with_logs(error))
    }

    fn killed_after_first_call(&mut self) -> Result<()> {
        self.call()?;
        let first = &mut self.bed.members[0];
        first.node.kill()?;
        first.namespace.ip("neigh flush all")?;
        self.expect_pings()?;
        self.bed.members[0].node.spawn()?;
        self.wait_for_fast_path()?;
        self.expect_pings()
    }

    fn last_call_ends(&mut self) -> Result<()> {
        self.hang_up()?;
        self.poll_nics()?;
        self.wait_for_fast_path()?;
        self.call()
    }

    fn firewall(&mut self) -> Result<()> {
        let add_rules = |member: &Member| {
            let created = member.namespace.enter(|| NotrackTable::make("elsewhere", &[9]))?;
            created.map_err(|source| Error::io("nftables", source))
        };
        let rules = self.bed.members.iter().map(add_rules).collect::<Result<Vec<_>>>()?;
        self.poll_nics()?;
        let is_off = |member: &Member| member.fast_path().text.starts_with("off: the host applies firewall");
        wait_for("the fast path to close", || Ok(self.bed.members.iter().all(is_off)))?;
        self.restart_first()?;
        wait_for("node 1", || Ok(is_off(&self.bed.members[0])))?;
        self.expect_pings()?;
        drop(rules);
        self.poll_nics()?;
        self.wait_for_fast_path()
    }

    fn reload(&mut self) -> Result<()> {
        self.poll_nics()?;
        self.expect_pings()
    }

    fn restart(&mut self) -> Result<()> {
        self.restart_first()?;
        self.wait_for_fast_path()?;
        self.expect_pings()
    }

    /// Restarts node 1, and checks that its NICs keep the XDP program while it is stopped.
    fn restart_first(&mut self) -> Result<()> {
        self.bed.route_to(2)?;
        let first = &mut self.bed.members[0];
        let before = first.programs("")?;
        first.node.terminate()?;
        self.expect_pings()?;
        let first = &mut self.bed.members[0];
        expect_that(before > 0 && first.programs("")? == before, || {
            "a stop has detached the XDP program".to_owned()
        })?;
        first.node.spawn()?;
        wait_for("node 1 to announce its routes", || first.is_announced())?;
        self.bed.route_to(1)
    }

    /// Moves the default routes of `count` members to `spare` at once, and checks that they attach the
    /// program one at a time.
    fn attach_in_turn(&mut self, count: usize) -> Result<()> {
        self.bed.members[0].cli("cluster rebalance")?;
        let members = &self.bed.members[..count];
        members.iter().try_for_each(Member::use_spare)?;
        self.poll_nics()?;
        let mut handed_over = BTreeSet::new();
        wait_within(ALL_TURNS_TIMEOUT, "all turns", || {
            sleep(Duration::from_millis(250));
            let (mut withdrawn, mut done) = (Vec::new(), 0);
            for member in members {
                let (id, has_program) = (member.id, member.programs("spare")? > 0);
                expect_that(!has_program || handed_over.contains(&id), || {
                    format!("node {id} has attached the XDP program without withdrawing first")
                })?;
                if member.is_announced()? {
                    done += usize::from(has_program && member.groups()? > 0);
                    continue;
                }
                withdrawn.push(id);
                if member.groups()? == 0 && member.programs("spare")? == 0 {
                    handed_over.insert(id);
                }
            }
            expect_that(withdrawn.len() < 2, || format!("the nodes {withdrawn:?} are withdrawn together"))?;
            Ok(done == count)
        })?;
        let uses_spare = |member: &Member| member.fast_path().interfaces.iter().any(|nic| nic == "spare");
        wait_for("spare to open", || Ok(members.iter().all(uses_spare)))?;
        self.expect_pings()
    }

    /// Returns when the subscriber is in the XDP maps of node 1.
    fn call(&mut self) -> Result<()> {
        self.lac.dial(1, None)?;
        wait_for("the call", || {
            let report = self.lac.report()?;
            Ok(report.sessions_open == 1 && self.bed.members[0].fast_path().sessions == 1)
        })
    }

    fn hang_up(&mut self) -> Result<()> {
        let all = Command::HangUp { from: 0, sessions: None, by: Default::default() };
        self.lac.request(&all)?;
        let is_empty = |member: &Member| member.fast_path().sessions == 0;
        wait_for("the end of the call", || Ok(self.bed.members.iter().all(is_empty)))
    }

    /// Checks that ten more pings are answered and that no session has been lost.
    fn expect_pings(&mut self) -> Result<()> {
        let mut first = None;
        wait_for("answers to the subscriber's pings", || {
            let report = self.lac.report()?;
            expect_that(report.sessions_lost == 0, || format!("a session was lost: {:?}", report.losses))?;
            Ok(report.pings_answered >= *first.get_or_insert(report.pings_answered) + 10)
        })
    }

    /// A reload makes each node poll its NICs at once.
    fn poll_nics(&self) -> Result<()> {
        self.bed.members.iter().try_for_each(|member| member.cli("reload").map(drop))
    }

    fn wait_for_fast_path(&self) -> Result<()> {
        self.bed.members.iter().try_for_each(Member::wait_for_fast_path)
    }

    fn resets(&self) -> Result<usize> {
        self.bed.members.iter().map(Member::resets).sum()
    }

    fn expect_resets(&self, after: &str, expected: usize) -> Result<()> {
        let resets = self.resets()?;
        println!("    {after}: {resets} link resets so far");
        expect_that(resets == expected, || format!("{after}: {resets} link resets instead of {expected}"))
    }
}
