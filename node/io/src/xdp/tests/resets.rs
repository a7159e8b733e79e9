//! Tests when the XDP program is attached, and that it stays attached. The veth pairs simulate NICs whose
//! drivers reset the link.

use aya::programs::XdpMode;

use super::nic_detection::{add_session, build, build_and_start, is_fully_active, is_off, wait_for};
use super::*;
use crate::netlink::{Link, Netlink, NotrackTable};
use crate::xdp::program::PROGRAM;
use crate::xdp::{link_resets, nic_attachment};

fn links() -> Vec<Link> {
    Netlink::open().and_then(|mut netlink| netlink.links()).expect("the kernel answers")
}

/// The names of the interfaces that have an XDP program.
fn attached() -> Vec<String> {
    let with_program = links().into_iter().filter(|link| link.program != 0);
    with_program.map(|link| link.name).collect()
}

fn start(expected: &ConfiguredAddresses, hooks: Vec<XdpAttachment>) -> FastPath {
    let config = FastPathConfig { expected, simulates_resets: true, ..config(&[]) };
    start_with(config, XdpRestartState { hooks, ..XdpRestartState::default() })
}

fn routers() -> ConfiguredAddresses {
    ConfiguredAddresses {
        routers: vec![[192, 0, 2, 1].into(), [203, 0, 113, 2].into()],
        ..ConfiguredAddresses::default()
    }
}

#[test]
#[ignore = "needs root: run by the test command"]
fn router_nics_are_attached_at_start_without_a_default_route() {
    let _far = build(&["lac", "isp"]);
    shell("ip route del default");
    let fast = start(&routers(), Vec::new());
    assert!(fast.may_reset_at_start() && !fast.needs_hooks_held());
    wait_for(&fast, "pending", |status| status.pending == ["access", "core"]);
    assert_eq!(attached(), [""; 0]);
    let carriers = fast.attach().expect("links were reset");
    assert_eq!(carriers.reset, ["access", "core"]);
    wait_for(&fast, "on before the first call", is_fully_active);
    assert!(fast.needs_hooks_held() && fast.attach().is_none());
    shell("ip link set core down");
    assert!(carriers.missing().iter().all(|name| name == "core"));
}

#[test]
#[ignore = "needs root: run by the test command"]
fn late_xdp_attach_waits_until_a_nic_reset_is_allowed() {
    let _far = build(&["lac", "isp"]);
    let fast = start(&ConfiguredAddresses::default(), Vec::new());
    fast.attach();
    add_session(&fast);
    fast.explain_pending("it waits".to_owned());
    let text = wait_for(&fast, "pending", |status| status.pending == ["access"] && !is_off(status));
    assert!(text.ends_with("not attached to access yet, because that resets the link; it waits"), "{text}");
    assert_eq!(attached(), ["core"]);
    fast.attach();
    wait_for(&fast, "on", is_fully_active);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn program_stays_attached_across_firewall_rules_and_a_restart() {
    let _far = build(&["lac", "isp"]);
    let fast = start(&routers(), Vec::new());
    fast.attach();
    wait_for(&fast, "on", is_fully_active);
    let rules = NotrackTable::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    fast.wake();
    wait_for(&fast, "off", is_off);
    let hooks = fast.hooks();
    assert!(hooks.len() == 2 && hooks.iter().all(|hook| !hook.is_open));
    drop(fast);

    // The next process keeps the program attached, although its configuration does not point to these NICs.
    let next = start(&ConfiguredAddresses::default(), hooks);
    assert!(!next.may_reset_at_start() && next.needs_hooks_held());
    wait_for(&next, "off", |status| status.why.is_some());
    drop(rules);
    add_session(&next);
    wait_for(&next, "on", is_fully_active);
    assert!(next.attach().is_none());
}

#[test]
#[ignore = "needs root: run by the test command"]
fn nothing_is_attached_if_firewall_rules_exist_at_start() {
    let _far = build(&["lac", "isp"]);
    let _rules = NotrackTable::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    let fast = start(&routers(), Vec::new());
    assert!(!fast.may_reset_at_start() && fast.attach().is_none());
    assert_eq!(attached(), [""; 0]);
}

/// The kernel refuses a program on an interface whose bridge has one, and the interface's own settings do not
/// show that.
#[test]
#[ignore = "needs root: run by the test command"]
fn a_refused_attach_is_retried_on_request() {
    let _far = build(&["lac", "isp"]);
    shell("ip link add upper type bridge; ip link set core master upper");
    let mut other =
        XdpProgram::load(FastPathConfig { listen: &[], ..config(&[]) }).expect("the XDP program loads");
    let program = nic_attachment::xdp_program(other.program.as_mut().expect("a loaded program"), PROGRAM);
    program.attach(c"upper", XdpMode::Skb).expect("every interface supports generic XDP");
    let fast = start(&routers(), Vec::new());
    add_session(&fast);
    fast.attach();
    let text = fast.standing().to_string();
    assert!(text.starts_with("off: core: another XDP program") && text.contains("holdfast reload"), "{text}");
    shell("ip link del upper");
    assert!(fast.attach().is_none(), "no link is reset for a NIC that has refused");
    fast.reconfigure(routers());
    assert!(fast.attach().is_none(), "an automatic reload does not retry");
    fast.retry(routers());
    assert!(fast.standing().pending.contains(&"core".to_owned()));
    fast.attach();
    wait_for(&fast, "on", is_fully_active);
}

#[test]
#[ignore = "needs root: run by the test command"]
fn veth_is_attached_immediately_because_it_needs_no_reset() {
    let (_far, fast) = build_and_start(&["lac", "isp"]);
    let links = links();
    let resets = |name| {
        link_resets::on_attach(
            links.iter().find(|link| link.name == name).expect("the interface exists"),
            &links,
        )
    };
    assert_eq!(["core", "lo"].map(resets), [false, true], "an unknown driver is assumed to reset");
    add_session(&fast);
    wait_for(&fast, "on", is_fully_active);
    assert!(!fast.may_reset_at_start() && !fast.needs_hooks_held());
}
