//! Keeps a packet thread up to date with the [shared table](crate::shared_table).

use holdfast_dataplane::table::sharing::{PrivateUpdate, TableVersion, ThreadNeeds};
use holdfast_dataplane::table::snapshot::TableSnapshot;

use super::Worker;
use super::line_probes::LineProbingState;
use crate::shared_table::ThreadUpdate;

impl Worker {
    /// Moves on to the latest version of the table.
    pub(super) fn apply_table_updates(&mut self) {
        let Some((version, updates)) = self.shard.table.poll() else { return };
        version.install(&mut self.table);
        self.prepare(version.needs());
        let mut has_missed_updates = false;
        for update in updates {
            match update {
                ThreadUpdate::Change(update) => self.apply_private(update),
                ThreadUpdate::Resync { state, detaches } => {
                    state.install(&mut self.table);
                    self.note_detaches(detaches);
                    has_missed_updates = true;
                }
            }
        }
        if has_missed_updates {
            self.rebuild_schedules(&version);
        }
    }

    pub(super) fn answer_audit(&mut self) {
        if let Ok(reply) = self.shard.mailbox.audits.try_recv() {
            self.apply_table_updates();
            // The audit may have stopped waiting.
            let _ = reply.try_send(TableSnapshot::of(&self.table));
        }
    }

    fn apply_private(&mut self, update: PrivateUpdate) {
        match update {
            PrivateUpdate::Probe(index, ids, true) => self.probing.schedule.add(index, ids),
            PrivateUpdate::Probe(index, _, false) => self.probing.schedule.remove(index),
            PrivateUpdate::Attach(ids, is_attached) => self.on_attachment_change(ids, is_attached),
            PrivateUpdate::Cipher(..) | PrivateUpdate::Anchor(..) | PrivateUpdate::Circuit(..) => {}
        }
        update.apply(&mut self.table);
    }

    fn prepare(&mut self, needs: ThreadNeeds) {
        if std::mem::replace(&mut self.prepared, needs) == needs {
            return;
        }
        self.shapers.prepare(needs);
        if needs.ipsec_marks {
            // Without marks, all datagrams are treated as clear text. The IPsec monitor reports the cause.
            self.shard.sockets.iter().for_each(|socket| _ = socket.report_marks());
        }
    }

    fn rebuild_schedules(&mut self, version: &TableVersion) {
        let (shard, shards) = (self.shard.settings.shard, self.shard.settings.shards);
        self.probing = LineProbingState::new(self.now, &self.shard.settings);
        for (ids, is_probed) in version.sessions().filter(|(ids, _)| ids.0.shard(shards) == shard) {
            if is_probed && let Some(index) = self.table.find_session(ids.0.get(), ids.1.get()) {
                self.probing.schedule.add(index, ids);
            }
            if self.table.circuits().get(ids).is_some_and(|circuit| circuit.is_attached()) {
                self.ethernet.announcements.begin(ids);
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use holdfast_dataplane::mppe::KeyCheckpoint;
    use holdfast_dataplane::{SessionEntry, TableUpdate};

    use super::*;
    use crate::mailbox::UPDATE_CAPACITY;
    use crate::packet_loop::stall_recovery::tests::worker;
    use crate::samples::entries::{session, session_id, tunnel, tunnel_id};

    /// Changes the shared table, without letting the thread run.
    pub(in crate::packet_loop) fn update(worker: &Worker, update: TableUpdate) {
        worker.shard.table.shared.write_settings(&update);
        worker.shard.table.shared.follow(update);
    }

    fn probed(id: u16) -> SessionEntry {
        SessionEntry { is_probed: true, ..session(4, id, [10, 0, 0, id as u8]) }
    }

    /// Whether the thread has the session in its table, and in its probe schedule.
    fn knows(worker: &mut Worker, id: u16) -> [bool; 2] {
        worker.apply_table_updates();
        let is_scheduled = (0..9).any(|index| {
            worker.probing.schedule.get_mut(index).is_some_and(|it| it.ids == (tunnel_id(4), session_id(id)))
        });
        [worker.table.find_session(4, id).is_some(), is_scheduled]
    }

    #[test]
    fn batch_reaches_the_table_and_the_private_state_together() {
        let (mut worker, _remote, _core) = worker();
        update(&worker, TableUpdate::Tunnel(tunnel(4)));
        let batch = worker.shard.table.shared.batch();
        update(&worker, TableUpdate::Session(probed(1)));
        assert_eq!(knows(&mut worker, 1), [false; 2]);
        drop(batch);
        assert_eq!(knows(&mut worker, 1), [true; 2]);
        update(&worker, TableUpdate::RemoveTunnel(tunnel_id(4)));
        assert_eq!(knows(&mut worker, 1), [false; 2]);
    }

    #[test]
    fn writer_and_not_the_thread_frees_a_removed_session() {
        let (mut worker, _remote, _core) = worker();
        let entry = probed(1);
        update(&worker, TableUpdate::Tunnel(tunnel(4)));
        update(&worker, TableUpdate::Session(entry.clone()));
        update(&worker, TableUpdate::Anchor(tunnel_id(4).group(), true));
        assert_eq!(knows(&mut worker, 1), [true; 2]);
        update(&worker, TableUpdate::RemoveSession(tunnel_id(4), session_id(1)));
        assert_eq!((knows(&mut worker, 1), Arc::strong_count(&entry.shared)), ([false; 2], 2));
        drop(worker.shard.table.shared.batch());
        assert_eq!(Arc::strong_count(&entry.shared), 1);
    }

    #[test]
    fn hung_thread_retains_no_later_session_and_resumes_without_reusing_a_key() {
        let (mut worker, _remote, _core) = worker();
        update(&worker, TableUpdate::Tunnel(tunnel(4)));
        update(&worker, TableUpdate::Anchor(tunnel_id(4).group(), true));
        update(&worker, TableUpdate::Session(probed(1)));
        let mut keys = KeyCheckpoint::new(&[1; 16], &[2; 16]);
        for reserved in [0, 8] {
            keys.send.advance_to(reserved);
            update(&worker, TableUpdate::Session(SessionEntry { mppe: Some(keys.into()), ..probed(2) }));
        }
        assert_eq!(knows(&mut worker, 1), [true; 2]);
        let encrypted = worker.table.find_session(4, 2).expect("the encrypted session");
        worker.table.cipher(encrypted).expect("its cipher").encrypt(&mut [0; 64]);

        update(&worker, TableUpdate::RemoveSession(tunnel_id(4), session_id(1)));
        update(&worker, TableUpdate::Session(probed(3)));
        let (redialling, batch) = (probed(9), worker.shard.table.shared.batch());
        for _ in 0..UPDATE_CAPACITY * 5 / 2 {
            update(&worker, TableUpdate::Session(redialling.clone()));
            update(&worker, TableUpdate::RemoveSession(tunnel_id(4), session_id(9)));
        }
        drop(batch);
        assert_eq!((worker.shard.table.shared.resyncs(), Arc::strong_count(&redialling.shared)), (2, 1));

        assert_eq!(
            [1, 2, 3, 9].map(|id| knows(&mut worker, id)),
            [[false; 2], [true; 2], [true; 2], [false; 2]]
        );
        assert!(!worker.table.cipher(encrypted).expect("its cipher").has_key());
    }
}
