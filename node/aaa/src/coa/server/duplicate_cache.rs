//! Caches CoA and Disconnect requests with their replies, so that a duplicate is not executed again.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::sections::coa::Policy;

use super::authenticator_and_age::authenticate;
use super::{CacheKey, CoaAction, CoaDropReason, Request};
use crate::coa::ack_nak::ErrorCause;

/// Maximum requests in the duplicate cache, at about 300 bytes each. Further requests are rejected until
/// earlier ones expire. The limit allows one change for each of 200,000 subscribers within a five-minute
/// window.
pub const DUPLICATE_CACHE_MAX: usize = 262_144;

#[derive(Debug)]
enum CachedRequestState {
    Running,
    Unanswered { was_passed_on: bool },
    Answered(Arc<[u8]>),
}

/// Authenticates CoA and Disconnect requests, and caches their replies for duplicates.
#[derive(Debug, Default)]
pub struct Server {
    remembered: HashMap<CacheKey, CachedRequestState>,
    /// Cache entries by expiry time. The counter distinguishes entries that expire at the same time.
    forget: BTreeMap<(Duration, u64), CacheKey>,
    next: u64,
}

impl Server {
    /// Handles a received datagram. `now` is monotonic time, and `unix_s` is wall-clock time.
    pub fn handle_input(
        &mut self,
        policy: &Policy,
        now: Duration,
        unix_s: u64,
        from: SocketAddr,
        datagram: &[u8],
    ) -> CoaAction {
        self.expire(now);
        match authenticate(policy, unix_s, from, datagram) {
            Err(why) => CoaAction::Drop(why),
            Ok((request, keep)) => self.deduplicate(now + keep, request),
        }
    }

    fn deduplicate(&mut self, until: Duration, mut request: Request) -> CoaAction {
        match self.remembered.get(&request.key) {
            Some(CachedRequestState::Answered(answer)) => return CoaAction::Again(answer.clone()),
            Some(CachedRequestState::Running) => return CoaAction::Drop(CoaDropReason::UnderWay),
            Some(&CachedRequestState::Unanswered { was_passed_on }) => {
                request.was_relayed = was_passed_on;
                self.set_progress(&request, CachedRequestState::Running);
                return CoaAction::Work(request);
            }
            None => {}
        }
        if self.remembered.len() >= DUPLICATE_CACHE_MAX {
            let refused = request.encode(Err(ErrorCause::ResourcesUnavailable));
            return refused.map_or(CoaAction::Drop(CoaDropReason::Malformed), CoaAction::Full);
        }
        self.remembered.insert(request.key, CachedRequestState::Running);
        self.forget.insert((until, self.next), request.key);
        self.next += 1;
        CoaAction::Work(request)
    }

    /// Encodes the reply to a request, and caches it for duplicates. Returns `None` if the attributes that
    /// must be echoed do not fit into a packet.
    pub fn answer(&mut self, request: &Request, outcome: Result<(), ErrorCause>) -> Option<Arc<[u8]>> {
        let answer: Arc<[u8]> = request.encode(outcome)?.into();
        self.set_progress(request, CachedRequestState::Answered(answer.clone()));
        Some(answer)
    }

    /// Records that the outcome of a request is unknown, so that a retransmission is executed again.
    pub fn leave_unanswered(&mut self, request: &Request) {
        let was_passed_on = request.was_relayed;
        self.set_progress(request, CachedRequestState::Unanswered { was_passed_on });
    }

    fn set_progress(&mut self, request: &Request, progress: CachedRequestState) {
        if let Some(remembered) = self.remembered.get_mut(&request.key) {
            *remembered = progress;
        }
    }

    /// Returns the number of requests in the duplicate cache.
    pub fn remembered(&self) -> usize {
        self.remembered.len()
    }

    fn expire(&mut self, now: Duration) {
        while let Some(entry) = self.forget.first_entry().filter(|entry| entry.key().0 <= now) {
            self.remembered.remove(&entry.remove());
        }
    }
}
