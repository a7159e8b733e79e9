//! Tests of expiry dates, CoA-Requests that repeat the Access-Accept's attributes, and the default realm. The
//! node under test is node 4, standalone.

use holdfast_aaa::radius::Builder;
use holdfast_config::radius_attributes::dictionary::vendor::{MIKROTIK, WISPR};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use holdfast_host::process::Process;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;
use time::{Duration, OffsetDateTime};

use crate::coa::coa_section;
use crate::fixture::TestCluster;
use crate::mock_radius::MockRadius;
use crate::switching::mocks::MockLns;
use crate::switching::next_lns::{self, request, until_why_contains};
use crate::test_lac::{open_tunnel, place_call_as, until_decided};

const ACK: (Code, Option<u32>) = (Code::COA_ACK, None);
const DAY_S: u64 = 86_400;

fn start(
    cluster: &TestCluster,
    sections: &str,
    reply: impl Fn(&mut Builder) + Send + Sync + 'static,
) -> (MockRadius, Process) {
    let radius = MockRadius::accepting_all(&cluster.address(0), reply);
    let sections = format!("{sections}\n{}{}", radius.login_section(), coa_section(cluster, 4));
    (radius, next_lns::start(cluster, &sections))
}

/// Dials until the call is up or cleared.
fn dial(caller: &mut ConnectedLac, number: u16, user: &str) -> SessionId {
    let call = place_call_as(caller, number, user);
    until_decided(caller, call);
    call
}

fn expiring(packet: &mut Builder, after: Duration) -> &mut Builder {
    let then = OffsetDateTime::now_utc() + after + Duration::hours(7);
    packet.vendor(WISPR, 9, format!("{}T{}+07:00", then.date(), then.time()).as_bytes())
}

#[test]
fn expiry_date_set_by_coa_survives_a_crash_and_a_new_session_timeout() {
    for (is_switched, last) in [(false, Duration::seconds(2)), (true, Duration::days(-1))] {
        let cluster = TestCluster::new();
        let lns = MockLns::start(&cluster.address(1), false);
        let endpoint = lns.address.to_string();
        let (_radius, daemon) = start(&cluster, &format!("[aaa]\nforward = {is_switched}"), move |reply| {
            expiring(reply, Duration::DAY);
            if is_switched {
                reply.tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, endpoint.as_bytes());
            }
        });
        let days_left =
            || Some(cluster.json(4, &["sessions"])[0]["expires_in_seconds"].as_u64()?.div_ceil(DAY_S));
        let mut caller = open_tunnel(&cluster, 4, 1);
        let call = caller.place_call(1);
        caller.until("the session has its date", |_| days_left() == Some(1));
        assert_eq!(request(&cluster, Code::COA_REQUEST, |b| expiring(b, Duration::days(30))), ACK);
        assert_eq!(request(&cluster, Code::COA_REQUEST, |b| b.u32(attribute::SESSION_TIMEOUT, 0)), ACK);
        drop(daemon);
        let _daemon = cluster.start(4);
        caller.until("the new process has the date", |_| days_left() == Some(30));
        assert_eq!(request(&cluster, Code::COA_REQUEST, |b| expiring(b, last)), ACK);
        caller.until("the session ends", |caller| caller.lac.call(call).over);
        until_why_contains(&cluster, "the expiry date from RADIUS has passed");
    }
}

#[test]
fn coa_may_repeat_unchanged_attributes_and_omit_the_default_realm() {
    fn plan(packet: &mut Builder) -> &mut Builder {
        packet
            .text(attribute::FRAMED_POOL, "p")
            .octets(attribute::FRAMED_IP_ADDRESS, &[0; 4])
            .text(attribute::FRAMED_ROUTE, "203.0.113.8/29 0.0.0.0 1")
            .prefix(attribute::DELEGATED_IPV6_PREFIX, "2001:db8:aa00::/56".parse().expect("a prefix"))
            .vendor(MIKROTIK, 17, &[0; 4])
    }
    let cluster = TestCluster::new();
    let _node = start(&cluster, "[login]\ndefault_realm = 'shop'", |reply| _ = plan(reply));
    let mut caller = open_tunnel(&cluster, 4, 1);
    let call = dial(&mut caller, 1, "257@shop");
    assert_eq!(request(&cluster, Code::COA_REQUEST, plan), ACK);
    assert_eq!(request(&cluster, Code::COA_REQUEST, |b| plan(b).text(attribute::FILTER_ID, "3M")), ACK);
    let moved = request(&cluster, Code::COA_REQUEST, |b| {
        b.text(attribute::FILTER_ID, "9M").text(attribute::FRAMED_POOL, "unpaid")
    });
    assert_eq!(moved, (Code::COA_NAK, Some(401)));
    assert_eq!(cluster.json(4, &["sessions"])[0]["rate_down_bits_per_second"], 3_000_000);
    assert_eq!(request(&cluster, Code::DISCONNECT_REQUEST, plan), (Code::DISCONNECT_ACK, None));
    caller.until("the session ends", |caller| caller.lac.call(call).over);
}

#[test]
fn user_name_with_or_without_the_default_realm_is_the_same_user() {
    let fixed = "[aaa]\nlocal = 'only'\n[[user]]\nname = 'ada@shop'\npassword = 'pw'\naddress = '192.0.2.50'";
    for (rule, ended) in [("duplicate = 'refuse'", 1), ("duplicate = 'replace'", 0), (fixed, 0)] {
        let cluster = TestCluster::new();
        let _node = start(&cluster, &format!("[login]\ndefault_realm = 'shop'\n{rule}"), |_| {});
        let mut caller = open_tunnel(&cluster, 4, 1);
        let calls = [dial(&mut caller, 1, "ada@shop"), dial(&mut caller, 2, "Ada")];
        caller.until(rule, |caller| caller.lac.call(calls[ended]).over);
        let other = caller.lac.call(calls[1 - ended]);
        assert!(other.client.is_up() && !other.over, "{rule}");
    }
}

mod long {
    use super::*;

    #[test]
    fn a_switched_session_keeps_its_quota_across_a_restart_and_ends_despite_the_quota_policy() {
        let cluster = TestCluster::new();
        let lns = MockLns::start(&cluster.address(1), false);
        let endpoint = lns.address.to_string();
        let sections =
            "[aaa]\nforward = true\nquota_policy = 'slow'\n[[policy]]\nname = 'slow'\nrate_up = '1M'";
        let (_radius, daemon) = start(&cluster, sections, move |reply| {
            reply.vendor(MIKROTIK, 15, &[0, 0, 0, 1]);
            reply.tagged_octets(attribute::TUNNEL_SERVER_ENDPOINT, 1, endpoint.as_bytes());
        });
        let limit = |at: usize| cluster.json(4, &["sessions"])[0]["quota"]["limits"][at].clone();
        let mut caller = open_tunnel(&cluster, 4, 1);
        let call = caller.place_call(1);
        caller.until("the session has its quota", |_| limit(0)["limit_bytes"] == 1_u64 << 32);
        caller.until("the subscriber's frames are counted", |_| {
            cluster.json(4, &["sessions"])[0]["rx_octets"].as_u64() > Some(0)
        });
        drop(daemon);
        let _daemon = cluster.start(4);
        cluster.until("the new process has the quota", || limit(0).is_object());
        let set_upload = |bytes: u32| {
            request(&cluster, Code::COA_REQUEST, |b| b.vendor(MIKROTIK, 1, &bytes.to_be_bytes()))
        };
        assert_eq!(set_upload(1_000_000), ACK);
        assert!(limit(1)["left_bytes"].as_u64().is_some_and(|left| left < 1_000_000));
        assert_eq!(set_upload(1), ACK);
        caller.until("the session ends", |caller| caller.lac.call(call).over);
        until_why_contains(&cluster, "the quota is used up (upload limit");
    }
}
