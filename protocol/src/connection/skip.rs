//! Resynchronizes with a peer whose messages an [`Acknowledger`] has acknowledged and discarded.

use super::{Connection, State};
use crate::Acknowledger;

impl Connection {
    /// `None` unless the tunnel is established.
    pub fn acknowledger(&self) -> Option<Acknowledger<'_>> {
        (self.state == State::Established).then(|| Acknowledger {
            local: self.local,
            peer: self.peer.tunnel,
            v3: self.v3.as_ref().map(|v3| (&v3.control, &v3.secrets)),
        })
    }

    /// Gives up the peer's messages before `ns`, and expects `ns` next. Like any other progress, the new Nr is sent only
    /// after [`Self::accept`]. An `ns` that is not ahead has no effect.
    pub fn skip_to(&mut self, ns: u16) {
        self.channel.skip_to(ns);
    }
}
