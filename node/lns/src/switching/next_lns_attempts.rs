//! Tunnel switching: tries the candidate LNSs in order until one accepts the session.
//!
//! ```text
//!         ┌─── timeout or refusal: next LNS ───┐
//!         v                                    │
//!  ──> find a tunnel ──> wait for the answer ──┴──> switched until the call ends
//! ```
//!
//! `T` identifies an LNS. The caller finds the tunnel to it, and may have to open one first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::{Reason, Why};
use holdfast_protocol::{SessionIds, TunnelId};

use crate::reason;

/// Time that an LNS has to accept the call before the next LNS is tried.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(6);
/// Time to get at least a half-open tunnel to an LNS before the next LNS is tried.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(10);
/// How often to check for a tunnel that is being opened.
const TUNNEL_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum subscriber frames buffered until an LNS accepts the call. The subscriber would retransmit these
/// first requests only after seconds.
const FRAMES_MAX: usize = 8;

/// The number of a switching attempt, and the outbound call that it placed.
pub(crate) type SwitchingAttempt = (u32, SessionIds);

/// Given two outbound calls for one session, returns the call of the older attempt, which is unused and must
/// be cleared. Attempt numbers wrap around.
pub fn superseded_call(
    (latest, known): SwitchingAttempt,
    (attempt, call): SwitchingAttempt,
) -> Option<SessionIds> {
    let is_older = attempt.wrapping_sub(latest) > u32::MAX / 2;
    (known != call).then_some(if is_older { call } else { known })
}

/// An action or event that the caller must handle.
#[derive(Debug, PartialEq)]
pub enum Command<T> {
    /// Find a tunnel to [`LnsSelection::target`], and pass the result to [`LnsSelection::handle_tunnel`].
    FindTunnel,
    /// Cancel the call that this tunnel was asked to place.
    GiveUp(TunnelId),
    /// An LNS did not accept the call, and the next one is tried.
    NotTaken {
        /// The LNS that failed.
        target: T,
        /// Why the attempt failed.
        reason: Arc<Reason>,
        /// Whether the LNS was unresponsive.
        is_silent: bool,
    },
    /// An LNS has accepted the call.
    Taken(SessionIds),
    /// Send a PPP frame on the outbound call.
    SendFrame(SessionIds, Vec<u8>),
    /// No LNS accepted the call, or the LNS that accepted it has ended it.
    Over(Arc<Reason>),
}

/// The state machine that selects the next LNS for a switched session and tracks the outbound call.
#[derive(Debug)]
pub struct LnsSelection<T> {
    /// The remaining LNSs. The first is the current target.
    targets: VecDeque<T>,
    attempt: u32,
    /// The tunnel that was asked to place the call.
    tunnel: Option<TunnelId>,
    /// The outbound call, once an LNS has accepted it.
    call: Option<SessionIds>,
    frames: Vec<Vec<u8>>,
    /// Hashes of the buffered frames that were sent when the call was accepted.
    released: Vec<u64>,
    last_reason: Arc<Reason>,
    /// When the attempt at the current target began.
    started_at: Option<Duration>,
    wake_at: Option<Duration>,
    commands: VecDeque<Command<T>>,
}

impl<T> LnsSelection<T> {
    /// Starts with the first target. `first` is the first attempt number. It comes from the replicated clock,
    /// so that attempt numbers keep rising after a failover.
    pub fn begin(targets: VecDeque<T>, first: u32) -> Self {
        let mut passed = Self::new(targets, first);
        passed.find_tunnel();
        passed
    }

    /// Restores the state of a session that is already switched to `call`.
    pub fn standing(call: SessionIds, attempt: u32) -> Self {
        Self { call: Some(call), ..Self::new(VecDeque::new(), attempt) }
    }

    fn new(targets: VecDeque<T>, attempt: u32) -> Self {
        Self {
            targets,
            attempt,
            tunnel: None,
            call: None,
            frames: Vec::new(),
            released: Vec::new(),
            last_reason: Arc::default(),
            started_at: None,
            wake_at: None,
            commands: VecDeque::new(),
        }
    }

    /// Returns the LNS that is being tried or has accepted the call.
    pub fn target(&self) -> Option<&T> {
        self.targets.front()
    }

    /// Returns the attempt number to store with the outbound call.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Returns the next command.
    pub fn poll_output(&mut self) -> Option<Command<T>> {
        // Check for an empty target list only now, because the caller may add a target while it handles the
        // last target's failure.
        Some(match self.commands.pop_front()? {
            Command::FindTunnel if self.targets.is_empty() => Command::Over(self.last_reason.clone()),
            command => command,
        })
    }

    /// When [`Self::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.wake_at
    }

    fn find_tunnel(&mut self) {
        self.tunnel = None;
        self.wake_at = None;
        self.commands.push_back(Command::FindTunnel);
    }

    /// Queues a target after all others.
    pub fn add_target(&mut self, target: T) {
        self.targets.push_back(target);
    }

    /// Replaces the current target with `targets`, such as a DNS name with its addresses. Called instead of
    /// [`Self::handle_tunnel`].
    pub fn replace_target(&mut self, targets: Vec<T>) {
        self.targets.pop_front();
        for target in targets.into_iter().rev() {
            self.targets.push_front(target);
        }
        self.started_at = None;
        self.find_tunnel();
    }

    /// Skips the current target because it cannot be dialled. Called instead of [`Self::handle_tunnel`].
    pub fn handle_unusable(&mut self, reason: Reason) {
        self.try_next(Arc::new(reason), false);
    }

    /// Records the tunnel that was asked to place the call. `None` means that a tunnel is still being opened.
    pub fn handle_tunnel(&mut self, now: Duration, tunnel: Option<TunnelId>) {
        self.tunnel = tunnel;
        self.started_at.get_or_insert(now);
        self.wake_at = Some(now + tunnel.map_or(TUNNEL_POLL_INTERVAL, |_| ANSWER_TIMEOUT));
    }

    /// Moves to the next LNS if the current one has timed out, or polls again for its tunnel.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.wake_at.is_none_or(|at| at > now) {
            return;
        }
        match self.tunnel {
            None if self.started_at.is_some_and(|since| since + TUNNEL_TIMEOUT <= now) => {
                self.handle_unusable(reason::of(Why::OnwardSilent, "no tunnel could be opened in time"));
            }
            None => self.find_tunnel(),
            Some(tunnel) => {
                self.commands.push_back(Command::GiveUp(tunnel));
                let reason = reason::of(Why::OnwardSilent, "the LNS did not answer in time");
                self.try_next(Arc::new(reason), true);
            }
        }
    }

    fn try_next(&mut self, reason: Arc<Reason>, is_silent: bool) {
        if let Some(target) = self.targets.pop_front() {
            let reason = reason.clone();
            self.commands.push_back(Command::NotTaken { target, reason, is_silent });
        }
        self.attempt = self.attempt.wrapping_add(1);
        self.last_reason = reason;
        self.started_at = None;
        self.find_tunnel();
    }

    /// Handles the acceptance, failure or end of the outbound call of `attempt`.
    pub fn handle_outcome(&mut self, now: Duration, attempt: u32, outcome: Result<SessionIds, Arc<Reason>>) {
        if attempt != self.attempt {
            return;
        }
        match outcome {
            Ok(call) if self.call.is_none() => {
                self.call = Some(call);
                self.wake_at = None;
                self.commands.push_back(Command::Taken(call));
                self.released =
                    self.frames.iter().map(|frame| crate::admission::sccrq_validation::hash(frame)).collect();
                let frames = std::mem::take(&mut self.frames).into_iter();
                self.commands.extend(frames.map(|frame| Command::SendFrame(call, frame)));
            }
            Ok(_) => {}
            Err(reason) if self.call.is_some() => self.commands.push_back(Command::Over(reason)),
            // The tunnel's actor has not started yet, or the tunnel has just become full or closed.
            // The retry has its own number, so that the end of a call that it supersedes causes no further retry.
            Err(reason) if reason.why() == Why::Unknown => {
                self.attempt = self.attempt.wrapping_add(1);
                self.handle_tunnel(now, None);
            }
            Err(reason) => {
                let is_silent = reason.why() == Why::OnwardSilent;
                self.try_next(reason, is_silent);
            }
        }
    }

    /// Sends or buffers a subscriber's frame that the packet path could not switch, because the outbound call
    /// did not exist yet.
    pub fn handle_frame(&mut self, frame: Vec<u8>) {
        // Drop one duplicate of each buffered frame. A retransmission that another node has relayed can
        // arrive after the PPP link has opened, and would restart the negotiation.
        let hash = crate::admission::sccrq_validation::hash(&frame);
        if let Some(at) = self.released.iter().position(|released| *released == hash) {
            self.released.swap_remove(at);
            return;
        }
        match self.call {
            Some(call) => self.commands.push_back(Command::SendFrame(call, frame)),
            None if self.frames.len() < FRAMES_MAX => self.frames.push(frame),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const CALL: SessionIds = (TunnelId::new(7).expect("not zero"), SESSION);
    const SESSION: holdfast_protocol::SessionId = holdfast_protocol::SessionId::new(9).expect("not zero");

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn drain_commands(passed: &mut LnsSelection<char>) -> Vec<Command<char>> {
        std::iter::from_fn(|| passed.poll_output()).collect()
    }

    #[test]
    fn timeout_or_refusal_tries_the_next_lns_and_reports_the_last_reason() {
        let mut passed = LnsSelection::begin(VecDeque::from(['a', 'b']), 40);
        assert_eq!(drain_commands(&mut passed), [Command::FindTunnel]);
        passed.handle_tunnel(at(0), None);
        passed.handle_timeout(at(10));
        assert_eq!(drain_commands(&mut passed), [Command::FindTunnel], "the tunnel did not exist yet");
        passed.handle_tunnel(at(10), Some(CALL.0));
        passed.handle_timeout(at(6_009));
        assert!(drain_commands(&mut passed).is_empty());
        passed.handle_timeout(at(6_010));
        let commands = drain_commands(&mut passed);
        assert_eq!(commands[0], Command::GiveUp(CALL.0));
        assert_matches!(commands[1], Command::NotTaken { target: 'a', is_silent: true, .. });
        assert_eq!((commands.len(), &commands[2]), (3, &Command::FindTunnel));
        passed.handle_tunnel(at(6_010), Some(CALL.0));
        let refusal = Arc::new(reason::of(Why::OnwardCleared, "full"));
        passed.handle_outcome(at(6_020), 40, Err(refusal.clone()));
        assert!(drain_commands(&mut passed).is_empty(), "an event of the first attempt is ignored");
        passed.handle_outcome(at(6_030), 41, Err(refusal.clone()));
        assert_eq!(drain_commands(&mut passed).last(), Some(&Command::Over(refusal)));
    }

    #[test]
    fn a_target_that_never_gets_a_tunnel_is_given_up() {
        let mut passed = LnsSelection::begin(VecDeque::from(['a']), 1);
        for millis in (0..10_000).step_by(10) {
            assert_eq!(drain_commands(&mut passed), [Command::FindTunnel]);
            passed.handle_tunnel(at(millis), None);
            passed.handle_timeout(at(millis + 10));
        }
        assert_matches!(drain_commands(&mut passed).last(), Some(Command::Over(_)));
    }

    #[test]
    fn targets_may_be_replaced_and_added_during_the_search() {
        let mut passed = LnsSelection::begin(VecDeque::from(['n']), 1);
        drain_commands(&mut passed);
        passed.replace_target(vec!['a', 'b']);
        let mut tried = Vec::new();
        while let Some(command) = passed.poll_output() {
            match command {
                Command::FindTunnel => {
                    tried.extend(passed.target().copied());
                    passed.handle_unusable(Reason::default());
                }
                Command::NotTaken { target: 'b', .. } => passed.add_target('c'),
                _ => {}
            }
        }
        assert_eq!(tried, ['a', 'b', 'c']);
    }

    #[test]
    fn end_of_a_superseded_call_does_not_end_its_successor() {
        let mut passed = LnsSelection::begin(VecDeque::from(['a']), 1);
        passed.handle_tunnel(at(0), Some(CALL.0));
        passed.handle_outcome(at(5), 1, Err(Arc::default()));
        passed.handle_tunnel(at(15), Some(CALL.0));
        passed.handle_outcome(at(20), passed.attempt(), Ok(CALL));
        passed.handle_outcome(at(25), 1, Err(Arc::default()));
        assert_eq!(std::iter::from_fn(|| passed.poll_output()).last(), Some(Command::Taken(CALL)));
    }

    #[test]
    fn one_late_duplicate_of_a_buffered_frame_is_dropped() {
        let mut passed = LnsSelection::begin(VecDeque::from(['a']), 1);
        passed.handle_tunnel(at(0), Some(CALL.0));
        passed.handle_frame(vec![1]);
        passed.handle_outcome(at(5), 1, Ok(CALL));
        drain_commands(&mut passed);
        [1, 2, 1].into_iter().for_each(|frame| passed.handle_frame(vec![frame]));
        assert_eq!(drain_commands(&mut passed), [2, 1].map(|frame| Command::SendFrame(CALL, vec![frame])));
    }

    #[test]
    fn frames_are_buffered_until_the_next_lns_accepts_the_call() {
        let mut passed = LnsSelection::begin(VecDeque::from(['a']), 1);
        drain_commands(&mut passed);
        passed.handle_tunnel(at(0), Some(CALL.0));
        (0..20).for_each(|frame| passed.handle_frame(vec![frame]));
        passed.handle_outcome(at(5), 1, Ok(CALL));
        let commands = drain_commands(&mut passed);
        assert_eq!(commands[..2], [Command::Taken(CALL), Command::SendFrame(CALL, vec![0])]);
        assert_eq!(commands.len(), 1 + FRAMES_MAX);
        assert_eq!(passed.poll_timeout(), None);
        let end = Arc::new(reason::of(Why::OnwardCleared, ""));
        passed.handle_outcome(at(9), 1, Err(end.clone()));
        assert_eq!(drain_commands(&mut passed), [Command::Over(end)]);
    }
}
