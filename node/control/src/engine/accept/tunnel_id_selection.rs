//! Chooses the ID of a new tunnel, and with it the tunnel's group and shard.

use holdfast_dataplane::ipsec::Mode;
use holdfast_protocol::{Group, TunnelId};
use holdfast_table::indexes::directory::TunnelReservation;

use crate::engine::{ShardContext, ipsec_admission};

/// How many random tunnel IDs are tried before a free one is searched for.
const TUNNEL_ID_DRAWS: u32 = 32;

/// Picks an unpredictable free tunnel ID that maps to the shard of `reservation`, and to a tunnel group that this
/// node owns. If few IDs are free, it takes the first one after a random ID.
pub(in crate::engine) fn draw_tunnel_id(
    shard: &ShardContext,
    reservation: &mut TunnelReservation<'_>,
    ipsec: Option<Mode>,
) -> Option<TunnelId> {
    // Skip the tunnel groups that are about to move to another node.
    let groups = shard.shared.table.published().own_groups();
    let groups: Vec<Group> = groups.filter(|group| !shard.shared.gate.departures.is_going(*group)).collect();
    let tiers = ipsec_admission::preferred_groups(&shard.shared, ipsec, groups);
    tiers.iter().find_map(|groups| draw_from(shard, reservation, groups))
}

fn draw_from(
    shard: &ShardContext,
    reservation: &mut TunnelReservation<'_>,
    groups: &[Group],
) -> Option<TunnelId> {
    let wanted = reservation.shard();
    let shards = reservation.shards();
    let now_ms = shard.now().table_ms;
    let mut entropy = shard.entropy.borrow_mut();
    // The ID also selects the control thread. The first draws spread the tunnels over these threads too.
    let threads = shard.shared.shards.len();
    let drawn = (0..TUNNEL_ID_DRAWS)
        .filter_map(|draw| {
            // The ID's low byte selects the shard, so adjust it to get the wanted shard.
            let random = entropy.next_u16();
            let group = groups.get(usize::from(random >> 8) * groups.len() / 256)?.index();
            let index = (usize::from(random & 0xff) / shards * shards
                + (wanted + shards - group % shards) % shards)
                & 0xff;
            TunnelId::new((group as u16) << 8 | index as u16)
                .filter(|id| draw >= TUNNEL_ID_DRAWS / 2 || id.shard(threads) == wanted % threads)
        })
        .find(|id| id.shard(shards) == wanted && reservation.draw(*id, now_ms));
    drawn.or_else(|| {
        let ids = shard.shared.directory.ids();
        let random = entropy.next_u16();
        // Another shard may take the ID first. The search then continues.
        std::iter::from_fn(|| ids.find(groups, random, now_ms, |id| id.shard(shards) == wanted))
            .find(|id| reservation.draw(*id, now_ms))
    })
}
