//! Changes the settings and the secret of an open tunnel.

use super::{Connection, Settings};
use crate::avp::{Avps, unhide};
use crate::iana::VENDOR_IETF;
use crate::iana::attribute::RANDOM_VECTOR;
use crate::secret::Secret;

/// The secret that [`Settings::secret`] has replaced.
pub(super) struct PreviousSecret {
    secret: Secret,
    /// Whether the peer hides AVPs with it.
    is_in_use: bool,
}

impl Connection {
    /// Replaces the settings, except for the challenge, the tie breaker and the receive window, which the peer knows.
    ///
    /// In L2TPv2, hidden AVPs are also read with the `previous` secret, because a peer may keep the secret with which
    /// it opened the tunnel. A challenge response with that secret is not accepted.
    pub fn reconfigure(&mut self, settings: Settings, previous: Option<Secret>) {
        let Settings { challenge, tie_breaker, receive_window, .. } = self.settings;
        self.settings = Settings { challenge, tie_breaker, receive_window, ..settings };
        self.channel.set_timing(self.settings.timing());
        self.previous_secret = previous.map(|secret| PreviousSecret { secret, is_in_use: false });
    }

    /// Finds out which secret hides the AVPs of this message. A wrong secret gives a valid length for a few in 10,000
    /// values, so the choice stays until it fails.
    pub(super) fn choose_hiding_secret(&mut self, body: &[u8]) {
        let Some(previous) = &mut self.previous_secret else { return };
        let fits_current = self.settings.secret.as_ref().is_some_and(|secret| unhides_all(body, secret));
        if fits_current != unhides_all(body, &previous.secret) {
            previous.is_in_use = !fits_current;
        }
    }

    /// The secret for the peer's hidden AVPs.
    pub(super) fn hiding_secret(&self) -> Option<&Secret> {
        match (&self.v3, &self.previous_secret) {
            (Some(v3), _) => v3.hiding.as_ref(),
            (None, Some(PreviousSecret { secret, is_in_use: true })) => Some(secret),
            (None, _) => self.settings.secret.as_ref(),
        }
    }
}

fn unhides_all(body: &[u8], secret: &Secret) -> bool {
    let mut vector: &[u8] = &[];
    Avps::new(body).map_while(Result::ok).all(|avp| {
        if (avp.vendor, avp.attribute) == (VENDOR_IETF, RANDOM_VECTOR) {
            vector = avp.value;
        }
        !avp.hidden || unhide(avp.attribute, avp.value, secret, vector).is_ok()
    })
}
