//! Tests that `holdfast why` names the source of each rate and filter, on a node that does not own the session.

use etherparse::PacketBuilder;
use holdfast_config::radius_attributes::dictionary::{Code, attribute};
use nix::sys::signal::Signal;

use super::*;

const USER: &str = "ada+100.64.0.9+policy=plan+policy=unpaid+policy=no-mail.in";
const SECTIONS: &str = "[[filter]]\nname = 'garden'\nrules = ['permit both ip from any to 100.64.0.1']\n\
    [[filter]]\nname = 'no-mail'\nrules = ['deny in tcp from any to any 25']\n\
    [[policy]]\nname = 'plan'\nrate_up = '2M'\nrate_down = '20M'\n\
    [[policy]]\nname = 'unpaid'\nfilters = ['garden']\n\
    [[policy]]\nname = 'slow'\nrate_up = '3M'\nrate_down = '1M'\nfilters = ['no-mail']\n";

fn until_shown(bed: &mut TwoLacFixture, user: &str, texts: &[&str]) {
    bed.poll_until(&format!("{texts:?}"), |bed| {
        let why = bed.run(&["why", user]);
        println!("{why}");
        texts.iter().all(|text| why.contains(text))
    });
}

fn change(bed: &mut TwoLacFixture, kind: u8, value: &[u8]) {
    assert_eq!(
        bed.send_coa(Code::COA_REQUEST, &[(attribute::USER_NAME, USER.as_bytes()), (kind, value)]),
        None
    );
}

fn change_vendor_number(bed: &mut TwoLacFixture, vendor: u32, kind: u8, value: u32) {
    change(
        bed,
        attribute::VENDOR_SPECIFIC,
        &[&vendor.to_be_bytes()[..], &[kind, 6], &value.to_be_bytes()].concat(),
    );
}

#[test]
fn sources_stay_true_through_a_reload_a_failover_coa_and_a_quota() {
    let mut bed = TwoLacFixture::with_coa(SECTIONS);
    let (_, call) = bed.dial(0, USER);
    for node in 1..=3 {
        let keys = "[aaa]\nquota_policy = 'slow'\ndefault_policy = 'plan'\n";
        bed.cluster.edit(node, |old| old.replace("'2M'", "'4M'").replace("[aaa]\n", keys));
        bed.cluster.succeed(node, &["reload"]);
    }
    bed.dial(1, "local");
    until_shown(
        &mut bed,
        "local",
        &["Upstream rate: 4 Mbit/s, set by the policy plan (from [aaa] default_policy)."],
    );
    let upstream = "Upstream rate: 2 Mbit/s, set by the policy plan (from the RADIUS Access-Accept).";
    let garden =
        "walled garden because of the policy unpaid (from the RADIUS Access-Accept): the filter garden";
    until_shown(
        &mut bed,
        USER,
        &[upstream, garden, "Filters apply because of the RADIUS Access-Accept: no-mail.in."],
    );

    bed.daemons[0].take().expect("node 1 runs").stop(Signal::SIGKILL);
    bed.lacs[0].send_to(&bed.cluster.address(2));
    // WISPr-Bandwidth-Max-Down, with the value that the policy has too.
    change_vendor_number(&mut bed, 14122, 8, 20_000_000);
    until_shown(
        &mut bed,
        USER,
        &[upstream, garden, "Downstream rate: 20 Mbit/s, set by a RADIUS CoA-Request."],
    );
    change(&mut bed, attribute::FILTER_ID, b"garden");

    // Mikrotik-Total-Limit, which one ping uses up.
    change_vendor_number(&mut bed, 14988, 17, 1);
    let mut frame = vec![0xff, 3, 0, 0x21];
    let ping = PacketBuilder::ipv4([100, 64, 0, 9], [100, 64, 0, 1], 64).icmpv4_echo_request(1, 1);
    ping.write(&mut frame, b"ping").expect("writing to a Vec");
    bed.lacs[0].lac.call(call).client.out.push(frame);
    let throttled = [
        upstream,
        "walled garden because of a RADIUS CoA-Request: the filter garden",
        "Downstream rate: 1 Mbit/s, set by the policy slow (from [aaa] quota_policy).",
        "Filters apply because of the policy slow (from [aaa] quota_policy): no-mail.",
    ];
    until_shown(&mut bed, USER, &throttled);
}
