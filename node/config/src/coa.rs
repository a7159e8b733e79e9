//! `[coa]` and `[[coa_client]]`: who may order changes of sessions that run.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;

use super::Secret;
use super::check::once_each;
use super::model::Config;
use super::read::{Reader, Section};
use super::values::WithPort;

/// RFC 5176 §2.3.
const PORT: u16 = 3799;

const SECOND: Duration = Duration::from_secs(1);
/// RFC 5176 §6.3.
const WINDOW: Duration = Duration::from_secs(300);

/// `[coa]` and `[[coa_client]]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoaConfig {
    /// Addresses for requests; none: they are not heard.
    pub listen: Vec<SocketAddr>,
    /// Whose requests count, and how they are proven.
    pub policy: Policy,
}

impl Default for CoaConfig {
    fn default() -> Self {
        Self {
            listen: Vec::new(),
            policy: Policy {
                clients: Vec::new(),
                window: WINDOW,
                require_event_timestamp: true,
                require_message_authenticator: false,
            },
        }
    }
}

/// Who may order what, and how it has to be proven.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Those who may.
    pub clients: Vec<Client>,
    /// How far an Event-Timestamp may be from now, either way.
    pub window: Duration,
    /// A request without Event-Timestamp is dropped.
    pub require_event_timestamp: bool,
    /// A request without Message-Authenticator is dropped.
    pub require_message_authenticator: bool,
}

impl Policy {
    /// The client with this address. The longest prefix wins.
    pub fn client(&self, address: IpAddr) -> Option<&Client> {
        let address = address.to_canonical();
        let meant = self.clients.iter().filter(|client| client.net.contains(&address));
        meant.max_by_key(|client| client.net.prefix_len())
    }
}

/// Who may order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// By which it is told from others.
    pub label: String,
    /// Its address, or those of several.
    pub net: IpNet,
    /// Shared with it.
    pub secret: Secret,
}

/// `[coa]` with its clients.
pub fn coa(mut s: Section<'_>, clients: Vec<Section<'_>>) -> CoaConfig {
    let config = CoaConfig {
        listen: WithPort::<PORT>::addresses(s.list("listen").unwrap_or_default()),
        policy: Policy {
            clients: clients.into_iter().map(client).collect(),
            window: s.duration("window", WINDOW, SECOND..=3600 * SECOND),
            require_event_timestamp: s.value("require_event_timestamp", true),
            require_message_authenticator: s.value("require_message_authenticator", false),
        },
    };
    s.finish();
    config
}

fn client(mut s: Section<'_>) -> Client {
    if !s.has("address") {
        s.mistake("address", "is missing");
    }
    if !s.has_secret("secret", "secret_file") {
        s.mistake("secret", "is missing");
    }
    let net: IpNet = s.optional("address").unwrap_or_default();
    let client = Client {
        label: net.to_string(),
        net,
        secret: s
            .secret("secret", "secret_file")
            .unwrap_or_else(|| Secret::new("")),
    };
    s.finish();
    client
}

/// Notes what single values cannot show.
pub fn check(config: &Config, reader: &Reader) {
    let CoaConfig { listen, policy } = &config.coa;
    once_each("coa.listen", listen, reader);
    let of_l2tp: HashSet<&SocketAddr> = config.node.listen.iter().collect();
    for (index, address) in listen.iter().enumerate() {
        let key = format!("coa.listen[{index}]");
        if of_l2tp.contains(address) {
            reader.mistake(
                &key,
                format!("{address} is already used for L2TP ([node] listen)"),
            );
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
    use std::path::Path;

    use super::*;
    use crate::{LoadError, Reload};

    const BASE: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                        [[lac]]\nname = \"a\"\nhost_name = \"a*\"\n";

    fn parse(text: &str) -> Result<Config, Vec<String>> {
        let text = format!("{BASE}{text}");
        Config::parse(Path::new("h.toml"), &text, []).map_err(|error| match error {
            LoadError::Mistakes(mistakes) => mistakes.iter().map(ToString::to_string).collect(),
            LoadError::Read { .. } => unreachable!("parse reads nothing"),
        })
    }

    #[test]
    fn a_missing_port_is_answered_with_that_of_the_service() {
        for (section, port) in [("node", 1701), ("coa", 3799), ("http", 9701)] {
            let errors = parse(&format!("[{section}]\nlisten = [\"10.0.0.1\"]\n")).expect_err("no port");
            let expected = format!("{section}.listen[0]: needs a port: \"10.0.0.1:{port}\"");
            assert!(
                errors.iter().any(|error| error.ends_with(&expected)),
                "{errors:?}"
            );
        }
    }

    #[test]
    fn off_unless_somebody_listens() {
        assert_eq!(parse("").expect("no mistake").coa, CoaConfig::default());
        let text = "[coa]\nlisten = [\"0.0.0.0:3799\"]\nwindow = \"60s\"\nrequire_event_timestamp = false\n\
                    [[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"s\"\n\
                    [[coa_client]]\naddress = \"10.1.0.0/16\"\nsecret = \"t\"\n";
        let coa = parse(text).expect("no mistake").coa;
        assert_eq!(coa.listen, ["0.0.0.0:3799".parse().expect("an address")]);
        assert_eq!(coa.policy.window, Duration::from_secs(60));
        assert!(!coa.policy.require_event_timestamp);
        let nets: Vec<_> = coa
            .policy
            .clients
            .iter()
            .map(|client| client.net.to_string())
            .collect();
        assert_eq!(nets, ["10.0.0.5/32", "10.1.0.0/16"]);
    }

    #[test]
    fn mistakes_are_named() {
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
            let mistakes = parse(text).expect_err(text).join("\n");
            assert!(mistakes.contains(expected), "{text}: {mistakes}");
        }
    }

    #[test]
    fn clients_change_at_once_and_sockets_at_the_next_start() {
        let of = |port: u16, secret: &str| {
            let text = format!(
                "[coa]\nlisten = [\"0.0.0.0:{port}\"]\n[[coa_client]]\naddress = \"10.0.0.5\"\nsecret = \"{secret}\"\n"
            );
            parse(&text).expect("no mistake")
        };
        let reload = Reload::between(&of(3799, "old-secret"), &of(3800, "new-secret"));
        assert_eq!(reload.config.coa.listen[0].port(), 3799);
        assert_eq!(
            reload.config.coa.policy.clients[0].secret,
            Secret::new("new-secret")
        );
        let told = [reload.applied, reload.needs_restart].concat().join("\n");
        assert!(told.contains("coa_client 10.0.0.5/32: secret changed"), "{told}");
        assert!(told.contains("coa.listen"), "{told}");
        assert!(!told.contains("secret\""), "{told}");
        assert!(
            !told.contains("new-secret") && !told.contains("old-secret"),
            "{told}"
        );
    }
}
