//! Values that the tests of several modules start from.

use std::net::Ipv4Addr;

use holdfast_config::{FilterConfig, PoolConfig, PrefixPoolConfig, Secret, UserConfig, UserPrefixes};
use holdfast_protocol::{Group, SessionId, SessionIds, TunnelId};

use crate::AllocationRequest;
use crate::radius::{Builder, Code};

/// An allocation on a standalone node, which owns all groups.
pub(crate) const STANDALONE_REQUEST: AllocationRequest<'_> =
    AllocationRequest { group: Group::new(1), is_own: &|_| true, horizon: u64::MAX };

pub(crate) fn key(session: u16) -> SessionIds {
    (TunnelId::new(256).expect("nonzero ID"), SessionId::new(session).expect("nonzero ID"))
}

/// A default pool without any prefix.
pub(crate) fn empty_pool(name: &str) -> PoolConfig {
    PoolConfig {
        vrf: None,
        name: name.to_owned(),
        prefixes: Vec::new(),
        gateway: Ipv4Addr::UNSPECIFIED,
        default: true,
        next: None,
        drain: false,
        skip_0_and_255: false,
        ipv6: PrefixPoolConfig::default(),
    }
}

pub(crate) fn local_user(name: &str, password: &str) -> UserConfig {
    UserConfig {
        vrf: None,
        line_group: None,
        name: name.to_owned(),
        password: Secret::new(password),
        address: None,
        pool: None,
        max_sessions: None,
        policy: None,
        routes: Vec::new(),
        route_tag: None,
        mppe: None,
        ipv4: true,
        ipv6: UserPrefixes::default(),
    }
}

pub(crate) fn empty_filter(name: &str) -> FilterConfig {
    FilterConfig { name: name.to_owned(), rules: Vec::new(), answer: Default::default(), portal: None }
}

/// Encodes a packet for code that reads its attributes and does not verify it.
pub(crate) fn encoded(code: Code, write: impl FnOnce(&mut Builder)) -> Vec<u8> {
    let mut builder = Builder::new(code, 1);
    write(&mut builder);
    builder.finish_request(b"s").expect("packet fits")
}
