//! Tests of the selection of a VRF.

use holdfast_config::test_config;
use holdfast_lns::subscriber_profile::SubscriberProfile;

use super::*;
use crate::Policies;

#[test]
fn the_most_specific_setting_wins_and_a_reseller_stays_in_its_vrfs() {
    let vrf = |(id, name)| {
        format!("[[vrf]]\nname = '{name}'\nid = {id}\n[[policy]]\nname = '{name}'\nvrf = '{name}'\n")
    };
    let config = test_config::with(&format!(
        "{}[aaa]\ndefault_policy = 'cgnat'\n[[policy]]\nname = 'plain'\n[[realm]]\nname = 'firm'\nvrf = 'red'\n\
         [[realm]]\nname = 'reseller'\nallowed_vrfs = ['blue']\n",
        String::from_iter((1..).zip(["red", "blue", "cgnat"]).map(vrf))
    ));
    for (user, attribute, policy, expected) in [
        ("ada", None, "", Some("cgnat")),
        ("ada", None, "plain", Some("default")),
        ("ada", Some("default"), "", Some("default")),
        ("ada@firm", None, "", Some("red")),
        ("ada@firm", None, "blue", Some("blue")),
        ("ada", Some("red"), "blue", None),
        ("ada", Some("green"), "", None),
        ("ada@reseller", Some("blue"), "", Some("blue")),
        ("ada@RESELLER", Some("red"), "", None),
        ("ada@reseller", None, "red", None),
        ("ada@reseller", None, "plain", None),
    ] {
        let mut profile = SubscriberProfile::default();
        profile.vrf.named.extend(attribute.map(str::to_owned));
        profile.service.policy = policy.to_owned();
        Policies::of(&config).complete_login(&mut profile).expect("a known policy");
        let space = select(&config, user.as_bytes(), &mut profile.vrf).ok();
        assert_eq!(space.map(AddressSpace::name), expected, "{user} {attribute:?} {policy}");
    }
}
