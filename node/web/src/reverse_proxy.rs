//! Takes the client's address and scheme from the headers of a trusted reverse proxy.
//!
//! `Forwarded` (RFC 7239) and `X-Real-IP` are never read: a proxy passes on the headers that it does not set, so
//! a client could use any second header to choose its address.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::HeaderMap;
use holdfast_telemetry::metrics::Counter;
use ipnet::IpNet;

use crate::WebState;
use crate::server::Connection;

const FOR_HEADER: &str = "x-forwarded-for";
const PROTO_HEADER: &str = "x-forwarded-proto";
/// The header with `[web] sso_secret`. Later code sees it only if it came from a trusted proxy.
pub(crate) const SECRET_HEADER: &str = "x-holdfast-proxy-secret";

/// The URL scheme that a client has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
}

impl Scheme {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

/// Corrects the [`Connection`] of a request. It runs before access control.
pub(crate) async fn apply_headers(State(web): State<Arc<WebState>>, request: Request) -> Request {
    let ((mut parts, body), config) = (request.into_parts(), web.config());
    let trusted = config.web.as_ref().map_or(&[][..], |web| &web.trusted_proxies);
    let connection = parts.extensions.get_mut::<Connection>().expect("the server adds it to every request");
    let headers = &mut parts.headers;
    let (client, scheme) = if is_trusted(trusted, connection.client) {
        (forwarded_client(trusted, headers), forwarded_scheme(headers))
    } else {
        headers.remove(SECRET_HEADER);
        (None, None)
    };
    let is_ignored = (client.is_none() && headers.contains_key(FOR_HEADER))
        || (scheme.is_none() && headers.contains_key(PROTO_HEADER));
    web.metrics().add(Counter::WebProxyHeadersIgnored, is_ignored.into());
    connection.client = client.unwrap_or(connection.client);
    connection.scheme = scheme.unwrap_or(connection.scheme);
    Request::from_parts(parts, body)
}

fn is_trusted(trusted: &[IpNet], address: IpAddr) -> bool {
    trusted.iter().any(|network| network.contains(&address))
}

/// Each proxy appends its peer, so the last address that is not a trusted proxy is the client's. The client has
/// written everything before it.
fn forwarded_client(trusted: &[IpNet], headers: &HeaderMap) -> Option<IpAddr> {
    let mut client = None;
    for item in items_from_last(headers, FOR_HEADER) {
        let with_port = |_| item.parse().map(|address: SocketAddr| address.ip());
        let address = item.parse::<IpAddr>().or_else(with_port).ok()?.to_canonical();
        client = Some(address);
        if !is_trusted(trusted, address) {
            break;
        }
    }
    client
}

fn forwarded_scheme(headers: &HeaderMap) -> Option<Scheme> {
    let last = items_from_last(headers, PROTO_HEADER).next()?;
    [Scheme::Http, Scheme::Https].into_iter().find(|scheme| last.eq_ignore_ascii_case(scheme.name()))
}

/// Decodes each item separately, so that a client's invalid bytes cannot hide the item of the proxy.
fn items_from_last<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(name).iter().rev();
    let items = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    items.map(|item| str::from_utf8(item).unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn client_is_the_last_address_that_is_not_a_trusted_proxy() {
        let cases: [(&[&[u8]], &str); 8] = [
            (&[b"192.0.2.9, 192.0.2.1, 10.0.0.2"], "192.0.2.1"),
            (&[b"192.0.2.9", b"192.0.2.1:4711"], "192.0.2.1"),
            (&[b"\xff\", ::ffff:192.0.2.1"], "192.0.2.1"),
            (&[b"[2001:db8::1]:4711"], "2001:db8::1"),
            (&[b"10.0.0.3,10.0.0.2"], "10.0.0.3"),
            (&[b"192.0.2.9, unknown"], "none"),
            (&[b""], "none"),
            (&[], "none"),
        ];
        for (lines, client) in cases {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FOR_HEADER, HeaderValue::from_bytes(line).unwrap());
            }
            let found = forwarded_client(&["10.0.0.0/24".parse().unwrap()], &headers);
            assert_eq!(found, client.parse().ok(), "{headers:?}");
        }
    }
}
