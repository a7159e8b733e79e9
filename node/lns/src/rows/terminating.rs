//! Marks a session as terminating in its row, from when it leaves the open state until it is removed.
//!
//! After a failover, the new owner ends the session with the same cause instead of renegotiating, because the
//! disconnect may already have been confirmed to the requester.

use holdfast_cluster::records::SessionRow;
use holdfast_ppp::{Cause, Direction};

use crate::terminate_cause;

/// Marks the session's network protocols as closed. `ending` is the cause if the session is terminating, or
/// `None` if PPP is only renegotiating. In both cases, the row keeps the user name and the addresses.
pub fn mark_not_open(row: &mut SessionRow, ending: Option<Cause>) {
    row.close(ending.map(|cause| crate::rows::cdn(cause).1));
}

/// The Acct-Terminate-Cause of a session that is being ended.
pub fn terminate_cause(row: &SessionRow) -> Option<u32> {
    row.ppp.as_ref()?.ending_cause
}

/// Converts the row's Acct-Terminate-Cause back to a PPP disconnect cause. Details, such as which protocol
/// failed, are not stored. Returns `None` if the session is not terminating.
pub fn cause(row: &SessionRow) -> Option<Cause> {
    terminate_cause(row).map(|cause| match cause {
        terminate_cause::USER_REQUEST => Cause::Terminated(Direction::Peer),
        terminate_cause::LOST_CARRIER => Cause::NoLcp,
        terminate_cause::IDLE_TIMEOUT => Cause::IdleTimeout,
        terminate_cause::SESSION_TIMEOUT => Cause::SessionTimeout,
        terminate_cause::PORT_ERROR => Cause::Loop,
        terminate_cause::USER_ERROR => Cause::AuthFailed(None),
        terminate_cause::SERVICE_UNAVAILABLE => Cause::NoNcp(None),
        _ => Cause::Administrative,
    })
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{NcpRow, PppRow};
    use holdfast_ppp::Ncp;

    use super::*;

    fn open() -> SessionRow {
        let ncp = NcpRow { open: true, ..NcpRow::default() };
        let ppp = PppRow { ipcp: Some(Box::new(ncp)), ..PppRow::default() };
        SessionRow { ppp: Some(ppp), ..SessionRow::default() }
    }

    #[test]
    fn acct_terminate_cause_is_unchanged_after_a_round_trip_through_the_row() {
        for ending in [
            Cause::Administrative,
            Cause::SessionTimeout,
            Cause::IdleTimeout,
            Cause::Terminated(Direction::Peer),
            Cause::NoLcp,
            Cause::Loop,
            Cause::AuthFailed(None),
            Cause::NoNcp(Some(Ncp::Ipcp)),
        ] {
            let mut row = open();
            mark_not_open(&mut row, Some(ending));
            assert!(!row.is_open());
            let cdn = cause(&row).map(|cause| crate::rows::cdn(cause).1);
            assert_eq!(cdn, Some(crate::rows::cdn(ending).1), "{ending:?}");
        }
    }

    #[test]
    fn latest_terminate_cause_wins() {
        let mut row = open();
        mark_not_open(&mut row, Some(Cause::IdleTimeout));
        mark_not_open(&mut row, Some(Cause::Administrative));
        assert_eq!(cause(&row), Some(Cause::Administrative));
        mark_not_open(&mut row, None);
        assert_eq!(cause(&row), Some(Cause::Administrative), "the session still ends");
    }

    #[test]
    fn open_or_renegotiating_link_has_no_terminate_cause() {
        let mut row = open();
        assert_eq!(cause(&row), None);
        mark_not_open(&mut row, None);
        assert_eq!((cause(&row), row.is_open()), (None, false));
        assert_eq!(cause(&SessionRow::default()), None);
    }
}
