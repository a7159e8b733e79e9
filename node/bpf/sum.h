/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Checksums of TCP and UDP that the other end of a virtual interface has left to "the card". The kernel notes that beside the packet and finishes
 * them on the slow path; a program sees no more than the field, which holds the sum of the pseudo-header alone. Where a whole packet has that value by
 * chance, finishing it changes nothing. */
#pragma once
#include "packet.h"

/* Octets in front of the checksum. */
#define TCP_SUM 16
#define UDP_SUM 6
/* Words of four octets in a frame of one piece. */
#define WORDS_MAX 1024

static __always_inline __u16 fold_wide(__u64 sum)
{
	return fold((sum & 0xffff) + (sum >> 16 & 0xffff) + (sum >> 32));
}

/* Where a packet has a checksum that is unfinished, from its beginning; 0: nowhere. */
static __always_inline __u32 unfinished_at(const void *ip, const void *end, const struct found *found)
{
	__u32 header = sizeof(struct iphdr), at = found->protocol == IPPROTO_TCP ? TCP_SUM : UDP_SUM;
	const __u16 *check;
	const __u32 *words = ip;
	__u64 sum;

	if (found->hides || (found->protocol != IPPROTO_TCP && found->protocol != IPPROTO_UDP))
		return 0;
	if (found->v6) {
		header = sizeof(struct ipv6hdr);
		if (ip + sizeof(struct ipv6hdr) > end)
			return 0;
		sum = (__u64)words[2] + words[3] + words[4] + words[5] + words[6] + words[7] + words[8] + words[9];
	} else {
		sum = (__u64)words[3] + words[4];
	}
	at += header;
	check = ip + (at & 63);
	if ((const void *)(check + 1) > end || at + sizeof(*check) > found->octets)
		return 0;
	sum += bpf_htons(found->protocol) + bpf_htons(found->octets - header);
	return *check == fold_wide(sum) ? at : 0;
}

/* Sums the frame up from `from` to its end, and writes the checksum `at`. Not static, so that verifiers go through the loop once. */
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
	/* To UDP zero means "none" (RFC 768), and to TCP both are the same. */
	*check = (__u16)~fold_wide(sum) ?: 0xffff;
	return 1;
}

/* The same for the IP packet at `offset`, if `unfinished_at` has found such a checksum. */
static __always_inline void finish_packet(struct xdp_md *ctx, __u32 offset, const struct found *found, __u32 unfinished)
{
	if (unfinished)
		finish_sum(ctx, offset + (found->v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)), offset + unfinished);
}
