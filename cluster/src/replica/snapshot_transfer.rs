//! Streams a snapshot to a member that needs log entries which have already been compacted.
//!
//! The sender encodes a point-in-time image chunk by chunk as the receiver acknowledges them, and the
//! receiver builds the table as they arrive. No message is large, neither side waits for the disk, and no
//! complete encoded copy is held in memory. Chunks are sent in order within a window. Without an
//! acknowledgement, all unacknowledged chunks are resent.

use std::collections::VecDeque;
use std::sync::Arc;

use raft::eraftpb::Message;

use crate::ids::NodeId;
use crate::peer::{SnapshotPart, SnapshotTaken};
use crate::table::{ImageParts, Restore, RestoreError, Table, TableImage};

/// Maximum number of unacknowledged chunks, of 256 KiB each.
const WINDOW: usize = 8;
/// Ticks of 10 ms without an acknowledgement after which the chunks are resent.
const RESEND_TICKS: u32 = 20;
const TRANSFER_TIMEOUT_TICKS: u32 = 200;

#[derive(Debug)]
pub(super) struct SnapshotSender {
    transfer: u64,
    parts: ImageParts<Arc<TableImage>>,
    /// Raft's encoded snapshot message, which is sent with the last chunk.
    message: Vec<u8>,
    /// The next chunk. It is encoded in advance, to detect the last one.
    upcoming: Option<Vec<u8>>,
    next: u64,
    untaken: VecDeque<SnapshotPart>,
    ticks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransferStatus {
    /// The transfer is in progress.
    Sending,
    /// The receiver has acknowledged all chunks.
    Complete,
    /// The receiver no longer answers.
    Stuck,
}

impl SnapshotSender {
    pub(super) fn new(transfer: u64, image: Arc<TableImage>, message: Vec<u8>) -> Self {
        let mut parts = ImageParts::new(image);
        Self { transfer, upcoming: parts.next(), parts, message, next: 0, untaken: VecDeque::new(), ticks: 0 }
    }

    /// Returns the new chunks that fit into the window.
    pub(super) fn fill_window(&mut self) -> Vec<SnapshotPart> {
        let mut fresh = Vec::new();
        while self.untaken.len() < WINDOW
            && let Some(octets) = self.upcoming.take()
        {
            self.upcoming = self.parts.next();
            let last = self.upcoming.is_none();
            let part = SnapshotPart {
                transfer: self.transfer,
                number: self.next,
                octets,
                message: if last { self.message.clone() } else { Vec::new() },
            };
            self.next += 1;
            self.untaken.push_back(part.clone());
            fresh.push(part);
        }
        fresh
    }

    /// Handles an acknowledgement of all chunks before `taken.next`.
    pub(super) fn handle_ack(&mut self, taken: SnapshotTaken) -> TransferStatus {
        if taken.transfer != self.transfer {
            return TransferStatus::Sending;
        }
        while self.untaken.pop_front_if(|part| part.number < taken.next).is_some() {
            self.ticks = 0;
        }
        match self.untaken.is_empty() && self.upcoming.is_none() {
            true => TransferStatus::Complete,
            false => TransferStatus::Sending,
        }
    }

    /// Advances the timer by 10 ms. Returns the status and the chunks to resend.
    pub(super) fn tick(&mut self) -> (TransferStatus, Vec<SnapshotPart>) {
        self.ticks += 1;
        if self.ticks > TRANSFER_TIMEOUT_TICKS {
            return (TransferStatus::Stuck, Vec::new());
        }
        let again = match self.ticks.is_multiple_of(RESEND_TICKS) {
            true => self.untaken.iter().cloned().collect(),
            false => Vec::new(),
        };
        (TransferStatus::Sending, again)
    }
}

#[derive(Debug)]
pub(super) struct SnapshotReceiver {
    from: NodeId,
    transfer: u64,
    next: u64,
    /// `None` once the transfer is complete. Duplicate chunks are then still acknowledged.
    restore: Option<Box<Restore>>,
}

/// A completely received table, with Raft's snapshot message.
#[derive(Debug)]
pub(super) struct ReceivedSnapshot {
    pub(super) table: Box<Table>,
    pub(super) message: Message,
}

/// Why a snapshot chunk was rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotChunkError {
    #[error(transparent)]
    Restore(#[from] RestoreError),
    #[error(transparent)]
    Message(#[from] prost::DecodeError),
    #[error("the part belongs to no known snapshot transfer")]
    Unknown,
}

impl SnapshotReceiver {
    /// Handles a chunk. A new transfer replaces the current one. Returns the acknowledgement to send, and the
    /// table once it is complete.
    pub(super) fn take(
        current: &mut Option<Self>,
        from: NodeId,
        part: &SnapshotPart,
    ) -> Result<(SnapshotTaken, Option<ReceivedSnapshot>), SnapshotChunkError> {
        let known = |incoming: &&mut Self| (incoming.from, incoming.transfer) == (from, part.transfer);
        if current.as_mut().filter(known).is_none() {
            if part.number != 0 {
                return Err(SnapshotChunkError::Unknown);
            }
            *current = Some(Self { from, transfer: part.transfer, next: 0, restore: Some(Box::default()) });
        }
        let incoming = current.as_mut().ok_or(SnapshotChunkError::Unknown)?;
        let arrived = incoming.add(part);
        let taken = SnapshotTaken { transfer: incoming.transfer, next: incoming.next };
        if arrived.is_err() {
            *current = None;
        }
        Ok((taken, arrived?))
    }

    fn add(&mut self, part: &SnapshotPart) -> Result<Option<ReceivedSnapshot>, SnapshotChunkError> {
        if part.number != self.next {
            return Ok(None);
        }
        let Some(restore) = &mut self.restore else {
            return Ok(None);
        };
        restore.part(&part.octets)?;
        self.next += 1;
        if part.message.is_empty() {
            return Ok(None);
        }
        let message = <Message as prost::Message>::decode(part.message.as_slice())?;
        let restore = self.restore.take().unwrap_or_default();
        let table = Box::new(restore.finish()?);
        Ok(Some(ReceivedSnapshot { table, message }))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::testing::{TableFixture, create};

    /// Returns a sender for a table of about thirty chunks with a dummy Raft message, and the table's digest.
    fn outgoing() -> (SnapshotSender, u64) {
        let mut bench = TableFixture::new();
        for id in 0x0300..0x031e {
            let mut large = create(id);
            large.row.as_mut().expect("row is set").unacknowledged[0].octets = vec![7; 300_000];
            assert!(bench.run(large).is_accepted());
        }
        let message = prost::Message::encode_to_vec(&Message { to: 2, ..Message::default() });
        let digest = bench.table.digest();
        (SnapshotSender::new(9, Arc::new(bench.table.image()), message), digest)
    }

    #[test]
    fn transfer_survives_lost_duplicated_and_reordered_chunks() {
        let (mut outgoing, digest) = outgoing();
        let (mut incoming, mut arrived) = (None, None);
        let mut sent: VecDeque<SnapshotPart> = outgoing.fill_window().into();
        assert_eq!(sent.len(), WINDOW, "no more than the window at first");
        let mut count = 0;
        let ended = loop {
            let Some(part) = sent.pop_front() else {
                let (progress, again) = outgoing.tick();
                assert_eq!(progress, TransferStatus::Sending);
                sent.extend(again);
                continue;
            };
            count += 1;
            match count % 7 {
                0 => continue,
                3 => sent.push_back(part.clone()),
                _ => {}
            }
            let (taken, table) =
                SnapshotReceiver::take(&mut incoming, NodeId::new(1), &part).expect("a part");
            assert!(arrived.is_none() || table.is_none(), "it arrives once");
            arrived = arrived.or(table);
            match outgoing.handle_ack(taken) {
                TransferStatus::Sending => sent.extend(outgoing.fill_window()),
                ended => break ended,
            }
        };
        assert_eq!(ended, TransferStatus::Complete);
        let arrived = arrived.expect("complete");
        assert_eq!((arrived.table.digest(), arrived.message.to), (digest, 2));
    }

    #[test]
    fn transfer_to_an_unresponsive_receiver_times_out() {
        let (mut outgoing, _) = outgoing();
        outgoing.fill_window();
        let ticks = (1..).find(|_| outgoing.tick().0 == TransferStatus::Stuck);
        assert_eq!(ticks, Some(TRANSFER_TIMEOUT_TICKS + 1));
    }

    #[test]
    fn unknown_and_malformed_chunks_are_rejected() {
        let (mut outgoing, _) = outgoing();
        let parts = outgoing.fill_window();
        let mut incoming = None;
        assert_matches!(
            SnapshotReceiver::take(&mut incoming, NodeId::new(1), &parts[1]),
            Err(SnapshotChunkError::Unknown)
        );
        let broken = SnapshotPart { octets: vec![0xff; 9], ..parts[0].clone() };
        assert_matches!(
            SnapshotReceiver::take(&mut incoming, NodeId::new(1), &broken),
            Err(SnapshotChunkError::Restore(_))
        );
        assert!(incoming.is_none(), "it begins again with the first part");
        assert!(SnapshotReceiver::take(&mut incoming, NodeId::new(1), &parts[0]).is_ok());
        assert_matches!(
            SnapshotReceiver::take(&mut incoming, NodeId::new(3), &parts[1]),
            Err(SnapshotChunkError::Unknown)
        );
    }
}
