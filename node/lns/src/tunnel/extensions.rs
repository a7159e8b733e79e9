//! Reads and changes the extensions of a tunnel and its sessions: tagged, optional values that the session
//! table stores in a list beside each row.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::commands::{ChangeTunnel, ExtensionChange};
use holdfast_cluster::extensions::{Extension, Extensions, Undecodable};
use holdfast_cluster::records::{SessionRow, TunnelState, Why};
use holdfast_protocol::SessionId;

use super::{Command, OutputAwaitingCommit, Tunnel};
use crate::proposals::InFlightProposal;
use crate::reason::{self, SessionEndCause};
use crate::rows::extension_changes::{EntryChange, ExtensionChanges};
use crate::rows::service_sources;
use crate::{Now, terminate_cause};

/// The extension lists of a tunnel (under `None`) and of its sessions. Empty lists may be absent.
pub type ExtensionLists = BTreeMap<Option<SessionId>, Extensions>;

impl Tunnel {
    /// Loads the stored extension lists. Call it directly after [`Self::restore`].
    pub fn restore_extensions(&mut self, lists: ExtensionLists) {
        self.extensions = lists;
    }

    /// Returns an extension of a session or of the tunnel itself, including changes that are not accepted
    /// yet.
    pub fn extension<E: Extension>(&self, session: Option<SessionId>) -> Option<E> {
        self.extension_list(session).get()
    }

    fn extension_list(&self, session: Option<SessionId>) -> Extensions {
        let stored = self.extensions.get(&session).cloned().unwrap_or_default();
        let proposed = self.proposals.pending().flat_map(|release| &release.extensions);
        proposed
            .chain(&self.extension_changes)
            .filter(|change| change.session() == session)
            .fold(stored, |list, change| list.after(change).unwrap_or(list))
    }

    /// Adds a change to the next proposal, so that it is committed together with the current or next input.
    pub fn change_extension(&mut self, change: ExtensionChange) {
        self.extension_changes.push(change);
    }

    /// Ends a tunnel that was just restored from a row that this release cannot decode. Nothing is sent, because the
    /// row may require a protection that this release would leave out.
    pub fn abandon_undecodable(&mut self, now: Now, what: Undecodable) {
        self.commands.retain(|command| matches!(command, Command::Propose(_, _)));
        self.abandoned = true;
        if self.state != TunnelState::Closed {
            self.end = SessionEndCause {
                terminate_cause: terminate_cause::NAS_ERROR,
                reason: reason::of(Why::Internal, format!("cannot decode the tunnel's {what}")),
            };
            self.drop_sessions();
        }
        self.process_pending(now);
    }

    pub(super) fn change_session_extensions(
        &mut self,
        session: SessionId,
        row: &SessionRow,
        changes: ExtensionChanges,
    ) {
        self.change_entry(session, changes.expiry);
        self.change_entry(session, changes.quota);
        if let Some((values, had_login)) = changes.of_login {
            let stored = if had_login { self.extension_list(Some(session)) } else { Extensions::default() };
            self.extension_changes
                .extend(values.into_changes(&stored).map(|change| change.of_session(session)));
        }
        if let Some(mut sources) = changes.sources {
            sources.extend(service_sources::of_entry(self.extension(Some(session)).unwrap_or_default()));
            let entry = service_sources::to_entry_for(sources, row).map(Box::new);
            self.change_entry(session, EntryChange::Replace(entry));
        }
        self.change_entry(session, changes.multi_line);
        self.change_entry(session, changes.vrf);
        self.change_entry(session, changes.route_tags);
        self.change_entry(session, changes.unverified);
    }

    fn change_entry<E: Extension>(&mut self, session: SessionId, change: EntryChange<E>) {
        let change = match change {
            EntryChange::Replace(Some(value)) => ExtensionChange::set(&*value),
            // Clear only an entry that exists, because an older table version would reject the change.
            EntryChange::Replace(None) if self.extension::<E>(Some(session)).is_some() => {
                ExtensionChange::clear(E::TAG)
            }
            EntryChange::Replace(None) | EntryChange::Keep => return,
        };
        self.change_extension(change.of_session(session));
    }

    pub(super) fn accept_extensions(&mut self, changes: &[ExtensionChange]) {
        let exists =
            |change: &&ExtensionChange| change.session().is_none_or(|id| self.sessions.contains(&id));
        for change in changes.iter().filter(exists) {
            let list = self.extensions.entry(change.session()).or_default();
            *list = list.after(change).expect("the table has accepted the change");
        }
    }
}

impl OutputAwaitingCommit {
    /// Builds the command that proposes `change` together with these extension changes.
    pub(super) fn proposal(&self, change: Arc<ChangeTunnel>) -> Command {
        Command::Propose(change, self.extensions.clone())
    }
}

/// The command that proposes a change again.
pub(super) fn resubmit(pending: &InFlightProposal<Arc<ChangeTunnel>, OutputAwaitingCommit>) -> Command {
    pending.on_accept.proposal(pending.change.clone())
}
