/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Recognizes the frames of a benchmark's load when they have passed the server. */
#pragma once
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define L2TP_PORT 1701
/* Of the inner packets: the load, and a frame that is to join it. */
#define LOAD_PORT 4000
#define NEW_PORT 4001

/* A packet that has come through. */
struct found {
	__u32 lead;	/* octets between the Ethernet header and it */
	__be32 address, ids;
	__be16 port;
	__u32 number;	/* the session's, as the packet has it */
	__u32 stamp;	/* the four bytes behind the number */
	__u32 octets;	/* of the inner packet */
	__u32 is_new;
};

/* Whether an inner packet, which may be of either version, is load; and which. */
static __always_inline int read_packet(void *packet, void *end, struct found *found)
{
	struct iphdr *ip = packet;
	struct udphdr *udp = (void *)(ip + 1);

	if ((void *)(ip + 1) > end)
		return 0;
	found->octets = bpf_ntohs(ip->tot_len);
	if (*(__u8 *)packet >> 4 == 6) {
		struct ipv6hdr *ip6 = packet;
		if ((void *)(ip6 + 1) > end || ip6->nexthdr != IPPROTO_UDP)
			return 0;
		found->octets = bpf_ntohs(ip6->payload_len) + sizeof(*ip6);
		udp = (void *)(ip6 + 1);
	} else if (ip->protocol != IPPROTO_UDP)
		return 0;
	if ((void *)(udp + 1) + 2 * sizeof(__u32) > end)
		return 0;
	/* In IPv6 the part by which the prefixes of subscribers differ stands in the same place. */
	if (!found->lead)
		found->address = ip->saddr;
	found->number = *(__u32 *)(udp + 1);
	found->stamp = ((__u32 *)(udp + 1))[1];
	found->is_new = udp->dest == bpf_htons(NEW_PORT);
	return found->is_new || udp->dest == bpf_htons(LOAD_PORT);
}

/* Whether a frame is load, bare or in a data message with any header that servers write. */
static __always_inline int read_frame(void *data, void *end, struct found *found)
{
	struct ethhdr *eth = data;
	struct iphdr *ip = data + sizeof(*eth);
	struct udphdr *udp = (void *)(ip + 1);
	__u8 *message = (void *)(udp + 1), *at = message;

	if ((void *)(message + 16) > end)
		return 0;
	if (eth->h_proto != bpf_htons(ETH_P_IP) || ip->protocol != IPPROTO_UDP || udp->source != bpf_htons(L2TP_PORT))
		return (eth->h_proto == bpf_htons(ETH_P_IP) || eth->h_proto == bpf_htons(ETH_P_IPV6)) && read_packet(ip, end, found);
	if (at[0] & 0x80)
		return 0;
	/* The IDs of L2TPv3 are where they are behind a Length field. */
	if (at[0] & 0x40 || at[1] == 3)
		at += 2;
	found->address = ip->daddr;
	found->port = udp->dest;
	__builtin_memcpy(&found->ids, at + 2, 4);
	at += 6;
	if (at[0] == 0xff)
		at += 2;
	if (at[0] == 0)
		at++;
	if (at[0] != 0x21 && at[0] != 0x57)
		return 0;
	at++;
	found->lead = at - (__u8 *)ip;
	return read_packet(at, end, found);
}

char _license[] SEC("license") = "Dual MIT/GPL";
/* What it was compiled from; a test compares. */
static const char compiled_from[] __attribute__((section("origin"), used)) = COMPILED_FROM;
