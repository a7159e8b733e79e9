//! Tests of the attributes that set a data volume.

use holdfast_lns::rows::quota::QuotaLimits;

use super::*;
use crate::coa::change::parse_coa;
use crate::fixtures::encoded;

const GIGAWORD: u64 = 1 << 32;
const ZERO: &[u8] = &[0; 4];
const ONE: &[u8] = &[0, 0, 0, 1];
const NINE: &[u8] = &[0, 0, 0, 9];

/// The limits for upload, download and total.
fn limits(more: &str, sent: &[RawAttribute<'_>]) -> Option<[u64; 3]> {
    let quota = login(more, sent).accepted().grant.quota.clone()?;
    Some([quota.up, quota.down, quota.total])
}

#[test]
fn each_volume_is_joined_with_its_own_gigawords() {
    for (vendor, kinds) in [(14988, [(1, 14), (2, 15), (17, 18)]), (14559, [(1, 21), (2, 22), (3, 23)])] {
        for (direction, (low, high)) in kinds.into_iter().enumerate() {
            let only = |bytes| Some(std::array::from_fn(|at| if at == direction { bytes } else { 0 }));
            let both = |octets, gigawords| limits("", &[(vendor, high, gigawords), (vendor, low, octets)]);
            assert_eq!(both(NINE, ONE), only(GIGAWORD + 9));
            assert_eq!(both(ZERO, ONE), only(GIGAWORD));
            assert_eq!(both(&[255; 4], &[255; 4]), only(u64::MAX));
            assert_eq!(both(ZERO, ZERO), None);
            assert_eq!(limits("", &[(vendor, low, ZERO)]), None);
            assert_eq!(limits("", &[(vendor, high, ONE)]), only(GIGAWORD));
        }
    }
    let mixed = [(14988, 18, ONE), (14559, 3, NINE), (0, 227, ZERO)];
    assert_eq!(limits("", &mixed), Some([0, 0, 9]));
}

#[test]
fn octets_direction_selects_what_only_session_octets_limit_counts() {
    for (direction, expected) in (0..).zip([[0, 0, 9], [9, 0, 0], [0, 9, 0], [9, 9, 0], [9, 9, 0]]) {
        assert_eq!(limits("", &[(0, 227, NINE), (0, 228, &[0, 0, 0, direction])]), Some(expected));
    }
    assert_eq!(limits("", &[(0, 228, ONE), (14988, 17, NINE)]), Some([0, 0, 9]));
    assert_eq!(login("", &[(0, 228, NINE)]).reported, ["Octets-Direction"]);
}

#[test]
fn an_invalid_quota_rejects_the_login() {
    login("", &[(0, 227, NINE), (0, 228, NINE)]).assert_rejected_for("Octets-Direction");
    login("", &[(14988, 17, &[1; 8])]).assert_rejected_for("Mikrotik-Total-Limit");
}

#[test]
fn an_ignored_quota_stays_ignored() {
    let ignoring = "[aaa]\nignore_attributes = ['Mikrotik-Total-Limit', '26.14988.18']";
    assert_eq!(limits(ignoring, &[(14988, 17, NINE), (14988, 18, ONE)]), None);
}

#[test]
fn the_quota_of_a_switched_session_applies_or_rejects() {
    let switched = |quota| [(0, 67, &b"192.0.2.1"[..]), quota];
    assert_eq!(limits(FORWARD, &switched((14988, 17, NINE))), Some([0, 0, 9]));
    login(FORWARD, &switched((2011, 15, NINE))).assert_rejected_for("Huawei-Remanent-Volume");
}

#[test]
fn coa_sets_a_quota() {
    let coa = |value| {
        let bytes = encoded(Code::COA_REQUEST, |b| _ = b.vendor(14988, 17, value));
        let context = AttributeContext::default();
        let change = parse_coa(&Packet::parse(&bytes).expect("well-formed"), context).change;
        change.map(|change| change.quota).map_err(|nak| nak.cause)
    };
    let total = |bytes| QuotaLimits { total: Some(bytes), ..QuotaLimits::default() };
    assert_eq!(coa(NINE), Ok(Some(total(9))));
    assert_eq!(coa(ZERO), Ok(Some(total(0))));
}

#[test]
fn the_quota_policy_must_exist() {
    let parse =
        |name| Config::parse(Path::new("h.toml"), &format!("{BASE}[aaa]\nquota_policy = '{name}'"), []);
    assert!(parse("100M").is_ok());
    assert!(parse("gone").is_err_and(|error| error.to_string().contains("quota_policy")));
}
