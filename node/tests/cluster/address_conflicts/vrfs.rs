//! Tests of logins, lookups and CoA with the same addresses in several VRFs. The suite `vrf` tests their packets.

use holdfast_api::{HolderReport, LineRole, WhyReport};
use holdfast_config::radius_attributes::dictionary::{Code, attribute};

use super::*;
use crate::fixture::text;

const ADDRESS: &str = "100.64.0.9";

fn start(more: &str) -> TwoLacFixture {
    let vrf = |(id, name)| {
        format!(
            "[[vrf]]\nname = '{name}'\nid = {id}\n[[pool]]\nname = '{name}'\nvrf = '{name}'\nprefixes = ['10.0.0.0/30']\n\
         [[policy]]\nname = '{name}'\nvrf = '{name}'\nmulti_line = 'backup'\n"
        )
    };
    let vrfs = String::from_iter((1..).zip(["red", "blue"]).map(vrf));
    TwoLacFixture::with_coa(&format!("{more}{vrfs}"))
}

/// The VRFs of the sessions and of the past calls that `why` finds.
fn found(bed: &TwoLacFixture, who: &str) -> [Vec<String>; 2] {
    let report: WhyReport = serde_json::from_str(&bed.run(&["why", who, "--json"])).expect("a report");
    let mut online = Vec::from_iter(report.sessions.into_iter().map(|session| session.vrf));
    online.sort();
    [online, report.past.into_iter().map(|call| call.vrf).collect()]
}

#[test]
fn each_vrf_assigns_its_own_addresses() {
    let mut bed = start("");
    // Each pool has one address.
    let logins = [
        ("a+ip:vrf-id=red", true),
        ("b+lcp:interface-config=ip vrf forwarding blue", true),
        ("c+ip:vrf-id=red", false),
        ("d+10.0.0.2", true),
        ("e+ip:vrf-id=green", false),
        ("f+10.1.0.1+ip:vrf-id=red+policy=blue", false),
        ("g+10.1.0.1+ip:vrf-id=red+ip:route=vrf blue 10.2.0.0 255.255.0.0", false),
        ("h+10.1.0.1+ip:vrf-id=red+ip:route=vrf red 10.0.0.0 255.0.0.0", true),
    ];
    let calls = logins.map(|(user, is_accepted)| {
        let call = bed.dial(0, user);
        assert_eq!(bed.is_up(call), is_accepted, "{user}");
        call
    });
    bed.poll_until("node 3 has the sessions", |bed| found(bed, "10.0.0.2")[0] == ["", "blue", "red"]);

    let file = bed.cluster.path("3.toml");
    let config = std::fs::read_to_string(&file).expect("readable");
    for change in ["id = 3", "id = 2\ndevice = 'other'", "id = 2\ntable = 7"] {
        std::fs::write(&file, config.replace("'blue'\nid = 2", &format!("'blue'\n{change}")))
            .expect("written");
        let refusal = text(&bed.cluster.run(3, &["reload"]).stderr);
        assert!(refusal.contains("sessions still use the VRF \"blue\""), "{change}: {refusal}");
    }

    for (call, user) in [(calls[0], "a+10.9.0.1"), (calls[3], "d+10.9.0.2+ip:vrf-id=red")] {
        let now = bed.lacs[0].now();
        bed.radius.reply_as(user);
        bed.lacs[0].lac.call(call.1).client.renegotiate(now);
        bed.until("a login to another VRF ends the call", |bed| bed.call(call).over);
    }
}

#[test]
fn a_lookup_lists_all_vrfs_and_coa_must_choose_one() {
    let mut bed = start("");
    let user =
        |policy: &str| format!("{policy}+{ADDRESS}+2001:db8:1::/56+policy={policy}+holdfast:line-group=acme");
    let calls = [(0, user("red")), (1, user("red")), (0, user("blue")), (1, format!("ada+{ADDRESS}"))]
        .map(|(lac, user)| bed.dial(lac, &user));
    bed.poll_until("node 3 has the sessions", |bed| found(bed, ADDRESS)[0] == ["", "blue", "red", "red"]);
    assert_eq!(found(&bed, &format!("{ADDRESS}%default"))[0], [""]);
    assert_eq!(found(&bed, "2001:db8:1::7%blue")[0], ["blue"]);
    assert!(bed.run(&["why", ADDRESS]).contains("in the VRF blue is online"));
    bed.until_roles(&format!("{ADDRESS}%red"), &[LineRole::Active, LineRole::Standby]);
    let at = format!("@{}", holdfast_io::clock::unix().as_secs() + 1);
    for (vrf, holders) in [("", 4), ("%red", 2)] {
        let report = bed.run(&["why", &format!("{ADDRESS}{vrf}"), "--at", &at, "--json"]);
        assert_eq!(serde_json::from_str::<HolderReport>(&report).expect("a report").holders.len(), holders);
    }

    let address = (attribute::FRAMED_IP_ADDRESS, &[100, 64, 0, 9][..]);
    let blue = (attribute::VENDOR_SPECIFIC, &b"\0\0\0\x09\x01\x10ip:vrf-id=blue"[..]);
    let policy = |name: &'static str| (attribute::FILTER_ID, name.as_bytes());
    assert_eq!(bed.send_coa(Code::DISCONNECT_REQUEST, &[address]), Some(508));
    assert_eq!(bed.send_coa(Code::COA_REQUEST, &[address, blue, policy("red")]), Some(401));
    assert_eq!(bed.send_coa(Code::COA_REQUEST, &[address, blue, policy("blue")]), None);
    assert_eq!(bed.send_coa(Code::DISCONNECT_REQUEST, &[address, blue]), None);
    bed.until_cleared(calls[2]);
    assert_eq!(calls.map(|call| bed.is_up(call)), [true, true, false, true]);
    bed.poll_until("the history has the call", |bed| found(bed, &format!("{ADDRESS}%blue"))[1] == ["blue"]);
    assert!(found(&bed, &format!("{ADDRESS}%red"))[1].is_empty());
}

#[test]
fn a_silent_line_yields_only_within_its_vrf() {
    let mut bed = start("[[policy]]\nname = 'standby'\nvrf = 'red'\nmulti_line = 'backup'\nmetric = 10\n");
    let user = |policy| format!("{policy}+{ADDRESS}+policy={policy}+holdfast:line-group=acme");
    let calls = [(0, "red"), (1, "standby"), (1, "blue")].map(|(lac, policy)| bed.dial(lac, &user(policy)));
    bed.until_roles(&user("red"), &[LineRole::Active, LineRole::Standby]);
    bed.lacs[0].impair = Box::new(|_, _| None);
    bed.until_roles(&user("red"), &[LineRole::Silent, LineRole::Active]);
    bed.until_roles(&user("blue"), &[]);
    assert!(calls.iter().all(|call| bed.is_up(*call)));
}

#[test]
fn a_realm_that_radius_has_not_seen_selects_no_vrf() {
    const CAUSE: &str = "strip_realm hides the realm";
    let mut bed =
        start("[login]\nstrip_realm = true\n[[realm]]\nname = 'firm'\nradius = ['default']\nvrf = 'red'\n");
    assert!(bed.cluster.log(1).contains(CAUSE), "at the start");
    for command in [&["check", "--elsewhere"][..], &["reload"]] {
        let output = bed.cluster.run(1, command);
        let printed = text(&[output.stdout, output.stderr].concat());
        assert!(output.status.success() && printed.contains(CAUSE), "{command:?}: {printed}");
    }
    let calls = ["home@firm", "home", "branch+ip:vrf-id=red@firm"].map(|user| bed.dial(0, user));
    assert_eq!(calls.map(|call| bed.is_up(call)), [false, true, true]);
    assert_eq!(bed.cluster.counter_sum("vrf_logins_rejected_total"), 1);
    bed.poll_until("the history has the cause", |bed| bed.run(&["why", "home@firm"]).contains(CAUSE));
}
