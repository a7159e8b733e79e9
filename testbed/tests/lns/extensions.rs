//! Tests the extension lists (tagged extra fields) of stored tunnels and sessions, including extensions that
//! a node cannot decode.

use holdfast_cluster::commands::ExtensionChange;
use holdfast_cluster::extensions::{Extension, Undecodable};
use holdfast_cluster::records::AuditDue;
use holdfast_protocol::SessionIds;
use holdfast_runtime::messages::SessionCommand;
use holdfast_telemetry::metrics::Counter;

use crate::commit_before_reply::online;
use crate::seconds;
use crate::world::{InFlightProposalFate, ProposalDelivery, World};

const UNKNOWN: u32 = 9_000;

fn propose(world: &mut World, change: ExtensionChange) {
    world.at_tunnel(world.tunnel(), |core, now| {
        core.change_extension(change);
        core.handle_timeout(now);
    });
    world.run_for(seconds(1));
}

/// Adds an unknown extension to an online session, as a later release would, and restarts the LNS so that it
/// has to load that session.
fn taken_over(mandatory: bool) -> (World, SessionIds) {
    let mut world = online();
    let ids = world.sessions()[0];
    propose(&mut world, ExtensionChange::set_encoded(UNKNOWN, mandatory, vec![7]).of_session(ids.1));
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(1));
    (world, ids)
}

fn mark_after_restart(world: &mut World) -> Option<AuditDue> {
    world.restart(InFlightProposalFate::Lost);
    let mut mark = None;
    world.at_tunnel(world.tunnel(), |core, _| mark = Some(core.extension(None)));
    mark.expect("the tunnel is restored")
}

#[test]
fn lost_extension_change_is_retried_and_survives_a_restart() {
    let mut world = online();
    world.delivery = ProposalDelivery::Cut;
    propose(&mut world, ExtensionChange::set(&AuditDue::new(7, 8)));
    world.delivery = ProposalDelivery::Open;
    world.run_for(seconds(2));
    assert_eq!(mark_after_restart(&mut world), Some(AuditDue::new(7, 8)));
    propose(&mut world, ExtensionChange::clear(AuditDue::TAG));
    assert_eq!(mark_after_restart(&mut world), None);
}

#[test]
fn an_unknown_optional_extension_is_ignored_and_preserved() {
    let (mut world, ids) = taken_over(false);
    let proposed = world.proposed;
    world.at_client(0, 1, |client, now| client.renegotiate(now));
    world.run_for(seconds(10));
    assert!(world.proposed >= proposed + 2 && world.lacs[0].first().client.is_up());
    let list = world.table().tunnel(ids.0).and_then(|tunnel| tunnel.session_extensions(ids.1));
    assert_eq!(list.expect("the session exists").entries()[0].value, [7]);
    assert_eq!(world.metrics.get(Counter::RowsUndecodable), 0);
}

#[test]
fn session_with_an_unknown_mandatory_extension_is_not_served_but_can_be_ended() {
    for command in [SessionCommand::administrative_end(), SessionCommand::Probe] {
        let (mut world, ids) = taken_over(true);
        let directory = world.lns.shared.directory.clone();
        assert_eq!(directory.undecodable().of_session(ids), Some(Undecodable::Mandatory(UNKNOWN)));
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
    propose(&mut world, ExtensionChange::set_encoded(UNKNOWN, true, Vec::new()));
    let sent = world.sent.len();
    world.restart(InFlightProposalFate::Lost);
    world.run_for(seconds(10));
    assert_eq!((world.sent.len(), world.table().tunnel_count(), world.actor_restarts()), (sent, 0, 0));
}
