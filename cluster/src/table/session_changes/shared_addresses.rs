//! Lets the lines of one customer hold the same address or prefix. After every command, all holders of a range
//! have [`MultiLine`] entries that allow them to share it.

use super::{SessionTransaction, address_ranges_of};
use crate::extensions::Extension;
use crate::limits::{LINES_PER_ADDRESS_MAX, MULTI_LINE_FROM};
use crate::records::MultiLine;
use crate::table::address_index::{AddressRange, OwningSession};
use crate::table::apply_result::{AddressRefusal, Refusal};

impl SessionTransaction<'_> {
    /// Adds `new` to the holders of `span`, or returns `refusal` if they cannot share it.
    pub(super) fn share(
        &mut self,
        span: AddressRange,
        new: OwningSession,
        refusal: AddressRefusal,
    ) -> Result<(), AddressRefusal> {
        let vrf = self.vrf_id(new);
        let holders = self.table.addresses.change(vrf).holders(span);
        let has_space = (1..LINES_PER_ADDRESS_MAX).contains(&holders.len()) && !holders.contains(&new);
        if self.table.version < MULTI_LINE_FROM || !has_space || self.conflict(span, new).is_some() {
            return Err(refusal);
        }
        self.table.addresses.change(vrf).share(span, new);
        Ok(())
    }

    /// Refuses to let a session leave its customer and keep a shared address, as another login in the same call
    /// could attempt.
    pub(super) fn check_changed_lines(&self) -> Result<(), Refusal> {
        let changes = self.extensions.iter().filter(|change| change.tag() == Some(MultiLine::TAG));
        for session in changes.filter_map(|change| change.session()) {
            let (tunnel, Some(changed)) = (self.tunnel, self.get(self.tunnel, session)) else {
                continue;
            };
            let conflict = |span| self.conflict(span, OwningSession { tunnel, session });
            if let Some(other) = address_ranges_of(&changed.row)?.into_iter().find_map(conflict) {
                let why = other.conflict();
                return Err(Refusal::Address { session, why });
            }
        }
        Ok(())
    }

    /// Returns a holder of `span` with which `session` may not share it.
    fn conflict(&self, span: AddressRange, session: OwningSession) -> Option<OwningSession> {
        let may_share = |other| {
            let lines = self.line(session).zip(self.line(other));
            lines.is_some_and(|(own, other)| own.may_share(&other, &span.to_prefix()))
        };
        let mut holders = self.table.addresses.of(self.vrf_id(session))?.holders(span).iter().copied();
        holders.find(|other| *other != session && !may_share(*other))
    }

    /// Returns a session's entry as it will be after this command, which changes the extensions last.
    fn line(&self, of: OwningSession) -> Option<MultiLine> {
        let stored = self.get(of.tunnel, of.session).map(|session| session.extensions.clone());
        self.extensions
            .iter()
            .filter(|change| of.tunnel == self.tunnel && change.session() == Some(of.session))
            .try_fold(stored.unwrap_or_default(), |list, change| list.after(change).ok())?
            .get()
    }
}
