//! Converts the commands that create and change tunnels.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_protocol::SessionId;
use prost::Message;

use super::extensions::{Extensions, MULTI_LINE, VRF};
use super::rules::{BYTES_MAX, Rules};
use super::v17::{self, ExtensionChange};
use super::{convert, session, tunnel};
use crate::commands::command::Kind;
use crate::commands::session_change::Change;
use crate::commands::{ChangeTunnel, Command, CreateTunnel, PutSession, SessionChange, TunnelUpdate};
use crate::ids::{session_id, tunnel_id};
use crate::limits::VRF_ID_MAX;
use crate::records::{SessionRow, TunnelNotes, TunnelRow, TunnelState};
use crate::table::{Refusal, Session, Table, Tunnel};

const INEXPRESSIBLE: Refusal = Refusal::Malformed("a value cannot be stored until the upgrade is finalized");

/// The stored rows after those parts of an old change that no current command has. The change applies on top of them.
#[derive(Default)]
pub(crate) struct Rewrites {
    pub(crate) tunnel: Option<Box<TunnelRow>>,
    pub(crate) sessions: Vec<(SessionId, Session)>,
}

macro_rules! convert_change {
    ($from:expr => $($to:ident)::+ { $($further:tt)* }) => {
        convert!($from => $($to)::+ {
            tunnel_id, generation, revision, received, acknowledged, messages, terminate_cause, reason; $($further)*
        })
    };
}

/// Also returns whether the extensions are valid.
pub(crate) fn upgrade_creation(
    old: v17::CreateTunnel,
    changes: &[ExtensionChange],
) -> (CreateTunnel, Result<(), Refusal>) {
    let list = tunnel_extensions(Extensions::default(), changes);
    let row = old.row.map(|row| tunnel::upgrade(row, list.clone().unwrap_or_default()));
    (CreateTunnel { generation: old.generation, row }, list.map(drop))
}

fn tunnel_extensions(before: Extensions, changes: &[ExtensionChange]) -> Result<Extensions, Refusal> {
    changes.iter().filter(|change| change.session_id == 0).try_fold(before, Extensions::after)
}

pub(crate) fn upgrade_change(
    rules: Rules,
    stored: &Tunnel,
    mut old: v17::ChangeTunnel,
    changes: &[ExtensionChange],
) -> Result<(ChangeTunnel, Rewrites), Refusal> {
    let mut rewrites = Rewrites::default();
    if old.update.is_some() || changes.iter().any(|change| change.session_id == 0) {
        let (mut row, list) = tunnel::stored(TunnelRow::clone(&stored.row));
        old.update.iter().try_for_each(|update| apply_answer(&mut row, update))?;
        rewrites.tunnel = Some(Box::new(tunnel::upgrade(row, tunnel_extensions(list, changes)?)));
    }
    let lists = session_extensions(rules, stored, &old, changes, &mut rewrites)?;
    let upgrade = |change: v17::SessionChange| match change.change {
        Some(v17::session_change::Change::Put(v17::PutSession { row: Some(row), replaces })) => {
            if row.encoded_len() > BYTES_MAX {
                return Err(Refusal::Full("size of a session row").of_session(session_id(row.session_id)));
            }
            let list = &lists[&row.session_id];
            Ok(PutSession { row: Some(session::upgrade(row, list).into()), replaces }.into())
        }
        Some(v17::session_change::Change::Remove(remove)) => Ok(remove.into()),
        _ => Err(Refusal::Malformed("unknown session change")),
    };
    let change = convert_change!(old => ChangeTunnel {
        sessions: old.sessions.into_iter().map(upgrade).collect::<Result<_, _>>()?,
        update: old.update.map(|mut it| convert!(it => TunnelUpdate { state, deadline_ms, close_reason, peer; answer: None })),
        ..ChangeTunnel::default()
    });
    Ok((change, rewrites))
}

/// Applies the part of an update that comes from the peer's SCCRP.
fn apply_answer(row: &mut v17::TunnelRow, update: &v17::TunnelUpdate) -> Result<(), Refusal> {
    row.peer_window = update.peer_window.unwrap_or(row.peer_window);
    if !row.dialled {
        return Ok(());
    }
    row.peer_tunnel_id = update.peer_tunnel_id.unwrap_or(row.peer_tunnel_id);
    match &update.host_name {
        Some(encoded) if !row.control.is_empty() => {
            let unreadable = |_| Refusal::Malformed("unreadable answer of the peer");
            let answer = v17::TunnelAnswer::decode(&**encoded).map_err(unreadable)?;
            let control =
                answer.control.map(|bytes| Message::decode(&*bytes)).transpose().map_err(unreadable)?;
            row.control = control.as_ref().map(tunnel::encode_control).unwrap_or_default();
            row.host_name = answer.host_name;
        }
        Some(host_name) => row.host_name.clone_from(host_name),
        None => {}
    }
    Ok(())
}

/// Returns the list that each session in the command has afterwards, and rewrites the stored sessions whose list changes.
fn session_extensions(
    rules: Rules,
    stored: &Tunnel,
    old: &v17::ChangeTunnel,
    changes: &[ExtensionChange],
    rewrites: &mut Rewrites,
) -> Result<BTreeMap<u32, Extensions>, Refusal> {
    let (mut put, mut removed) = (BTreeSet::new(), BTreeSet::new());
    for change in old.sessions.iter().filter_map(|change| change.change.as_ref()) {
        match change {
            v17::session_change::Change::Put(it) => put.extend(it.row.as_ref().map(|row| row.session_id)),
            v17::session_change::Change::Remove(it) => removed.extend([it.session_id]),
        }
    }
    let mut by_session = BTreeMap::from_iter(put.iter().map(|id| (*id, Vec::new())));
    for change in changes.iter().filter(|change| change.session_id != 0) {
        by_session.entry(change.session_id).or_default().push(change);
    }
    let state = old.update.as_ref().and_then(|update| update.state).unwrap_or(stored.row.state);
    let is_closing = state >= TunnelState::Closing.into();
    let mut lists = BTreeMap::new();
    for (number, changes) in by_session {
        let id = session_id(number).ok_or(Refusal::Malformed("no session ID"))?;
        let session = stored.sessions.get(&id);
        let (row, before) = session.map(|it| session::stored(SessionRow::clone(&it.row))).unzip();
        let before = before.unwrap_or_default();
        let has_logged_in = row.as_ref().is_some_and(|row| row.ppp.is_some());
        check_vrf(rules, &before, has_logged_in, &changes).map_err(|refusal| refusal.of_session(Some(id)))?;
        let survives =
            !is_closing && !removed.contains(&number) && (session.is_some() || put.contains(&number));
        let mut changes = changes.into_iter();
        let after = match survives {
            true => {
                changes.try_fold(before.clone(), Extensions::after).map_err(|why| why.of_session(Some(id)))?
            }
            // Only these entries decide what happens to the addresses of a session that the command removes.
            false => changes
                .filter(|change| [Some(VRF.tag), Some(MULTI_LINE.tag)].contains(&change.tag()))
                .fold(before.clone(), |list, change| list.clone().after(change).unwrap_or(list)),
        };
        if let Some((session, row)) = session.zip(row).filter(|_| after != before) {
            let row = Arc::new(session::upgrade(row, &after));
            let accounted = session.accounted.as_ref().map(|accounted| match *accounted == session.row {
                true => Arc::clone(&row),
                false => Arc::new(session::upgrade(session::stored(SessionRow::clone(accounted)).0, &after)),
            });
            rewrites.sessions.push((id, Session { row, accounted, replaced: session.replaced }));
        }
        lists.insert(number, after);
    }
    Ok(lists)
}

fn check_vrf(
    rules: Rules,
    list: &Extensions,
    has_logged_in: bool,
    changes: &[&ExtensionChange],
) -> Result<(), Refusal> {
    let mut current = list.get(VRF);
    for change in changes.iter().filter(|change| change.tag() == Some(VRF.tag)) {
        let new = Extensions::default().after(change).ok().and_then(|list| list.get(VRF));
        let new = new.filter(|vrf| rules.has_vrfs && (1..=VRF_ID_MAX.into()).contains(&vrf.id));
        let new = new.ok_or(Refusal::Malformed("invalid VRF"))?;
        if current.as_ref().map_or(has_logged_in, |old| *old != new) {
            return Err(Refusal::Malformed("a session cannot change its VRF"));
        }
        current = Some(new);
    }
    Ok(())
}

/// Converts a command for the log of a table whose version is at most 17. Fails if that would lose a value.
pub(crate) fn downgrade(table: &Table, command: Command) -> Result<Command, Refusal> {
    let mut extensions_v17 = Vec::new();
    let kind = match command.kind {
        Some(Kind::CreateTunnel(CreateTunnel { generation, row: Some(mut row) })) => {
            let (old, list) = tunnel::downgrade(&mut row);
            (row == TunnelRow::default()).ok_or(INEXPRESSIBLE)?;
            extensions_v17.extend(list.into_changes(0, &[]));
            Kind::CreateTunnelV17(v17::CreateTunnel { generation, row: Some(old) })
        }
        Some(Kind::ChangeTunnel(change)) => {
            Kind::ChangeTunnelV17(downgrade_change(table, change, &mut extensions_v17)?)
        }
        _ => return Ok(command),
    };
    Ok(Command { kind: Some(kind), extensions_v17 })
}

fn downgrade_change(
    table: &Table,
    mut change: ChangeTunnel,
    extensions: &mut Vec<ExtensionChange>,
) -> Result<v17::ChangeTunnel, Refusal> {
    if let Some(mut notes) = change.notes.take() {
        extensions.extend(tunnel::downgrade_notes(&mut notes).into_changes(0, tunnel::NOTE_TAGS));
        (notes == TunnelNotes::default()).ok_or(INEXPRESSIBLE)?;
    }
    // A command has one list for all rows of a session, so the last row decides.
    let mut lists = BTreeMap::new();
    let downgrade_session = |change: SessionChange| {
        let id = change.id();
        let change = match change.change {
            Some(Change::Put(PutSession { row: Some(mut row), replaces })) => {
                let (old, list) = session::downgrade(row.make_mut());
                (*row == SessionRow::default()).ok_or(INEXPRESSIBLE.of_session(id))?;
                let may_have_entries = old.ppp.is_some() && table.rules().has_extensions;
                lists.insert(
                    old.session_id,
                    (list, if may_have_entries { session::CLEARABLE_TAGS } else { &[] }),
                );
                Some(v17::session_change::Change::Put(v17::PutSession { row: Some(old), replaces }))
            }
            Some(Change::Remove(remove)) => Some(v17::session_change::Change::Remove(remove)),
            _ => None,
        };
        Ok(v17::SessionChange { change })
    };
    let sessions = change.sessions.drain(..).map(downgrade_session).collect::<Result<_, Refusal>>()?;
    extensions.extend(lists.into_iter().flat_map(|(id, (list, tags))| list.into_changes(id, tags)));
    let stored = tunnel_id(change.tunnel_id).and_then(|id| table.tunnel(id)).map(|tunnel| &*tunnel.row);
    let update = change.update.take().map(|update| downgrade_update(update, stored));
    Ok(convert_change!(change => v17::ChangeTunnel { sessions, update }))
}

fn downgrade_update(mut update: TunnelUpdate, stored: Option<&TunnelRow>) -> v17::TunnelUpdate {
    let mut old = convert!(update => v17::TunnelUpdate { state, deadline_ms, close_reason, peer; ..Default::default() });
    if let Some(answer) = update.answer {
        old.peer_tunnel_id = Some(answer.peer_tunnel_id);
        old.peer_window = Some(tunnel::window_and_port(answer.peer_window, answer.reply_port));
        // Only this update can change whether the row has `v3`.
        old.host_name = Some(match stored.is_some_and(|row| row.v3.is_some()) {
            true => {
                let control = answer.v3.as_ref().map(tunnel::encode_control);
                v17::TunnelAnswer { host_name: answer.host_name, control }.encode_to_vec()
            }
            false => answer.host_name,
        });
    }
    old
}
