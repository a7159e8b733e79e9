//! Invariant: on every node, an address leads only to a session whose user belongs to that VRF, and each open session
//! in a VRF gets the packets for its address.

use holdfast_dataplane::vrf::VrfId;
use holdfast_lns::rows::is_ncp_open;
use holdfast_ppp::Ncp;

use super::Invariant;
use super::addresses::vrf_of_row;
use crate::sim::configuration::VRF;
use crate::sim::{Machine, ObservedEvent, World};

#[derive(Debug, Default)]
pub(super) struct VrfIsolationInvariant;

impl Invariant for VrfIsolationInvariant {
    const NAME: &'static str = "vrfs";

    fn check(&mut self, world: &World, event: &ObservedEvent) -> Result<(), String> {
        if !world.setup.vrfs || !matches!(event, ObservedEvent::Surveyed) {
            return Ok(());
        }
        for process in world.machines().filter_map(Machine::running).filter(|process| !process.is_in_round())
        {
            let tunnels = process.replica().table().tunnels();
            let sessions =
                tunnels.flat_map(|(tunnel, it)| it.sessions().map(move |(id, row)| ((tunnel, id), row)));
            for (ids, row) in sessions.filter(|(_, row)| is_ncp_open(row, Ncp::Ipcp)) {
                let Some(address) = row.grant.ipv4_address() else { continue };
                let [in_default, in_vrf] =
                    [VrfId::DEFAULT, VRF].map(|vrf| process.route(vrf, address) == Some(ids));
                let belongs = vrf_of_row(world, row) == VRF;
                if in_vrf != belongs || (in_default && belongs) {
                    return Err(format!(
                        "session {ids:?} with {address} is routed in the wrong VRF, or not in its own"
                    ));
                }
            }
        }
        Ok(())
    }
}
