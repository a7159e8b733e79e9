//! Converts the chunks of a snapshot.

use std::collections::BTreeMap;
use std::mem::take;

use super::extensions::{Extensions, NAS};
use super::{convert, session, tunnel, v17};
use crate::records::PendingRecordRow;
use crate::snapshot::{Session, TableSnapshot, Tunnel};
use crate::table::Refusal;

macro_rules! convert_record {
    ($from:expr => $($to:ident)::+ { $($further:tt)* }) => {
        convert!($from => $($to)::+ {
            sequence, kind, event_ms, event_unix_s, event_elapsed_ms, tunnel_id, peer, local, host_name, profile,
            terminate_cause, traffic; $($further)*
        })
    };
}

pub(crate) fn upgrade_chunk(chunk: &mut TableSnapshot) -> Result<(), Refusal> {
    for v17::Tunnel { row, sessions, resting, extensions } in take(&mut chunk.tunnels_v17) {
        let list = Extensions::checked(extensions)?;
        let sessions = sessions.into_iter().map(upgrade_session).collect::<Result<_, _>>()?;
        chunk.tunnels.push(Tunnel { row: row.map(|row| tunnel::upgrade(row, list)), sessions, resting });
    }
    let lists = take(&mut chunk.outbox_extensions_v17).into_iter();
    let mut lists = BTreeMap::from_iter(lists.map(|list| (list.sequence, list.entries)));
    for mut old in take(&mut chunk.outbox_v17) {
        let list = Extensions::checked(lists.remove(&old.sequence).unwrap_or_default())?;
        chunk.outbox.push(convert_record!(old => PendingRecordRow {
            session: old.session.map(|row| session::upgrade(row, &list.of_record(true))),
            nas: list.get(NAS),
        }));
    }
    Ok(())
}

fn upgrade_session(old: v17::Session) -> Result<Session, Refusal> {
    let list = Extensions::checked(old.extensions)?;
    let [row, accounted_row] = [old.row, old.accounted_row].map(|row| Some(session::upgrade(row?, &list)));
    Ok(Session { row, accounted_row, accounted: old.accounted, replaced: old.replaced })
}

pub(super) fn downgrade_chunk(mut chunk: TableSnapshot) -> TableSnapshot {
    for Tunnel { row, sessions, resting } in take(&mut chunk.tunnels) {
        let (row, list) = row.map(tunnel::stored).unzip();
        let sessions = sessions.into_iter().map(downgrade_session).collect();
        chunk.tunnels_v17.push(v17::Tunnel {
            row,
            sessions,
            resting,
            extensions: list.unwrap_or_default().0,
        });
    }
    for mut record in take(&mut chunk.outbox) {
        let (session, list) = record.session.take().map(session::stored).unzip();
        let entries =
            Vec::from_iter(list.unwrap_or_default().0.into_iter().chain(NAS.entry(record.nas.as_ref())));
        if !entries.is_empty() {
            chunk.outbox_extensions_v17.push(v17::RecordExtensions { sequence: record.sequence, entries });
        }
        chunk.outbox_v17.push(convert_record!(record => v17::PendingRecordRow { session }));
    }
    chunk
}

fn downgrade_session(Session { row, accounted, accounted_row, replaced }: Session) -> v17::Session {
    let (row, list) = row.map(session::stored).unzip();
    let accounted_row = accounted_row.map(|row| session::stored(row).0);
    v17::Session { row, accounted, accounted_row, replaced, extensions: list.unwrap_or_default().0 }
}
