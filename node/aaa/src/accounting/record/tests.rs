//! Tests of the attributes in each kind of accounting record.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_cluster::records::{Grant, Identity, NcpRow, Opened, Prefix, SessionRow, TunnelRow};
use holdfast_cluster::table::PendingRecord;
use holdfast_protocol::TunnelId;

use super::*;
use crate::accounting::sender::InterimSnapshot;
use crate::radius::Packet;
use crate::radius::attributes::MAX_VALUE_LEN;

fn nas() -> NasAccountingSettings {
    NasAccountingSettings {
        identity: NasIdentity { identifier: "isp".into(), ipv4: Some([192, 0, 2, 1].into()), ipv6: None },
        host_name: "lns".into(),
        tunnel_links: false,
    }
}

fn test_address(last: u8) -> Option<SocketAddress> {
    Some(SocketAddress { ip: vec![192, 0, 2, last], port: 1701 })
}

fn session() -> SessionRow {
    let ipv6cp = NcpRow { open: true, peer: vec![0, 0, 0, 0, 0, 0, 0, 9], ..NcpRow::default() };
    let net = |text: &str| holdfast_lns::rows::grant_row::prefix(text.parse().expect("a network"));
    let ppp = PppRow {
        user: b"ann".to_vec(),
        ipv6cp: Some(Box::new(ipv6cp)),
        opened: Some(Opened { table_ms: 5_000, elapsed_ms: 5_000 }),
        ..PppRow::default()
    };
    let grant = Grant {
        addresses: vec![
            Prefix::host([100, 64, 0, 2].into()),
            net("2001:db8:1::/64"),
            net("2001:db8:100::/56"),
        ],
        classes: vec![b"gold".to_vec(), b"x".to_vec()],
        link_prefix: Some(net("2001:db8:1::/64")),
        delegated_prefix: Some(net("2001:db8:100::/56")),
        identity: Identity {
            accounted_user: b"ann@isp".to_vec(),
            chargeable_user: b"cui".to_vec(),
            server_group: "isp".into(),
            ..Identity::default()
        },
        ..Grant::default()
    };
    SessionRow {
        session_id: 7,
        call_serial: 99,
        calling_number: b"0301".to_vec(),
        called_number: b"0800".to_vec(),
        tx_speed: 100_000_000,
        rx_speed: 40_000_000,
        acct_session_id: "0000002a00000000deadbeef".into(),
        nas_port: 0x0301_0007,
        ppp: Some(ppp),
        grant,
        ..SessionRow::default()
    }
}

fn pending_record(kind: AccountingKind) -> Arc<PendingRecord> {
    Arc::new(PendingRecord {
        sequence: 1,
        nas: None,
        kind,
        event_ms: 65_999,
        event_elapsed_ms: 0,
        event_unix_s: 1_800_000_060,
        tunnel: TunnelId::new(0x0301).expect("nonzero ID"),
        peer: test_address(9),
        host_name: b"lac".to_vec(),
        profile: "any".into(),
        session: Arc::new(session()),
        terminate_cause: 4,
        local: test_address(1),
        traffic: None,
    })
}

fn traffic() -> Traffic {
    Traffic {
        input_octets: (3 << 32) + 17,
        output_octets: u64::from(u32::MAX),
        input_packets: 12,
        output_packets: 34,
    }
}

type AttributeMap = BTreeMap<u8, Vec<Vec<u8>>>;

/// Encodes the request, and returns its attribute values by type.
fn encoded_attributes(request: &Request) -> AttributeMap {
    encoded_attributes_for_nas(&nas(), request)
}

fn encoded_attributes_for_nas(nas: &NasAccountingSettings, request: &Request) -> AttributeMap {
    let content = build_accounting_request(nas, request, None).expect("packet fits");
    let (octets, _) = content.encode(1, b"secret", [0; 16]).expect("packet fits");
    let packet = Packet::parse(&octets).expect("ours");
    let mut attrs = AttributeMap::new();
    for attribute in packet.attributes() {
        attrs.entry(attribute.kind).or_default().push(attribute.value.to_vec());
    }
    attrs
}

fn number(attrs: &AttributeMap, kind: u8) -> Option<u32> {
    let [value] = attrs.get(&kind)?.as_slice() else {
        panic!("{kind} twice");
    };
    Some(u32::from_be_bytes(value.as_slice().try_into().expect("4 bytes")))
}

fn text(attrs: &AttributeMap, kind: u8) -> String {
    String::from_utf8(attrs[&kind][0].clone()).expect("text")
}

#[test]
fn event_before_the_replicated_clock_is_set_has_no_timestamp() {
    let mut early = PendingRecord::clone(&pending_record(AccountingKind::Start));
    early.event_unix_s = 0;
    let early_attrs = encoded_attributes(&Request::Pending(Arc::new(early), None));
    assert!(!early_attrs.contains_key(&attribute::EVENT_TIMESTAMP));
    let dated = encoded_attributes(&Request::Pending(pending_record(AccountingKind::Start), None));
    assert_eq!(number(&dated, attribute::EVENT_TIMESTAMP), Some(1_800_000_060));
}

#[test]
fn switched_session_is_reported_as_tunnel_link_if_configured() {
    let linked = NasAccountingSettings { tunnel_links: true, ..nas() };
    for (kind, of_ours, of_others) in [(AccountingKind::Start, 1, 12), (AccountingKind::Stop, 2, 13)] {
        let mut record = PendingRecord::clone(&pending_record(kind));
        let status = |nas: &NasAccountingSettings, record: &PendingRecord| {
            let attrs = encoded_attributes_for_nas(nas, &Request::Pending(Arc::new(record.clone()), None));
            number(&attrs, attribute::ACCT_STATUS_TYPE)
        };
        assert_eq!(status(&linked, &record), Some(of_ours));
        let next_lns = NextLnsRow { name: "shops".into(), endpoint: test_address(7) };
        record.session = Arc::new(SessionRow { next_lns: Some(Box::new(next_lns)), ..session() });
        assert_eq!(status(&nas(), &record), Some(of_ours));
        assert_eq!(status(&linked, &record), Some(of_others));
    }
}

fn check_session(attrs: &AttributeMap) {
    for (kind, expected) in
        [(32, "isp"), (44, "0000002a00000000deadbeef"), (1, "ann@isp"), (89, "cui"), (30, "0800")]
    {
        assert_eq!(text(attrs, kind), expected, "{kind}");
    }
    for (kind, expected) in [(31, "0301"), (77, "100000000/40000000"), (66, "192.0.2.9"), (67, "192.0.2.1")] {
        assert_eq!(text(attrs, kind), expected, "{kind}");
    }
    for (kind, expected) in [(68, "99"), (82, "769"), (90, "lac"), (91, "lns"), (87, "769/7")] {
        assert_eq!(text(attrs, kind), expected, "{kind}");
    }
    for (kind, expected) in
        [(5, 0x0301_0007), (61, 5), (6, 2), (7, 1), (45, 1), (64, 3), (65, 1), (4, 0xc000_0201)]
    {
        assert_eq!(number(attrs, kind), Some(expected), "{kind}");
    }
    assert_eq!(attrs[&25], [b"gold".to_vec(), b"x".to_vec()], "each Class");
    assert_eq!(attrs[&8], [[100, 64, 0, 2]]);
    assert_eq!(attrs[&9], [[255; 4]]);
    assert_eq!(attrs[&96], [[0, 0, 0, 0, 0, 0, 0, 9]]);
    assert_eq!(attrs[&97], [[0, 64, 0x20, 0x01, 0x0d, 0xb8, 0, 1, 0, 0]]);
    assert_eq!(attrs[&123], [[0, 56, 0x20, 0x01, 0x0d, 0xb8, 1, 0, 0]]);
    assert!(!attrs.contains_key(&41) && !attrs.contains_key(&33), "neither a delay nor Proxy-State");
}

#[test]
fn start_has_session_attributes_but_no_counters() {
    let attrs = encoded_attributes(&Request::Pending(pending_record(AccountingKind::Start), None));
    check_session(&attrs);
    assert_eq!(number(&attrs, 40), Some(1));
    assert_eq!(number(&attrs, 55), Some(1_800_000_060));
    for kind in [42, 43, 46, 47, 48, 49, 52, 53] {
        assert!(!attrs.contains_key(&kind), "{kind}");
    }
}

#[test]
fn s_161_stop_has_gigawords_terminate_cause_and_session_time() {
    let attrs = encoded_attributes(&Request::Pending(pending_record(AccountingKind::Stop), Some(traffic())));
    check_session(&attrs);
    let expected =
        [(40, 2), (42, 17), (52, 3), (43, u32::MAX), (53, 0), (47, 12), (48, 34), (46, 60), (49, 4)];
    for (kind, expected) in expected {
        assert_eq!(number(&attrs, kind), Some(expected), "{kind}");
    }
}

#[test]
fn session_time_includes_cluster_downtime() {
    let mut stop = PendingRecord::clone(&pending_record(AccountingKind::Stop));
    let mut session = session();
    session.ppp.as_mut().expect("PPP is up").opened.get_or_insert_default().elapsed_ms = 10_000;
    stop.event_elapsed_ms = 3_610_000;
    stop.session = Arc::new(session);
    let attrs = encoded_attributes(&Request::Pending(Arc::new(stop), Some(traffic())));
    assert_eq!(number(&attrs, attribute::ACCT_SESSION_TIME), Some(3_600));
}

#[test]
fn interim_has_current_counters_and_no_terminate_cause() {
    let tunnel = TunnelRow {
        tunnel_id: 0x0301,
        peer: test_address(9),
        local: test_address(1),
        host_name: b"lac".to_vec(),
        ..TunnelRow::default()
    };
    let attrs = encoded_attributes(&Request::Interim(Arc::new(InterimSnapshot {
        tunnel: Arc::new(tunnel),
        session: Arc::new(session()),
        traffic: traffic(),
        lasted: Duration::from_secs(30),
        unix_s: 1_800_000_030,
    })));
    check_session(&attrs);
    let expected = [(40, 3), (42, 17), (52, 3), (46, 30), (55, 1_800_000_030)];
    for (kind, expected) in expected {
        assert_eq!(number(&attrs, kind), Some(expected), "{kind}");
    }
    assert!(!attrs.contains_key(&49), "it has not ended");
}

#[test]
fn accounting_on_and_off_have_only_nas_attributes() {
    let unix_s = 1_800_000_000;
    for (request, status, name) in
        [(Request::On { unix_s }, 7, "on-6b49d200"), (Request::Off { unix_s }, 8, "off-6b49d200")]
    {
        let attrs = encoded_attributes(&request);
        assert_eq!(attrs.keys().copied().collect::<Vec<_>>(), [4, 32, 40, 44, 55]);
        assert_eq!((number(&attrs, 40), number(&attrs, 55)), (Some(status), Some(unix_s as u32)));
        assert_eq!(attrs[&44], [name.as_bytes()]);
    }
}

#[test]
fn record_encoding_is_deterministic() {
    assert_eq!(
        encoded_attributes(&Request::Pending(pending_record(AccountingKind::Stop), Some(traffic()))),
        encoded_attributes(&Request::Pending(pending_record(AccountingKind::Stop), Some(traffic())))
    );
}

#[test]
fn oversized_record_error_names_the_attribute() {
    let mut session = session();
    session.grant.classes = vec![vec![1; MAX_VALUE_LEN]; 16];
    let record = PendingRecord {
        session: Arc::new(session),
        ..PendingRecord::clone(&pending_record(AccountingKind::Start))
    };
    let refused =
        build_accounting_request(&nas(), &Request::Pending(Arc::new(record), None), None).map(|_| ());
    assert_eq!(refused, Err(AttributeTooLong(attribute::CLASS)));
}

#[test]
fn local_user_record_uses_login_name_and_omits_missing_attributes() {
    let mut session = session();
    (session.grant.identity, session.grant.link_prefix, session.grant.delegated_prefix) = Default::default();
    session.calling_number = vec![b'1'; 1_000];
    session.tx_speed = 0;
    let record = PendingRecord {
        session: Arc::new(session),
        peer: None,
        local: None,
        ..PendingRecord::clone(&pending_record(AccountingKind::Start))
    };
    let attrs = encoded_attributes(&Request::Pending(Arc::new(record), None));
    assert_eq!((text(&attrs, 1), number(&attrs, 45)), ("ann".into(), Some(2)));
    assert_eq!(text(&attrs, 31).len(), MAX_VALUE_LEN, "truncated to the attribute size limit");
    for kind in [65, 66, 67, 77, 89, 97, 123] {
        assert!(!attrs.contains_key(&kind), "{kind}");
    }
}
