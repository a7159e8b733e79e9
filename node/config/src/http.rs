//! `[http]`: health and metrics for programs that watch this node.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::read::Section;
use super::values::WithPort;

const PORT: u16 = 9701;

/// Where it listens unless told otherwise: nobody outside needs it who has not asked for it.
const LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), PORT);

/// `[http]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// No two alike.
    pub listen: Vec<SocketAddr>,
    /// What it shows to whoever connects; without it nothing is encrypted.
    pub tls: Option<TlsFiles>,
}

/// A certificate (PEM, the issuers' behind it) and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// See there.
    pub certificate: PathBuf,
    /// See there.
    pub key: PathBuf,
}

/// Mistakes are with the section.
pub fn http(mut s: Section<'_>) -> HttpConfig {
    let listen = s
        .list("listen")
        .map_or_else(|| vec![LISTEN], WithPort::<PORT>::addresses);
    for (one, other) in [("certificate", "key"), ("key", "certificate")] {
        if s.has(one) && !s.has(other) {
            s.mistake(other, format!("is missing; it is required when {one} is set"));
        }
    }
    let certificate: Option<PathBuf> = s.optional("certificate");
    let key: Option<PathBuf> = s.optional("key");
    s.finish();
    let tls = certificate.zip(key);
    HttpConfig {
        listen,
        tls: tls.map(|(certificate, key)| TlsFiles { certificate, key }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::least;

    #[test]
    fn off_unless_configured_and_then_for_this_host_alone() {
        assert_eq!(least::with("").http, None);
        let expected = HttpConfig {
            listen: vec![LISTEN],
            tls: None,
        };
        assert_eq!(least::with("[http]\n").http, Some(expected));
    }
}
