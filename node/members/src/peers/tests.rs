//! Tests of the cluster transport over real loopback sockets, with members and with peers that must be rejected.

mod fixture;
mod key_rotation;
mod members;
mod rejected_peers;
