//! Where we have dialled in: we prove who we are, and the peer may ask again at any time (RFC 1994 §4.1).

use std::time::Duration;

use super::machine::{Machine, Phase};
use super::{Counter, Output, Shared};
use crate::auth::{AuthMethod, Progress, Supplicant};
use crate::cause::Cause;
use crate::frame::Frame;
use crate::packet::Packet;

impl Machine {
    /// LCP is open: the peer may want to know who we are.
    pub(super) fn prove(&mut self, now: Duration, shared: &mut Shared) {
        match self.options.peer().auth {
            Some(method) => {
                self.supplicant = supplicant(method, now, shared);
                self.say_proof(shared);
            }
            None => self.let_in(shared),
        }
    }

    /// What we get there is for our owner to say.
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
            // Some servers say so twice, and on an open line it is no news.
            Progress::Accepted if self.phase != Phase::Authenticate || self.judging.is_some() => return,
            Progress::Accepted => return self.let_in(shared),
            // Who is content with an open line need not say so.
            Progress::GiveUp if self.phase == Phase::Network => return self.supplicant = None,
            Progress::GiveUp => return self.close(now, Cause::AuthTimeout(Some(method)), shared),
            Progress::Refused(text) => text,
            Progress::Unproven => b"the peer did not prove that it knows the password (MS-CHAPv2)".to_vec(),
        };
        shared.outputs.push(Output::Refused(refused));
        self.close(now, Cause::AuthFailed(Some(method)), shared);
    }

    /// Says, perhaps again, what proves who we are.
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
