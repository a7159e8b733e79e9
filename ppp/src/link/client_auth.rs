//! The authentication phase in the client role: sends the local credentials. The peer may send a new
//! challenge at any time (RFC 1994 §4.1).

use std::time::Duration;

use super::phases::{Phase, PhaseStateMachine};
use super::{BaseLinkState, Counter, Output};
use crate::auth::{AuthMethod, Supplicant, SupplicantOutcome};
use crate::disconnect_cause::Cause;
use crate::frame::Frame;
use crate::packet::Packet;

impl PhaseStateMachine {
    /// Starts authenticating to the peer after LCP has opened, if the peer requires it.
    pub(super) fn start_client_auth(&mut self, now: Duration, shared: &mut BaseLinkState) {
        match self.options.peer().auth {
            Some(method) => {
                self.supplicant = new_supplicant(method, now, shared);
                self.send_credentials(shared);
            }
            None => self.finish_client_auth(shared),
        }
    }

    /// Asks the application for the link's network configuration, once the peer has accepted the login.
    fn finish_client_auth(&mut self, shared: &mut BaseLinkState) {
        let calling = shared.config.calling.as_ref();
        let peer = calling.map(|calling| calling.peer.clone());
        self.submit_without_credential(peer.unwrap_or_default(), shared);
    }

    pub(super) fn handle_client_auth(
        &mut self,
        now: Duration,
        frame: &Frame<'_>,
        shared: &mut BaseLinkState,
    ) {
        let Ok(packet) = Packet::parse(frame.information) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        let method = self.options.peer().auth;
        let Some(method) = method.filter(|method| method.protocol() == frame.protocol) else {
            return shared.outputs.count(Counter::WrongPhase);
        };
        let random = shared.random.block();
        let mut proof = self.supplicant.take().or_else(|| new_supplicant(method, now, shared));
        let progress = proof.as_mut().map(|proof| proof.handle_packet(&packet, random));
        self.supplicant = proof;
        self.handle_auth_outcome(now, method, progress.unwrap_or(SupplicantOutcome::Nothing), shared);
    }

    pub(super) fn client_auth_timeout(&mut self, now: Duration, shared: &mut BaseLinkState) {
        if let Some(supplicant) = &mut self.supplicant {
            let (method, progress) = (supplicant.method(), supplicant.handle_timeout(now));
            self.handle_auth_outcome(now, method, progress, shared);
        }
    }

    fn handle_auth_outcome(
        &mut self,
        now: Duration,
        method: AuthMethod,
        progress: SupplicantOutcome,
        shared: &mut BaseLinkState,
    ) {
        let refused = match progress {
            SupplicantOutcome::Nothing => return,
            SupplicantOutcome::Send => return self.send_credentials(shared),
            // Ignore a duplicate success reply, which some servers send, and a success reply on an open link.
            SupplicantOutcome::Accepted
                if self.phase != Phase::Authenticate || self.pending_auth.is_some() =>
            {
                return;
            }
            SupplicantOutcome::Accepted => return self.finish_client_auth(shared),
            // An open link stays up if the server does not confirm a re-authentication.
            SupplicantOutcome::GiveUp if self.phase == Phase::Network => return self.supplicant = None,
            SupplicantOutcome::GiveUp => return self.close(now, Cause::AuthTimeout(Some(method)), shared),
            SupplicantOutcome::Refused(text) => text,
            SupplicantOutcome::Unproven => {
                b"the peer did not prove that it knows the password (MS-CHAPv2)".to_vec()
            }
        };
        shared.outputs.push(Output::Refused(refused));
        self.close(now, Cause::AuthFailed(Some(method)), shared);
    }

    /// Sends or retransmits the PAP request or CHAP response.
    fn send_credentials(&self, shared: &mut BaseLinkState) {
        let Some(supplicant) = &self.supplicant else {
            return;
        };
        if let Some(packet) = supplicant.packet_to_send() {
            shared.outputs.send(supplicant.method().protocol(), packet);
        }
    }
}

fn new_supplicant(method: AuthMethod, now: Duration, shared: &mut BaseLinkState) -> Option<Supplicant> {
    let login = shared.config.calling.as_ref()?.login.clone();
    let periods = shared.config.max_configure;
    Some(Supplicant::start(method, login, now, shared.random.octet(), periods))
}
