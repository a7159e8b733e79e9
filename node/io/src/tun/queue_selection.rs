//! The eBPF program that selects the TUN queue, and so the packet thread, by the subscriber's address.
//!
//! Without a program, the kernel gives a flow to the queue that wrote its other direction. One thread writes
//! all upstream packets of a tunnel, so it would get all of the tunnel's downloads too. The kernel's table of
//! these flows also has one lock for all queues.
//!
//! The program is assembled here, because it contains the number of queues and the IPv6 pools.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use aya_obj::generated::{bpf_cmd, bpf_insn, bpf_prog_type};
use ipnet::Ipv6Net;

/// Instruction codes (RFC 9669). All arithmetic has 64 bits.
mod code {
    pub(super) const LOAD_WIDE: u8 = 0x18; // LD | DW | IMM
    pub(super) const LOAD_WORD: u8 = 0x20; // LD | W | ABS
    pub(super) const LOAD_BYTE: u8 = 0x30; // LD | B | ABS
    pub(super) const COPY: u8 = 0xbf; // ALU64 | MOV | X
    pub(super) const MULTIPLY: u8 = 0x2f; // ALU64 | MUL | X
    pub(super) const OR: u8 = 0x4f; // ALU64 | OR | X
    pub(super) const SHIFT_LEFT: u8 = 0x67; // ALU64 | LSH | K
    pub(super) const SHIFT_RIGHT: u8 = 0x77; // ALU64 | RSH | K
    pub(super) const JUMP_UNEQUAL: u8 = 0x5d; // JMP | JNE | X
    pub(super) const EXIT: u8 = 0x95; // JMP | EXIT
}

/// Receives each load from the packet, and holds the result.
const VALUE: u8 = 0;
const ARGUMENT: u8 = 1;
const CONSTANT: u8 = 2;
/// Loads from the packet expect the program's argument in this register.
const PACKET: u8 = 6;
/// The first 64 bits of an IPv6 destination.
const NETWORK: u8 = 7;

/// The offsets of the destination address in the IP headers.
const IPV4_DESTINATION: u32 = 16;
const IPV6_DESTINATION: u32 = 24;

/// 2^64 divided by the golden ratio. Multiplying by it spreads consecutive addresses evenly.
const FIBONACCI: u64 = 0x9e37_79b9_7f4a_7c15;

/// Attaches the program to the device of `queue`. `pools` are the IPv6 pools, each with the prefix length
/// that a session gets from it. Other IPv6 destinations are spread by their /64.
pub(super) fn attach(queue: BorrowedFd<'_>, queues: usize, pools: &[(Ipv6Net, u8)]) -> io::Result<()> {
    let program = load(&program(queues, pools));
    // -1 removes the program of an inherited device, which may be for another number of queues.
    let mut descriptor = program.as_ref().map_or(-1, AsRawFd::as_raw_fd);
    // SAFETY: TUNSETSTEERINGEBPF reads one int.
    unsafe { super::ioctl(queue.as_raw_fd(), libc::TUNSETSTEERINGEBPF, &mut descriptor) }?;
    program.map(drop)
}

fn program(queues: usize, pools: &[(Ipv6Net, u8)]) -> Vec<bpf_insn> {
    let select = return_queue(queues);
    // If VALUE is `value`, computes the subscriber's key and returns its queue.
    let case = |value: u64, key: &[bpf_insn]| {
        let mut skip = with_register(code::JUMP_UNEQUAL, VALUE, CONSTANT);
        skip.off = (key.len() + select.len()) as i16;
        [&load_constant(value)[..], &[skip], key, &select].concat()
    };
    let first_bits = |bits: u8| {
        [
            with_register(code::COPY, VALUE, NETWORK),
            with_number(code::SHIFT_RIGHT, VALUE, 64 - u32::from(bits)),
        ]
    };
    let mut program = vec![
        with_register(code::COPY, PACKET, ARGUMENT),
        with_number(code::LOAD_BYTE, VALUE, 0),
        with_number(code::SHIFT_RIGHT, VALUE, 4),
    ];
    program.extend(case(4, &[with_number(code::LOAD_WORD, VALUE, IPV4_DESTINATION)]));
    program.extend([
        with_number(code::LOAD_WORD, VALUE, IPV6_DESTINATION),
        with_register(code::COPY, NETWORK, VALUE),
        with_number(code::SHIFT_LEFT, NETWORK, 32),
        with_number(code::LOAD_WORD, VALUE, IPV6_DESTINATION + 4),
        with_register(code::OR, NETWORK, VALUE),
    ]);
    for (pool, length) in pools.iter().filter(|(pool, length)| pool.prefix_len() > 0 && *length < 64) {
        let network = u128::from(pool.network()) >> (128 - pool.prefix_len());
        program.extend(first_bits(pool.prefix_len()));
        program.extend(case(network as u64, &first_bits(*length)));
    }
    program.extend(first_bits(64));
    program.extend(select);
    program
}

/// Hashes the key in [`VALUE`], and returns the hash scaled to the number of queues.
fn return_queue(queues: usize) -> Vec<bpf_insn> {
    let mut steps = Vec::new();
    for factor in [FIBONACCI, queues as u64] {
        steps.extend(load_constant(factor));
        steps.push(with_register(code::MULTIPLY, VALUE, CONSTANT));
        steps.push(with_number(code::SHIFT_RIGHT, VALUE, 32));
    }
    steps.push(with_number(code::EXIT, 0, 0));
    steps
}

fn load_constant(value: u64) -> [bpf_insn; 2] {
    [with_number(code::LOAD_WIDE, CONSTANT, value as u32), with_number(0, 0, (value >> 32) as u32)]
}

fn with_number(code: u8, to: u8, number: u32) -> bpf_insn {
    bpf_insn { imm: number.cast_signed(), ..with_register(code, to, 0) }
}

fn with_register(code: u8, to: u8, from: u8) -> bpf_insn {
    bpf_insn { code, _bitfield_1: bpf_insn::new_bitfield_1(to, from), off: 0, imm: 0 }
}

fn load(program: &[bpf_insn]) -> io::Result<OwnedFd> {
    /// The start of `union bpf_attr` for BPF_PROG_LOAD. The kernel treats the remaining fields as zero.
    #[repr(C)]
    struct BpfProgLoadArgs {
        kind: u32,
        count: u32,
        instructions: u64,
        licence: u64,
    }
    let attributes = BpfProgLoadArgs {
        kind: bpf_prog_type::BPF_PROG_TYPE_SOCKET_FILTER as u32,
        count: program.len() as u32,
        instructions: program.as_ptr() as u64,
        licence: c"Dual MIT/GPL".as_ptr() as u64,
    };
    let command = bpf_cmd::BPF_PROG_LOAD as u32;
    // SAFETY: the attributes and what they point to outlive the call, and the kernel only reads them.
    match unsafe {
        libc::syscall(libc::SYS_bpf, command, &raw const attributes, size_of::<BpfProgLoadArgs>())
    } {
        ..0 => Err(io::Error::last_os_error()),
        // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
        descriptor => Ok(unsafe { OwnedFd::from_raw_fd(descriptor as i32) }),
    }
}
