//! Decides whether new calls are refused, because of a session limit, the LAC's profile or the node's state.

use holdfast_cluster::Initiator;
use holdfast_lns::tunnel::CallRefusal;
use holdfast_protocol::TunnelId;

use super::ControlPlaneState;

impl ControlPlaneState {
    /// Why a tunnel of `profile` must refuse new calls now, if it must.
    pub fn calls_refused(&self, tunnel: TunnelId, profile: &str) -> Option<CallRefusal> {
        let config = self.config.load();
        // A tunnel keeps the profile that it was opened with, but takes calls only while its LAC could open a new one.
        let (is_refused, lac) = self
            .directory
            .read_tunnel(tunnel, |entry| {
                let (own, matching) = (entry.lac(&config), config.lac(&entry.host_name, entry.peer.ip()));
                let is_allowed = [own, matching].iter().all(|lac| lac.is_some_and(|lac| lac.allowed));
                (entry.initiator == Initiator::Peer && !is_allowed, own)
            })
            .unwrap_or_default();
        if is_refused {
            return Some(CallRefusal::NotAllowed);
        }
        let profile = lac.map_or(profile, |lac| &lac.name);
        let profile_limit = lac.and_then(|lac| lac.max_sessions);
        // A switched session needs no TUN device. A call that turns out to be local is cleared after authentication.
        let applies = |why: &CallRefusal| *why != CallRefusal::NoTun || !config.may_switch(profile);
        self.all_calls_refused().find(applies).or_else(|| {
            profile_limit
                .is_some_and(|limit| self.is_profile_full(profile, limit))
                .then_some(CallRefusal::ProfileSessions)
        })
    }

    /// Whether a profile has reached `limit`. Unverified sessions have their own limits, and do not count.
    pub fn is_profile_full(&self, profile: &str, limit: usize) -> bool {
        let is_own =
            |tunnel| self.directory.read_tunnel(tunnel, |entry| &*entry.profile == profile) == Some(true);
        self.directory.sessions_of_profile(profile).checked_sub(limit).is_some_and(|excess| {
            let unverified = self.directory.unverified().by_tunnel().into_iter();
            excess >= unverified.filter(|(tunnel, _)| is_own(*tunnel)).map(|(_, count)| count).sum()
        })
    }

    /// All reasons why this node refuses new calls from every LAC.
    pub fn all_calls_refused(&self) -> impl Iterator<Item = CallRefusal> {
        let max_sessions =
            self.config.load().max_sessions() + self.directory.unverified().counts().iter().sum::<usize>();
        let reasons = [
            (self.is_closing(), CallRefusal::ShuttingDown),
            (!self.gate.carries, CallRefusal::NoTun),
            (self.table.published().reserve_in_use(), CallRefusal::DiskFull),
            (self.directory.sessions() >= max_sessions, CallRefusal::NodeSessions),
        ];
        reasons.into_iter().filter(|(applies, _)| *applies).map(|(_, why)| why)
    }
}
