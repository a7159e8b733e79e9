//! The classic BPF program that steers each datagram to a socket of the `SO_REUSEPORT` group by its tunnel ID
//! (RFC 2661 §3.1).
//!
//! The program computes `(high byte + low byte) % shards` of the ID, like
//! [`holdfast_protocol::TunnelId::shard`]. A message with tunnel ID 0, which is an SCCRQ, is steered by its
//! source port. The program's offsets are relative to the UDP payload. If a datagram is too short for a load,
//! the program returns 0, and shard 0 drops the runt.

use libc::{BPF_NET_OFF, sock_filter};

/// Instruction codes (linux/filter.h), as `class | size | mode` or `class | operation | source`.
pub(crate) mod code {
    pub(crate) const LOAD_WORD: u16 = 0x20; // LD | W | ABS
    pub(crate) const LOAD_HALF: u16 = 0x28; // LD | H | ABS
    pub(crate) const LOAD_BYTE: u16 = 0x30; // LD | B | ABS
    pub(super) const LOAD_WORD_AT_X: u16 = 0x40; // LD | W | IND
    pub(super) const LOAD_X_CONSTANT: u16 = 0x01; // LDX | W | IMM
    pub(super) const LOAD_HALF_AT_X: u16 = 0x48; // LD | H | IND
    pub(super) const LOAD_MEMORY: u16 = 0x60; // LD | MEM
    pub(super) const LOAD_X_IPV4_HEADER: u16 = 0xb1; // LDX | B | MSH: X = 4 * (octet & 0xf)
    pub(super) const STORE: u16 = 0x02; // ST
    pub(super) const ADD: u16 = 0x04; // ALU | ADD | K
    pub(super) const ADD_X: u16 = 0x0c; // ALU | ADD | X
    pub(crate) const AND: u16 = 0x54; // ALU | AND | K
    pub(super) const SHIFT_RIGHT: u16 = 0x74; // ALU | RSH | K
    pub(super) const MODULO: u16 = 0x94; // ALU | MOD | K
    pub(super) const JUMP: u16 = 0x05; // JMP | JA
    pub(crate) const JUMP_EQUAL: u16 = 0x15; // JMP | JEQ | K
    pub(super) const JUMP_ANY_BIT: u16 = 0x45; // JMP | JSET | K
    pub(super) const TO_X: u16 = 0x07; // MISC | TAX
    pub(super) const RETURN: u16 = 0x16; // RET | A
    pub(crate) const RETURN_CONSTANT: u16 = 0x06; // RET | K
}

/// The L bit of the header: a Length field precedes the tunnel ID.
const LENGTH: u32 = 0x4000;
/// The bit that tells version 3 from version 2.
const ODD_VERSION: u32 = 0x0001;

pub(crate) const fn instruction(code: u16, k: u32) -> sock_filter {
    sock_filter { code, jt: 0, jf: 0, k }
}

pub(crate) const fn jump(code: u16, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code, jt, jf, k }
}

/// The program for a group of `shards` sockets (at least one) of one address family.
pub(crate) fn program(shards: u32, ipv6: bool) -> Vec<sock_filter> {
    let network = BPF_NET_OFF as u32; // a negative offset: from the network header instead of the payload
    // The ID is at offset 4 if there is a Length field or the version is 3, and otherwise at offset 2.
    let mut program = vec![
        /* 0 */ instruction(code::LOAD_HALF, 0),
        /* 1 */ jump(code::JUMP_ANY_BIT, LENGTH | ODD_VERSION, 2, 0),
        /* 2 */ instruction(code::LOAD_HALF, 2),
        /* 3 */ instruction(code::JUMP, 1),
        /* 4 */ instruction(code::LOAD_HALF, 4),
    ];
    program.extend(shard_of_tunnel(shards));
    program.push(instruction(code::RETURN, 0));
    // Tunnel ID 0. The source port is the first field of the UDP header.
    if ipv6 {
        program.push(instruction(code::LOAD_HALF, network.wrapping_add(40)));
    } else {
        program.push(instruction(code::LOAD_X_IPV4_HEADER, network));
        program.push(instruction(code::LOAD_HALF_AT_X, network));
    }
    program.push(instruction(code::MODULO, shards));
    program.push(instruction(code::RETURN, 0));
    program
}

/// Returns instructions that convert the tunnel ID in the accumulator to its shard. For ID 0, they skip the
/// first instruction after this sequence.
fn shard_of_tunnel(shards: u32) -> [sock_filter; 8] {
    [
        jump(code::JUMP_EQUAL, 0, 8, 0),
        instruction(code::STORE, 0),
        instruction(code::SHIFT_RIGHT, 8),
        instruction(code::TO_X, 0),
        instruction(code::LOAD_MEMORY, 0),
        instruction(code::AND, 0xff),
        instruction(code::ADD_X, 0),
        instruction(code::MODULO, shards),
    ]
}

/// Returns the filter for one shard's raw socket for IP protocol 115. The first `receivers` shards each get a
/// copy of every packet, and accept those for the shards with their number modulo `receivers`. An SCCRQ is
/// steered by its source address.
///
/// The filter's offsets are relative to the IP header for IPv4, and to the payload for IPv6.
pub(crate) fn raw_socket_filter(shard: u32, receivers: u32, shards: u32, ipv6: bool) -> Vec<sock_filter> {
    let (to_payload, source_end) = match ipv6 {
        true => (instruction(code::LOAD_X_CONSTANT, 0), 20),
        false => (instruction(code::LOAD_X_IPV4_HEADER, 0), 12),
    };
    let mut program = vec![
        to_payload,
        instruction(code::LOAD_WORD_AT_X, 0),
        jump(code::JUMP_EQUAL, 0, 0, 1),
        // Session ID 0 marks a control message, so load its Control Connection ID.
        instruction(code::LOAD_WORD_AT_X, 8),
        instruction(code::SHIFT_RIGHT, 16),
    ];
    program.extend(shard_of_tunnel(shards));
    program.extend([
        instruction(code::JUMP, 1),
        instruction(code::LOAD_WORD, (BPF_NET_OFF as u32).wrapping_add(source_end)),
        instruction(code::MODULO, receivers),
        jump(code::JUMP_EQUAL, shard, 0, 1),
        instruction(code::RETURN_CONSTANT, u32::MAX),
        instruction(code::RETURN_CONSTANT, 0),
    ]);
    program
}

/// A socket filter that passes nothing.
pub(crate) fn drop_all() -> Vec<sock_filter> {
    vec![instruction(code::RETURN_CONSTANT, 0)]
}

/// A socket filter that passes everything.
pub(crate) fn accept_all() -> Vec<sock_filter> {
    vec![instruction(code::RETURN_CONSTANT, u32::MAX)]
}

/// The filter of one shard's packet socket on a trunk: it passes the tagged frames of that shard's VLANs.
pub(crate) fn by_vlan(shard: u32, shards: u32) -> Vec<sock_filter> {
    // linux/filter.h: loads from these offsets read the tag that the kernel has removed.
    const VLAN_TAG: u32 = (libc::SKF_AD_OFF + 44).cast_unsigned();
    const HAS_VLAN_TAG: u32 = (libc::SKF_AD_OFF + 48).cast_unsigned();
    vec![
        instruction(code::LOAD_WORD, HAS_VLAN_TAG),
        jump(code::JUMP_EQUAL, 0, 5, 0),
        instruction(code::LOAD_WORD, VLAN_TAG),
        instruction(code::AND, 0x0fff),
        instruction(code::MODULO, shards),
        jump(code::JUMP_EQUAL, shard, 0, 1),
        instruction(code::RETURN_CONSTANT, u32::MAX),
        instruction(code::RETURN_CONSTANT, 0),
    ]
}

/// The program for the cluster port. A datagram that begins with `magic` goes to one of the `shards` sockets
/// of the packet threads, by the sending thread's 16-bit number at offset `lane_at`. All others go to the
/// first socket, which belongs to the cluster transport.
pub(crate) fn by_lane(magic: u32, lane_at: u32, shards: u32) -> Vec<sock_filter> {
    vec![
        instruction(code::LOAD_WORD, 0),
        jump(code::JUMP_EQUAL, magic, 1, 0),
        instruction(code::RETURN_CONSTANT, 0),
        instruction(code::LOAD_HALF, lane_at),
        instruction(code::MODULO, shards),
        instruction(code::ADD, 1),
        instruction(code::RETURN, 0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_protocol::TunnelId;

    /// Interprets the classic BPF instructions that the program uses. `network` is the packet from its IP
    /// header on, and `payload` is the UDP payload.
    fn run(program: &[sock_filter], network: &[u8], payload: &[u8]) -> u32 {
        // A load beyond the end of the packet makes the program return 0.
        try_run(program, network, payload).unwrap_or(0)
    }

    fn try_run(program: &[sock_filter], network: &[u8], payload: &[u8]) -> Option<u32> {
        let load = |at: u32, size: usize| -> Option<u32> {
            let signed = at as i32;
            let (data, at) =
                if signed < 0 { (network, (signed - BPF_NET_OFF) as usize) } else { (payload, at as usize) };
            Some(data.get(at..at + size)?.iter().fold(0, |value, octet| value << 8 | u32::from(*octet)))
        };
        let (mut a, mut x, mut memory, mut at) = (0u32, 0u32, [0u32; 16], 0usize);
        loop {
            let instruction = program[at];
            let k = instruction.k;
            at += 1;
            match instruction.code {
                code::LOAD_HALF => a = load(k, 2)?,
                code::LOAD_HALF_AT_X => a = load(k.wrapping_add(x), 2)?,
                code::LOAD_X_IPV4_HEADER => x = (load(k, 1)? & 0xf) * 4,
                code::LOAD_MEMORY => a = memory[k as usize],
                code::STORE => memory[k as usize] = a,
                code::ADD_X => a = a.wrapping_add(x),
                code::AND => a &= k,
                code::SHIFT_RIGHT => a >>= k,
                code::MODULO => a %= k,
                code::JUMP => at += k as usize,
                code::JUMP_EQUAL => at += usize::from(if a == k { instruction.jt } else { instruction.jf }),
                code::JUMP_ANY_BIT => {
                    at += usize::from(if a & k != 0 { instruction.jt } else { instruction.jf })
                }
                code::TO_X => x = a,
                code::RETURN => return Some(a),
                other => panic!("instruction {other:#x} is not used"),
            }
        }
    }

    fn header(tunnel: u16, length: bool) -> Vec<u8> {
        let [high, low] = tunnel.to_be_bytes();
        if length { vec![0x40, 2, 0, 8, high, low, 0, 1] } else { vec![0, 2, high, low, 0, 1] }
    }

    #[test]
    fn every_tunnel_id_is_steered_to_its_shard() {
        for shards in 1..=16u32 {
            let program = program(shards, false);
            for id in 1..=u16::MAX {
                let expected = TunnelId::new(id).expect("not zero").shard(shards as usize);
                for length in [false, true] {
                    assert_eq!(
                        run(&program, &[], &header(id, length)) as usize,
                        expected,
                        "{id} of {shards}"
                    );
                }
            }
        }
    }

    #[test]
    fn tunnel_id_zero_is_steered_by_source_port() {
        for shards in 1..=16u32 {
            for port in [1u16, 1701, 1702, 40_000, 65_535] {
                let [high, low] = port.to_be_bytes();
                let mut ipv4 = vec![0u8; 24]; // one word of options
                ipv4[0] = 0x46;
                ipv4.extend_from_slice(&[high, low, 6, 165]);
                let mut ipv6 = vec![0u8; 40];
                ipv6.extend_from_slice(&[high, low, 6, 165]);
                let expected = u32::from(port) % shards;
                assert_eq!(run(&program(shards, false), &ipv4, &header(0, true)), expected);
                assert_eq!(run(&program(shards, true), &ipv6, &header(0, true)), expected);
            }
        }
    }

    #[test]
    fn runts_go_to_shard_0() {
        for length in 0..4 {
            assert_eq!(run(&program(4, false), &[], &header(3, false)[..length]), 0);
        }
    }
}
