//! Encodes and sends nftables tables, chains and rules. The attribute numbers are those of nf_tables.h.

use std::io;

use super::{Netlink, NetlinkRequest, attributes};

/// Constants from nfnetlink.h and nf_tables.h that libc lacks.
const NFTABLES: u16 = 10;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
pub(super) const NEW_TABLE: u16 = NFTABLES << 8;
pub(super) const DELETE_TABLE: u16 = NFTABLES << 8 | 2;
pub(super) const NEW_CHAIN: u16 = NFTABLES << 8 | 3;
const NEW_RULE: u16 = NFTABLES << 8 | 6;
const GET_RULES: u16 = NFTABLES << 8 | 7;
pub(crate) const NESTED: u16 = 1 << 15;
/// Chain priority `raw`, which runs before connection tracking.
const RAW: i32 = -300;
pub(super) const PREROUTING: u32 = 0;
pub(super) const INPUT: u32 = 1;
pub(super) const OUTPUT: u32 = 3;
const REGISTER: u32 = 1;
/// Keys of the nftables `meta` expression.
pub(super) const INPUT_INTERFACE: u32 = 6;
pub(super) const OUTPUT_INTERFACE: u32 = 7;
pub(super) const PROTOCOL: u32 = 16;
pub(super) const INPUT_KIND: u32 = 26;
/// Interface names are padded to the size of a register, in bytes.
const INTERFACE_NAME_LEN: usize = 16;

/// Sends an nftables batch, which the kernel applies atomically.
pub(super) fn send_batch(batch: &[u8]) -> io::Result<Netlink> {
    let netlink = Netlink::open_protocol(libc::NETLINK_NETFILTER)?;
    netlink.socket.send(batch, 0)?;
    netlink.read_ack(|_| true).map(|()| netlink)
}

/// Encodes the messages as one batch, in which only the last message is acknowledged.
pub(super) fn transaction(messages: Vec<NetlinkRequest>) -> Vec<u8> {
    let last = messages.len() as u32;
    let mut octets = batch_delimiter(BATCH_BEGIN).finish(0);
    for (sequence, message) in (1..).zip(messages) {
        // One acknowledgement is enough. The kernel reports errors even without this flag.
        let message = if sequence < last { message.without_ack() } else { message };
        octets.extend(message.finish(sequence));
    }
    octets.extend(batch_delimiter(BATCH_END).finish(last + 1));
    octets
}

fn batch_delimiter(kind: u16) -> NetlinkRequest {
    let mut request = NetlinkRequest::new(kind, 0).without_ack();
    // struct nfgenmsg: family, version, subsystem in network order.
    request.push_bytes(&[0, 0]);
    request.push_bytes(&NFTABLES.to_be_bytes());
    request
}

fn message(kind: u16, flags: libc::c_int) -> NetlinkRequest {
    let mut request = NetlinkRequest::new(kind, flags);
    request.push_bytes(&[libc::NFPROTO_INET as u8, 0, 0, 0]);
    request
}

pub(super) fn table_message(
    kind: u16,
    flags: libc::c_int,
    table: &str,
    marks: Option<u32>,
) -> NetlinkRequest {
    let mut request = message(kind, flags);
    request.attribute(1, &nul_terminated(table));
    if let Some(marks) = marks {
        request.attribute(2, &marks.to_be_bytes());
    }
    request
}

pub(super) fn chain(table: &str, name: &str, hook: u32) -> NetlinkRequest {
    let mut request = message(NEW_CHAIN, libc::NLM_F_CREATE);
    request.attribute(1, &nul_terminated(table));
    request.attribute(3, &nul_terminated(name));
    let hook = [(1, hook.to_be_bytes().to_vec()), (2, RAW.to_be_bytes().to_vec())];
    request.attribute(4 | NESTED, &attributes(&hook));
    request.attribute(7, &nul_terminated("filter"));
    request
}

/// Builds a rule that applies `action` to the packets that match all `expressions`.
pub(super) fn rule(table: &str, chain: &str, expressions: &[Vec<u8>], action: Vec<u8>) -> NetlinkRequest {
    let mut request = message(NEW_RULE, libc::NLM_F_CREATE | libc::NLM_F_APPEND);
    request.attribute(1, &nul_terminated(table));
    request.attribute(2, &nul_terminated(chain));
    let all: Vec<_> = expressions.iter().cloned().chain([action]).map(|one| (1 | NESTED, one)).collect();
    request.attribute(4 | NESTED, &attributes(&all));
    request
}

/// Counts the rules of a table. A missing table has none.
pub(super) fn count_rules(table: &str) -> io::Result<usize> {
    let question = table_message(GET_RULES, libc::NLM_F_DUMP, table, None);
    Ok(Netlink::open_protocol(libc::NETLINK_NETFILTER)?.request_dump(&question, |_| Some(()))?.len())
}

pub(super) fn meta(key: u32) -> Vec<u8> {
    expression("meta", &[(1, REGISTER), (2, key)])
}

/// Builds a `fib` expression that loads the name of the packet's output interface.
pub(super) fn fib_output_interface() -> Vec<u8> {
    expression("fib", &[(1, REGISTER), (2, 2), (3, 2)])
}

/// Loads `length` bytes at an offset from the start of the transport header.
pub(super) fn transport_bytes(offset: u32, length: u32) -> Vec<u8> {
    expression("payload", &[(1, REGISTER), (2, 2), (3, offset), (4, length)])
}

pub(super) fn equals(value: &[u8]) -> Vec<u8> {
    compare(libc::NFT_CMP_EQ, value)
}

pub(super) fn differs_from(value: &[u8]) -> Vec<u8> {
    compare(libc::NFT_CMP_NEQ, value)
}

pub(super) fn drop_packet() -> Vec<u8> {
    verdict(libc::NF_DROP)
}

/// Ends this chain. The chains of other tables still apply.
pub(super) fn accept_packet() -> Vec<u8> {
    verdict(libc::NF_ACCEPT)
}

fn verdict(code: libc::c_int) -> Vec<u8> {
    let code = attributes(&[(1, code.to_be_bytes().to_vec())]);
    let parts =
        [(1, libc::NFT_REG_VERDICT.to_be_bytes().to_vec()), (2 | NESTED, attributes(&[(2 | NESTED, code)]))];
    attributes(&[(1, nul_terminated("immediate")), (2 | NESTED, attributes(&parts))])
}

fn compare(operator: libc::c_int, value: &[u8]) -> Vec<u8> {
    let value = attributes(&[(1, value.to_vec())]);
    let parts =
        [(1, REGISTER.to_be_bytes().to_vec()), (2, operator.to_be_bytes().to_vec()), (3 | NESTED, value)];
    attributes(&[(1, nul_terminated("cmp")), (2 | NESTED, attributes(&parts))])
}

pub(super) fn expression(name: &str, words: &[(u16, u32)]) -> Vec<u8> {
    let words: Vec<_> = words.iter().map(|(kind, word)| (*kind, word.to_be_bytes().to_vec())).collect();
    match words.is_empty() {
        true => attributes(&[(1, nul_terminated(name))]),
        false => attributes(&[(1, nul_terminated(name)), (2 | NESTED, attributes(&words))]),
    }
}

pub(super) fn nul_terminated(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

pub(super) fn padded_interface_name(interface: &str) -> Vec<u8> {
    let mut octets = interface.as_bytes().to_vec();
    octets.resize(INTERFACE_NAME_LEN, 0);
    octets
}
