//! A VRF attribute in a CoA or Disconnect request helps to identify the session. No request changes a session's VRF.

use std::collections::BTreeSet;

use holdfast_aaa::Policies;
use holdfast_aaa::coa::ack_nak::{ErrorCause, NakReason};
use holdfast_aaa::radius::classification::ClassifiedAttribute;
use holdfast_aaa::radius::vrf_names;
use holdfast_api::support::stored_vrf_name;
use holdfast_lns::rows::vrf::VrfSettings;
use holdfast_lns::session_change::SessionSettingsChange;
use holdfast_table::indexes::vrfs::VrfIndex;

use super::MatchedSession;

/// The VRFs that a request names.
#[derive(Clone, Debug)]
pub(super) struct RequestedVrfs {
    /// The names in its VRF attributes.
    identifying: Vec<String>,
    /// The names in its policies and routes.
    implied: Vec<String>,
}

impl RequestedVrfs {
    pub(super) fn of(
        attributes: &[ClassifiedAttribute<'_>],
        change: &SessionSettingsChange,
        policies: &Policies,
    ) -> Self {
        let mut names = VrfSettings::default();
        attributes.iter().for_each(|item| _ = vrf_names::read(item, policies, &mut names));
        let of_policies = policies.named_in(change).filter_map(|policy| policy.vrf.clone());
        Self { identifying: names.named, implied: of_policies.chain(names.of_routes).collect() }
    }

    /// Whether the request can be for a session in this VRF.
    pub(super) fn fit(&self, vrf: &str) -> bool {
        self.identifying.iter().all(|name| stored_vrf_name(name) == vrf)
    }

    /// Checks the sessions that match. `has_network` is whether an address or a prefix has selected them.
    pub(super) fn check(
        &self,
        index: &VrfIndex,
        found: &[MatchedSession],
        has_network: bool,
    ) -> Result<(), NakReason> {
        let vrfs = BTreeSet::from_iter(found.iter().map(|(ids, _)| index.name(*ids)));
        if has_network && vrfs.len() > 1 {
            let why = "the address is in use in several VRFs; add the VRF or Acct-Session-Id to the request";
            return Err(NakReason::new(ErrorCause::MultipleSessionSelectionUnsupported, why));
        }
        if vrfs.iter().any(|vrf| self.implied.iter().any(|name| stored_vrf_name(name) != vrf)) {
            let why = "the VRF of an active session cannot change; disconnect the session instead";
            return Err(NakReason::new(ErrorCause::UnsupportedAttribute, why));
        }
        Ok(())
    }
}
