//! The authentication phase in the client role: sends the local credentials. The peer may send a new
//! challenge at any time (RFC 1994 §4.1).

use std::time::Duration;

use super::phases::{Machine, Phase};
use super::{Counter, Output, Shared};
use crate::auth::{AuthMethod, Progress, Supplicant};
use crate::disconnect_cause::Cause;
use crate::frame::Frame;
use crate::packet::Packet;

impl Machine {
    /// Starts authenticating to the peer after LCP has opened, if the peer requires it.
    pub(super) fn prove(&mut self, now: Duration, shared: &mut Shared) {
        match self.options.peer().auth {
            Some(method) => {
                self.supplicant = supplicant(method, now, shared);
                self.say_proof(shared);
            }
            None => self.let_in(shared),
        }
    }

    /// Asks the application for the link's network configuration, once the peer has accepted the login.
    fn let_in(&mut self, shared: &mut Shared) {
        let calling = shared.config.calling.as_ref();
        let peer = calling.map(|calling| calling.peer.clone());
        self.submit_unproven(peer.unwrap_or_default(), shared);
    }

    pub(super) fn handle_proof(&mut self, now: Duration, frame: &Frame<'_>, shared: &mut Shared) {
        let Ok(packet) = Packet::parse(frame.information) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        let method = self.options.peer().auth;
        let Some(method) = method.filter(|method| method.protocol() == frame.protocol) else {
            return shared.outputs.count(Counter::WrongPhase);
        };
        let random = shared.random.block();
        let mut proof = self.supplicant.take().or_else(|| supplicant(method, now, shared));
        let progress = proof.as_mut().map(|proof| proof.handle_packet(&packet, random));
        self.supplicant = proof;
        self.handle_progress(now, method, progress.unwrap_or(Progress::Nothing), shared);
    }

    pub(super) fn proof_timeout(&mut self, now: Duration, shared: &mut Shared) {
        if let Some(supplicant) = &mut self.supplicant {
            let (method, progress) = (supplicant.method(), supplicant.handle_timeout(now));
            self.handle_progress(now, method, progress, shared);
        }
    }

    fn handle_progress(
        &mut self,
        now: Duration,
        method: AuthMethod,
        progress: Progress,
        shared: &mut Shared,
    ) {
        let refused = match progress {
            Progress::Nothing => return,
            Progress::Say => return self.say_proof(shared),
            // Ignore a duplicate success reply, which some servers send, and a success reply on an open link.
            Progress::Accepted if self.phase != Phase::Authenticate || self.judging.is_some() => return,
            Progress::Accepted => return self.let_in(shared),
            // An open link stays up if the server does not confirm a re-authentication.
            Progress::GiveUp if self.phase == Phase::Network => return self.supplicant = None,
            Progress::GiveUp => return self.close(now, Cause::AuthTimeout(Some(method)), shared),
            Progress::Refused(text) => text,
            Progress::Unproven => b"the peer did not prove that it knows the password (MS-CHAPv2)".to_vec(),
        };
        shared.outputs.push(Output::Refused(refused));
        self.close(now, Cause::AuthFailed(Some(method)), shared);
    }

    /// Sends or retransmits the PAP request or CHAP response.
    fn say_proof(&self, shared: &mut Shared) {
        let Some(supplicant) = &self.supplicant else {
            return;
        };
        if let Some(packet) = supplicant.said() {
            shared.outputs.send(supplicant.method().protocol(), packet);
        }
    }
}

fn supplicant(method: AuthMethod, now: Duration, shared: &mut Shared) -> Option<Supplicant> {
    let login = shared.config.calling.as_ref()?.login.clone();
    let periods = shared.config.max_configure;
    Some(Supplicant::start(
        method,
        login,
        now,
        shared.random.octet(),
        periods,
    ))
}
