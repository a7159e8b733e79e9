//! DNS lookups through the system resolver, each on a thread of its own: `getaddrinfo` blocks and cannot be cancelled.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::{io, thread};

/// Calls `done` on the new thread. The caller limits how many lookups run at once.
pub fn resolve(
    host: Arc<str>,
    done: impl FnOnce(Result<Vec<IpAddr>, String>) + Send + 'static,
) -> io::Result<()> {
    let lookup = move || {
        let found = (&*host, 0).to_socket_addrs();
        let addresses = found.map(|found| found.map(|address| address.ip()).collect());
        done(addresses.map_err(|error| error.to_string()));
    };
    thread::Builder::new().name("dns".into()).spawn(lookup).map(drop)
}
