//! Decides which outgoing calls a LAC may request, by its `[[lac]]` section.

use std::sync::Arc;

use holdfast_config::LacConfig;
use holdfast_lns::tunnel::{CallRefusal, CalledNumberFilter};
use holdfast_protocol::TunnelId;

use super::ControlPlaneState;

/// The policy of one tunnel. It reads the configuration for each call, so that a reload applies to existing tunnels.
#[derive(Debug)]
pub(super) struct CalledNumberPolicy {
    pub(super) shared: Arc<ControlPlaneState>,
    pub(super) tunnel: TunnelId,
}

impl CalledNumberFilter for CalledNumberPolicy {
    /// Both the profile that the tunnel was opened with and the one that matches its LAC now must allow the call.
    fn refusal(&self, number: &[u8]) -> Option<CallRefusal> {
        let config = self.shared.config.load();
        let Some(facts) = self.shared.directory.tunnel(self.tunnel) else {
            return Some(CallRefusal::NotAllowed);
        };
        let opened_with = config.lac_named(&facts.profile);
        let matching = config.lac(&facts.host_name, facts.peer.ip());
        opened_with.into_iter().chain(matching).find_map(|lac| refusal(lac, number))
    }
}

fn refusal(lac: &LacConfig, number: &[u8]) -> Option<CallRefusal> {
    if !lac.outgoing_calls {
        return Some(CallRefusal::OutgoingCallsOff);
    }
    let is_listed = lac.called_numbers.iter().any(|pattern| pattern.matches(number));
    (!is_listed).then_some(CallRefusal::NumberNotAllowed)
}
