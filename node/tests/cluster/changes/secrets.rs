//! Follows the procedures for secrets in `docs/changes.md`.

use holdfast_config::radius_attributes::dictionary::{Code, attribute};

use super::OneNode;
use crate::coa::CoaClient;
use crate::mock_radius::{MockRadius, SECRET};
use crate::test_lac::connect_lac;

#[test]
fn open_tunnel_keeps_the_previous_secret_across_a_restart() {
    let mut node = OneNode::start(|_| String::new());
    let tunnel = format!(
        "1 open tunnel ({} with 127.0.0.1): calls with hidden AVPs fail",
        node.dial().unwrap().tunnel_id
    );
    node.edit("secret = 'hunter2'", "secret = 'the new secret'");
    node.expect("reload", false, &tunnel);
    node.dial().expect("the refused reload has changed nothing");
    node.edit("pool = 'own'", "pool = 'own'\nprevious_secret = 'hunter2'");
    node.expect("reload", true, "previous_secret changed");
    node.dial().unwrap();
    node.restart();
    node.dial().unwrap();

    node.caller.hiding_secret = Some("the new secret");
    node.dial().expect("a LAC may also use the new secret in its open tunnel");
    connect_lac(&node.cluster.address(1), 2)
        .until("the old secret opens no tunnel", |it| it.lac.closed.is_some());
    node.edit("previous_secret = 'hunter2'", "");
    node.expect("reload --dry-run", true, &tunnel);

    let files =
        node.cluster.path("1").read_dir().unwrap().flat_map(|entry| std::fs::read(entry.unwrap().path()));
    let stored = String::from_iter(files.map(|bytes| crate::fixture::text(&bytes)));
    assert!(stored.contains("user-1") && !stored.contains("hunter2") && !stored.contains("the new secret"));
}

#[test]
fn server_can_be_given_by_name() {
    let mut node = OneNode::start(|_| String::new());
    let local = std::net::ToSocketAddrs::to_socket_addrs(&("localhost", 0)).unwrap().next().unwrap().ip();
    let named = MockRadius::start(&local.to_string());
    node.edit(
        &format!("'{}'\nauth_port = {}", node.cluster.address(0), node._radius.access.port()),
        &format!("'localhost'\nauth_port = {}", named.access.port()),
    );
    node.expect("radius test ada --server localhost", true, "Access-Accept");
    node.expect("reload", true, "localhost");
    node.dial().unwrap();
    node.restart();
    node.dial().unwrap();
    assert!(named.requested_users().ends_with(&[b"user-1".to_vec(), b"user-2".to_vec()]));
}

#[test]
fn logins_use_the_other_server_while_one_gets_a_new_secret() {
    let mut second = None;
    let mut node = OneNode::start(|cluster| {
        let address = second.insert(MockRadius::start(&cluster.address(2))).access;
        let (ip, port) = (address.ip(), address.port());
        format!(
            "[[radius]]\naddress = '{ip}'\nauth_port = {port}\nacct_port = 0\nsecret = 'outdated'\ntries = 1\npriority = 100\n"
        )
    });
    let test = format!("radius test ada --server {}", node.cluster.address(2));
    node.dial().unwrap();
    assert_eq!(
        Vec::from_iter(node.cluster.node(1).status().unwrap().radius.into_iter().map(|it| it.state)),
        ["alive", "untested"]
    );
    node.expect(&test, false, "secret");
    node.expect("verify --wait 0", false, "with the same secret");
    node.edit("'outdated'\ntries = 1\npriority = 100", &format!("'{SECRET}'\npriority = 0"));
    node.edit(
        &format!("address = '{}'", node.cluster.address(0)),
        &format!("address = '{}'\npriority = 100", node.cluster.address(0)),
    );
    node.expect(&test, true, "Access-Accept");
    node.expect("reload", true, "secret");
    node.dial().unwrap();
    assert!(second.unwrap().requested_users().contains(&b"user-2".to_vec()));
    assert_eq!(node.cluster.node(1).sessions().unwrap().len(), 2);
}

#[test]
fn coa_client_may_use_either_secret_until_the_previous_one_is_removed() {
    let mut node = OneNode::start(|cluster| {
        let [client, own] = [0, 1].map(|host| cluster.address(host));
        format!(
            "[coa]\nlisten = ['{own}:3799']\n[[coa_client]]\naddress = '{client}'\nsecret = 'new'\nprevious_secret = 'old'\n"
        )
    });
    node.dial().unwrap();
    let mut client = CoaClient::new(&node.cluster);
    // Only the last request must be answered.
    let mut exchange = |node: &OneNode, secrets: &[&str]| {
        let (mut request, mut reply) = (Vec::new(), [0; 4096]);
        for secret in secrets {
            request = client.request(Code::COA_REQUEST, 0, secret, |it| {
                it.text(attribute::USER_NAME, "user-1").text(attribute::FILTER_ID, "gold");
            });
            client.send(&node.cluster, 1, &request);
        }
        node.cluster.until("a reply arrives", || client.socket.recv(&mut reply).is_ok());
        let reply = &reply[..u16::from_be_bytes([reply[2], reply[3]]).into()];
        let signed =
            [&reply[..4], &request[4..20], &reply[20..], secrets[secrets.len() - 1].as_bytes()].concat();
        assert_eq!(
            (reply[0], &reply[4..20]),
            (44, &<md5::Md5 as md5::Digest>::digest(signed)[..]),
            "a signed CoA-ACK"
        );
    };
    exchange(&node, &["old"]);
    exchange(&node, &["new"]);
    node.edit("previous_secret = 'old'", "");
    node.expect("reload", true, "previous_secret");
    exchange(&node, &["old", "new"]);
}
