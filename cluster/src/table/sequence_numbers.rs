//! Ns, Nr and the unacknowledged messages of a tunnel row (RFC 2661 §5.8). Numbers are modulo 65536.

use super::apply_result::Refusal;
use crate::commands::ChangeTunnel;
use crate::limits::{UNACKNOWLEDGED_MAX, UNACKNOWLEDGED_OCTETS_MAX};
use crate::records::TunnelRow;

/// Validates the sequence numbers and queued messages of a new row.
pub(super) fn check(row: &TunnelRow) -> Result<(), Refusal> {
    let ns = sequence_number(row.ns)?;
    sequence_number(row.nr)?;
    let count = row.unacknowledged.len();
    if count > UNACKNOWLEDGED_MAX {
        return Err(Refusal::Full("unacknowledged messages"));
    }
    for (position, message) in row.unacknowledged.iter().enumerate() {
        if sequence_number(message.ns)? != ns.wrapping_sub((count - position) as u16) {
            return Err(Refusal::Malformed("queued messages have gaps"));
        }
    }
    check_queued_bytes(row)
}

/// Updates a row's sequence numbers and queued messages from a change.
pub(super) fn advance(row: &mut TunnelRow, change: &mut ChangeTunnel) -> Result<(), Refusal> {
    if let Some(received) = change.received {
        let step = sequence_number(received)?.wrapping_sub(sequence_number(row.nr)?);
        if step >= 0x8000 {
            return Err(Refusal::Malformed("Nr goes backwards"));
        }
        row.nr = received;
    }
    if let Some(acknowledged) = change.acknowledged {
        acknowledge(row, sequence_number(acknowledged)?)?;
    }
    if change.messages.is_empty() {
        return Ok(());
    }
    for message in change.messages.drain(..) {
        let ns = sequence_number(row.ns)?;
        if sequence_number(message.ns)? != ns {
            return Err(Refusal::Malformed("queued messages have gaps"));
        }
        if row.unacknowledged.len() >= UNACKNOWLEDGED_MAX {
            return Err(Refusal::Full("unacknowledged messages"));
        }
        row.ns = u32::from(ns.wrapping_add(1));
        row.unacknowledged.push(message);
    }
    check_queued_bytes(row)
}

/// Drops the queued messages before Ns `acknowledged`, which must be that of a queued message or the next Ns.
fn acknowledge(row: &mut TunnelRow, acknowledged: u16) -> Result<(), Refusal> {
    let count = row.unacknowledged.len();
    let oldest = sequence_number(row.ns)?.wrapping_sub(count as u16);
    let dropped = usize::from(acknowledged.wrapping_sub(oldest));
    if dropped > count {
        return Err(Refusal::Malformed("acknowledgement of a message that is not queued"));
    }
    row.unacknowledged.drain(..dropped);
    Ok(())
}

fn check_queued_bytes(row: &TunnelRow) -> Result<(), Refusal> {
    let octets: usize = row.unacknowledged.iter().map(|message| message.octets.len()).sum();
    match octets > UNACKNOWLEDGED_OCTETS_MAX {
        true => Err(Refusal::Full("total size of unacknowledged messages")),
        false => Ok(()),
    }
}

fn sequence_number(value: u32) -> Result<u16, Refusal> {
    u16::try_from(value).map_err(|_| Refusal::Malformed("a sequence number exceeds 16 bits"))
}
