//! Tests of how tunnel attributes and Cisco's `vpdn:` pairs select the LNSs for tunnel switching.

use holdfast_config::radius_attributes::dictionary::attribute::{
    TUNNEL_ASSIGNMENT_ID, TUNNEL_CLIENT_AUTH_ID, TUNNEL_MEDIUM_TYPE, TUNNEL_PASSWORD, TUNNEL_PREFERENCE,
    TUNNEL_SERVER_ENDPOINT, TUNNEL_TYPE,
};

use super::super::authenticator::{hide_tunnel_password, reveal_salted};
use super::super::classification::items;
use super::super::{AttributeValueError, Builder, Code, Packet};
use super::*;

const SECRET: &[u8] = b"radius";
const REQUEST: [u8; 16] = [7; 16];

fn read_built(build: impl FnOnce(&mut Builder) -> &mut Builder) -> (Vec<NextLns>, Vec<AttributeValueError>) {
    let mut reply = Builder::new(Code::ACCESS_ACCEPT, 1);
    build(&mut reply);
    let bytes = reply.finish_reply(SECRET, &REQUEST).expect("packet fits");
    let packet = Packet::parse(&bytes).expect("valid packet");
    let bytes = reveal_salted(&packet, SECRET, &REQUEST);
    let items = items(&Packet::parse(&bytes).expect("length unchanged"));
    let NamedTunnels { next, wrong, .. } = read(items.iter().map(|item| item.whole));
    let of_attribute = |(index, expected): InvalidAttribute| items[index].whole.wrong(expected);
    (next, wrong.into_iter().map(of_attribute).collect())
}

fn read_pairs(pairs: &[&str]) -> (Vec<NextLns>, Vec<AttributeValueError>) {
    read_built(|reply| {
        for pair in pairs {
            reply.vendor(CISCO, cisco::AV_PAIR, pair.as_bytes());
        }
        reply
    })
}

/// A whole Tunnel-Password value.
fn password(tag: u8, plain: &str) -> Vec<u8> {
    let hidden = hide_tunnel_password(plain.as_bytes(), [1, 2], SECRET, &REQUEST).expect("short");
    [&[tag][..], &hidden].concat()
}

/// Formats the LNSs, with commas between those of equal priority and slashes between the priorities.
fn order(next: &[NextLns]) -> String {
    let group = |group: &[NextLns]| {
        let endpoints: Vec<_> = group.iter().map(|next| next.endpoint.to_string()).collect();
        endpoints.join(",").replace(":1701", "")
    };
    let groups: Vec<_> = next.chunk_by(|a, b| a.priority == b.priority).map(group).collect();
    groups.join("/")
}

fn kinds(wrong: &[AttributeValueError]) -> Vec<u8> {
    wrong.iter().map(|wrong| wrong.kind).collect()
}

#[test]
fn tunnel_endpoints_are_sorted_by_preference_with_unset_last() {
    let (next, wrong) = read_built(|reply| {
        reply
            .tagged_u24(TUNNEL_TYPE, 0, 3)
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 1, b"192.0.2.9")
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 2, b"192.0.2.1")
            .tagged_u24(TUNNEL_PREFERENCE, 2, 20)
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 3, b"2001:db8::2")
            .tagged_u24(TUNNEL_PREFERENCE, 3, 10)
            .tagged_octets(TUNNEL_ASSIGNMENT_ID, 3, b"gold")
            .tagged_octets(TUNNEL_CLIENT_AUTH_ID, 3, b"wholesale")
            .octets(TUNNEL_PASSWORD, &password(3, "hunter2"))
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 4, b"lns.example:1702")
            .tagged_u24(TUNNEL_PREFERENCE, 4, 20)
    });
    assert_eq!(wrong, []);
    assert_eq!(order(&next), "[2001:db8::2]/192.0.2.1,lns.example:1702/192.0.2.9");
    assert_eq!(next[0].secret, Some(Secret::new("hunter2")));
    assert_eq!(next[0].assignment, "gold");
    assert_eq!(next[0].host_name.as_deref(), Some("wholesale"));
    assert_eq!(next[1].secret, None);
}

#[test]
fn an_endpoint_may_be_a_list_and_needs_no_tunnel_type() {
    let list = b"192.0.2.1,192.0.2.2 a.example, 192.0.2.1/192.0.2.3/192.0.2.300\0";
    let (next, wrong) = read_built(|reply| reply.tagged_octets(TUNNEL_SERVER_ENDPOINT, 1, list));
    assert_eq!(order(&next), "192.0.2.1,192.0.2.2,a.example/192.0.2.3");
    assert_eq!(kinds(&wrong), [TUNNEL_SERVER_ENDPOINT]);
}

#[test]
fn repeated_attributes_without_tags_pair_up_by_position() {
    let (next, wrong) = read_built(|reply| {
        reply
            .tagged_octets(TUNNEL_CLIENT_AUTH_ID, 0, b"us")
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 0, b"192.0.2.1")
            .octets(TUNNEL_PASSWORD, &password(0, "first"))
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 0, b"192.0.2.2")
            .octets(TUNNEL_PASSWORD, &password(0, "second"))
    });
    assert_eq!((order(&next).as_str(), wrong), ("192.0.2.1,192.0.2.2", vec![]));
    assert_eq!(next[0].secret, Some(Secret::new("first")));
    assert_eq!(next[1].secret, Some(Secret::new("second")));
    assert_eq!(next[1].host_name.as_deref(), Some("us"));
}

#[test]
fn untagged_endpoint_uses_an_unpaired_tagged_password() {
    let (next, _) = read_built(|reply| {
        reply
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 0, b"192.0.2.1")
            .octets(TUNNEL_PASSWORD, &password(1, "tagged"))
    });
    let secrets: Vec<_> = next.into_iter().map(|next| next.secret).collect();
    assert_eq!(secrets, [Some(Secret::new("tagged"))]);
}

#[test]
fn an_lns_with_an_unsupported_type_or_an_unreadable_password_is_not_used() {
    let (next, wrong) = read_built(|reply| {
        reply
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 1, b"192.0.2.1")
            .tagged_u24(TUNNEL_TYPE, 1, 1)
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 2, b"192.0.2.2")
            .tagged_u24(TUNNEL_MEDIUM_TYPE, 2, 6)
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 3, b"192.0.2.3")
            .tagged_octets(TUNNEL_PASSWORD, 3, b"in the clear")
            .tagged_octets(TUNNEL_SERVER_ENDPOINT, 4, b"192.0.2.4")
    });
    assert_eq!(order(&next), "192.0.2.4");
    assert_eq!(kinds(&wrong), [TUNNEL_TYPE, TUNNEL_MEDIUM_TYPE, TUNNEL_PASSWORD]);
    let (next, wrong) = read_built(|reply| {
        reply.tagged_octets(TUNNEL_SERVER_ENDPOINT, 1, b"192.0.2.1").octets(TUNNEL_PASSWORD, b"in the clear")
    });
    assert_eq!((next, kinds(&wrong)), (vec![], vec![TUNNEL_PASSWORD]));
}

#[test]
fn a_reply_without_an_endpoint_names_no_lns() {
    let (next, wrong) = read_built(|reply| reply.tagged_u24(TUNNEL_TYPE, 0, 3));
    assert_eq!((next, wrong), (vec![], vec![]));
    assert_eq!(read_pairs(&["ip:addr-pool=p"]), (vec![], vec![]));
}

#[test]
fn cisco_pairs_describe_a_tunnel() {
    let (next, wrong) = read_pairs(&[
        "vpdn:tunnel-type=L2TP",
        "vpdn:ip-addresses*192.0.2.1,192.0.2.2/192.0.2.3",
        "VPDN:tunnel-id=us",
        "vpdn:l2tp-tunnel-password=a=b*c",
        "vpdn:vpdn-group=shops",
    ]);
    assert_eq!(wrong, []);
    assert_eq!(order(&next), "192.0.2.1,192.0.2.2/192.0.2.3");
    assert_eq!(next[2].secret, Some(Secret::new("a=b*c")));
    assert_eq!(next[2].host_name.as_deref(), Some("us"));
    assert_eq!(next[2].assignment, "shops");
    let (next, wrong) = read_pairs(&["vpdn:tunnel-type=l2f", "vpdn:ip-addresses=192.0.2.1"]);
    assert_eq!((next, kinds(&wrong)), (vec![], vec![cisco::AV_PAIR]));
}

#[test]
fn every_listed_vpdn_key_is_read() {
    for key in VPDN_KEYS {
        let (_, wrong) = read_pairs(&[&format!("vpdn:{key}=")]);
        assert_eq!(kinds(&wrong), [cisco::AV_PAIR], "{key}");
    }
}

#[test]
fn least_preferred_endpoints_beyond_the_limit_are_dropped() {
    let (next, wrong) = read_built(|reply| {
        (1..=20).fold(reply, |reply, tag| {
            let list = format!("192.0.2.{tag},198.51.100.{tag}");
            reply.tagged_octets(TUNNEL_SERVER_ENDPOINT, tag, list.as_bytes()).tagged_u24(
                TUNNEL_PREFERENCE,
                tag,
                100 - u32::from(tag),
            )
        })
    });
    assert_eq!((next.len(), wrong.len()), (LNS_MAX, 1));
    assert_eq!(next[0].endpoint.to_string(), "192.0.2.20:1701");
}
