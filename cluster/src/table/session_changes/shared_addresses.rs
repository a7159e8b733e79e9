//! Lets the lines of one customer hold the same address or prefix. After every command, all holders of a range
//! have a [`MultiLine`](crate::records::MultiLine) that allows them to share it.

use super::{SessionTransaction, address_ranges_of, vrf_id};
use crate::limits::LINES_PER_ADDRESS_MAX;
use crate::records::SessionRow;
use crate::table::address_index::{AddressRange, OwningSession};
use crate::table::apply_result::Refusal;

impl SessionTransaction<'_> {
    /// Adds `new` with this row to the holders of `span`, or returns `None` if they cannot share it.
    pub(super) fn share(&mut self, span: AddressRange, new: OwningSession, row: &SessionRow) -> Option<()> {
        let holders = self.table.addresses.change(vrf_id(row)).holders(span);
        let has_space = (1..LINES_PER_ADDRESS_MAX).contains(&holders.len()) && !holders.contains(&new);
        (has_space && self.table.rules().shares_addresses && self.conflict(span, new, row).is_none())
            .then(|| self.table.addresses.change(vrf_id(row)).share(span, new))
    }

    /// Refuses to let a session leave its customer and keep a shared address, as another login in the same call
    /// could attempt.
    pub(super) fn check_changed_lines(&self) -> Result<(), Refusal> {
        for &session in &self.changed_lines {
            let (tunnel, Some(changed)) = (self.tunnel, self.get(self.tunnel, session)) else {
                continue;
            };
            let conflict = |span| self.conflict(span, OwningSession { tunnel, session }, &changed.row);
            if let Some(other) = address_ranges_of(&changed.row)?.into_iter().find_map(conflict) {
                return Err(Refusal::Address { session, why: other.conflict() });
            }
        }
        Ok(())
    }

    /// Returns a holder of `span` with which `session` may not share it.
    fn conflict(
        &self,
        span: AddressRange,
        session: OwningSession,
        row: &SessionRow,
    ) -> Option<OwningSession> {
        let may_share = |other: OwningSession| {
            let other = self.get(other.tunnel, other.session).and_then(|it| it.row.grant.multi_line.as_ref());
            let lines = row.grant.multi_line.as_ref().zip(other);
            lines.is_some_and(|(own, other)| own.may_share(other, &span.to_prefix()))
        };
        let mut holders = self.table.addresses.of(vrf_id(row))?.holders(span).iter().copied();
        holders.find(|other| *other != session && !may_share(*other))
    }
}
