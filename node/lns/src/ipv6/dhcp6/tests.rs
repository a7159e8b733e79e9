use proptest::prelude::*;

use super::*;

const CLIENT: &[u8] = &[0, 3, 0, 1, 2, 3, 4, 5, 6, 7];
const ORO: &[u8] = &[0, 6, 0, 4, 0, 23, 0, 24];

const DELEGATED: [Ipv6Net; 1] =
    [Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, 0xff00, 0x100, 0, 0, 0, 0), 56)];
const LINK: [Ipv6Net; 1] = [Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0), 64)];

fn server(dns: &[Ipv6Addr]) -> Server<'_> {
    Server { duid: Duid::of_cluster("isp-1"), delegated: &DELEGATED, links: &LINK, dns, ..Server::default() }
}

fn build_reply(server: &Server<'_>, octets: &[u8]) -> Result<Vec<u8>, DiscardReason> {
    super::build_reply(server, octets, &mut CpeRequests::default())
}

fn delegated() -> Ipv6Net {
    DELEGATED[0]
}

fn net(text: &str) -> Ipv6Net {
    text.parse().expect("a prefix")
}

fn dns() -> [Ipv6Addr; 1] {
    ["2001:db8::53".parse().expect("an address")]
}

fn option(code: u16, value: &[u8]) -> Vec<u8> {
    let mut octets = code.to_be_bytes().to_vec();
    octets.extend_from_slice(&(value.len() as u16).to_be_bytes());
    octets.extend_from_slice(value);
    octets
}

fn ia(code: u16, id: u8, inner: &[u8]) -> Vec<u8> {
    let times: &[u8] = if code == code::IA_TA { &[] } else { &[0; 8] };
    option(code, &[&[0, 0, 0, id], times, inner].concat())
}

fn ia_prefix(prefix: &str) -> Vec<u8> {
    let mut value = Vec::new();
    options::put_prefix(&mut value, net(prefix), [1, 2], None);
    value
}

fn client_id() -> Vec<u8> {
    option(code::CLIENT_ID, CLIENT)
}

fn server_id() -> Vec<u8> {
    option(code::SERVER_ID, &Duid::of_cluster("isp-1").0)
}

fn request(kind: u8, options: &[&[u8]]) -> Vec<u8> {
    [&[kind, 0xa, 0xb, 0xc], &options.concat()[..]].concat()
}

/// An IA in a reply: its ID, its prefixes or addresses with preferred and valid lifetimes, and its status.
type ReplyIdentityAssociation = (u8, Vec<(String, u32, u32)>, Option<u16>);

/// A reply, parsed independently of the code under test.
#[derive(Debug, PartialEq, Eq)]
struct ParsedReply {
    kind: u8,
    options: Vec<(u16, Vec<u8>)>,
}

impl ParsedReply {
    fn of(server: &Server<'_>, request: &[u8]) -> Self {
        let octets = build_reply(server, request).expect("a reply");
        assert_eq!(octets[1..4], [0xa, 0xb, 0xc]);
        let parsed = Self { kind: octets[0], options: parse_options(&octets[4..]) };
        assert_eq!(parsed.get(code::SERVER_ID), Some(&server.duid.0[..]));
        parsed
    }

    fn get(&self, code: u16) -> Option<&[u8]> {
        let found = self.options.iter().find(|(other, _)| *other == code);
        found.map(|(_, value)| &value[..])
    }

    /// Returns the reply's IAs with this option code.
    fn associations(&self, code: u16) -> Vec<ReplyIdentityAssociation> {
        let all = self.options.iter().filter(|(other, _)| *other == code);
        all.map(|(_, value)| {
            let inner = parse_options(&value[if code == code::IA_TA { 4 } else { 12 }..]);
            let prefixes = inner.iter().filter(|(code, _)| *code == code::IA_PREFIX);
            let prefixes = prefixes.map(|(_, value)| {
                let word = |at: usize| u32::from_be_bytes(value[at..at + 4].try_into().expect("four"));
                let address: [u8; 16] = value[9..25].try_into().expect("sixteen");
                (format!("{}/{}", Ipv6Addr::from(address), value[8]), word(0), word(4))
            });
            let addresses = inner.iter().filter(|(code, _)| *code == code::IA_ADDRESS).map(|(_, value)| {
                let word = |at: usize| u32::from_be_bytes(value[at..at + 4].try_into().expect("four"));
                let address: [u8; 16] = value[..16].try_into().expect("sixteen");
                (Ipv6Addr::from(address).to_string(), word(16), word(20))
            });
            let status = inner.iter().find(|(code, _)| *code == code::STATUS);
            let status = status.map(|(_, value)| u16::from_be_bytes([value[0], value[1]]));
            (value[3], prefixes.chain(addresses).collect(), status)
        })
        .collect()
    }
}

fn parse_options(mut octets: &[u8]) -> Vec<(u16, Vec<u8>)> {
    let mut options = Vec::new();
    while let [a, b, c, d, rest @ ..] = octets {
        let (value, behind) = rest.split_at(usize::from(u16::from_be_bytes([*c, *d])));
        options.push((u16::from_be_bytes([*a, *b]), value.to_vec()));
        octets = behind;
    }
    assert!(octets.is_empty());
    options
}

fn expected_prefix() -> (String, u32, u32) {
    (delegated().to_string(), PREFERRED_LIFETIME_S, VALID_LIFETIME_S)
}

#[test]
fn solicit_and_request_return_the_prefix_and_dns_servers() {
    let dns = dns();
    let ia_pd = ia(code::IA_PD, 7, &[]);
    let advertise = ParsedReply::of(&server(&dns), &request(message::SOLICIT, &[&client_id(), ORO, &ia_pd]));
    let reply = ParsedReply::of(
        &server(&dns),
        &request(message::REQUEST, &[&client_id(), &server_id(), ORO, &ia_pd]),
    );
    assert_eq!((advertise.kind, reply.kind), (message::ADVERTISE, message::REPLY));
    for parsed in [&advertise, &reply] {
        assert_eq!(parsed.get(code::CLIENT_ID), Some(CLIENT));
        assert_eq!(parsed.get(code::DNS_SERVERS), Some(&dns[0].octets()[..]));
        assert_eq!(parsed.associations(code::IA_PD), [(7, vec![expected_prefix()], None)]);
    }
    // T1 and T2 are half and four fifths of the preferred lifetime.
    let value = reply.get(code::IA_PD).expect("it is there");
    assert_eq!(value[4..12], [7200_u32.to_be_bytes(), 11_520_u32.to_be_bytes()].concat());
    assert_eq!(advertise.get(code::PREFERENCE), Some(&[255][..]));
}

#[test]
fn rapid_commit_is_answered_by_a_reply() {
    let ia_pd = ia(code::IA_PD, 7, &[]);
    let rapid = option(code::RAPID_COMMIT, &[]);
    let parsed = ParsedReply::of(&server(&[]), &request(message::SOLICIT, &[&client_id(), &rapid, &ia_pd]));
    assert_eq!((parsed.kind, parsed.get(code::RAPID_COMMIT)), (message::REPLY, Some(&[][..])));
    assert_eq!(parsed.associations(code::IA_PD), [(7, vec![expected_prefix()], None)]);
}

#[test]
fn s_138_only_the_first_of_many_ia_pds_gets_a_prefix() {
    let mut requested = vec![client_id()];
    requested.extend((0..200).map(|id| ia(code::IA_PD, id, &ia_prefix("2001:db8::/32"))));
    let requested: Vec<&[u8]> = requested.iter().map(Vec::as_slice).collect();
    let octets = build_reply(&server(&[]), &request(message::SOLICIT, &requested)).expect("a reply");
    assert!(octets.len() <= REPLY_BYTES_MAX, "{}", octets.len());
    let parsed = ParsedReply::of(&server(&[]), &request(message::SOLICIT, &requested));
    let got = parsed.associations(code::IA_PD);
    assert_eq!(got[0], (0, vec![expected_prefix()], None));
    assert!(got.len() > 40, "{}", got.len());
    for (id, prefixes, status) in &got[1..] {
        assert_eq!((prefixes.len(), *status), (0, Some(6)), "{id}");
    }
}

#[test]
fn ia_pd_that_hints_the_delegated_prefix_gets_it() {
    let first = ia(code::IA_PD, 1, &[]);
    let second = ia(code::IA_PD, 2, &ia_prefix(&delegated().to_string()));
    for kind in [message::SOLICIT, message::REBIND] {
        let parsed = ParsedReply::of(&server(&[]), &request(kind, &[&client_id(), &first, &second]));
        let got = parsed.associations(code::IA_PD);
        assert_eq!((got[0].1.len(), &got[1]), (0, &(2, vec![expected_prefix()], None)));
    }
}

#[test]
fn renew_and_rebind_work_without_a_stored_lease() {
    let held = ia(code::IA_PD, 7, &ia_prefix(&delegated().to_string()));
    let renew = request(message::RENEW, &[&client_id(), &server_id(), &held]);
    let rebind = request(message::REBIND, &[&client_id(), &held]);
    for octets in [renew, rebind] {
        let parsed = ParsedReply::of(&server(&[]), &octets);
        assert_eq!(parsed.kind, message::REPLY);
        assert_eq!(parsed.associations(code::IA_PD), [(7, vec![expected_prefix()], None)]);
    }
}

#[test]
fn prefix_of_an_earlier_session_is_revoked() {
    let held = ia(code::IA_PD, 7, &ia_prefix("2001:db8:dead::/56"));
    let parsed = ParsedReply::of(&server(&[]), &request(message::REBIND, &[&client_id(), &held]));
    let expired = ("2001:db8:dead::/56".to_owned(), 0, 0);
    assert_eq!(parsed.associations(code::IA_PD), [(7, vec![expected_prefix(), expired.clone()], None)]);
    // The prefix is also revoked if the session has no prefix to replace it.
    let none = Server { delegated: &[], ..server(&[]) };
    let parsed = ParsedReply::of(&none, &request(message::REBIND, &[&client_id(), &held]));
    assert_eq!(parsed.associations(code::IA_PD), [(7, vec![expired], Some(status::NO_BINDING))]);
}

#[test]
fn session_without_a_prefix_replies_no_prefix_avail() {
    let none = Server { delegated: &[], ..server(&[]) };
    let parsed =
        ParsedReply::of(&none, &request(message::SOLICIT, &[&client_id(), &ia(code::IA_PD, 7, &[])]));
    assert_eq!(parsed.associations(code::IA_PD), [(7, vec![], Some(status::NO_PREFIX))]);
}

#[test]
fn client_gets_all_addresses_and_prefixes_and_loses_those_of_an_earlier_session() {
    let addresses = ["2001:db8:1::5", "2001:db8:9::6"].map(|text| text.parse().expect("an address"));
    let prefixes = [delegated(), net("2001:db8:aa::/48")];
    let server = Server { addresses: &addresses, delegated: &prefixes, ..server(&[]) };
    let mut old = Vec::new();
    options::put_address(&mut old, "2001:db8:dead::1".parse().expect("an address"), [1, 2]);
    // Both kinds of IA often have the same IAID.
    let both = [ia(code::IA_NA, 1, &old), ia(code::IA_PD, 1, &[]), ia(code::IA_NA, 2, &[])].concat();
    let leased = |text: String| (text, PREFERRED_LIFETIME_S, VALID_LIFETIME_S);
    for (kind, revoked) in
        [(message::SOLICIT, None), (message::REBIND, Some(("2001:db8:dead::1".to_owned(), 0, 0)))]
    {
        let parsed = ParsedReply::of(&server, &request(kind, &[&client_id(), &both]));
        let first = addresses.iter().map(|it| leased(it.to_string())).chain(revoked).collect();
        assert_eq!(
            parsed.associations(code::IA_NA),
            [(1, first, None), (2, vec![], Some(status::NO_ADDRESSES))]
        );
        assert_eq!(
            parsed.associations(code::IA_PD),
            [(1, prefixes.map(|it| leased(it.to_string())).into(), None)]
        );
        assert_eq!(
            parsed.get(code::IA_NA).expect("an IA")[4..12],
            parsed.get(code::IA_PD).expect("an IA")[4..12]
        );
    }
}

/// The example of RFC 6603 §4.2.
#[test]
fn link_inside_the_delegated_prefix_is_excluded_on_request() {
    let excluded = |link: &str, requested: u8| {
        let (delegated, links) = ([net("2001:db8:dead:bee0::/59")], [net(link)]);
        let server = Server { delegated: &delegated, links: &links, ..server(&[]) };
        let oro = option(code::OPTION_REQUEST, &[0, requested]);
        let solicit = request(message::SOLICIT, &[&client_id(), &oro, &ia(code::IA_PD, 7, &[])]);
        ParsedReply::of(&server, &solicit).get(code::IA_PD).expect("an IA")[12 + 4 + 25..].to_vec()
    };
    assert_eq!(excluded("2001:db8:dead:beef::/64", 67), [0, 67, 0, 2, 64, 0x78]);
    for (link, requested) in
        [("2001:db8:dead:beef::/64", 23), ("2001:db8:1::/64", 67), ("2001:db8:dead:bee0::/59", 67)]
    {
        assert_eq!(excluded(link, requested), [0; 0], "{link}");
    }
}

#[test]
fn options_go_only_to_clients_that_request_them_and_always_fit() {
    let options = [(64, 100), (95, 404)].map(|(code, length)| DhcpOption { code, value: vec![7; length] });
    assert_eq!(4 + 100 + 4 + 404, crate::ipv6::cpe_options::CpeOptions::DHCP_BYTES_MAX);
    let (addresses, dns) = ([Ipv6Addr::LOCALHOST; 4], [Ipv6Addr::LOCALHOST; 8]);
    let (delegated, links) = ([net("2001::/16"); 4], [net("2001::/127")]);
    let largest = Server {
        addresses: &addresses,
        delegated: &delegated,
        links: &links,
        options: &options,
        ..server(&dns)
    };
    let received = |kind, codes: &[u8]| {
        let (client, oro) = (option(code::CLIENT_ID, &[1; 130]), option(code::OPTION_REQUEST, codes));
        let both = [ia(code::IA_NA, 1, &[]), ia(code::IA_PD, 1, &[])].concat();
        let both = if kind == message::SOLICIT { &both[..] } else { &[] };
        let parsed = ParsedReply::of(&largest, &request(kind, &[&client, &oro, both]));
        [64, 95].map(|code| parsed.get(code).map(<[u8]>::len))
    };
    for kind in [message::SOLICIT, message::INFORMATION_REQUEST] {
        assert_eq!(received(kind, &[0, 23, 0, 67, 0, 95, 0, 64]), [Some(100), Some(404)]);
        assert_eq!(received(kind, &[0, 23, 0, 95]), [None, Some(404)]);
        assert_eq!(received(kind, &[]), [None, None]);
    }
}

#[test]
fn requests_of_a_client_add_up() {
    let options = [DhcpOption { code: 64, value: vec![0] }];
    let (server, mut asked) = (Server { options: &options, ..server(&[]) }, CpeRequests::default());
    let mut after = |kind, options: &[&[u8]]| {
        super::build_reply(&server, &request(kind, options), &mut asked).expect("a reply");
        (asked.dhcp, asked.address, asked.prefix, asked.unrequested_option)
    };
    let (client, own, ia_pd) = (client_id(), server_id(), ia(code::IA_PD, 1, &[]));
    assert_eq!(
        after(message::INFORMATION_REQUEST, &[ORO]),
        (DhcpProgress::Stateless, false, false, Some(64))
    );
    assert_eq!(
        after(message::SOLICIT, &[&client, &ia_pd]),
        (DhcpProgress::Soliciting, false, true, Some(64))
    );
    let (ia_na, aftr) = (ia(code::IA_NA, 1, &[]), option(code::OPTION_REQUEST, &[0, 64]));
    assert_eq!(
        after(message::REQUEST, &[&client, &own, &ia_na, &aftr]),
        (DhcpProgress::Bound, true, true, None)
    );
    assert_eq!(after(message::INFORMATION_REQUEST, &[ORO]), (DhcpProgress::Bound, true, true, None));
    assert_eq!(after(message::RELEASE, &[&client, &own, &ia_pd]).0, DhcpProgress::Released);
}

#[test]
fn session_without_an_address_replies_no_addrs_avail() {
    let requested = [ia(code::IA_NA, 1, &[]), ia(code::IA_TA, 2, &[])].concat();
    let parsed = ParsedReply::of(&server(&[]), &request(message::SOLICIT, &[&client_id(), &requested]));
    for (code, id) in [(code::IA_NA, 1), (code::IA_TA, 2)] {
        assert_eq!(parsed.associations(code), [(id, vec![], Some(status::NO_ADDRESSES))]);
    }
}

#[test]
fn information_request_returns_dns_servers() {
    let dns = dns();
    let parsed = ParsedReply::of(&server(&dns), &request(message::INFORMATION_REQUEST, &[ORO]));
    assert_eq!((parsed.kind, parsed.get(code::CLIENT_ID)), (message::REPLY, None));
    assert_eq!(parsed.get(code::DNS_SERVERS), Some(&dns[0].octets()[..]));
    let other = option(code::OPTION_REQUEST, &[0, 24]);
    let parsed = ParsedReply::of(&server(&dns), &request(message::INFORMATION_REQUEST, &[&other]));
    assert_eq!(parsed.get(code::DNS_SERVERS), None, "DNS servers were not requested");
}

#[test]
fn release_and_decline_are_acknowledged() {
    let held = ia(code::IA_PD, 7, &ia_prefix(&delegated().to_string()));
    for kind in [message::RELEASE, message::DECLINE] {
        let parsed = ParsedReply::of(&server(&[]), &request(kind, &[&client_id(), &server_id(), &held]));
        assert_eq!((parsed.kind, parsed.get(code::STATUS)), (message::REPLY, Some(&[0, 0][..])));
    }
}

#[test]
fn confirm_reports_whether_the_addresses_are_on_link() {
    for (address, status) in [("2001:db8:1::7", 0), ("2001:db8:2::7", 4)] {
        let address: Ipv6Addr = address.parse().expect("an address");
        let value = [&address.octets()[..], &[0; 8]].concat();
        let held = ia(code::IA_NA, 1, &option(code::IA_ADDRESS, &value));
        let parsed = ParsedReply::of(&server(&[]), &request(message::CONFIRM, &[&client_id(), &held]));
        assert_eq!(parsed.get(code::STATUS), Some(&[0, status][..]));
    }
    let nothing = request(message::CONFIRM, &[&client_id(), &ia(code::IA_PD, 1, &[])]);
    assert_eq!(build_reply(&server(&[]), &nothing), Err(DiscardReason::NotForUs));
}

#[test]
fn message_with_wrong_identifiers_or_type_is_discarded() {
    let (client, own) = (client_id(), server_id());
    let other = option(code::SERVER_ID, &[0, 4, 1]);
    for kind in [message::SOLICIT, message::CONFIRM, message::REBIND] {
        assert_eq!(build_reply(&server(&[]), &request(kind, &[])), Err(DiscardReason::NotForUs));
        let named = request(kind, &[&client, &own]);
        assert_eq!(build_reply(&server(&[]), &named), Err(DiscardReason::NotForUs));
    }
    for kind in [message::REQUEST, message::RENEW, message::RELEASE, message::DECLINE] {
        for options in [&[&client[..]][..], &[&own], &[&client, &other]] {
            let octets = request(kind, options);
            assert_eq!(build_reply(&server(&[]), &octets), Err(DiscardReason::NotForUs), "{kind}");
        }
    }
    let with_ia = request(message::INFORMATION_REQUEST, &[&ia(code::IA_PD, 1, &[])]);
    assert_eq!(build_reply(&server(&[]), &with_ia), Err(DiscardReason::NotForUs));
    for kind in [0, message::ADVERTISE, message::REPLY, 10, 12, 13, 14] {
        let octets = request(kind, &[&client]);
        assert_eq!(build_reply(&server(&[]), &octets), Err(DiscardReason::NotForUs), "{kind}");
    }
}

#[test]
fn zeros_after_the_last_option_are_ignored() {
    let good = request(message::SOLICIT, &[&client_id(), &ia(code::IA_PD, 1, &[])]);
    let reply = build_reply(&server(&[]), &good).expect("a reply");
    for zeros in 1..=17 {
        let padded = [&good[..], &vec![0; zeros]].concat();
        assert_eq!(build_reply(&server(&[]), &padded).as_ref(), Ok(&reply), "{zeros}");
    }
}

#[test]
fn malformed_message_is_discarded() {
    let good = request(message::SOLICIT, &[&client_id(), &ia(code::IA_PD, 1, &[])]);
    // These cuts leave whole options, and at most a zero of padding.
    for length in (0..good.len()).filter(|length| ![4, 5, 18, 19].contains(length)) {
        let cut = build_reply(&server(&[]), &good[..length]);
        assert_eq!(cut, Err(DiscardReason::Malformed), "{length}");
    }
    let short = option(code::IA_PD, &[0; 11]);
    let inner = ia(code::IA_PD, 1, &[0, 26, 0, 99]);
    for bad in [short, inner] {
        let octets = request(message::SOLICIT, &[&client_id(), &bad]);
        assert_eq!(build_reply(&server(&[]), &octets), Err(DiscardReason::Malformed));
    }
    let short_duid = request(message::SOLICIT, &[&option(code::CLIENT_ID, &[0, 1])]);
    assert_eq!(build_reply(&server(&[]), &short_duid), Err(DiscardReason::Malformed));
}

#[test]
fn server_duid_depends_only_on_the_cluster_id() {
    assert_eq!(Duid::of_cluster("isp-1"), Duid::of_cluster("isp-1"));
    assert_ne!(Duid::of_cluster("isp-1"), Duid::of_cluster("isp-2"));
}

proptest! {
    #[test]
    fn arbitrary_octets_never_panic_and_answers_are_bounded(
        kind in 0..14u8,
        options in proptest::collection::vec((0..30u16, proptest::collection::vec(any::<u8>(), 0..60)), 0..40),
        named in any::<bool>(),
    ) {
        let mut octets = request(kind, &[&client_id()]);
        if named {
            octets.extend(server_id());
        }
        options.iter().for_each(|(code, value)| octets.extend(option(*code, value)));
        if let Ok(reply) = build_reply(&server(&dns()), &octets) {
            prop_assert!(reply.len() <= REPLY_BYTES_MAX);
            parse_options(&reply[4..]);
        }
    }

    #[test]
    fn arbitrary_noise_never_panics(octets in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = build_reply(&server(&dns()), &octets);
    }
}
