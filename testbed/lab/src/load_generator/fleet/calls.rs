//! Handles the events of the load generator's tunnels, calls and PPP clients.

use std::net::Ipv4Addr;
use std::time::Duration;

use holdfast_ppp_client::packet;
use holdfast_protocol::SessionId;
use holdfast_protocol::iana::{call_result, framing};
use holdfast_protocol::message::Iccn;

use super::super::channel::MessageTag;
use super::super::json_messages::{Event, ProtocolMilestone, SessionState};
use super::super::ppp::{self, Client, Context, Phase};
use super::super::tunnel::{State, TunnelEvent};
use super::LacFleet;

/// Downstream rate that the LACs report, in bit/s.
const TX_SPEED: u32 = 100_000_000;

impl LacFleet {
    pub(super) fn handle_tunnel_event(&mut self, now: Duration, index: u32, event: TunnelEvent) {
        match event {
            TunnelEvent::Up => self.tunnel_up(index),
            TunnelEvent::Down { reason, stuck } => self.tunnel_down(now, index, &reason, stuck),
            TunnelEvent::Closed => self.reopen_if_wanted(now, index),
            TunnelEvent::Acknowledged(tag) => self.note_acknowledged(now, index, tag),
            TunnelEvent::CallTaken { subscriber, session, peer } => {
                self.call_accepted(now, subscriber, session, peer);
            }
            TunnelEvent::CallEnded { subscriber, reason } => self.call_ended(now, subscriber, Some(reason)),
        }
    }

    /// Processes a PPP frame received for a subscriber.
    pub(super) fn handle_ppp(&mut self, now: Duration, index: u32, numbered: bool, payload: &[u8]) {
        let Some(frame) = packet::split(payload) else {
            self.counts.undecodable += 1;
            return;
        };
        if let Some(call) = &mut self.subscribers[index as usize].call {
            // RFC 2661 §5.4: unless sequencing is required, the LAC sends sequence numbers only while the LNS
            // does.
            call.sequenced = self.plan.sequencing || numbered;
        }
        let call = self.subscribers[index as usize].call.as_mut();
        let is_data =
            matches!(frame.protocol, packet::PROTOCOL_IPV4 | packet::PROTOCOL_IPV6 | packet::PROTOCOL_MPPE);
        if is_data && let Some(mppe) = call.and_then(|call| call.client.as_mut()?.mppe()) {
            match mppe.decrypt(frame) {
                Ok(Some(packet)) => self.handle_ipv4(now, index, &packet),
                Ok(None) => {}
                Err(fault) => self.disconnect(now, index, Some(fault.to_string())),
            }
        } else if frame.protocol == packet::PROTOCOL_IPV4 {
            self.handle_ipv4(now, index, frame.information);
        } else {
            self.drive_client(now, index, |client, ctx| client.handle_frame(ctx, frame));
        }
        self.schedule_subscriber_timer(index);
    }

    /// Runs a step of a subscriber's client, sends its frames and acts on its event.
    pub(super) fn drive_client(
        &mut self,
        now: Duration,
        index: u32,
        step: impl FnOnce(&mut Client, &mut Context<'_>) -> Option<ppp::Event>,
    ) {
        let subscriber = &mut self.subscribers[index as usize];
        let Some(client) = subscriber.call.as_mut().and_then(|call| call.client.as_mut()) else {
            return;
        };
        let (held, before) = (client.holds(), client.phase());
        let mut frames = std::mem::take(&mut self.frames);
        let mut ctx = Context {
            now,
            login: &subscriber.login,
            network_repeats: self.plan.impairment.repeats(),
            hold_acknowledgement: self.hold,
            rng: &mut self.rng,
            frames: &mut frames,
        };
        let event = step(client, &mut ctx);
        let moments = [
            (!held && client.holds(), ProtocolMilestone::Held),
            (
                before == Phase::Authenticate && client.phase() == Phase::Network,
                ProtocolMilestone::Authenticated,
            ),
        ];
        let tunnel = self.subscribers[index as usize].tunnel;
        for (_, moment) in moments.into_iter().filter(|(reached, _)| *reached) {
            self.count_milestone(tunnel, moment);
        }
        for frame in frames.drain(..) {
            self.send_frame(index, &frame);
        }
        self.frames = frames;
        if let Some(event) = event {
            self.handle_client_event(now, index, event);
        }
    }

    fn handle_client_event(&mut self, now: Duration, index: u32, event: ppp::Event) {
        match event {
            ppp::Event::Opened { address } => self.opened(now, index, address),
            ppp::Event::Renegotiated => self.renegotiated(now, index),
            ppp::Event::Acknowledged => {
                let tunnel = self.subscribers[index as usize].tunnel;
                self.count_milestone(tunnel, ProtocolMilestone::AddressAcknowledged);
            }
            ppp::Event::EchoAnswered => self.note_echo_answered(index),
            ppp::Event::Terminated => self.disconnect(now, index, Some("LCP Terminate-Request".into())),
            ppp::Event::Finished => self.disconnect(now, index, None),
            ppp::Event::Failed(why) => self.disconnect(now, index, Some(why)),
        }
    }

    fn tunnel_up(&mut self, index: u32) {
        self.counts.tunnels_open += 1;
        for subscriber in std::mem::take(&mut self.tunnels[index as usize].waiting) {
            self.place_call(index, subscriber);
        }
    }

    fn tunnel_down(&mut self, now: Duration, index: u32, reason: &str, stuck: bool) {
        let tunnel = &mut self.tunnels[index as usize];
        self.counts.stuck += u64::from(stuck);
        if tunnel.take_up() {
            self.counts.tunnels_open -= 1;
            self.counts.tunnels_lost += 1;
        } else {
            self.counts.tunnels_failed += 1;
        }
        self.drop_calls(now, index, Some(reason));
    }

    /// Reopens the tunnel if a subscriber dialled while it was closing.
    fn reopen_if_wanted(&mut self, now: Duration, index: u32) {
        if !self.tunnels[index as usize].waiting.is_empty() {
            self.open_tunnel(now, index);
        }
    }

    fn note_acknowledged(&mut self, now: Duration, index: u32, tag: MessageTag) {
        self.count_milestone(index, ProtocolMilestone::ControlAcknowledged);
        match tag {
            MessageTag::Connect => self.count_milestone(index, ProtocolMilestone::CallConnected),
            MessageTag::Clear => self.count_milestone(index, ProtocolMilestone::CallCleared),
            MessageTag::Hello => {
                self.count_milestone(index, ProtocolMilestone::HelloAcknowledged);
                self.note_hello_answered(index);
                if let Some(mark) = &mut self.mark {
                    mark.note_hello_answered(index, now);
                }
            }
            MessageTag::Call(_) | MessageTag::Plain => {}
        }
    }

    fn call_accepted(&mut self, now: Duration, index: u32, session: SessionId, peer: SessionId) {
        let (eager, proxy, sequencing) = (self.plan.eager, self.plan.proxy, self.plan.sequencing);
        self.count_milestone(self.subscribers[index as usize].tunnel, ProtocolMilestone::CallTaken);
        let subscriber = &mut self.subscribers[index as usize];
        let tunnel = subscriber.tunnel;
        let Some(call) = subscriber.call.as_mut().filter(|call| call.local == session && call.peer.is_none())
        else {
            return;
        };
        call.peer = Some(peer);
        let mut frames = std::mem::take(&mut self.frames);
        let mut ctx = Context {
            now,
            login: &subscriber.login,
            network_repeats: self.plan.impairment.repeats(),
            hold_acknowledgement: self.hold,
            rng: &mut self.rng,
            frames: &mut frames,
        };
        let mut iccn = Iccn {
            tx_speed: TX_SPEED,
            framing_type: framing::SYNCHRONOUS,
            sequencing_required: sequencing,
            ..Iccn::default()
        };
        if proxy {
            let (client, proxy) = Client::start_proxied(&mut ctx);
            call.client = Some(client);
            iccn.proxy = proxy;
        } else {
            call.client = Some(Client::start(&mut ctx, eager));
        }
        if !self.plan.is_outgoing(index) {
            self.tunnels[tunnel as usize].connect_call(peer, iccn);
        }
        // Send the ICCN first, or the client's first PPP frame would arrive before the call is connected.
        self.flush_tunnel(now, tunnel);
        for frame in frames.drain(..) {
            self.send_frame(index, &frame);
        }
        self.frames = frames;
        self.schedule_subscriber_timer(index);
    }

    fn opened(&mut self, now: Duration, index: u32, address: Ipv4Addr) {
        self.count_milestone(self.subscribers[index as usize].tunnel, ProtocolMilestone::Opened);
        let interval = self.ping_interval(index);
        let subscriber = &mut self.subscribers[index as usize];
        let Some(call) = &mut subscriber.call else { return };
        if !call.established {
            call.established = true;
            self.counts.pending -= 1;
            self.counts.established += 1;
            self.counts.last_opened = Some(now);
            if let Some(requested) = call.requested_at {
                if let Some(mark) = &mut self.mark {
                    mark.note_call_opened(subscriber.tunnel, requested, now);
                }
                self.counts.setups.record(now - requested);
                subscriber.setup = Some(now - requested);
            }
        }
        subscriber.state = SessionState::Open;
        if !interval.is_zero() {
            call.ping.next = Some(now);
        }
        subscriber.address = Some(address);
        if self.addresses.insert(address, index).is_some_and(|other| other != index) {
            self.counts.duplicated += 1;
        }
    }

    fn renegotiated(&mut self, now: Duration, index: u32) {
        self.release_address(index);
        let subscriber = &mut self.subscribers[index as usize];
        let Some(call) = subscriber.call.as_mut().filter(|call| !call.ending) else {
            return;
        };
        if !std::mem::replace(&mut call.renegotiated, true) {
            self.counts.renegotiated += 1;
            self.counts.marked_renegotiated += u64::from(call.marked);
        }
        self.events.push_back(Event::Renegotiated { subscriber: index, at_ms: millis(now) });
    }

    /// Ends the call with a CDN. `reason` comes from the PPP client; `None` means an intentional hang-up.
    pub(super) fn disconnect(&mut self, now: Duration, index: u32, reason: Option<String>) {
        let subscriber = &self.subscribers[index as usize];
        let Some(call) = &subscriber.call else { return };
        let (tunnel, local, peer) = (subscriber.tunnel, call.local, call.peer);
        self.tunnels[tunnel as usize].end_call(local, peer, call_result::LOSS_OF_CARRIER);
        self.call_ended(now, index, reason);
        self.flush_tunnel(now, tunnel);
    }

    /// Records that a call has ended or could not be placed. A `reason` of `None` means an intentional
    /// hang-up.
    pub(super) fn call_ended(&mut self, now: Duration, index: u32, reason: Option<String>) {
        self.release_address(index);
        let subscriber = &mut self.subscribers[index as usize];
        let (established, ending, marked) = subscriber
            .call
            .as_ref()
            .map_or((false, false, false), |call| (call.established, call.ending, call.marked));
        if !established {
            self.counts.pending -= 1;
        }
        let reason = reason.filter(|_| !ending);
        let state = match (&reason, established) {
            (None, _) => {
                self.counts.hung_up += 1;
                self.counts.abandoned += u64::from(!established);
                SessionState::Idle
            }
            (Some(reason), true) => {
                self.counts.lost(reason);
                self.counts.marked_lost += u64::from(marked);
                let event = Event::Lost { subscriber: index, reason: reason.clone(), at_ms: millis(now) };
                self.events.push_back(event);
                SessionState::Lost
            }
            (Some(reason), false) => {
                self.counts.failed(reason);
                SessionState::Failed
            }
        };
        subscriber.end_call(state, reason, now);
        self.schedule_redial(now, index);
    }

    pub(super) fn release_address(&mut self, index: u32) {
        if let Some(address) = self.subscribers[index as usize].address.take()
            && self.addresses.get(&address) == Some(&index)
        {
            self.addresses.remove(&address);
        }
    }

    /// Returns whether the tunnel is established and can carry calls.
    pub(super) fn is_tunnel_up(&self, index: u32) -> bool {
        self.tunnels[index as usize].state == State::Established
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
