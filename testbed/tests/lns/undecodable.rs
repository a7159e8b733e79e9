//! Tests rows that a node cannot decode, and the notes in a tunnel's row.

use holdfast_cluster::Undecodable;
use holdfast_cluster::commands::{ChangeTunnel, Command};
use holdfast_cluster::migrate::v17::ExtensionEntry;
use holdfast_cluster::migrate::v17::extension_change::Action;
use holdfast_cluster::records::AuditDue;
use holdfast_table::ProposalReplyTarget;
use holdfast_table::messages::SessionCommand;
use holdfast_telemetry::metrics::Counter;

use crate::commit_before_reply::online;
use crate::seconds;
use crate::world::{InFlightProposalFate, ProposalDelivery, World};

const UNKNOWN: u32 = 9_000;

/// Adds an unknown mandatory extension of table version 17 to a session, or with ID 0 to the tunnel.
fn damage(world: &mut World, session_id: u32) {
    let row = world.table().tunnel(world.tunnel()).expect("it is up").row().clone();
    let (tunnel_id, generation) = (row.tunnel_id, world.table().current_generation(&row).get());
    let change =
        ChangeTunnel { tunnel_id, generation, revision: row.revision + 1, ..ChangeTunnel::default() };
    let set = Action::Set(ExtensionEntry { tag: UNKNOWN, mandatory: true, value: vec![7] });
    world
        .lns
        .shared
        .table
        .queue_proposal(ProposalReplyTarget::Nobody, Command::with_v17_extension(&change, session_id, set));
    world.run_for(seconds(1));
}

fn mark_after_restart(world: &mut World) -> Option<AuditDue> {
    world.restart(InFlightProposalFate::Lost);
    let mut mark = None;
    world.at_tunnel(world.tunnel(), |core, _| mark = Some(core.notes().audit_due));
    mark.expect("the tunnel is restored")
}

#[test]
fn lost_change_of_the_notes_is_retried_and_survives_a_restart() {
    let mut world = online();
    world.delivery = ProposalDelivery::Cut;
    world.at_tunnel(world.tunnel(), |core, now| core.begin_audit(now, AuditDue { since_ms: 7, begun_ms: 8 }));
    world.run_for(seconds(1));
    world.delivery = ProposalDelivery::Open;
    world.run_for(seconds(2));
    assert_eq!(mark_after_restart(&mut world), Some(AuditDue { since_ms: 7, begun_ms: 8 }));
    world.at_tunnel(world.tunnel(), |core, now| core.finish_audit(now));
    world.run_for(seconds(1));
    assert_eq!(mark_after_restart(&mut world), None);
}

#[test]
fn session_with_an_unknown_mandatory_extension_is_not_served_but_can_be_ended() {
    for command in [SessionCommand::administrative_end(), SessionCommand::Probe] {
        let mut world = online();
        let ids = world.sessions()[0];
        damage(&mut world, ids.1.get().into());
        world.restart(InFlightProposalFate::Lost);
        world.run_for(seconds(1));
        let directory = world.lns.shared.directory.clone();
        assert_eq!(directory.undecodable().of_session(ids), Some(Undecodable::Extension(UNKNOWN)));
        assert_eq!(world.metrics.get(Counter::RowsUndecodable), 2, "once in each process");
        let sent = world.sent.len();
        world.at_client(0, 1, |client, now| client.renegotiate(now));
        world.run_for(seconds(5));
        assert_eq!((world.sent.len(), world.sessions().len()), (sent, 0));
        assert_eq!(world.table().session_count(), 1);

        world.lns.shared.command_session(ids, command);
        world.run_for(seconds(1));
        assert!(world.lacs[0].first().over);
        assert_eq!((world.table().session_count(), directory.undecodable().unserved()), (0, 0));
    }
}

#[test]
fn a_tunnel_with_an_unknown_mandatory_extension_ends_without_a_message() {
    let mut world = online();
    damage(&mut world, 0);
    let sent = world.sent.len();
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(10));
    assert_eq!((world.sent.len(), world.table().tunnel_count(), world.actor_restarts()), (sent, 0, 0));
}
