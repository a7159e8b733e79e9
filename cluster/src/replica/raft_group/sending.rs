//! Sends Raft messages, and drives snapshot transfers in both directions.

use std::sync::Arc;

use prost::Message as _;
use raft::eraftpb::{Message, MessageType};
use raft::{SnapshotStatus, StateRole};

use super::{RaftGroup, UNUSED_IMAGE_TIMEOUT_TICKS};
use crate::ids::NodeId;
use crate::limits::COMMAND_VERSION;
use crate::peer::envelope::Kind;
use crate::peer::{Envelope, SnapshotPart, SnapshotTaken};
use crate::replica::consensus::Consensus;
use crate::replica::snapshot_transfer::{self, ReceivedSnapshot, SnapshotReceiver, SnapshotSender};
use crate::replica::{Lineage, ReplicaError};

impl RaftGroup {
    pub(super) fn send(&mut self, messages: Vec<Message>) {
        let mut image_used = false;
        for message in messages {
            let to = message.to;
            if message.get_msg_type() != MessageType::MsgSnapshot {
                self.transmit(NodeId::new(to), Kind::Raft(message.encode_to_vec()));
                continue;
            }
            if let Some((image, _)) = &self.offer {
                self.transfers = self.transfers.wrapping_add(1);
                let outgoing =
                    SnapshotSender::new(self.transfers, Arc::clone(image), message.encode_to_vec());
                self.outgoing.insert(NodeId::new(to), outgoing);
                self.send_snapshot_parts(NodeId::new(to));
                image_used = true;
            }
        }
        if image_used {
            self.drop_snapshot_image();
        }
    }

    pub(super) fn transmit(&mut self, to: NodeId, kind: Kind) {
        let Lineage { recovery_id, fresh } = self.lineage();
        let envelope = Envelope {
            from: self.node.raft.id,
            version: COMMAND_VERSION,
            recovery_id,
            fresh,
            kind: Some(kind),
        };
        self.transport.send(to, envelope.encode_to_vec());
    }

    pub(super) fn drop_snapshot_image(&mut self) {
        self.offer = None;
        self.node.mut_store().offer = None;
    }

    /// Sends as many snapshot chunks as the window allows.
    fn send_snapshot_parts(&mut self, to: NodeId) {
        let parts = self.outgoing.get_mut(&to).map(SnapshotSender::fill_window);
        for part in parts.into_iter().flatten() {
            self.transmit(to, Kind::Part(part));
        }
    }

    pub(super) fn tick_transfers(&mut self) {
        if self.node.raft.state != StateRole::Leader {
            self.outgoing.clear();
            self.drop_snapshot_image();
        }
        if let Some((_, ticks)) = &mut self.offer {
            *ticks += 1;
            if *ticks > UNUSED_IMAGE_TIMEOUT_TICKS {
                self.drop_snapshot_image();
            }
        }
        let receivers: Vec<NodeId> = self.outgoing.keys().copied().collect();
        for to in receivers {
            let Some((progress, again)) = self.outgoing.get_mut(&to).map(SnapshotSender::tick) else {
                continue;
            };
            self.report_transfer_result(to, progress);
            for part in again {
                self.transmit(to, Kind::Part(part));
            }
        }
    }

    fn report_transfer_result(&mut self, to: NodeId, progress: snapshot_transfer::TransferStatus) {
        let status = match progress {
            snapshot_transfer::TransferStatus::Sending => return,
            snapshot_transfer::TransferStatus::Complete => SnapshotStatus::Finish,
            snapshot_transfer::TransferStatus::Stuck => SnapshotStatus::Failure,
        };
        self.outgoing.remove(&to);
        self.node.report_snapshot(to.get(), status);
    }

    pub(super) fn receive_snapshot_ack(&mut self, from: NodeId, taken: SnapshotTaken) {
        if let Some(outgoing) = self.outgoing.get_mut(&from) {
            let progress = outgoing.handle_ack(taken);
            self.send_snapshot_parts(from);
            self.report_transfer_result(from, progress);
        }
    }

    pub(super) fn receive_part(&mut self, from: NodeId, part: &SnapshotPart) -> Result<(), ReplicaError> {
        let (taken, arrived) = match SnapshotReceiver::take(&mut self.incoming, from, part) {
            Ok(taken) => taken,
            Err(error) => {
                tracing::debug!(from = from.get(), %error, "rejected a part of a snapshot");
                self.dropped += 1;
                return Ok(());
            }
        };
        self.transmit(from, Kind::Taken(taken));
        let Some(ReceivedSnapshot { table, message }) = arrived else {
            return Ok(());
        };
        let index = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let fits =
            index.is_some_and(|metadata| metadata.index == table.applied()) && message.from == from.get();
        let free = self.node.snap().is_none();
        if !fits || !free || message.get_msg_type() != MessageType::MsgSnapshot {
            self.dropped += 1;
            return Ok(());
        }
        self.arrived = Some(table);
        self.receive_raft(message)?;
        if self.node.snap().is_none() {
            // Raft ignored the snapshot, which is no longer needed.
            self.arrived = None;
        }
        Ok(())
    }
}
