//! Property tests: for any input from the peer, a link never panics, and never opens or closes a protocol
//! before the session table has committed that change.

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_ppp::{AuthMethod, LinkConfig, Ncp, OpenLink, OpenNcp, Proxy, Secret, Verdict};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::fixture::*;

/// A random action of the peer or the application.
#[derive(Clone, Debug)]
enum RandomAction {
    /// Arbitrary bytes.
    Raw(Vec<u8>),
    /// A packet with a valid header and arbitrary data.
    Packet(u16, u8, u8, Vec<u8>),
    /// The peer acknowledges our last request of this protocol.
    AckOurs(u16),
    /// An acceptable IPCP request with this identifier.
    GoodIpcp(u8),
    /// An acceptable IPV6CP request with this identifier.
    GoodIpv6cp(u8),
    /// An acceptable LCP request with this identifier.
    GoodLcp(u8),
    Accept,
    Verdict(bool),
    Wait(u16),
    DataSeen,
    Close,
}

fn step() -> impl Strategy<Value = RandomAction> {
    let protocol = prop_oneof![Just(LCP), Just(IPCP), Just(IPV6CP), Just(PAP), Just(CHAP), Just(0x80fd)];
    prop_oneof![
        1 => vec(any::<u8>(), 0..40).prop_map(RandomAction::Raw),
        3 => (protocol, 0..16u8, any::<u8>(), vec(any::<u8>(), 0..20))
            .prop_map(|(protocol, code, id, data)| RandomAction::Packet(protocol, code, id, data)),
        6 => prop_oneof![Just(LCP), Just(IPCP), Just(IPV6CP)].prop_map(RandomAction::AckOurs),
        5 => (0..4u8).prop_map(RandomAction::GoodIpcp),
        5 => (0..4u8).prop_map(RandomAction::GoodIpv6cp),
        4 => (0..4u8).prop_map(RandomAction::GoodLcp),
        5 => Just(RandomAction::Accept),
        4 => any::<bool>().prop_map(RandomAction::Verdict),
        3 => (0..4000u16).prop_map(RandomAction::Wait),
        1 => Just(RandomAction::DataSeen),
        1 => Just(RandomAction::Close),
    ]
}

/// A link with a model of the session table, against which every output is checked.
struct ModelCheckedLink {
    bench: LinkFixture,
    /// The link's row: its stored state, as last committed.
    row: Option<OpenLink>,
    /// The pending commit.
    pending: Option<(u32, Option<OpenLink>)>,
    authentication: Option<u32>,
    /// Our last request of each protocol.
    ours: BTreeMap<u16, (u8, Vec<u8>)>,
    up: Vec<Ncp>,
    finished: bool,
}

impl ModelCheckedLink {
    fn new(bench: LinkFixture, row: Option<OpenLink>, up: Vec<Ncp>) -> Self {
        Self { bench, row, pending: None, authentication: None, ours: BTreeMap::new(), up, finished: false }
    }

    fn apply_step(&mut self, step: RandomAction) {
        let output = match step {
            RandomAction::Raw(octets) => self.bench.input_raw(&octets),
            RandomAction::Packet(protocol, code, id, data) => self.bench.input(protocol, code, id, &data),
            RandomAction::AckOurs(protocol) => {
                let (id, options) = self.ours.get(&protocol).cloned().unwrap_or_default();
                self.bench.input(protocol, ACK, id, &options)
            }
            RandomAction::GoodIpcp(id) => self.bench.input(IPCP, REQUEST, id, &GOOD_IPCP),
            RandomAction::GoodIpv6cp(id) => self.bench.input(IPV6CP, REQUEST, id, &GOOD_IPV6CP),
            RandomAction::GoodLcp(id) => self.bench.input(LCP, REQUEST, id, &PEER_OPTIONS),
            RandomAction::Accept => match self.pending.take() {
                Some((serial, row)) => {
                    self.row = row;
                    self.bench.accept_commit(serial)
                }
                None => Vec::new(),
            },
            RandomAction::Verdict(good) => match self.authentication.take() {
                Some(serial) => {
                    self.bench.verdict(serial, if good { accept_dual_stack() } else { reject(b"") })
                }
                None => Vec::new(),
            },
            RandomAction::Wait(millis) => {
                let until = self.bench.now + Duration::from_millis(millis.into());
                self.bench.run_until(until)
            }
            RandomAction::DataSeen => {
                self.bench.link.set_data_seen();
                Vec::new()
            }
            RandomAction::Close => self.bench.close(holdfast_ppp::Cause::Administrative),
        };
        self.check_outputs(output);
    }

    fn check_outputs(&mut self, output: Vec<LinkOutput>) {
        for output in output {
            assert!(!self.finished, "a dead link emitted {output:?}");
            match output {
                LinkOutput::Packet(protocol @ (IPCP | IPV6CP), ACK, id, _) => {
                    let open = self.committed_ncp(protocol).expect("a Configure-Ack needs a row");
                    assert_eq!(open.request_id, id);
                }
                // These codes take an open protocol out of Opened, or confirm that. They must not be sent
                // while the committed row has the protocol open.
                LinkOutput::Packet(protocol @ (LCP | IPCP | IPV6CP), code @ (1..=6), id, data) => {
                    let leaves = match protocol {
                        LCP => !self.up.is_empty() && self.row.is_some(),
                        ncp => {
                            self.up.iter().any(|up| up.protocol() == ncp) && self.committed_ncp(ncp).is_some()
                        }
                    };
                    assert!(!leaves, "code {code} of {protocol:#06x} leaves the Opened state");
                    if code == REQUEST {
                        self.ours.insert(protocol, (id, data));
                    }
                }
                LinkOutput::Packet(..) => {}
                LinkOutput::Authenticate(serial, _) => self.authentication = Some(serial),
                LinkOutput::Open(serial, row) => self.propose(serial, Some(row)),
                LinkOutput::Leave(serial, _) => self.propose(serial, None),
                LinkOutput::Up(ncp) => {
                    assert!(self.committed_ncp(ncp.protocol()).is_some() && !self.up.contains(&ncp));
                    self.up.push(ncp);
                }
                LinkOutput::Down(ncp) => {
                    assert!(self.up.contains(&ncp));
                    self.up.retain(|up| *up != ncp);
                }
                LinkOutput::Finished(_) => self.finished = true,
            }
        }
        if !self.finished {
            assert_eq!(self.bench.link.row(), self.row.as_ref());
        }
    }

    /// Returns the committed row's entry for a protocol.
    fn committed_ncp(&self, protocol: u16) -> Option<&OpenNcp> {
        let ncps = &self.row.as_ref()?.ncps;
        ncps.iter().find(|open| open.ncp().protocol() == protocol)
    }

    fn propose(&mut self, serial: u32, row: Option<OpenLink>) {
        assert!(self.pending.is_none(), "one commit at a time");
        assert_ne!(row, self.row, "a commit that changes nothing");
        self.pending = Some((serial, row));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn no_peer_input_opens_or_closes_a_protocol_before_the_commit(steps in vec(step(), 0..80)) {
        let (bench, output) = LinkFixture::start(config_without_auth());
        let mut watched = ModelCheckedLink::new(bench, None, Vec::new());
        watched.check_outputs(output);
        for step in steps {
            watched.apply_step(step);
        }
    }

    #[test]
    fn restored_link_never_opens_or_closes_a_protocol_before_the_commit(steps in vec(step(), 0..40), seed in any::<u64>()) {
        let (_, row) = LinkFixture::open_with(config_without_auth(), accept_dual_stack());
        let bench = LinkFixture::resume(config_without_auth(), &row, seconds(1), seed);
        let mut watched = ModelCheckedLink::new(bench, Some(row), vec![Ncp::Ipcp]);
        for step in steps {
            watched.apply_step(step);
        }
    }

    #[test]
    fn arbitrary_proxy_avps_never_panic(
        lcp in vec(proptest::option::of(vec(any::<u8>(), 0..30)), 3),
        authen_type in proptest::option::of(0..8u16),
        authen in vec(proptest::option::of(vec(any::<u8>(), 0..30)), 3),
        authen_id in proptest::option::of(any::<u8>()),
    ) {
        let proxy = Proxy {
            initial_received: lcp[0].clone(),
            last_sent: lcp[1].clone(),
            last_received: lcp[2].clone(),
            authen_type,
            authen_name: authen[0].clone(),
            authen_challenge: authen[1].clone(),
            authen_id,
            authen_response: authen[2].clone().map(Secret::new),
        };
        let (_, said) = LinkFixture::start_with(LinkConfig::default(), Some(&proxy));
        prop_assert_eq!(said.len(), 1);
    }

    #[test]
    fn arbitrary_frames_never_panic(
        frames in vec(vec(any::<u8>(), 0..60), 0..20),
        method in prop_oneof![Just(AuthMethod::Pap), Just(AuthMethod::ChapMd5), Just(AuthMethod::MsChapV2)],
    ) {
        let (mut bench, said) = LinkFixture::start(config_with_auth(&[method]));
        bench.open_lcp(&said);
        for frame in frames {
            bench.input_raw(&frame);
            bench.verdict(2, Verdict::Reject { message: frame, ms_chap_error: None });
        }
    }
}
