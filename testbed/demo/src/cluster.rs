//! The cluster demo: three nodes behind an anycast address. Tunnels are divided into groups, and one node
//! owns each group. The node with the most groups is killed, and its groups fail over. Finally two nodes are
//! killed, and the last one keeps the subscribers online.
//!
//! The demo uses the lab, the LACs and the checks of the chaos scenarios. A second thread injects the faults,
//! while the main thread draws the chart.

use std::path::Path;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_host::wait;
use holdfast_lab::cluster::{
    self, ANYCAST, CORE, ChaosFixture, ChaosLab, Error, MedianAndMax, ParsedClusterStatus, Result,
    ScenarioResult,
};
use holdfast_lab::load_generator::{Command, OutageReport, SimulatorReport};

use super::DemoParams;
use super::canvas::LiveChart;
use super::screen::TimestampedPrinter;

const NODES: u8 = 3;
const TUNNELS: u32 = 20;
const SESSIONS: u32 = 200;
/// Milliseconds between two BFD packets.
const BFD_MS: u32 = 100;
/// Ping interval of each session. It grows with many sessions, to suit a small machine.
const PING_INTERVAL_MS: u32 = 20;
const MAX_PINGS_PER_MS: u32 = 10;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// How often the cluster status is polled. Each poll starts a process.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause between a node's restart and the `cluster undrain` that gives it tunnel groups again.
const PAUSE_AFTER_RESTART: Duration = Duration::from_secs(1);
/// A LAC gives up its tunnel after this time without a reply.
const LAC_TIMEOUT: Duration = Duration::from_secs(31);
/// How long the cluster may take to settle or to complete a command.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the demo. Returns whether the subscribers saw nothing worse than traffic gaps.
pub(crate) fn run_demo(setting: &DemoParams, program: &Path, screen: TimestampedPrinter) -> Result<bool> {
    let sessions = setting.sessions.unwrap_or(SESSIONS);
    let mut show = ClusterDemo::open(sessions, program, screen)?;
    let mut seen = Vec::new();
    let outcome = show.run_steps(setting, &mut seen);
    let verdict = show.fixture.finish("demo", outcome)?;
    let report = show.fixture.simulator.report()?;
    summary(sessions, &report, &verdict, &seen);
    Ok(verdict.passed() && report.sessions_open == u64::from(sessions))
}

/// The lab and its chart.
struct ClusterDemo {
    fixture: ChaosFixture,
    chart: LiveChart,
    /// The most recent cluster status.
    view: Mutex<ParsedClusterStatus>,
    ping_interval_ms: u32,
}

/// The interruptions of pings and control messages that one demo step caused.
struct DemoStepResult {
    what: &'static str,
    node: u8,
    since: OutageReport,
    /// One bar per sample, starting just before the event. `None` if the ping interval is longer than a
    /// sample.
    slow_motion: Option<String>,
}

impl ClusterDemo {
    fn open(sessions: u32, program: &Path, screen: TimestampedPrinter) -> Result<Self> {
        let interval_ms = PING_INTERVAL_MS.max(sessions / MAX_PINGS_PER_MS);
        let full_rate = f64::from(sessions) * 1000.0 / f64::from(interval_ms);
        let mut chart = LiveChart::new(screen, full_rate);
        chart.print_message(&format!(
            "building the lab: {NODES} nodes with anycast address {ANYCAST}, two BIRD routers, LACs and \
             a core host"
        ));
        let setting = cluster::ScenarioParams {
            sessions,
            tunnels: TUNNELS.min(sessions),
            seed: 1,
            sabotage: false,
            sequencing: false,
        };
        let bed = ChaosLab::build(&cluster::ChaosLabSettings {
            program: program.to_owned(),
            nodes: NODES,
            bfd_ms: BFD_MS,
            seed: setting.seed,
            ..Default::default()
        })?;
        let tunnels = setting.tunnels;
        chart.print_message(&format!("connecting {sessions} subscribers over {tunnels} L2TP tunnels, plus those that measure the control gap"));
        let mut fixture = ChaosFixture::open(bed, setting, None)?;
        fixture.begin()?;
        fixture.simulator.ping_every(interval_ms.into(), Some(CORE))?;
        let report = fixture.simulator.report()?;
        chart.begin(&report);
        chart.print_message(&format!(
            "all subscribers are online (median setup time {:.0} ms); each pings {CORE} every \
             {interval_ms} ms",
            report.setup_p50_ms
        ));
        chart.print_message(
            "the bars show ping replies; tunnels are divided into groups, and one node owns each group",
        );
        let view = Mutex::new(fixture.bed.cluster_view()?);
        Ok(Self { fixture, chart, view, ping_interval_ms: interval_ms })
    }

    /// Runs all steps and appends their results to `seen`.
    fn run_steps(&mut self, setting: &DemoParams, seen: &mut Vec<DemoStepResult>) -> Result<()> {
        self.watch(setting.watched)?;
        let victim = self.fixture.owner()?;
        seen.push(self.kill(victim, setting.dead)?);
        seen.push(self.start(victim)?);
        seen.push(self.undrain(victim, setting.watched)?);
        seen.push(self.kill(victim, setting.dead)?);
        seen.push(self.kill_second(victim, setting.outage)?);
        Ok(())
    }

    /// Kills a second node, which leaves the last one without a quorum for the duration of `outage`.
    fn kill_second(&mut self, first: u8, outage: Duration) -> Result<DemoStepResult> {
        let (second, last) = (first % NODES + 1, (first + 1) % NODES + 1);
        let pid = self.fixture.bed.node(second)?.pid().unwrap_or_default();
        let message = format!(
            "kill -9 {pid}: node {second} is down too, and node {last} is alone for {} s",
            outage.as_secs()
        );
        self.event('K', &message, |bed, view| {
            bed.node(second)?.kill()?;
            poll_status(bed, view, outage)
        })?;
        let remaining = &self.fixture.bed.node(last)?.run_cli(&["status"])?["ride_through_remaining_seconds"];
        let remaining =
            remaining.as_u64().ok_or_else(|| Error::Unmet(format!("node {last} does not ride through")))?;
        self.chart.print_message(&format!(
            "node {last} has no quorum: it takes no new calls, but keeps its subscribers online for another {remaining} s"
        ));
        self.report_gaps("quorum lost by the kill", second)
    }

    /// Draws the chart for `time` without injecting a fault.
    fn watch(&mut self, time: Duration) -> Result<()> {
        self.draw_while(|bed, view| poll_status(bed, view, time))
    }

    /// Kills the owner of most groups.
    fn kill(&mut self, node: u8, dead: Duration) -> Result<DemoStepResult> {
        let groups = groups(&self.fixture.bed.cluster_view()?, node);
        let pid = self.fixture.bed.node(node)?.pid().unwrap_or_default();
        let message = format!("kill -9 {pid}: node {node}, which owns {groups} tunnel groups, is down");
        self.event('K', &message, |bed, view| {
            bed.node(node)?.kill()?;
            poll_status(bed, view, dead)
        })?;
        let left: Vec<_> = self.view().nodes.iter().map(owned).collect();
        self.chart.print_message(&format!("tunnel groups after the failover: {}", left.join(", ")));
        self.report_gaps("kill", node)
    }

    /// Starts the node again and waits until it has caught up.
    fn start(&mut self, node: u8) -> Result<DemoStepResult> {
        let message = format!("restarting node {node}");
        self.event('S', &message, |bed, view| {
            bed.node(node)?.start()?;
            bed.wait_routes()?;
            wait_settled(bed, view, |_| true)?;
            poll_status(bed, view, PAUSE_AFTER_RESTART)
        })?;
        self.report_gaps("start", node)
    }

    /// Undrains the node, so that it gets its groups back.
    fn undrain(&mut self, node: u8, watched: Duration) -> Result<DemoStepResult> {
        let id = node.to_string();
        let message = format!("holdfast cluster undrain {id}: node {id} gets its share of the groups back");
        self.event('U', &message, |bed, view| {
            bed.node(node)?.run_cli(&["cluster", "undrain", &id])?;
            wait_settled(bed, view, |view| groups(view, node) > 0)?;
            poll_status(bed, view, watched)
        })?;
        self.report_gaps("undrain", node)
    }

    /// Runs `work`, then waits until every tunnel has had a HELLO answered.
    fn event(
        &mut self,
        mark: char,
        message: &str,
        work: impl FnOnce(&mut ChaosLab, &Mutex<ParsedClusterStatus>) -> Result<()> + Send,
    ) -> Result<()> {
        self.chart.event(mark, message);
        self.fixture.simulator.request(&Command::Mark)?;
        self.draw_while(work)?;
        let deadline = Instant::now() + LAC_TIMEOUT;
        loop {
            let since = since_mark(&self.fixture.simulator.report()?)?;
            // Tunnels without a reply by the deadline are reported.
            if since.control_gaps_ms.iter().all(Option::is_some) || Instant::now() > deadline {
                return Ok(());
            }
            self.watch(STATUS_POLL_INTERVAL)?;
        }
    }

    /// Prints and returns the traffic gaps since the last [`Self::event`] began.
    fn report_gaps(&mut self, what: &'static str, node: u8) -> Result<DemoStepResult> {
        let report = self.fixture.simulator.report()?;
        let seen = DemoStepResult {
            what,
            node,
            since: since_mark(&report)?,
            slow_motion: (self.ping_interval_ms == PING_INTERVAL_MS).then(|| self.chart.slow_motion()),
        };
        self.chart.print_message(&seen.gaps());
        Ok(seen)
    }

    /// Updates the chart while `work` runs on another thread.
    fn draw_while(
        &mut self,
        work: impl FnOnce(&mut ChaosLab, &Mutex<ParsedClusterStatus>) -> Result<()> + Send,
    ) -> Result<()> {
        let Self { fixture, chart, view, .. } = self;
        let ChaosFixture { simulator, bed, .. } = fixture;
        let view = &*view;
        std::thread::scope(|scope| {
            let work = scope.spawn(move || work(bed, view));
            let mut next = Instant::now();
            while !work.is_finished() {
                let report = simulator.report()?;
                chart.sample(&report, &lock(view));
                next = (next + SAMPLE_INTERVAL).max(Instant::now());
                sleep(next.saturating_duration_since(Instant::now()));
            }
            work.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn view(&self) -> ParsedClusterStatus {
        lock(&self.view).clone()
    }
}

impl DemoStepResult {
    fn gaps(&self) -> String {
        let data = MedianAndMax::of(&self.since.slow_gaps_ms);
        let answered: Vec<f64> = self.since.control_gaps_ms.iter().flatten().copied().collect();
        let control = MedianAndMax::of(&answered);
        let mut text = format!(
            "{} of node {}: data gap {:.0} / {:.0} ms, control gap {:.0} / {:.0} ms (median / longest)",
            self.what, self.node, data.median, data.longest, control.median, control.longest
        );
        let silent = self.since.control_gaps_ms.len() - answered.len();
        if silent > 0 {
            text += &format!(", {silent} tunnels got no reply");
        }
        text
    }
}

/// Polls the cluster status for `time`.
fn poll_status(bed: &ChaosLab, view: &Mutex<ParsedClusterStatus>, time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        refresh(bed, view);
        sleep(STATUS_POLL_INTERVAL.min(end.saturating_duration_since(Instant::now())));
    }
    Ok(())
}

/// Waits until the cluster has settled and its status satisfies `wanted`.
fn wait_settled(
    bed: &ChaosLab,
    view: &Mutex<ParsedClusterStatus>,
    wanted: impl Fn(&ParsedClusterStatus) -> bool,
) -> Result<()> {
    wait::wait_until("the cluster converges", CONVERGENCE_TIMEOUT, || {
        Ok(refresh(bed, view) && wanted(&lock(view)))
    })
}

/// Updates the cluster status and returns whether the cluster has settled. Without a quorum, the old status
/// is kept.
fn refresh(bed: &ChaosLab, view: &Mutex<ParsedClusterStatus>) -> bool {
    let Ok(new) = bed.cluster_view() else { return false };
    let settled = new.is_settled();
    *lock(view) = new;
    settled
}

fn lock(view: &Mutex<ParsedClusterStatus>) -> std::sync::MutexGuard<'_, ParsedClusterStatus> {
    view.lock().expect("no thread panics with the lock held")
}

fn since_mark(report: &SimulatorReport) -> Result<OutageReport> {
    let since = report.since_mark.clone();
    since.ok_or_else(|| Error::Unmet("the simulator has no mark".into()))
}

fn groups(view: &ParsedClusterStatus, node: u8) -> u32 {
    let members = view.nodes.iter();
    members.filter(|member| member.id == node).map(|member| member.groups).sum()
}

fn owned(member: &cluster::MemberStatus) -> String {
    format!("node {} owns {}", member.id, member.groups)
}

/// Prints the final results.
fn summary(sessions: u32, report: &SimulatorReport, verdict: &ScenarioResult, seen: &[DemoStepResult]) {
    println!();
    println!("Results for {sessions} subscribers");
    println!("  data gap: longest time without a ping reply, per session");
    println!("  control gap: time until an L2TP HELLO is acknowledged, per tunnel");
    println!("  bars: ping replies, one bar per 20 ms, starting 100 ms before the event");
    println!();
    for seen in seen {
        println!("  {}", seen.gaps());
        if let Some(bars) = &seen.slow_motion {
            println!("    {bars}");
        }
    }
    println!("  pings answered         {} of {}", report.pings_answered, report.pings_sent);
    println!("  sessions up            {}", report.sessions_open);
    println!("  sessions unresponsive  {}", verdict.sessions_silent);
    println!("  control channels stuck {}", verdict.control_channels_stuck);
    for (reason, count) in verdict.losses.iter().chain(&verdict.failures) {
        println!("  {count} x {reason}");
    }
    for violation in verdict.violations() {
        println!("  check failed: {violation}");
    }
    if let Some(evidence) = &verdict.evidence {
        println!("  data and logs are kept in {}", evidence.display());
    }
    println!("  sessions renegotiated  {}", verdict.sessions_renegotiated);
    println!("  sessions lost          {}", verdict.sessions_lost);
}
