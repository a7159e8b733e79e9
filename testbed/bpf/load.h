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
/* Inner UDP ports: of circulating packets, and of newly injected ones. */
#define LOAD_PORT 4000
#define NEW_PORT 4001

/* A test packet that the server has forwarded. */
struct packet_info {
	__u32 encap;	/* bytes between the Ethernet header and the inner packet */
	__be32 address, ids;
	__be16 port;
	__u32 number;	/* the session number in the payload */
	__u32 stamp;	/* the four bytes behind the number */
	__u32 octets;	/* length of the inner packet */
	__u32 is_new;
};

/* Parses an inner IPv4 or IPv6 packet, and returns whether it is test traffic. */
static __always_inline int read_packet(void *packet, void *end, struct packet_info *info)
{
	struct iphdr *ip = packet;
	struct udphdr *udp = (void *)(ip + 1);

	if ((void *)(ip + 1) > end)
		return 0;
	info->octets = bpf_ntohs(ip->tot_len);
	if (*(__u8 *)packet >> 4 == 6) {
		struct ipv6hdr *ip6 = packet;
		if ((void *)(ip6 + 1) > end || ip6->nexthdr != IPPROTO_UDP)
			return 0;
		info->octets = bpf_ntohs(ip6->payload_len) + sizeof(*ip6);
		udp = (void *)(ip6 + 1);
	} else if (ip->protocol != IPPROTO_UDP)
		return 0;
	if ((void *)(udp + 1) + 2 * sizeof(__u32) > end)
		return 0;
	/* In IPv6, the same offset holds the bits that distinguish the subscribers' prefixes. */
	if (!info->encap)
		info->address = ip->saddr;
	info->number = *(__u32 *)(udp + 1);
	info->stamp = ((__u32 *)(udp + 1))[1];
	info->is_new = udp->dest == bpf_htons(NEW_PORT);
	return info->is_new || udp->dest == bpf_htons(LOAD_PORT);
}

/* Parses a frame with or without L2TP encapsulation, and returns whether it is test traffic. */
static __always_inline int read_frame(void *data, void *end, struct packet_info *info)
{
	struct ethhdr *eth = data;
	struct iphdr *ip = data + sizeof(*eth);
	struct udphdr *udp = (void *)(ip + 1);
	__u8 *message = (void *)(udp + 1), *at = message;

	if ((void *)(message + 16) > end)
		return 0;
	if (eth->h_proto != bpf_htons(ETH_P_IP) || ip->protocol != IPPROTO_UDP || udp->source != bpf_htons(L2TP_PORT))
		return (eth->h_proto == bpf_htons(ETH_P_IP) || eth->h_proto == bpf_htons(ETH_P_IPV6)) && read_packet(ip, end, info);
	if (at[0] & 0x80)
		return 0;
	/* The L2TPv3 Session ID has the same offset as L2TPv2 IDs after a Length field. */
	if (at[0] & 0x40 || at[1] == 3)
		at += 2;
	info->address = ip->daddr;
	info->port = udp->dest;
	__builtin_memcpy(&info->ids, at + 2, 4);
	at += 6;
	if (at[0] == 0xff)
		at += 2;
	if (at[0] == 0)
		at++;
	if (at[0] != 0x21 && at[0] != 0x57)
		return 0;
	at++;
	info->encap = at - (__u8 *)ip;
	return read_packet(at, end, info);
}

char _license[] SEC("license") = "Dual MIT/GPL";
/* A hash of the sources. A test uses it to detect an outdated object file. */
static const char compiled_from[] __attribute__((section("origin"), used)) = COMPILED_FROM;
