/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Completes TCP and UDP checksums that the peer of a virtual interface has left to checksum offload. On the slow
 * path, the kernel knows this from the packet's metadata. XDP sees only the checksum field, which then holds the sum
 * of the pseudo-header. If a complete checksum has that value by chance, completing it again changes nothing. */
#pragma once
#include "packet.h"

/* Offsets of the checksum field. */
#define TCP_SUM 16
#define UDP_SUM 6
/* The most 32-bit words in a single-buffer frame. */
#define WORDS_MAX 1024

static __always_inline __u16 fold_wide(__u64 sum)
{
	return fold((sum & 0xffff) + (sum >> 16 & 0xffff) + (sum >> 32));
}

/* Returns the offset of an incomplete checksum from the start of the IP packet, or 0 if there is none. */
static __always_inline __u32 partial_checksum_offset(const void *ip, const void *end, const struct packet_info *info)
{
	__u32 header = sizeof(struct iphdr), at = info->protocol == IPPROTO_TCP ? TCP_SUM : UDP_SUM;
	const __u16 *check;
	const __u32 *words = ip;
	__u64 sum;

	if (info->is_fragment || (info->protocol != IPPROTO_TCP && info->protocol != IPPROTO_UDP))
		return 0;
	if (info->v6) {
		header = sizeof(struct ipv6hdr);
		if (ip + sizeof(struct ipv6hdr) > end)
			return 0;
		sum = (__u64)words[2] + words[3] + words[4] + words[5] + words[6] + words[7] + words[8] + words[9];
	} else {
		sum = (__u64)words[3] + words[4];
	}
	at += header;
	check = ip + (at & 63);
	if ((const void *)(check + 1) > end || at + sizeof(*check) > info->octets)
		return 0;
	sum += bpf_htons(info->protocol) + bpf_htons(info->octets - header);
	return *check == fold_wide(sum) ? at : 0;
}

/* Sums the frame from offset `from` to its end, and writes the checksum at offset `at`. Not static, so that the
 * verifier checks the loop once. */
__noinline int finish_sum(struct xdp_md *ctx, __u32 from, __u32 at)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	const __u8 *next = data + (from & 255);
	__u16 *check = data + (at & 255);
	__u64 sum = 0;

#pragma nounroll
	for (int word = 0; word < WORDS_MAX && (const void *)(next + 4) <= end; word++, next += 4)
		sum += *(const __u32 *)next;
	if ((const void *)(next + 2) <= end) {
		sum += *(const __u16 *)next;
		next += 2;
	}
	if ((const void *)(next + 1) <= end)
		sum += bpf_htons(*next << 8);
	if ((void *)(check + 1) > end)
		return 0;
	/* In UDP, zero means "no checksum" (RFC 768). In TCP, 0 and 0xffff are equivalent. */
	*check = (__u16)~fold_wide(sum) ?: 0xffff;
	return 1;
}

/* Completes the checksum of the IP packet at `offset`, if `partial_checksum_offset` has found an incomplete one. */
static __always_inline void finish_packet(struct xdp_md *ctx, __u32 offset, const struct packet_info *info, __u32 unfinished)
{
	if (unfinished)
		finish_sum(ctx, offset + (info->v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)), offset + unfinished);
}
