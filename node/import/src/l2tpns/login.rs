//! Converts l2tpns's login behaviour. By default, l2tpns ends the user's earlier session, takes an address from the
//! session that holds it, and switches tunnels.

use super::forward::SetForwardCommand;
use super::settings::UnconvertedVariables;
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;

/// The default of `throttle_speed`, in kbit/s.
const THROTTLE_SPEED: u64 = 28;

const ZERO_TIMEOUT: &str = "l2tpns ended a session whose Access-Accept had Session-Timeout = 0. For Holdfast 0 means no limit, \
                            so let RADIUS reject a subscriber who has no time left";
const ONE_IPV6_PREFIX: &str = "subscribers get no IPv6 address from this prefix: l2tpns shared one /64 \
                               among all sessions, but Holdfast gives each session its own /64. Set \
                               link_prefixes of the [[pool]] to a shorter prefix, such as a /48, and \
                               [login] link_pool = \"default\"";
const IPV6_ATTRIBUTES: &str = "l2tpns also delegated each Framed-IPv6-Route by DHCPv6. Holdfast only routes it, so send \
                               Delegated-IPv6-Prefix for a CPE that must learn its prefix. A Framed-IPv6-Address is leased \
                               by DHCPv6 as before, but its /64 is no longer advertised unless Framed-IPv6-Prefix has it";

impl UnconvertedVariables<'_> {
    /// Writes `[login]` and `[ppp] address_conflict`.
    pub(super) fn login(&mut self) {
        let allows = self.boolean("allow_duplicate_users");
        let guests = self.take("guest_account");
        let login = self.draft.section("login");
        match allows {
            Some((true, origin)) => drop(login.set("duplicate", ValueWithOrigin::new("allow", origin))),
            Some((false, origin)) => drop(login.set("duplicate", ValueWithOrigin::new("replace", origin))),
            None => login
                .set("duplicate", ValueWithOrigin::own("replace"))
                .remark("l2tpns ends a user's earlier session unless allow_duplicate_users is set."),
        }
        if let Some(guests) = guests {
            let names = super::split_list(&guests.value)
                .map(|name| ValueWithOrigin::new(name, guests.origin.clone()));
            login.list("shared_users", names.collect());
        }
        let conflict = self.draft.section("ppp").set("address_conflict", ValueWithOrigin::own("replace"));
        conflict.remark("l2tpns gives an address to the new session, even if another user has it.");
        match self.take("ipv6_prefix").filter(|prefix| prefix.value != "::") {
            Some(prefix) => {
                self.draft.warn(prefix.origin, ONE_IPV6_PREFIX);
                self.draft.warn(SourceLocation::default_of("IPv6 attributes from RADIUS"), IPV6_ATTRIBUTES);
            }
            None => {
                let ipv6 = self.draft.section("login").set("ipv6", ValueWithOrigin::own(false));
                ipv6.remark("l2tpns negotiates no IPv6 without ipv6_prefix.");
            }
        }
        match self.boolean("kill_timedout_sessions") {
            Some((false, _)) => {}
            Some((true, origin)) => self.draft.warn(origin, ZERO_TIMEOUT),
            None => self.draft.warn(SourceLocation::default_of("kill_timedout_sessions"), ZERO_TIMEOUT),
        }
    }

    /// Writes `[[forward]]` and `[aaa] forward`.
    pub(super) fn switching(&mut self, forwards: Vec<SetForwardCommand>) {
        let source = self.address("bind_address_remotelns");
        if let Some((true, origin)) = self.boolean("disable_lac_func") {
            self.draft.section("aaa").set("forward", ValueWithOrigin::new(false, origin));
            let unused = forwards.into_iter().map(|forward| forward.origin);
            for origin in unused.chain(source.map(|(_, origin)| origin)) {
                self.draft.leave(origin, "was not in use, because disable_lac_func is set");
            }
            return;
        }
        let entry = self.draft.section("aaa").set("forward", ValueWithOrigin::own(true));
        entry.remark(
            "l2tpns applies the tunnel attributes of an Access-Accept unless disable_lac_func is set (see \
             docs/tunnel-switching.md).",
        );
        for (index, forward) in forwards.into_iter().enumerate() {
            self.draft.add(forward.table(index + 1, source.as_ref()));
        }
        if let Some((_, origin)) = source {
            let why = "becomes the source address of each [[forward]]; tunnels that a RADIUS reply \
                       requests use the address that LACs dial instead";
            self.draft.warn(origin, why);
        }
    }

    /// Writes the `[[policy]]` for subscribers whose RADIUS reply has the Cisco-AVPair `throttle=yes`.
    pub(super) fn throttle(&mut self, has_plugin: bool) {
        let (speed, origin) = match self.number("throttle_speed") {
            Some((speed, origin)) => (speed, Some(origin)),
            None if has_plugin => (THROTTLE_SPEED, None),
            None => return,
        };
        let mut policy = DraftTable::new("policy", None);
        policy.remark = Some("For subscribers whose RADIUS reply has Cisco-AVPair throttle=yes.".to_owned());
        policy.set("name", ValueWithOrigin::own("throttled"));
        for key in ["rate_up", "rate_down"].into_iter().filter(|_| speed > 0) {
            let value = format!("{speed}k").into();
            policy.set(key, ValueWithOrigin { value, origin: origin.clone() });
        }
        self.draft.add(policy);
    }
}
