//! Exchanges the packets of subscribers in VRFs with the kernel, or with a member that reaches the VRF's routers.
//!
//! Between threads and members, such a packet carries the IDs of its session, from which the receiver takes the VRF.

use holdfast_cluster::NodeId;
use holdfast_dataplane::DropReason;
use holdfast_dataplane::downlink::HEADROOM;
use holdfast_dataplane::ip::IpHeaderView;
use holdfast_dataplane::offload::VnetHeader;
use holdfast_dataplane::offload::vnet::VNET_HEADER;
use holdfast_dataplane::vrf::VrfId;

use super::anchored_sessions::{UPSTREAM_HEADER, VRF_DOWNSTREAM, VRF_UPSTREAM};
use super::from_core::READS_PER_ROUND;
use super::{PollSet, Worker};
use crate::batch::ReceiveBatch;

impl Worker {
    /// Reads the TAP queue, once there is one.
    pub(super) fn serve_vrfs(&mut self, ready: &mut PollSet, receive: &mut ReceiveBatch) {
        if !self.shard.vrf_queue_receiver.is_empty()
            && let Ok(queue) = self.shard.vrf_queue_receiver.try_recv()
        {
            ready.poller.set(ready.vrfs, &queue);
            self.vrf_queue = Some(queue);
        } else if self.vrf_queue.is_some() && ready.poller.is_broken(ready.vrfs) {
            // The interface has been removed. A new one comes with new queues.
            ready.poller.disable(ready.vrfs);
            self.vrf_queue = None;
        } else if self.vrf_queue.is_some() && ready.poller.is_ready(ready.vrfs) {
            self.check_for_stall(receive);
            self.read_vrfs();
        }
    }

    fn read_vrfs(&mut self) {
        for _ in 0..READS_PER_ROUND {
            if !self.send.can_read_packet() {
                self.flush();
            }
            let Some(queue) = &self.vrf_queue else { return };
            match queue.read(&mut self.send.read_buffer()[VNET_HEADER..]) {
                Ok(Some((vrf, length))) if self.is_local(vrf) => {
                    self.handle_downstream_packet(vrf, &VnetHeader::default(), length)
                }
                Ok(Some(_)) => self.shard.counters.count_drop(DropReason::NoVrf),
                Ok(None) => {}
                Err(_) => return,
            }
        }
    }

    fn is_local(&self, vrf: VrfId) -> bool {
        self.table.vrf(vrf).is_some_and(|entry| entry.is_local)
    }

    /// Writes one packet into a VRF of this host. Returns whether the kernel has taken it.
    pub(super) fn write_to_vrf(&self, vrf: VrfId, packet: &[u8]) -> bool {
        match vrf.is_default() {
            true => self.write_tun(packet),
            false => {
                self.is_local(vrf)
                    && self.vrf_queue.as_ref().is_some_and(|queue| queue.write(vrf, packet).is_ok())
            }
        }
    }

    /// Forwards an upload that has passed its session's filters and rate limit.
    #[inline(never)]
    pub(super) fn upload_in_vrf(&mut self, index: u32, packet: &[u8]) {
        let session = self.table.session(index);
        let Some(relay) = self.table.vrf(session.vrf).and_then(|vrf| vrf.relay) else {
            return self.upload_here(session.vrf, packet);
        };
        let (tunnel, header) =
            (self.table.tunnel_of(session).id, self.header_with_ids(index, [VRF_UPSTREAM << 4, 0]));
        // The datagram that contained the packet had a longer header.
        let record = &mut self.scratch[..UPSTREAM_HEADER + packet.len()];
        record[..UPSTREAM_HEADER].copy_from_slice(&header);
        record[UPSTREAM_HEADER..].copy_from_slice(packet);
        match self
            .inter_node
            .as_mut()
            .map(|members| members.sender.send_to(self.now, NodeId::new(relay), tunnel, record))
        {
            Some(Ok(_)) => self.shard.counters.count_passed_on(1),
            Some(Err(_)) | None => self.count_drops_of(index, DropReason::PassFull, 1),
        }
    }

    fn upload_here(&self, vrf: VrfId, packet: &[u8]) {
        let taken = u64::from(self.write_to_vrf(vrf, packet));
        self.shard.counters.count_to_tun(taken, 1 - taken);
    }

    /// Forwards an upload from another member, which has billed it. That member may not know the protected networks.
    pub(super) fn handle_relayed_upload(&mut self, record: &[u8]) -> Result<(), DropReason> {
        let (index, packet) = self.split_ids(record)?;
        let (session, view) = (self.table.session(index), IpHeaderView::parse(packet)?);
        let vrf = self.table.vrf(session.vrf).filter(|vrf| vrf.is_local).ok_or(DropReason::NoVrf)?;
        if vrf.protected.stops(self.table.routes_of(session), session, &view, packet)
            && !vrf.protected.is_own_portal(self.table.filters(index), &view, packet)
        {
            return Err(DropReason::Protected);
        }
        self.upload_here(session.vrf, packet);
        Ok(())
    }

    /// Prepares the download in the free slot for another thread or member, and returns its new length. `None` if the
    /// packet was dropped.
    pub(super) fn label_download(&mut self, index: u32, length: usize) -> Option<usize> {
        if self.table.session(index).vrf.is_default() {
            return Some(length);
        }
        let header = self.header_with_ids(index, [VRF_DOWNSTREAM << 4, 0]);
        let Some(record) = self.send.slot()[HEADROOM..].get_mut(..UPSTREAM_HEADER + length) else {
            self.count_drops_of(index, DropReason::TooBig, 1);
            return None;
        };
        record.copy_within(..length, UPSTREAM_HEADER);
        record[..UPSTREAM_HEADER].copy_from_slice(&header);
        Some(record.len())
    }

    /// Handles a download that [`Self::label_download`] has prepared.
    pub(super) fn handle_labelled_download(&mut self, record: &[u8]) -> Result<(), DropReason> {
        let (index, packet) = self.split_ids(record)?;
        match self.table.session(index).vrf {
            // This node has not applied the session's login yet.
            VrfId::DEFAULT => Err(DropReason::PassAstray),
            vrf => self.handle_forwarded_downstream(vrf, packet),
        }
    }
}
