//! `[http]`: the endpoints for health checks and metrics.

use std::net::SocketAddr;
use std::path::PathBuf;

use crate::keys::{combined, list_of, section, value};
use crate::load::read::Section;
use crate::values::AddressWithPort;

pub const PORT: u16 = 9701;

section! {
    /// `[http]`: where the node serves health checks and metrics.
    pub struct HttpConfig {
        /// TCP addresses of the HTTP endpoints. There is no authentication, so use an address in the
        /// management network.
        listen: Vec<SocketAddr> = list_of(|address: AddressWithPort<PORT>| address.0).example("10.0.0.1:9701")
            .default(format!("127.0.0.1:{PORT}")).restart().public().per_node(),
        /// The files for HTTPS. With `None`, the endpoints use plain HTTP.
        tls: Option<TlsFiles> = combined(TlsFiles::keys(), both_or_none).formatted_with(show_files),
    }
}

section! {
    /// A certificate and its private key.
    pub struct TlsFiles {
        /// For HTTPS: the server certificate (PEM), followed by its issuers' certificates. The file is read
        /// again every minute.
        certificate: PathBuf = value().example("/etc/holdfast/http2.pem").unset("none", PathBuf::new())
            .restart().public().per_node(),
        /// For HTTPS: the private key (PEM) of the server certificate.
        key: PathBuf = value().example("/etc/holdfast/http2.key").unset("none", PathBuf::new()).restart()
            .withheld().per_node(),
    }
}

pub(crate) fn both_or_none(files: TlsFiles, s: &Section<'_>) -> Option<TlsFiles> {
    for (one, other) in [("certificate", "key"), ("key", "certificate")] {
        if s.has(one) && !s.has(other) {
            s.add_error(other, format!("is missing; it is required when {one} is set"));
        }
    }
    (s.is_set("certificate") && s.is_set("key")).then_some(files)
}

pub(crate) fn show_files(files: &Option<TlsFiles>) -> String {
    match files {
        Some(files) => format!("{} with {}", files.certificate.display(), files.key.display()),
        None => "none".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_config;

    #[test]
    fn http_is_off_by_default_and_listen_defaults_to_loopback() {
        assert_eq!(test_config::with("").http, None);
        let expected = HttpConfig { listen: vec![([127, 0, 0, 1], 9701).into()], tls: None };
        assert_eq!(test_config::with("[http]\n").http, Some(expected));
    }
}
