//! Takes a lawful intercept order from an Access-Accept. The login never depends on it.

use holdfast_aaa::intercept::{self, Instruction};
use holdfast_aaa::radius::Packet;
use holdfast_cluster::records::Intercept;

use crate::engine::ControlPlaneState;

pub(super) fn of_accept(
    shared: &ControlPlaneState,
    packet: &Packet<'_>,
    user: &[u8],
    (group, server): (&str, &str),
) -> Option<Box<Intercept>> {
    let config = shared.config.load();
    let is_entitled = || server.parse().is_ok_and(|server| config.server_may_intercept(group, server));
    let instruction = intercept::read(packet, &config, is_entitled, shared.table.published().version())?;
    let (given_by, given_unix_s) = (format!("RADIUS server {server}"), shared.wall_time().unix_s);
    match instruction {
        Ok(Instruction::Start(order)) => Some(Box::new(Intercept { given_by, given_unix_s, ..order })),
        Ok(Instruction::Stop { .. } | Instruction::Nothing) => None,
        Err(refusal) => {
            let order = Intercept {
                id: refusal.id,
                user: user.to_vec(),
                given_by,
                given_unix_s,
                ..Intercept::default()
            };
            shared.directory.intercepts().note_refusal(order, refusal.text);
            None
        }
    }
}
