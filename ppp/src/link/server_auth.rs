//! The authentication phase in the server role (RFC 1661 §3.5): passes the peer's credentials to the
//! application and acts on the result.

use std::time::Duration;

use super::phases::{Phase, PhaseStateMachine};
use super::{BaseLinkState, Counter, Output};
use crate::auth::{AuthPacketOutcome, AuthRequest, AuthTimeoutAction, Authenticator, Credential, Verdict};
use crate::disconnect_cause::Cause;
use crate::frame::Frame;
use crate::ncp::NcpConfig;
use crate::packet::Packet;
use crate::proxy::Proxy;

impl PhaseStateMachine {
    /// Starts authentication after LCP has opened. If no method was negotiated, the application gets a
    /// request without a name or credential.
    pub(super) fn authenticate(&mut self, now: Duration, shared: &mut BaseLinkState) {
        self.phase = Phase::Authenticate;
        if shared.config.calling.is_some() {
            return self.start_client_auth(now, shared);
        }
        let Some(method) = self.options.auth() else {
            return self.submit_without_credential(Vec::new(), shared);
        };
        let config = shared.config.clone();
        let (authenticator, challenge) = Authenticator::start(method, now, &config, &mut shared.random);
        self.auth = Some(authenticator);
        if let Some(challenge) = challenge {
            shared.outputs.send(method.protocol(), &challenge);
        }
    }

    /// Starts authentication after proxy LCP was accepted. Uses the LAC's proxy authentication if it is
    /// complete.
    pub(super) fn authenticate_by_proxy(&mut self, now: Duration, proxy: &Proxy, shared: &mut BaseLinkState) {
        let method = self.options.auth();
        match method.and_then(|method| proxy.authentication(method).map(|received| (method, received))) {
            Some((method, (id, request))) => {
                self.phase = Phase::Authenticate;
                self.auth = Some(Authenticator::proxied(method, id));
                self.submit_auth_request(Box::new(request), shared);
            }
            None => {
                if proxy.authen_type.is_some() {
                    shared.outputs.count(Counter::ProxyAuthRefused);
                }
                self.authenticate(now, shared);
            }
        }
    }

    /// Asks the application to authorize a peer that presents no credential.
    pub(super) fn submit_without_credential(&mut self, name: Vec<u8>, shared: &mut BaseLinkState) {
        let credential = Credential::None;
        self.submit_auth_request(Box::new(AuthRequest { name, credential }), shared);
    }

    fn submit_auth_request(&mut self, request: Box<AuthRequest>, shared: &mut BaseLinkState) {
        let serial = shared.next_serial();
        self.pending_auth = Some(serial);
        self.user.clone_from(&request.name);
        shared.outputs.push(Output::Authenticate { serial, request });
    }

    pub(super) fn handle_auth(&mut self, frame: &Frame<'_>, shared: &mut BaseLinkState) {
        let Ok(packet) = Packet::parse(frame.information) else {
            return shared.outputs.count(Counter::MalformedPacket);
        };
        let Some(auth) = self.auth.as_mut().filter(|auth| auth.method().protocol() == frame.protocol) else {
            return shared.outputs.count(Counter::WrongPhase);
        };
        match auth.handle_packet(&packet) {
            AuthPacketOutcome::Request(request) => self.submit_auth_request(request, shared),
            AuthPacketOutcome::Repeat(reply) => {
                shared.outputs.count(Counter::AuthRepeated);
                shared.outputs.send(frame.protocol, &reply);
            }
            AuthPacketOutcome::Pending => shared.outputs.count(Counter::AuthRepeated),
            AuthPacketOutcome::Nothing => shared.outputs.count(Counter::Discarded),
        }
    }

    pub(super) fn awaits_verdict(&self, serial: u32) -> bool {
        self.phase == Phase::Authenticate && self.pending_auth == Some(serial)
    }

    pub(super) fn handle_verdict(
        &mut self,
        now: Duration,
        serial: u32,
        verdict: &Verdict,
        shared: &mut BaseLinkState,
    ) {
        if !self.awaits_verdict(serial) {
            return;
        }
        self.pending_auth = None;
        let good = match &mut self.auth {
            Some(auth) => {
                let (reply, good) = auth.answer(verdict);
                shared.outputs.send(auth.method().protocol(), &reply);
                good
            }
            None => matches!(verdict, Verdict::Accept { .. }),
        };
        match verdict {
            Verdict::Accept { ipcp, ipv6cp, .. } if good => {
                let ipv4 = ipcp.map(NcpConfig::Ipcp);
                let configs: Vec<_> = ipv4.into_iter().chain(ipv6cp.map(NcpConfig::Ipv6cp)).collect();
                self.start_network(now, &configs, shared);
            }
            Verdict::Unavailable { .. } => {
                self.close(now, Cause::AuthUnavailable(self.options.auth()), shared);
            }
            Verdict::Accept { .. } | Verdict::Reject { .. } => {
                self.close(now, Cause::AuthFailed(self.options.auth()), shared);
            }
        }
    }

    pub(super) fn auth_timeout(&mut self, now: Duration, shared: &mut BaseLinkState) {
        let Some(auth) = &mut self.auth else {
            return;
        };
        let method = auth.method();
        match auth.handle_timeout(now, &shared.config) {
            AuthTimeoutAction::Send(challenge) => shared.outputs.send(method.protocol(), &challenge),
            AuthTimeoutAction::Wait => {}
            AuthTimeoutAction::GiveUp => self.close(now, Cause::AuthTimeout(Some(method)), shared),
        }
    }
}
