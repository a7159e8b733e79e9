//! How a session that is passed on finds an LNS that takes it. Pure.
//!
//! ```text
//!            ┌── silence, refusal: the next LNS ──┐
//!            v                                    │
//!  ──> a tunnel to the first ──> its answer ──────┴──> there, until the call ends
//! ```
//!
//! `T` says where an LNS is. Which tunnel leads there is the shell's to know, and it may have to open one first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::records::{Reason, Why};
use holdfast_protocol::{SessionIds, TunnelId};

use crate::reason;

/// An LNS that has not taken the call after this long is left for the next one.
const ANSWER_LIMIT: Duration = Duration::from_secs(6);
/// An LNS to which there is no tunnel after this long, not even a half-open one, is left for the next one.
const TUNNEL_LIMIT: Duration = Duration::from_secs(10);
/// While a tunnel is being opened it is looked for so often.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// Frames of the subscriber that are kept until an LNS has taken him: his first requests, which he would repeat only after seconds.
const FRAMES_MAX: usize = 8;

/// A call that carries a session, and which attempt to pass the session on it came from.
pub type Attempt = (u32, SessionIds);

/// Of two calls for one session, the one that was not the latest attempt: it carries nothing, and has to go. Attempts are counted round the
/// end of their range.
pub fn outdated((latest, known): Attempt, (attempt, call): Attempt) -> Option<SessionIds> {
    let is_older = attempt.wrapping_sub(latest) > u32::MAX / 2;
    (known != call).then_some(if is_older { call } else { known })
}

/// What is to be done for it.
#[derive(Debug, PartialEq)]
pub enum Command<T> {
    /// Find a tunnel to [`PassedOn::target`], and tell [`PassedOn::handle_tunnel`].
    FindTunnel,
    /// The call that this tunnel was to bring is no longer wanted.
    GiveUp(TunnelId),
    /// This LNS does not take him, and the next one is tried.
    NotTaken {
        /// Who.
        target: T,
        /// What it said.
        reason: Arc<Reason>,
        /// Whether it said nothing.
        is_silent: bool,
    },
    /// An LNS has taken him.
    Taken(SessionIds),
    /// To the LNS that has him.
    SendFrame(SessionIds, Vec<u8>),
    /// Nobody takes him, or who had taken him ended it.
    Over(Arc<Reason>),
}

/// See the module.
#[derive(Debug)]
pub struct PassedOn<T> {
    /// Still to be tried; the first one is being tried.
    targets: VecDeque<T>,
    attempt: u32,
    /// Which tunnel was told to bring the call.
    asked: Option<TunnelId>,
    /// The call that carries it.
    call: Option<SessionIds>,
    frames: Vec<Vec<u8>>,
    /// Hashes of the frames that had waited for the call, and have been sent.
    released: Vec<u64>,
    last: Arc<Reason>,
    /// When the current target got its turn.
    waits_since: Option<Duration>,
    wake_at: Option<Duration>,
    commands: VecDeque<Command<T>>,
}

impl<T> PassedOn<T> {
    /// Begins to look. Later attempts have higher numbers, at whichever node: `first` is the table's time.
    pub fn begin(targets: VecDeque<T>, first: u32) -> Self {
        let mut passed = Self::new(targets, first);
        passed.find_tunnel();
        passed
    }

    /// As a new owner finds it: this call carries it.
    pub fn standing(call: SessionIds, attempt: u32) -> Self {
        Self {
            call: Some(call),
            ..Self::new(VecDeque::new(), attempt)
        }
    }

    fn new(targets: VecDeque<T>, attempt: u32) -> Self {
        Self {
            targets,
            attempt,
            asked: None,
            call: None,
            frames: Vec::new(),
            released: Vec::new(),
            last: Arc::default(),
            waits_since: None,
            wake_at: None,
            commands: VecDeque::new(),
        }
    }

    /// Who is being tried, or has taken him.
    pub fn target(&self) -> Option<&T> {
        self.targets.front()
    }

    /// The number that the call is to bear.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Command<T>> {
        // Decided this late because the shell may add a target when it hears that the last one has failed.
        Some(match self.commands.pop_front()? {
            Command::FindTunnel if self.targets.is_empty() => Command::Over(self.last.clone()),
            command => command,
        })
    }

    /// When [`Self::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.wake_at
    }

    fn find_tunnel(&mut self) {
        self.asked = None;
        self.wake_at = None;
        self.commands.push_back(Command::FindTunnel);
    }

    /// Queues a target after all others.
    pub fn add_target(&mut self, target: T) {
        self.targets.push_back(target);
    }

    /// Instead of [`Self::handle_tunnel`]: the current target stands for these, as a DNS name does for its addresses.
    pub fn replace_target(&mut self, targets: Vec<T>) {
        self.targets.pop_front();
        for target in targets.into_iter().rev() {
            self.targets.push_front(target);
        }
        self.waits_since = None;
        self.find_tunnel();
    }

    /// Instead of [`Self::handle_tunnel`]: the current target cannot be dialled.
    pub fn handle_unusable(&mut self, reason: Reason) {
        self.try_next(Arc::new(reason), false);
    }

    /// This tunnel was told to bring the call; `None`: it is being opened.
    pub fn handle_tunnel(&mut self, now: Duration, tunnel: Option<TunnelId>) {
        self.asked = tunnel;
        self.waits_since.get_or_insert(now);
        self.wake_at = Some(now + tunnel.map_or(LOOK_AGAIN, |_| ANSWER_LIMIT));
    }

    /// The LNS has not answered in time, or its tunnel may be there now.
    pub fn handle_timeout(&mut self, now: Duration) {
        if self.wake_at.is_none_or(|at| at > now) {
            return;
        }
        match self.asked {
            None if self.waits_since.is_some_and(|since| since + TUNNEL_LIMIT <= now) => {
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
            self.commands.push_back(Command::NotTaken {
                target,
                reason,
                is_silent,
            });
        }
        self.attempt = self.attempt.wrapping_add(1);
        self.last = reason;
        self.waits_since = None;
        self.find_tunnel();
    }

    /// What became of the call that was to carry it in this attempt, or carries it.
    pub fn handle_outcome(&mut self, now: Duration, attempt: u32, outcome: Result<SessionIds, Arc<Reason>>) {
        if attempt != self.attempt {
            return;
        }
        match outcome {
            Ok(call) if self.call.is_none() => {
                self.call = Some(call);
                self.wake_at = None;
                self.commands.push_back(Command::Taken(call));
                self.released = self
                    .frames
                    .iter()
                    .map(|frame| crate::acceptor::hash(frame))
                    .collect();
                let frames = std::mem::take(&mut self.frames).into_iter();
                self.commands
                    .extend(frames.map(|frame| Command::SendFrame(call, frame)));
            }
            Ok(_) => {}
            Err(reason) if self.call.is_some() => self.commands.push_back(Command::Over(reason)),
            // Its tunnel is not born yet, or has just been filled or closed.
            Err(reason) if reason.why() == Why::Unknown => self.handle_tunnel(now, None),
            Err(reason) => {
                let is_silent = reason.why() == Why::OnwardSilent;
                self.try_next(reason, is_silent);
            }
        }
    }

    /// A frame that was not passed on by itself: the call is not there yet, or it was not then.
    pub fn handle_frame(&mut self, frame: Vec<u8>) {
        // A retransmission that another node has relayed can arrive after the link has opened, and would restart it.
        let hash = crate::acceptor::hash(&frame);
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
    use super::*;

    const CALL: SessionIds = (TunnelId::new(7).expect("not zero"), SESSION);
    const SESSION: holdfast_protocol::SessionId = holdfast_protocol::SessionId::new(9).expect("not zero");

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn wants(passed: &mut PassedOn<char>) -> Vec<Command<char>> {
        std::iter::from_fn(|| passed.poll_output()).collect()
    }

    #[test]
    fn who_is_silent_or_refuses_is_left_for_the_next_and_the_last_word_is_told() {
        let mut passed = PassedOn::begin(VecDeque::from(['a', 'b']), 40);
        assert_eq!(wants(&mut passed), [Command::FindTunnel]);
        passed.handle_tunnel(at(0), None);
        passed.handle_timeout(at(10));
        assert_eq!(
            wants(&mut passed),
            [Command::FindTunnel],
            "its tunnel was not there yet"
        );
        passed.handle_tunnel(at(10), Some(CALL.0));
        passed.handle_timeout(at(6_009));
        assert!(wants(&mut passed).is_empty());
        passed.handle_timeout(at(6_010));
        let said = wants(&mut passed);
        assert_eq!(said[0], Command::GiveUp(CALL.0));
        assert!(matches!(
            said[1],
            Command::NotTaken {
                target: 'a',
                is_silent: true,
                ..
            }
        ));
        assert_eq!((said.len(), &said[2]), (3, &Command::FindTunnel));
        passed.handle_tunnel(at(6_010), Some(CALL.0));
        let refusal = Arc::new(reason::of(Why::OnwardCleared, "full"));
        passed.handle_outcome(at(6_020), 40, Err(refusal.clone()));
        assert!(wants(&mut passed).is_empty(), "that was the first attempt's");
        passed.handle_outcome(at(6_030), 41, Err(refusal.clone()));
        assert_eq!(wants(&mut passed).last(), Some(&Command::Over(refusal)));
    }

    #[test]
    fn a_target_that_never_gets_a_tunnel_is_given_up() {
        let mut passed = PassedOn::begin(VecDeque::from(['a']), 1);
        for millis in (0..10_000).step_by(10) {
            assert_eq!(wants(&mut passed), [Command::FindTunnel]);
            passed.handle_tunnel(at(millis), None);
            passed.handle_timeout(at(millis + 10));
        }
        assert!(matches!(wants(&mut passed).last(), Some(Command::Over(_))));
    }

    #[test]
    fn targets_may_be_replaced_and_added_during_the_search() {
        let mut passed = PassedOn::begin(VecDeque::from(['n']), 1);
        wants(&mut passed);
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
    fn one_late_copy_of_a_frame_that_has_waited_is_dropped() {
        let mut passed = PassedOn::begin(VecDeque::from(['a']), 1);
        passed.handle_tunnel(at(0), Some(CALL.0));
        passed.handle_frame(vec![1]);
        passed.handle_outcome(at(5), 1, Ok(CALL));
        wants(&mut passed);
        [1, 2, 1]
            .into_iter()
            .for_each(|frame| passed.handle_frame(vec![frame]));
        assert_eq!(
            wants(&mut passed),
            [2, 1].map(|frame| Command::SendFrame(CALL, vec![frame]))
        );
    }

    #[test]
    fn frames_wait_for_the_lns_and_its_end_is_his() {
        let mut passed = PassedOn::begin(VecDeque::from(['a']), 1);
        wants(&mut passed);
        passed.handle_tunnel(at(0), Some(CALL.0));
        (0..20).for_each(|frame| passed.handle_frame(vec![frame]));
        passed.handle_outcome(at(5), 1, Ok(CALL));
        let said = wants(&mut passed);
        assert_eq!(
            said[..2],
            [Command::Taken(CALL), Command::SendFrame(CALL, vec![0])]
        );
        assert_eq!(said.len(), 1 + FRAMES_MAX);
        assert_eq!(passed.poll_timeout(), None);
        let end = Arc::new(reason::of(Why::OnwardCleared, ""));
        passed.handle_outcome(at(9), 1, Err(end.clone()));
        assert_eq!(wants(&mut passed), [Command::Over(end)]);
    }
}
