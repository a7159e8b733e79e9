//! Fuzz target for Ethernet frames from a pseudowire's peer, and for frames with a virtio offload header from
//! the local trunk interface.

use std::sync::Arc;
use std::time::Duration;

use holdfast_dataplane::ethernet::frame::{ReceivedFrame, Tag};
use holdfast_dataplane::ethernet::{
    EthernetPseudowire, EthernetPseudowireEntry, MacTable, TrunkAttachment, Vlan,
};
use holdfast_dataplane::offload::vnet::VnetHeader;

const VLAN: u16 = 117;

pub(super) fn run(input: &[u8]) {
    let Some((offload, frame)) = input.split_first_chunk() else {
        return;
    };
    let mut out = [0; 300];
    for carries_tag in [false, true] {
        let mut circuit = EthernetPseudowire::new(EthernetPseudowireEntry {
            attachment: TrunkAttachment { trunk: "trunk".into(), vlan: Vlan::new(VLAN) },
            carries_tag,
            broadcast_rate: 2,
            link_control: false,
            fixed: None,
            previous_cookie: None,
            stations: Arc::new(MacTable::new(1)),
        });
        if let Ok(length) = circuit.to_trunk(Duration::ZERO, frame, &mut out) {
            assert_eq!(
                Tag::first(&out[..length]).and_then(Tag::vlan),
                Vlan::new(VLAN),
                "the frame escaped its configured VLAN"
            );
        }
        let mut bytes = frame.to_vec();
        let Some(Ok(received)) =
            VnetHeader::decode(*offload).map(|offload| ReceivedFrame::new(&offload, &mut bytes))
        else {
            continue;
        };
        if let Ok(tag) = circuit.to_peer(Duration::ZERO, received.bytes(), Some(Tag([0x81, 0, 0, 117]))) {
            (0..received.frames()).for_each(|number| _ = received.write(number, tag, &mut out));
        }
    }
}
