//! The RADIUS client's settings for each server, derived from the configuration.

use std::net::SocketAddr;
use std::time::Duration;

use crate::config::{Config, RadiusConfig, Requirement, Secret, Transport};
use crate::radius::request::NasIdentity;

/// Everything; a reload brings another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Who we are, for probes.
    pub nas: NasIdentity,
    /// All servers of all groups, each for each purpose.
    pub endpoints: Vec<EndpointSettings>,
}

/// What a server is asked for. It may answer for one and not for the other, so each has a state of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// Authentication.
    Access,
    /// Accounting.
    Accounting,
}

/// One server for one purpose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
    /// The group's name.
    pub group: String,
    /// What it is asked for.
    pub purpose: Purpose,
    /// Where.
    pub address: SocketAddr,
    /// Shared with it.
    pub secret: Secret,
    /// Lower ones first; servers of one priority take turns.
    pub priority: u32,
    /// Whether replies to Access-Requests need a Message-Authenticator.
    pub message_authenticator: Requirement,
    /// Between two Status-Server packets to a server that does not answer; `None` sends a real request now and then.
    pub status_interval: Option<Duration>,
    /// Before the first retransmission; doubles with each one.
    pub timeout: Duration,
    /// Transmissions before the next server's turn; 1 at least.
    pub tries: u32,
    /// How long a dead server is left alone.
    pub dead_time: Duration,
    /// How it is reached.
    pub transport: Transport,
}

impl Purpose {
    /// In words.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Access => "access",
            Self::Accounting => "accounting",
        }
    }
}

impl Settings {
    /// All servers of the configuration, each for what it is asked for.
    pub fn of(config: &Config) -> Self {
        let endpoints = config.radius.iter().flat_map(|server| {
            let ports = [
                (Purpose::Access, server.auth_port),
                (Purpose::Accounting, server.acct_port),
            ];
            let used = ports.into_iter().filter(|(_, port)| *port != 0);
            used.map(|(purpose, port)| EndpointSettings::new(server, purpose, port))
        });
        Self {
            nas: NasIdentity::of(config),
            endpoints: endpoints.collect(),
        }
    }
}

impl EndpointSettings {
    fn new(server: &RadiusConfig, purpose: Purpose, port: u16) -> Self {
        Self {
            group: server.group.clone(),
            purpose,
            address: SocketAddr::new(server.address, port),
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
    fn each_server_is_asked_for_what_it_has_a_port_for() {
        let config = Config::parse(Path::new("h.toml"), CONFIG, []).expect("no mistake");
        let settings = Settings::of(&config);
        let endpoints: Vec<_> = settings
            .endpoints
            .iter()
            .map(|endpoint| (endpoint.purpose, endpoint.address.to_string(), endpoint.priority))
            .collect();
        let expected = [
            (Purpose::Access, "10.0.0.1:1812".to_owned(), 0),
            (Purpose::Accounting, "10.0.0.1:1813".to_owned(), 0),
            (Purpose::Access, "10.0.0.2:1812".to_owned(), 1),
            (Purpose::Access, "[2001:db8::1]:2083".to_owned(), 2),
            (Purpose::Accounting, "[2001:db8::1]:2083".to_owned(), 2),
        ];
        assert_eq!(endpoints, expected);
        assert_eq!(settings.nas.identifier, "holdfast-1");
    }

    #[test]
    fn no_secret_in_debug() {
        let text = CONFIG.replace("\"s\"", "\"hush\"");
        let config = Config::parse(Path::new("h.toml"), &text, []).expect("no mistake");
        assert!(!format!("{:?}", Settings::of(&config)).contains("hush"));
    }
}
