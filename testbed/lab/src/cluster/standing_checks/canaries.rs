//! Canary subscribers, which run in the background and which no scenario touches. Each canary LAC has one
//! subscriber that stays online and answers every LCP echo, and one that keeps logging in and out.

use std::net::Ipv4Addr;
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_host::command::current_executable;

use super::service_checks::LOGIN_LIMIT;
use super::timeline::TimeSpan;
use crate::cluster::error::Result;
use crate::cluster::topology::{CORE, ChaosLab};
use crate::load_generator::{
    Command, HangUpMethod, LacProfiles, LoadGeneratorConfig, SessionState, Simulator,
};

/// The names of the users and of the LACs start with this.
pub(crate) const CANARY: &str = "canary";
pub(super) const FIRST_LAC: Ipv4Addr = Ipv4Addr::new(10, 10, 1, 230);
/// Each LAC has one tunnel. With this many, every node is likely to own one.
pub(super) const LACS: u16 = 12;
const LINES: u32 = LACS as u32;
const PING_INTERVAL_MS: u64 = 200;
/// A call is cleared and placed again if PPP has not started within this time.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The call timeout once PPP has started. On a busy machine, PPP needs time for retransmissions.
const PPP_TIMEOUT: Duration = Duration::from_secs(20);
/// The first of the short sessions lasts this long, and each further one two seconds longer.
const SHORTEST_SESSION: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(500);

/// The running canaries. They end on [`Self::stop`] or on drop.
#[derive(Debug)]
pub(crate) struct CanarySubscribers {
    /// Prefix of the user names, which end in a number.
    pub prefix: String,
    /// For each login, the subscriber and the time from the first attempt to the success.
    pub logins: Receiver<(u32, TimeSpan)>,
    thread: Option<(mpsc::Sender<()>, JoinHandle<Result<Simulator>>)>,
}

#[derive(Clone, Copy)]
enum CanaryState {
    Online { since: Duration },
    Dialling { since: Duration, attempt: Duration },
}

impl CanarySubscribers {
    /// Starts the canaries and waits for their logins. `round` is part of the user names, so that each run
    /// has its own line quality graphs.
    pub(super) fn start(bed: &ChaosLab, origin: Instant, round: u64) -> Result<Self> {
        let prefix = format!("{CANARY}{round}-");
        let plan = LoadGeneratorConfig {
            lacs: LACS,
            source: FIRST_LAC.into(),
            host_name: format!("{CANARY}%"),
            tunnels: LINES,
            sessions: 2 * LINES,
            user: format!("{prefix}%"),
            ping_interval_ms: PING_INTERVAL_MS,
            ping_host: Some(CORE),
            profiles: Some(LacProfiles::Rfc2661),
            seed: round,
            ..bed.plan()
        };
        let mut simulator =
            Simulator::spawn_by(bed.lac.command(current_executable()), &bed.with_version(plan))?;
        simulator.dial(2 * LINES, None)?;
        simulator.wait_until("the canaries' logins", LOGIN_LIMIT, |report| {
            report.sessions_open == u64::from(2 * LINES)
        })?;
        let ((stop, stopped), (report, logins)) = (mpsc::channel(), mpsc::channel());
        let thread = std::thread::Builder::new()
            .name("canaries".into())
            .spawn(move || redial(&mut simulator, origin, &stopped, &report).map(|()| simulator))?;
        Ok(Self { prefix, logins, thread: Some((stop, thread)) })
    }

    /// The users that stay online.
    pub(crate) fn steady_users(&self) -> impl Iterator<Item = String> {
        (0..LINES).map(|number| format!("{}{number}", self.prefix))
    }

    /// Waits for the logins in progress, and returns the LACs.
    pub(super) fn stop(&mut self) -> Result<Simulator> {
        let (stop, thread) = self.thread.take().expect("they are stopped once");
        drop(stop);
        thread.join().expect("the thread does not panic")
    }
}

fn redial(
    simulator: &mut Simulator,
    origin: Instant,
    stop: &Receiver<()>,
    report: &mpsc::Sender<(u32, TimeSpan)>,
) -> Result<()> {
    let (mut phases, mut deadline) =
        ([CanaryState::Online { since: origin.elapsed() }; LINES as usize], None);
    while deadline.is_none() || phases.iter().any(|phase| matches!(phase, CanaryState::Dialling { .. })) {
        simulator.dial(2 * LINES, None)?;
        std::thread::sleep(POLL);
        let (sessions, now) = (simulator.sessions()?, origin.elapsed());
        if stop.try_recv() == Err(TryRecvError::Disconnected) {
            deadline.get_or_insert(now + LOGIN_LIMIT);
        }
        for (phase, session) in phases.iter_mut().zip(&sessions[LINES as usize..]) {
            let duration = SHORTEST_SESSION + 2 * Duration::from_secs((session.subscriber - LINES).into());
            let is_over = session.state == SessionState::Open || deadline.is_some_and(|at| now > at);
            let timeout = if session.lcp_requests == 0 { CALL_TIMEOUT } else { PPP_TIMEOUT };
            let since = match *phase {
                CanaryState::Dialling { since, .. } if is_over => {
                    // There is no receiver after the scenario has been aborted.
                    let _ = report.send((session.subscriber, since..now));
                    *phase = CanaryState::Online { since: now };
                    continue;
                }
                CanaryState::Dialling { since, attempt } if now > attempt + timeout => since,
                CanaryState::Online { since } if now > since + duration && deadline.is_none() => now,
                CanaryState::Dialling { .. } | CanaryState::Online { .. } => continue,
            };
            *phase = CanaryState::Dialling { since, attempt: now };
            if matches!(session.state, SessionState::Open | SessionState::Pending) {
                simulator.request(&Command::HangUp {
                    from: session.subscriber,
                    sessions: Some(1),
                    by: HangUpMethod::Disconnect,
                })?;
            }
        }
    }
    Ok(())
}
