//! Ends a session, and determines its disconnect reason and CDN.

use holdfast_cluster::records::{Reason, Why};
use holdfast_ppp::Cause;
use holdfast_ppp::mppe::Status;
use holdfast_protocol::message::Cdn;

use super::{Command, Session};
use crate::reason::{self, SessionEndCause};
use crate::rows::mppe;
use crate::tunnel::SessionRequest;
use crate::{Now, rows};

impl Session {
    /// Sets the disconnect reason, unless one is already set. Call it before closing the session.
    pub fn give_reason(&mut self, reason: Reason) {
        self.reason.get_or_insert(reason.into());
    }

    /// Closes the session from this side: sends an LCP Terminate-Request, then clears the call.
    pub fn close(&mut self, now: Now, cause: Cause) {
        self.announce_ending(cause);
        self.link.close(now.monotonic, cause);
        self.drain_link_output(now);
    }

    /// Gives the tunnel the reason in advance, because the LAC may clear the call as soon as PPP starts to
    /// terminate.
    pub(super) fn announce_ending(&mut self, cause: Cause) {
        let (_, end) = self.build_cdn_and_reason(cause);
        let ending = SessionRequest::Ending(end);
        self.commands.push_back(Command::Request(ending));
    }

    /// Returns the detailed disconnect reason for a link that ends with `cause`.
    pub fn reason(&self, cause: Cause) -> Reason {
        let reason = match (self.reason.as_deref().cloned().or_else(|| self.mppe_failure(cause)), cause) {
            (Some(reason), _) => reason,
            (None, Cause::AuthTimeout(_)) if self.auth_pending => {
                reason::of(Why::RadiusSilent, "authentication timed out")
            }
            (None, Cause::NcpTimeout(_)) if !self.proposed.is_empty() => reason::of(
                Why::Internal,
                "the session table did not commit the session in time; check that the cluster has a quorum",
            ),
            (None, cause) if self.is_ppp_client() => reason::of_site_link(cause),
            (None, cause) => reason::of_link(cause),
        };
        match self.row.user() {
            Some(_) => reason,
            None => reason::with_user(reason, &self.name),
        }
    }

    /// Builds the CDN for the LAC, and the cause and reason for accounting and the history.
    fn build_cdn_and_reason(&self, cause: Cause) -> (Cdn, SessionEndCause) {
        let (mut cdn, terminate_cause) = rows::cdn(cause);
        if self.link.mppe_status() == Status::Refused {
            cdn.disconnect = vec![mppe::refusal_cause()];
        }
        let reason = self.reason(cause);
        let end = SessionEndCause { terminate_cause, reason };
        (cdn, end)
    }

    pub(super) fn finish(&mut self, cause: Cause) {
        self.commands.push_back(Command::Ended(cause));
        let (cdn, end) = self.build_cdn_and_reason(cause);
        self.commands.push_back(Command::Request(SessionRequest::End { cdn, end }));
    }
}
