//! Tests that datagram keys rotate, and that both members announce it.

use holdfast_cluster::NodeId;
use ring::aead::{Aad, Nonce};
use rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::fixture::{TestCluster, identity, runtime};
use crate::peers::datagram::{DatagramKeys, Encryptor};
use crate::peers::tls::ExpectedPeer;

#[test]
fn keys_rotate() {
    let world = TestCluster::new(2);
    let credentials = world.credentials_with(&world.issue(1));
    let expected = || ExpectedPeer {
        own: identity(2),
        members: NodeId::each([1]),
        dialled: None,
        revoked: world.none_revoked(),
    };
    let client = credentials.client_config(expected()).expect("valid");
    let server = credentials.server_config(expected()).expect("valid");
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = ServerName::IpAddress(world.address(1).ip().into());
    let (client, server) =
        (TlsConnector::from(client).connect(name, near), TlsAcceptor::from(server).accept(far));
    let (client, server) =
        runtime().block_on(async { tokio::try_join!(client, server) }).expect("a handshake");
    let (sent, received) = (tags(client.get_ref().1), tags(server.get_ref().1));
    assert_eq!(sent, received);
    assert_ne!(sent[0], sent[1]);
    assert_eq!(client.get_ref().1.alpn_protocol(), Some(&b"holdfast/2"[..]));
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
