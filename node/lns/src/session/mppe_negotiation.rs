//! MPPE in a session: starts the negotiation, and stores checkpoints of the per-packet keys in the session
//! table when the packet thread asks for it.

use std::sync::Arc;

use holdfast_cluster::records::{PppRow, Reason, Why};
use holdfast_dataplane::mppe::{KeyCheckpoint, KeyCheckpointRequest};
use holdfast_ppp::mppe::{Mode, Status};
use holdfast_ppp::{AuthMethod, Cause, Link, LinkConfig};

use super::{AuthorizedLogin, LoginDenial, ProposalOrigin, Session};
use crate::rows::mppe::{self, KeyDesyncDetector};
use crate::{Now, reason};

/// Maximum key checkpoints awaiting their commit. It is two, because the packet thread's next request can
/// arrive just before the previous one is accepted. Without a quorum, further requests are dropped; the
/// packet thread repeats them.
const CHECKPOINTS_IN_FLIGHT_MAX: usize = 2;

/// Reasons have no code for MPPE, so `support::disconnect_reasons` recognises them by the first word of the
/// detail.
const NO_KEYS: &str = "MPPE is required, but the login did not use MS-CHAPv2";
const REFUSED: &str = "MPPE is required, but the peer refused stateless encryption with 128-bit keys";
const UNFINISHED: &str = "MPPE was offered, but the peer did not finish the CCP negotiation";
const INTERRUPTED: &str = "MPPE was stopped or restarted by the peer";
const KEYS_LOST: &str =
    "MPPE failed, because the peer could no longer decrypt; this happens after more than 2,048 lost packets";

/// The settings for a link that needs MS-CHAPv2, the only method that yields keys. `None` if `config` does not allow
/// that method, or already prefers it.
pub fn preferring_ms_chap(config: &LinkConfig) -> Option<LinkConfig> {
    let mut preferring = LinkConfig {
        // A LAC's proxy authentication is PAP or CHAP-MD5.
        accept_proxy: false,
        ..config.clone()
    };
    preferring.auth.sort_by_key(|method| *method != AuthMethod::MsChapV2);
    (preferring.auth.first() == Some(&AuthMethod::MsChapV2) && preferring != *config).then_some(preferring)
}

impl Session {
    /// Proposes a row with the MPPE key checkpoint that the packet thread has requested.
    pub fn store_checkpoint(&mut self, now: Now, request: &KeyCheckpointRequest) {
        let in_flight = self.proposed.iter().filter(|(origin, ..)| *origin == ProposalOrigin::Checkpoint);
        if in_flight.count() >= CHECKPOINTS_IN_FLIGHT_MAX {
            return;
        }
        let mut row = self.latest().clone();
        let Some(ppp) = &mut row.ppp else { return };
        if let Some(after) = mppe::checkpoint(ppp).and_then(|stored| stored.after(request)) {
            mppe::store(ppp, &after);
            self.propose_row(ProposalOrigin::Checkpoint, row);
            self.drain_link_output(now);
        }
    }

    /// Handles a frame for which [`mppe::is_decryption_error`] is true, and closes the session if the keys are out
    /// of sync. `sent` is the number of packets sent to the peer.
    pub fn note_complaint(&mut self, now: Now, sent: u64) {
        if self.link.mppe_status() != Status::On {
            return;
        }
        let desync = self.desync.get_or_insert_with(|| Box::new(KeyDesyncDetector::new(now.monotonic, sent)));
        if desync.note(now.monotonic, sent) {
            self.give_reason(self.mppe_reason(KEYS_LOST));
            self.close(now, Cause::NoNcp(None));
        }
    }

    /// Prepares the link for the MPPE that the grant demands. Returns `false` if the login cannot go on with
    /// this grant.
    pub(super) fn prepare_mppe(&mut self, now: Now, serial: u32, grant: &mut AuthorizedLogin) -> bool {
        // The link ignores a late grant. Restarting LCP for it would revive a link that is being closed.
        if !self.link.awaits_verdict(serial) {
            return true;
        }
        let (mode, keys) = (grant.profile.mppe.unwrap_or_default(), grant.profile.mppe_keys.take());
        let lacks_keys = mode != Mode::Off && keys.is_none() && !self.is_ppp_client();
        let may_restart = lacks_keys && grant.profile.ms_chap_success.is_none();
        if may_restart && let Some(config) = preferring_ms_chap(self.link.config()) {
            // The need for MPPE became known only with the user name. The peer has no authentication result
            // yet, so it accepts a restart of LCP.
            self.link = Link::start(now.monotonic, Arc::new(config), None, self.entropy.seed());
            self.auth_pending = false;
            self.drain_link_output(now);
            return false;
        }
        if lacks_keys && mode == Mode::Required {
            let denial = LoginDenial::new("Encryption is required", Why::NoCommonMethod, NO_KEYS);
            self.handle_refusal(now, serial, denial);
            return false;
        }
        self.link.request_mppe(mode, keys);
        true
    }

    /// Writes the MPPE state into the row of a link that opens. If only an NCP has reopened, the stored keys
    /// remain in use.
    pub(super) fn write_mppe(&self, ppp: &mut PppRow, before: Option<&PppRow>) {
        let stored = before.and_then(mppe::checkpoint);
        let checkpoint =
            match self.link.mppe_keys().map(|keys| KeyCheckpoint::new(keys.send(), keys.receive())) {
                Some(new) if stored.is_none_or(|stored| !stored.send.is_same(&new.send)) => Some(new),
                _ => stored.filter(|_| self.link.mppe_status() != Status::Off),
            };
        if let Some(checkpoint) = checkpoint {
            mppe::store(ppp, &checkpoint);
        }
    }

    /// What went wrong with MPPE, if that is why the link ends.
    pub(super) fn mppe_failure(&self, cause: Cause) -> Option<Reason> {
        let is_by_link = matches!(cause, Cause::NoNcp(None) | Cause::Terminated(_));
        let detail = match self.link.mppe_status() {
            Status::NoKeys => NO_KEYS,
            Status::Refused => REFUSED,
            Status::Interrupted => INTERRUPTED,
            Status::Negotiating if is_by_link => UNFINISHED,
            _ => return None,
        };
        Some(self.mppe_reason(detail))
    }

    fn mppe_reason(&self, detail: &str) -> Reason {
        match self.is_ppp_client() {
            true => reason::of(Why::SiteRefused, detail),
            false => reason::of(Why::NoCommonMethod, detail),
        }
    }
}
