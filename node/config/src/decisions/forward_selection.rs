//! Selects the `[[forward]]` that switches a session to another LNS.

use holdfast_telemetry::names::{folded, with_realm};
use md5::{Digest, Md5};

use crate::sections::forward::is_radius_tunnel_name;
use crate::{Config, ForwardConfig, Pattern};

/// Why a `[[forward]]` switches a login that it matches, or leaves it alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareDecision {
    /// The section has no `percent`.
    All,
    Pinned {
        is_switched: bool,
    },
    /// The user's [number](Config::share_number) decides.
    ByNumber {
        number: u8,
        is_switched: bool,
    },
}

impl ShareDecision {
    pub const fn is_switched(self) -> bool {
        match self {
            Self::All => true,
            Self::Pinned { is_switched } | Self::ByNumber { is_switched, .. } => is_switched,
        }
    }
}

impl Config {
    /// Whether a RADIUS server requested the tunnel with this name.
    pub fn is_requested_by_radius(tunnel_name: &str) -> bool {
        is_radius_tunnel_name(tunnel_name)
    }

    /// Whether any session of this `[[lac]]` can be switched to another LNS.
    pub fn may_switch(&self, lac: &str) -> bool {
        self.aaa.forward || self.forwards.iter().any(|forward| forward.covers(lac))
    }

    /// Returns the first `[[forward]]` that switches a session of the profile `lac`. `user` is `None` while
    /// the user name is unknown.
    pub fn forward(&self, lac: &str, user: Option<&[u8]>) -> Option<&ForwardConfig> {
        let Some(user) = user else { return self.forward_before_name(lac).filter(|it| !it.divides()) };
        self.matching_forwards(lac, user)
            .find(|(_, decision)| decision.is_switched())
            .map(|(forward, _)| forward)
    }

    /// Whether a share of this `[[lac]]`'s logins is switched, so that a call is placed only when its user name is known.
    pub fn places_by_name(&self, lac: &str) -> bool {
        self.forward_before_name(lac).is_some_and(ForwardConfig::divides)
    }

    fn forward_before_name(&self, lac: &str) -> Option<&ForwardConfig> {
        self.forwards.iter().find(|it| it.covers(lac) && (it.takes_any_name() || it.divides()))
    }

    /// The sections that match a login, in their order, each with its decision.
    pub fn matching_forwards<'c: 'a, 'a>(
        &'c self,
        lac: &'a str,
        user: &'a [u8],
    ) -> impl Iterator<Item = (&'c ForwardConfig, ShareDecision)> {
        let (realm, whole) =
            (self.login.realm_of(user), with_realm(user, self.login.default_realm.as_deref()));
        self.forwards.iter().filter(move |forward| forward.covers(lac)).filter_map(move |forward| {
            let is_realm =
                |known: &String| realm.is_some_and(|realm| realm.eq_ignore_ascii_case(known.as_bytes()));
            let lists = |patterns: &[Pattern]| {
                patterns.iter().any(|pattern| {
                    [user].into_iter().chain(whole.as_deref()).any(|name| pattern.matches(name))
                })
            };
            let decision = match forward.percent {
                _ if !(forward.takes_any_name()
                    || forward.realms.iter().any(is_realm)
                    || lists(&forward.users)) =>
                {
                    return None;
                }
                _ if lists(&forward.never_users) => ShareDecision::Pinned { is_switched: false },
                None => ShareDecision::All,
                Some(_) if lists(&forward.always_users) => ShareDecision::Pinned { is_switched: true },
                Some(percent) => {
                    let number = self.share_number(user);
                    ShareDecision::ByNumber { number, is_switched: number >= 100 - percent }
                }
            };
            Some((forward, decision))
        })
    }

    /// A number from 0 to 99 for each account. It must never change, and the manual has it for FreeRADIUS too, which is
    /// the reason for MD5.
    fn share_number(&self, user: &[u8]) -> u8 {
        let digest = Md5::digest(folded(&self.login.radius_name(user)));
        (u16::from_be_bytes([digest[0], digest[1]]) % 100) as u8
    }
}

impl ForwardConfig {
    fn covers(&self, lac: &str) -> bool {
        self.lacs.is_empty() || self.lacs.iter().any(|name| name == lac)
    }

    /// Whether it lists neither realms nor users.
    pub fn takes_any_name(&self) -> bool {
        self.realms.is_empty() && self.users.is_empty()
    }

    /// Whether it switches only some of the logins that it matches.
    pub fn divides(&self) -> bool {
        self.percent.is_some() || !self.never_users.is_empty()
    }

    /// Whether a session that both sections switch is treated alike.
    pub fn switches_like(&self, other: &Self) -> bool {
        let treatment = |it: &'_ Self| (it.ipsec, it.source, it.told, it.is_accounted());
        (&self.name, &self.endpoints, &self.secret, &self.host_name)
            == (&other.name, &other.endpoints, &other.secret, &other.host_name)
            && treatment(self) == treatment(other)
    }

    /// Whether Holdfast sends accounting records for its sessions.
    pub fn is_accounted(&self) -> bool {
        self.accounting.unwrap_or(self.percent.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(keys: &str) -> Config {
        let text = format!(
            "[login]\ndefault_realm = 'isp.example'\n[[pool]]\nname = 'p'\nprefixes = ['100.64.0.0/24']\n\
             [[forward]]\nname = 'old'\nendpoints = ['192.0.2.7']\n{keys}"
        );
        Config::parse("h.toml".as_ref(), &text, []).expect("valid")
    }

    fn stays(config: &Config, user: &str) -> bool {
        config.forward("any", Some(user.as_bytes())).is_none()
    }

    #[test]
    fn share_that_stays_is_as_configured_and_only_grows() {
        let mut before = Vec::new();
        for share in [0, 1, 10, 50, 100] {
            let config = config(&format!("percent = {}", 100 - share));
            let staying =
                Vec::from_iter((0..10_000).filter(|number| stays(&config, &format!("user{number}"))));
            assert!(
                staying.len().abs_diff(100 * share) <= 20 * share.min(100 - share).isqrt(),
                "{share}: {}",
                staying.len()
            );
            assert!(before.iter().all(|number| staying.binary_search(number).is_ok()));
            before = staying;
        }
    }

    #[test]
    fn every_spelling_of_an_account_has_one_fixed_number() {
        let config = config("percent = 50");
        assert_eq!(
            ["ann", "ANN", "Ann@ISP.example"].map(|name| config.share_number(name.as_bytes())),
            [6; 3]
        );
    }

    #[test]
    fn pins_override_the_share_and_a_share_waits_for_the_name() {
        let (all, none) = (
            config("percent = 100\nnever_users = ['shop-*@isp.example']"),
            config("percent = 0\nalways_users = ['bank']"),
        );
        assert_eq!(
            [stays(&all, "Shop-2"), stays(&all, "ann"), stays(&none, "bank"), stays(&none, "ann")],
            [true, false, false, true]
        );
        assert!(all.forward("any", None).is_none() && !all.forwards[0].is_accounted());
        assert!(all.places_by_name("any"));
    }
}
