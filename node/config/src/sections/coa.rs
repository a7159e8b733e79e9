//! `[coa]` and `[[coa_client]]`: which hosts may send CoA and Disconnect requests.

use std::collections::{BTreeSet, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;

use crate::Secret;
use crate::check::check_unique_addresses;
use crate::keys::{default_from_keys, duration, list_of, no_key, secret, section, value};
use crate::load::read::{Reader, Section};
use crate::model::Config;
use crate::values::AddressWithPort;
use crate::values::duration::{HOUR, SECOND};

/// The standard port for CoA and Disconnect requests (RFC 5176 §2.3).
pub(super) const PORT: u16 = 3799;

section! {
    /// `[coa]` and `[[coa_client]]`
    pub struct CoaConfig {
        /// UDP addresses on which the node accepts CoA-Requests and Disconnect-Requests. `[]` disables them.
        listen: Vec<SocketAddr> = list_of(|address: AddressWithPort<PORT>| address.0).example("0.0.0.0:3799")
            .unset("with a `[[coa_client]]`, port 3799 of `[node] listen`", Vec::new()).restart().public()
            .compared_as(|addresses| vec![u8::from(addresses.is_empty())]),
        /// Which requests are accepted.
        policy: Policy = Policy::keys(),
    }
}

section! {
    /// The clients that may send requests, and how a request is validated.
    pub struct Policy {
        /// The `[[coa_client]]` sections.
        clients: Vec<Client> = no_key(),
        /// A request is accepted only if its Event-Timestamp differs from the local clock by no more than
        /// this.
        ///
        /// RFC 5176 §6.3 recommends the default.
        window: Duration = duration(SECOND..=HOUR).default("5m").public(),
        /// Whether a request must have an Event-Timestamp. With `false`, an attacker can replay a captured
        /// request that has no timestamp.
        require_event_timestamp: bool = value().default(true),
        /// Whether a request must have a Message-Authenticator.
        require_message_authenticator: bool = value().default(false),
    }
}

default_from_keys!(CoaConfig);

impl Policy {
    /// The client with this address. The longest prefix wins.
    pub fn client(&self, address: IpAddr) -> Option<&Client> {
        let address = address.to_canonical();
        let matching = self.clients.iter().filter(|client| client.net.contains(&address));
        matching.max_by_key(|client| client.net.prefix_len())
    }
}

section! {
    /// `[[coa_client]]`: a host or network that may send CoA and Disconnect requests.
    pub struct Client {
        /// The prefix as text, which identifies the client.
        label: String = no_key(),
        /// Source address or prefix of the CoA client. If several clients match, the longest prefix applies.
        net: IpNet = value().named("address").example("10.0.0.0/24").required().public(),
        /// The secret shared with the CoA client.
        secret: Secret = secret("secret_file", "coa", "shared secret").example("another secret")
            .required_or(Secret::new("")),
        /// The secret that `secret` replaces. Holdfast accepts both, so that you can
        /// [change the secret](changes.md#coa-secrets).
        previous_secret: Option<Secret> = secret("previous_secret_file", "coa", "previous shared secret")
            .example("old").optional("none"),
        /// Whether the client may order a [lawful intercept](personal-data.md#lawful-intercept).
        intercept: bool = value().default(false).since(18),
    }
}

/// The addresses on which a node with a client listens by default.
pub(super) fn default_listen(config: &Config) -> Vec<SocketAddr> {
    let l2tp = config.node.listen.iter().filter(|_| !config.coa.policy.clients.is_empty());
    BTreeSet::from_iter(l2tp.map(|address| SocketAddr::new(address.ip(), PORT))).into_iter().collect()
}

pub(crate) fn client_rules(client: &mut Client, _: &Section<'_>) {
    client.label = client.net.to_string();
}

/// Reports duplicate or conflicting addresses, and a listener without any client.
pub fn check(config: &Config, reader: &Reader) {
    let CoaConfig { listen, policy } = &config.coa;
    check_unique_addresses("coa.listen", listen, reader);
    let of_l2tp: HashSet<&SocketAddr> = config.node.listen.iter().collect();
    for (index, address) in listen.iter().enumerate() {
        let key = format!("coa.listen[{index}]");
        if of_l2tp.contains(address) {
            reader.mistake(&key, format!("{address} is already used for L2TP ([node] listen)"));
        }
    }
    let clients = &policy.clients;
    let mut seen = HashSet::new();
    for (index, client) in clients.iter().enumerate() {
        if !seen.insert(client.net) {
            let text = format!("{} is listed twice", client.net);
            reader.mistake(&format!("coa_client[{index}].address"), text);
        }
    }
    if !listen.is_empty() && clients.is_empty() {
        reader.mistake(
            "coa.listen",
            "is set, but there is no [[coa_client]]; add the RADIUS servers that may send requests",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReloadDiff;
    use crate::test_config::parse_with;

    const BASE: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                        [[lac]]\nname = \"a\"\nhost_name = \"a*\"\n";

    fn parse(text: &str) -> Result<Config, Vec<String>> {
        parse_with(&format!("{BASE}{text}"), &[])
    }

    #[test]
    fn missing_port_error_suggests_the_default_port() {
        for (section, port) in [("node", 1701), ("coa", 3799), ("http", 9701)] {
            let errors = parse(&format!("[{section}]\nlisten = [\"10.0.0.1\"]\n")).expect_err("no port");
            let expected = format!("{section}.listen[0]: needs a port: \"10.0.0.1:{port}\"");
            assert!(errors.iter().any(|error| error.ends_with(&expected)), "{errors:?}");
        }
    }

    #[test]
    fn coa_is_off_by_default_and_its_keys_are_parsed() {
        assert_eq!(parse("").expect("valid config").coa, CoaConfig::default());
        let text = "[coa]\nlisten = [\"0.0.0.0:3799\"]\nwindow = \"60s\"\nrequire_event_timestamp = false\n\
                    [[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"s\"\n\
                    [[coa_client]]\naddress = \"10.1.0.0/16\"\nsecret = \"t\"\n";
        let coa = parse(text).expect("valid config").coa;
        assert_eq!(coa.listen, ["0.0.0.0:3799".parse().expect("valid address")]);
        assert_eq!(coa.policy.window, Duration::from_secs(60));
        assert!(!coa.policy.require_event_timestamp);
        let nets: Vec<_> = coa.policy.clients.iter().map(|client| client.net.to_string()).collect();
        assert_eq!(nets, ["10.0.0.5/32", "10.1.0.0/16"]);
    }

    #[test]
    fn invalid_coa_settings_are_reported() {
        for (text, expected) in [
            ("[coa]\nlisten = [\"0.0.0.0:3799\"]\n", "no [[coa_client]]"),
            ("[[coa_client]]\nsecret = \"s\"\n", "coa_client[0].address"),
            ("[[coa_client]]\naddress = \"10.0.0.5\"\n", "coa_client[0].secret"),
            ("[coa]\nwindow = \"0s\"\n", "coa.window"),
            (
                "[[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"s\"\n\
                 [[coa_client]]\naddress = \"10.0.0.5/32\"\nsecret = \"t\"\n",
                "listed twice",
            ),
        ] {
            let errors = parse(text).expect_err(text).join("\n");
            assert!(errors.contains(expected), "{text}: {errors}");
        }
    }

    #[test]
    fn reload_applies_clients_but_listen_needs_a_restart() {
        let of = |port: u16, secret: &str| {
            let text = format!(
                "[coa]\nlisten = [\"0.0.0.0:{port}\"]\n[[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"{secret}\"\n"
            );
            parse(&text).expect("valid config")
        };
        let reload = ReloadDiff::between(&of(3799, "old-secret"), &of(3800, "new-secret"));
        assert_eq!(reload.config.coa.listen[0].port(), 3799);
        assert_eq!(reload.config.coa.policy.clients[0].secret, Secret::new("new-secret"));
        let report = [reload.applied, reload.needs_restart].concat().join("\n");
        assert!(report.contains("coa_client 10.0.0.5/32: secret changed"), "{report}");
        assert!(report.contains("coa.listen"), "{report}");
        assert!(!report.contains("secret\""), "{report}");
        assert!(!report.contains("new-secret") && !report.contains("old-secret"), "{report}");
    }

    #[test]
    fn client_implies_a_listener_on_each_l2tp_address() {
        let listen = |sections: &str| {
            let config =
                parse(&format!("{sections}\n[[coa_client]]\naddress = '10.0.0.5'\nsecret = 's'")).unwrap();
            Vec::from_iter(config.coa.listen.iter().map(SocketAddr::to_string)).join(" ")
        };
        assert_eq!(listen(""), "0.0.0.0:3799 [::]:3799");
        assert_eq!(listen("[node]\nlisten = ['192.0.2.1:1701', '192.0.2.1:1702']"), "192.0.2.1:3799");
        assert_eq!(listen("[coa]\nlisten = []"), "");
    }
}
