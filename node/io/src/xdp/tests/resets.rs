//! Tests when the XDP program is attached, and that it stays attached. The veth pairs simulate NICs whose
//! drivers reset the link.

use aya::programs::XdpMode;

use super::nic_detection::{begin, build, dial_in, is_off, is_whole, shell, wait_for};
use super::*;
use crate::netlink::{Link, Netlink, Untracked};
use crate::xdp::program::PROGRAM;
use crate::xdp::{FastPath, link_resets, ports};

fn links() -> Vec<Link> {
    Netlink::open()
        .and_then(|mut netlink| netlink.links())
        .expect("the kernel answers")
}

/// The names of the interfaces that have an XDP program.
fn attached() -> Vec<String> {
    let with_program = links().into_iter().filter(|link| link.program != 0);
    with_program.map(|link| link.name).collect()
}

fn start(expected: &Expected, hooks: Vec<Hook>) -> FastPath {
    let listen = [tunnel(4).local.expect("an address")];
    let config = FastPathConfig {
        expected,
        simulates_resets: true,
        ..config(&[], &listen)
    };
    let succession = Succession {
        hooks,
        ..Succession::default()
    };
    FastPath::start(config, Arc::new(u64::MAX.into()), Arc::default(), succession).expect("it starts")
}

fn routers() -> Expected {
    Expected {
        routers: vec![[192, 0, 2, 1].into(), [203, 0, 113, 2].into()],
        ..Expected::default()
    }
}

#[test]
fn the_routers_nics_get_the_program_at_the_start_even_without_a_default_route() {
    let _far = build(&["lac", "isp"]);
    shell("ip route del default");
    let fast = start(&routers(), Vec::new());
    assert!(fast.may_reset_at_start() && !fast.needs_hooks_held());
    wait_for(&fast, "pending", |standing| {
        standing.pending == ["access", "core"]
    });
    assert_eq!(attached(), [""; 0]);
    let carriers = fast.attach().expect("links were reset");
    assert_eq!(carriers.reset, ["access", "core"]);
    wait_for(&fast, "on before the first call", is_whole);
    assert!(fast.needs_hooks_held() && fast.attach().is_none());
    shell("ip link set core down");
    assert!(carriers.missing().iter().all(|name| name == "core"));
}

#[test]
fn a_nic_that_comes_into_use_later_waits_for_permission() {
    let _far = build(&["lac", "isp"]);
    let fast = start(&Expected::default(), Vec::new());
    fast.attach();
    dial_in(&fast);
    fast.explain_pending("it waits".to_owned());
    let said = wait_for(&fast, "pending", |standing| {
        standing.pending == ["access"] && !is_off(standing)
    });
    assert!(
        said.ends_with("not attached to access yet, because that resets the link; it waits"),
        "{said}"
    );
    assert_eq!(attached(), ["core"]);
    fast.attach();
    wait_for(&fast, "on", is_whole);
}

#[test]
fn an_obstacle_closes_the_exits_and_the_hooks_survive_it_and_a_restart() {
    let _far = build(&["lac", "isp"]);
    let fast = start(&routers(), Vec::new());
    fast.attach();
    wait_for(&fast, "on", is_whole);
    let rules = Untracked::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    fast.wake();
    wait_for(&fast, "off", is_off);
    let hooks = fast.hooks();
    assert!(hooks.len() == 2 && hooks.iter().all(|hook| !hook.is_open));
    drop(fast);

    // The next process does not even expect these NICs.
    let next = start(&Expected::default(), hooks);
    assert!(!next.may_reset_at_start() && next.needs_hooks_held());
    wait_for(&next, "off", |standing| standing.why.is_some());
    drop(rules);
    dial_in(&next);
    wait_for(&next, "on", is_whole);
    assert!(next.attach().is_none());
}

#[test]
fn with_an_obstacle_at_the_start_nothing_is_attached() {
    let _far = build(&["lac", "isp"]);
    let _rules = Untracked::make("elsewhere", &[1701]).expect("the kernel has nf_tables");
    let fast = start(&routers(), Vec::new());
    assert!(!fast.may_reset_at_start() && fast.attach().is_none());
    assert_eq!(attached(), [""; 0]);
}

/// The kernel refuses a program on an interface whose bridge has one, and the interface's own settings do not show that.
#[test]
fn a_refused_attach_is_retried_on_request() {
    let _far = build(&["lac", "isp"]);
    shell("ip link add upper type bridge; ip link set core master upper");
    let mut other = Kernel::load(config(&[], &[])).expect("the kernel takes it");
    let program = ports::xdp(other.program.as_mut().expect("it has its program"), PROGRAM);
    program
        .attach("upper", XdpMode::Skb)
        .expect("every interface supports generic XDP");
    let fast = start(&routers(), Vec::new());
    dial_in(&fast);
    fast.attach();
    let said = fast.standing().to_string();
    assert!(
        said.starts_with("off: core: another XDP program") && said.contains("holdfast reload"),
        "{said}"
    );
    shell("ip link del upper");
    assert!(
        fast.attach().is_none(),
        "no link is reset for a NIC that has refused"
    );
    fast.reconfigure(routers());
    assert!(fast.attach().is_none(), "an automatic reload does not retry");
    fast.retry(routers());
    assert!(fast.standing().pending.contains(&"core".to_owned()));
    fast.attach();
    wait_for(&fast, "on", is_whole);
}

#[test]
fn veth_needs_no_permission() {
    let (_far, fast) = begin(&["lac", "isp"]);
    let links = links();
    let resets = |name| {
        link_resets::on_attach(
            links.iter().find(|link| link.name == name).expect("it exists"),
            &links,
        )
    };
    assert_eq!(
        ["core", "lo"].map(resets),
        [false, true],
        "an unknown driver is assumed to reset"
    );
    dial_in(&fast);
    wait_for(&fast, "on", is_whole);
    assert!(!fast.may_reset_at_start() && !fast.needs_hooks_held());
}
