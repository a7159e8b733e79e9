//! Tests that datagram keys rotate only if both members announce that.

use std::sync::Arc;

use holdfast_cluster::NodeId;
use ring::aead::{Aad, Nonce};
use rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::fixture::{TestCluster, identity, runtime, valid};
use crate::peers::datagram::{DatagramKeys, Encryptor};
use crate::peers::tls::ExpectedPeer;

#[test]
fn keys_rotate_unless_a_member_runs_an_older_release() {
    let world = TestCluster::new(2);
    let issued = world.authority.issue(NodeId::new(1), valid()).expect("a certificate");
    let credentials = world.credentials_with(&issued);
    let expected = || ExpectedPeer {
        own: identity(2),
        members: NodeId::each([1]),
        dialled: None,
        revoked: world.none_revoked(),
    };
    for (is_client_new, is_server_new) in [(true, true), (true, false), (false, true)] {
        let mut client = credentials.client_config(expected()).expect("valid");
        let mut server = credentials.server_config(expected()).expect("valid");
        Arc::make_mut(&mut client).alpn_protocols.retain(|_| is_client_new);
        Arc::make_mut(&mut server).alpn_protocols.retain(|_| is_server_new);
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::IpAddress(world.address(1).ip().into());
        let (client, server) =
            (TlsConnector::from(client).connect(name, near), TlsAcceptor::from(server).accept(far));
        let (client, server) =
            runtime().block_on(async { tokio::try_join!(client, server) }).expect("a handshake");
        let (sent, received) = (tags(client.get_ref().1), tags(server.get_ref().1));
        assert_eq!(sent, received);
        assert_eq!(sent[0] != sent[1], is_client_new && is_server_new);
    }
}

/// Identifies the keys of the first and the last datagram of a lane.
fn tags<Data>(connection: &rustls::ConnectionCommon<Data>) -> [Vec<u8>; 2] {
    let key = Encryptor::new(DatagramKeys::export(connection).expect("a key")).packet_key();
    [0, u64::MAX].map(|number| {
        let (cipher, nonce) = (key.cipher(0, number), Nonce::assume_unique_for_key([0; 12]));
        let tag = cipher.seal_in_place_separate_tag(nonce, Aad::empty(), &mut []);
        tag.expect("short").as_ref().to_vec()
    })
}
