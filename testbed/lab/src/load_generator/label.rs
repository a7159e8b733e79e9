//! Labels each ping's payload with its call, so that a capture anywhere on the path can match the ping to its
//! accounting records.

/// Bytes of the IPv4 and ICMP headers of a ping.
const HEADERS_BYTES: usize = 28;
const MAGIC: [u8; 4] = *b"\xf7HFL";

/// Identifies a call in the same way as its accounting records do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallAccountingKey {
    /// The LNS's tunnel ID and session ID.
    pub nas_port: u32,
    /// The Call Serial Number, which is the Acct-Tunnel-Connection.
    pub serial: u32,
}

impl CallAccountingKey {
    /// Writes the label into a ping's all-zero payload, followed by its bitwise complement, so that the ICMP
    /// checksum stays valid. `lac_ids` are the tunnel ID and the session ID in the call's downstream data
    /// messages.
    pub(crate) fn write(self, lac_ids: u32, ping: &mut [u8]) {
        let words = [MAGIC, self.nas_port.to_be_bytes(), self.serial.to_be_bytes(), lac_ids.to_be_bytes()];
        let label = words.as_flattened();
        for (at, byte) in label.iter().enumerate() {
            ping[HEADERS_BYTES + at] = *byte;
            ping[HEADERS_BYTES + label.len() + at] = !byte;
        }
    }

    /// The labels in a packet, each with the offset of its ping's IP header and the LAC's IDs. With offloads,
    /// one packet has several.
    pub(crate) fn find_all(packet: &[u8]) -> Vec<(usize, Self, u32)> {
        let word = |at: usize| Some(u32::from_be_bytes(*packet.get(at..)?.first_chunk()?));
        let mut found = Vec::new();
        for at in HEADERS_BYTES..packet.len() {
            if packet[at] == MAGIC[0]
                && packet[at..].starts_with(&MAGIC)
                && let [Some(nas_port), Some(serial), Some(lac_ids)] = [at + 4, at + 8, at + 12].map(word)
            {
                found.push((at - HEADERS_BYTES, Self { nas_port, serial }, lac_ids));
            }
        }
        found
    }
}
