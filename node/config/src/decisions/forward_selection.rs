//! Selects the `[[forward]]` that switches a session to another LNS.

use holdfast_telemetry::names::with_realm;

use crate::sections::forward::is_radius_tunnel_name;
use crate::{Config, ForwardConfig, Pattern};

impl Config {
    /// Whether a RADIUS server requested the tunnel with this name.
    pub fn is_requested_by_radius(tunnel_name: &str) -> bool {
        is_radius_tunnel_name(tunnel_name)
    }

    /// Whether any session of this `[[lac]]` can be switched to another LNS.
    pub fn may_switch(&self, lac: &str) -> bool {
        let covers =
            |forward: &ForwardConfig| forward.lacs.is_empty() || forward.lacs.iter().any(|name| name == lac);
        self.aaa.forward || self.forwards.iter().any(covers)
    }

    /// Returns the first `[[forward]]` that matches a session of the profile `lac`. `user` is `None` while
    /// the user name is unknown.
    pub fn forward(&self, lac: &str, user: Option<&[u8]>) -> Option<&ForwardConfig> {
        let realm = user.and_then(|name| self.login.realm_of(name));
        let whole = user.and_then(|name| with_realm(name, self.login.default_realm.as_deref()));
        self.forwards.iter().find(|forward| {
            let is_realm =
                |known: &String| realm.is_some_and(|realm| realm.eq_ignore_ascii_case(known.as_bytes()));
            let is_user = |pattern: &Pattern| {
                user.into_iter().chain(whole.as_deref()).any(|name| pattern.matches(name))
            };
            let takes_any_name = forward.realms.is_empty() && forward.users.is_empty();
            (forward.lacs.is_empty() || forward.lacs.iter().any(|name| name == lac))
                && (takes_any_name
                    || forward.realms.iter().any(is_realm)
                    || forward.users.iter().any(is_user))
        })
    }
}
