//! The warning for each VRF that is down on this node.

use holdfast_api::{Condition, ConditionCode as Code, VrfStatus};
use holdfast_control::actors::context::NodeHandles;

pub(crate) fn conditions(
    shared: &NodeHandles,
    is_wanted: impl Fn(&VrfStatus) -> bool,
) -> impl Iterator<Item = Condition> {
    let vrfs = shared.vrfs.status(shared.directory.vrfs().in_use()).into_iter();
    vrfs.filter(move |vrf| !vrf.faults.is_empty() && is_wanted(vrf)).map(
        |VrfStatus { name, sessions, faults, relay, .. }| {
            let effect = match relay {
                Some(node) => format!("node {node} forwards its uploads"),
                None => format!(
                    "no other node can forward for its {}",
                    holdfast_api::frontend::human::count(sessions, "session")
                ),
            };
            Code::VrfDown.about(
                &name,
                format!("the VRF \"{name}\" is down on this node, and {effect}: {}", faults.join(". Also, ")),
            )
        },
    )
}
