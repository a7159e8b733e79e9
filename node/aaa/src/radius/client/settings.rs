//! The RADIUS client's settings for each server, derived from the configuration.

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_config::{Config, RadiusConfig, Requirement, Secret, Transport};

use crate::radius::request::NasIdentity;

/// All settings of the RADIUS client. A reload replaces them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The NAS identity to send in probes.
    pub nas: NasIdentity,
    /// One entry for each server and purpose.
    pub endpoints: Vec<EndpointSettings>,
}

/// Authentication or accounting. A server can fail for only one of them, so each has its own health state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthOrAccounting {
    /// Authentication.
    Access,
    /// Accounting.
    Accounting,
}

/// The settings of one server for one purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
    /// The group's name.
    pub group: String,
    /// Authentication or accounting.
    pub purpose: AuthOrAccounting,
    /// The server's address and port.
    pub address: SocketAddr,
    /// The shared secret.
    pub secret: Secret,
    /// Lower values are preferred. Servers of equal priority are used round-robin.
    pub priority: u32,
    /// Whether replies to Access-Requests need a Message-Authenticator.
    pub message_authenticator: Requirement,
    /// Interval of Status-Server probes to an unresponsive server. With `None`, an occasional real request
    /// tests the server instead.
    pub status_interval: Option<Duration>,
    /// Time until the first retransmission. It doubles with each retransmission.
    pub timeout: Duration,
    /// Number of transmissions before failing over to the next server, at least 1.
    pub tries: u32,
    /// How long a dead server is skipped.
    pub dead_time: Duration,
    /// UDP or TLS.
    pub transport: Transport,
}

impl AuthOrAccounting {
    /// Returns the purpose's name for logs and status output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Accounting => "accounting",
        }
    }
}

impl Settings {
    /// Creates one endpoint for each address and port of the configured servers.
    pub fn of(config: &Config) -> Self {
        let endpoints = config.radius.iter().flat_map(|server| {
            let ports = [
                (AuthOrAccounting::Access, server.auth_port),
                (AuthOrAccounting::Accounting, server.acct_port),
            ];
            let used = ports.into_iter().filter(|(_, port)| *port != 0);
            used.flat_map(move |(purpose, port)| {
                server
                    .addresses
                    .iter()
                    .map(move |host| EndpointSettings::new(server, purpose, (*host, port).into()))
            })
        });
        Self { nas: NasIdentity::of(config), endpoints: endpoints.collect() }
    }
}

impl EndpointSettings {
    /// How long a dead server waits for a trial request. `None` if Status-Server tests it instead.
    pub(super) fn trial_delay(&self) -> Option<Duration> {
        self.status_interval.is_none().then_some(self.dead_time)
    }

    fn new(server: &RadiusConfig, purpose: AuthOrAccounting, address: SocketAddr) -> Self {
        Self {
            group: server.group.clone(),
            purpose,
            address,
            secret: server.secret.clone(),
            priority: server.priority,
            message_authenticator: server.require_message_authenticator,
            status_interval: Some(server.status_server).filter(|interval| !interval.is_zero()),
            timeout: server.timeout,
            tries: server.tries,
            dead_time: server.dead_time,
            transport: server.transport.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const CONFIG: &str = "[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                          [[lac]]\nname = \"b\"\nhost_name = \"*\"\n\
                          [[radius]]\naddress = \"10.0.0.1\"\nsecret = \"s\"\n\
                          [[radius]]\ngroup = \"of-lac\"\naddress = \"10.0.0.2\"\nsecret = \"s\"\nacct_port = 0\n\
                          [[radius]]\ngroup = \"of-realm\"\naddress = \"2001:db8::1\"\n\
                          transport = \"tls\"\nca = \"/ca\"\ncertificate = \"/c\"\nkey = \"/k\"\n";

    #[test]
    fn each_configured_port_becomes_an_endpoint() {
        let config = Config::parse(Path::new("h.toml"), CONFIG, []).expect("valid config");
        let settings = Settings::of(&config);
        let endpoints: Vec<_> = settings
            .endpoints
            .iter()
            .map(|endpoint| (endpoint.purpose, endpoint.address.to_string(), endpoint.priority))
            .collect();
        let expected = [
            (AuthOrAccounting::Access, "10.0.0.1:1812".to_owned(), 0),
            (AuthOrAccounting::Accounting, "10.0.0.1:1813".to_owned(), 0),
            (AuthOrAccounting::Access, "10.0.0.2:1812".to_owned(), 1),
            (AuthOrAccounting::Access, "[2001:db8::1]:2083".to_owned(), 2),
            (AuthOrAccounting::Accounting, "[2001:db8::1]:2083".to_owned(), 2),
        ];
        assert_eq!(endpoints, expected);
        assert_eq!(settings.nas.identifier, "holdfast-1");
    }

    #[test]
    fn no_secret_in_debug() {
        let text = CONFIG.replace("\"s\"", "\"hush\"");
        let config = Config::parse(Path::new("h.toml"), &text, []).expect("valid config");
        assert!(!format!("{:?}", Settings::of(&config)).contains("hush"));
    }
}
