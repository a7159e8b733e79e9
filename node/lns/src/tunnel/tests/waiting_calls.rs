//! Tests the calls that wait for admission.

use holdfast_cluster::records::UnansweredCalls;
use holdfast_protocol::header::ControlHeader;
use holdfast_protocol::iana::{MessageType, call_result};
use holdfast_protocol::message::{Icrq, Message};

use super::*;

/// An overloaded tunnel whose changes are accepted and whose messages are acknowledged at once.
struct Overloaded {
    tunnel: Tunnel,
    now: Now,
    rows: usize,
    shed: usize,
    /// The type and the LAC's session ID of each message.
    sent: Vec<(u16, u16)>,
}

impl Overloaded {
    fn with_calls(count: u16) -> Self {
        let mut tunnel = restore_tunnel(&row(TunnelState::Established));
        tunnel.set_admission(CallAdmission { must_wait: true, is_queue_full: false });
        let mut this = Self { tunnel, now: NOW, rows: 0, shed: 0, sent: Vec::new() };
        (1..=count).for_each(|id| this.call(id));
        this
    }

    fn header(&self) -> ControlHeader {
        let (ns, nr) = (self.tunnel.connection.progress().received, self.tunnel.next_to_send);
        ControlHeader { tunnel: Some(self.tunnel.id()), session: None, ns, nr }
    }

    fn receive(&mut self, message: &Message) {
        self.tunnel.handle_input(self.now, &message.encode(self.header(), None));
    }

    fn call(&mut self, id: u16) {
        self.receive(&Message::Icrq(Icrq::new(session(id), id.into())));
    }

    /// Lets time pass, admits calls, and returns the number of changes.
    fn run(&mut self, seconds: u64, admitted: usize) -> usize {
        self.now.monotonic += Duration::from_secs(seconds);
        self.tunnel.admit_calls(self.now, admitted);
        let mut changes = 0;
        while let Some(command) = self.tunnel.commands.pop_front() {
            match command {
                Command::Propose(change) => {
                    (changes, self.rows) = (changes + 1, self.rows + change.sessions.len());
                    self.tunnel.handle_result(self.now, change.revision, None);
                }
                Command::Transmit(octets) => {
                    self.sent
                        .extend(message_type(&octets).zip(Some(u16::from_be_bytes([octets[6], octets[7]]))));
                    self.tunnel.handle_input(self.now, &self.header().encode(0));
                }
                Command::CallShed(_) => self.shed += 1,
                _ => {}
            }
        }
        changes
    }

    fn sent(&self, kind: MessageType) -> Vec<u16> {
        self.sent.iter().filter(|(sent, _)| *sent == kind.wire()).map(|(_, id)| *id).collect()
    }
}

#[test]
fn a_burst_is_acknowledged_by_few_changes_and_stores_no_row() {
    let mut lac = Overloaded::with_calls(16);
    assert_eq!((lac.run(0, 0), lac.rows, lac.tunnel.proposed.received), (3, 0, 17));
}

#[test]
fn a_call_that_the_lac_gives_up_gets_no_row_and_no_message() {
    let mut lac = Overloaded::with_calls(2);
    let cdn = Cdn::new(ResultCode::new(call_result::LOSS_OF_CARRIER));
    lac.receive(&Message::Cdn(Cdn { assigned_session_id: Some(session(1)), ..cdn }));
    lac.run(0, 2);
    assert_eq!((lac.sent, lac.rows, lac.shed), (vec![(MessageType::Icrp.wire(), 2)], 1, 1));
}

#[test]
fn the_newest_call_goes_first_in_a_long_queue_and_overdue_ones_are_refused() {
    let mut lac = Overloaded::with_calls(4);
    [0, 5].into_iter().for_each(|seconds| _ = lac.run(seconds, 1));
    assert!(lac.tunnel.poll_timeout() <= Some(NOW.monotonic + Duration::from_secs(24)));
    lac.run(19, 2);
    assert_eq!([MessageType::Icrp, MessageType::Cdn].map(|kind| lac.sent(kind)), [[1, 4], [2, 3]]);
    assert!(lac.tunnel.unanswered.is_none());
}

#[test]
fn a_full_queue_refuses_its_oldest_call() {
    let mut lac = Overloaded::with_calls(2);
    lac.tunnel.set_admission(CallAdmission { must_wait: true, is_queue_full: true });
    lac.call(3);
    lac.run(0, 0);
    assert_eq!((lac.sent(MessageType::Cdn), lac.tunnel.call_backlog().waiting), (vec![1], 2));
}

#[test]
fn a_handover_waits_until_the_waiting_calls_are_refused() {
    let mut lac = Overloaded::with_calls(2);
    lac.run(0, 0);
    assert!(lac.tunnel.has_under_way());
    lac.tunnel.hold_calls(true);
    lac.run(0, 0);
    assert_eq!((lac.sent(MessageType::Cdn), lac.tunnel.has_under_way()), (vec![1, 2], false));
}

#[test]
fn a_full_send_queue_is_the_reason_for_a_failed_outgoing_call() {
    let mut tunnel = restore_tunnel(&row(TunnelState::Established));
    tunnel.set_number_policy(Box::new(AnyNumber));
    let is_explained = |command: &Command| match command {
        Command::CallRefused(_, reason) => reason.detail.starts_with(b"the tunnel's send queue is full"),
        _ => false,
    };
    let refused = (1..=SEND_QUEUE_MESSAGES as u16).find(|call| {
        let (id, one) = (call.to_be_bytes(), &[0, 0, 0, 1][..]);
        let ocrq =
            [(0, &[0, 7][..]), (14, &id), (15, one), (16, one), (17, one), (18, one), (19, one), (21, b"1")];
        deliver(&mut tunnel, [*call, 1], &ocrq).iter().any(is_explained)
    });
    assert_eq!(refused, Some(SEND_QUEUE_MESSAGES as u16 / 2 + 1));
}

#[test]
fn icrqs_behind_a_long_queue_share_a_commit_unless_an_iccn_is_due() {
    let mut lac = Overloaded::with_calls(1);
    lac.run(1, 0);
    [2, 3].into_iter().for_each(|id| lac.call(id));
    assert_eq!(lac.run(0, 0), 0);
    assert!(lac.tunnel.poll_timeout() < Some(lac.now.monotonic + Duration::from_millis(500)));
    assert_eq!([lac.run(1, 0), lac.run(0, 1)], [1, 1]);
    lac.call(4);
    assert_eq!(lac.run(0, 0), 1);
}

#[test]
fn a_new_owner_refuses_the_calls_that_were_waiting() {
    let mut old = Overloaded::with_calls(0);
    for id in 1..=300 {
        old.call(id);
        old.run(0, 0);
    }
    old.run(0, 2);
    let tunnel = super::restore_with_output(&TunnelRow {
        notes: old.tunnel.notes.clone(),
        ..row(TunnelState::Established)
    });
    let mut new = Overloaded { tunnel, ..old };
    new.run(0, 0);
    assert_eq!(new.sent(MessageType::Cdn), Vec::from_iter(3..=300));
    assert_eq!(new.tunnel.notes.unanswered_calls, None);
}

#[test]
fn the_longest_list_of_waiting_calls_fits_into_a_row() {
    let entry = UnansweredCalls::new(Vec::from_iter((1..=65_535).rev()));
    assert!(entry.ids().take(11_500).eq(1..=11_500));
    assert!(entry.steps.len() < 15 * 1024);
}
