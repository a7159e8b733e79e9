/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Validates subscribers' IP packets, and rewrites their TTL, ECN and TCP MSS. */
#pragma once
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include "maps.h"

#define ICMPV6 58
#define ICMP_REDIRECT 5
/* Neighbour Discovery must not be forwarded off its link. */
#define ROUTER_SOLICITATION 133
#define ICMPV6_REDIRECT 137
#define DHCPV6_CLIENT 546
#define DHCPV6_SERVER 547

#define TCP_HEADER 20
#define TCP_SYN 2
#define TCP_RST 4
#define TCP_ACK 16
#define OPTION_MSS 2

#define DSCP 0xfc
#define ECN 3
#define ECT_1 1
#define ECT_0 2
#define CE 3

#define IS_FRAGMENT 0x3fff
#define IS_LATER_FRAGMENT 0x1fff

/* The result of parsing an inner IP packet. */
struct packet_info {
	struct flow_entry *entry;
	__u32 octets;
	__u8 v6, tos, protocol;
	__u8 flags;		/* TCP flags */
	__u8 is_fragment;		/* if set, the ports may be in another fragment */
	__u8 marks;		/* the ECN field to write */
	__u16 mss;		/* the MSS to write; 0: unchanged */
};

/* Converts a length to host byte order. The verifier of Linux 6.1 forgets the 16-bit bound after a byte swap, and
 * would reject pointer arithmetic with the result. */
static __always_inline __u32 host16(__be16 word)
{
	__u32 value = bpf_ntohs(word);
	asm volatile("" : "+r"(value));
	return value & 0xffff;
}

/* Whether the kernel rejects this source address: 0/8, loopback, multicast or reserved. */
static __always_inline int is_martian(__be32 source)
{
	__u32 first = bpf_ntohl(source) >> 24;
	return !first || first == 127 || first >= 224;
}

/* Whether an address is link-local, site-local, multicast or in ::/32. */
static __always_inline int is_unroutable6(const struct in6_addr *address)
{
	return address->s6_addr[0] >= 0xfe || !address->s6_addr32[0];
}

static __always_inline __u16 fold(__u32 sum)
{
	sum = (sum & 0xffff) + (sum >> 16);
	return sum + (sum >> 16);
}

/* A checksum after one of its words has changed (RFC 1624 equation 3). */
static __always_inline __u16 update_checksum(__u16 check, __u16 before, __u16 after)
{
	return ~fold((__u16)~check + (__u16)~before + after);
}

/* Whether an IPv4 header without options has the right checksum. */
static __always_inline int has_valid_checksum(const struct iphdr *ip)
{
	const __u16 *word = (const void *)ip;
	__u32 sum = 0;
#pragma unroll
	for (int i = 0; i < 10; i++)
		sum += word[i];
	return fold(sum) == 0xffff;
}

/* Decides whether to clamp the MSS of a SYN. If the MSS is not the first option, the slow path must search for it. */
static __always_inline enum outcome check_tcp(const __u8 *tcp, const void *end, struct packet_info *info)
{
	__u32 ip = info->v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr), header;
	__u16 mss;

	if ((const void *)(tcp + 14) > end)
		return SETUP;
	info->flags = tcp[13];
	if (!(info->flags & TCP_SYN) || !(info->entry->traits & CLAMP))
		return FAST;
	header = tcp[12] >> 4 << 2;
	if (header <= TCP_HEADER)
		return FAST;
	if (ip + header > info->octets || (const void *)(tcp + TCP_HEADER + 4) > end)
		return SETUP;
	if (tcp[TCP_HEADER] != OPTION_MSS || tcp[TCP_HEADER + 1] != 4)
		return SETUP;
	mss = bpf_ntohs(*(const __be16 *)(tcp + TCP_HEADER + 2));
	if (mss > info->entry->mtu - ip - TCP_HEADER)
		info->mss = info->entry->mtu - ip - TCP_HEADER;
	return FAST;
}

/* The IPv4 checks for both directions. The caller has checked the bounds of the 20-byte header. */
static __always_inline enum outcome check_ipv4(const struct iphdr *ip, const void *end, struct packet_info *info)
{
	const __u8 *upper = (const void *)(ip + 1);

	info->octets = host16(ip->tot_len);
	if (*(__u8 *)ip != 0x45 || info->octets < sizeof(*ip) || !has_valid_checksum(ip))
		return INNER;
	if (ip->ttl <= 1)
		return LIFE;
	info->v6 = 0;
	info->tos = ip->tos;
	info->protocol = ip->protocol;
	info->is_fragment = !!(ip->frag_off & bpf_htons(IS_FRAGMENT));
	if (ip->frag_off & bpf_htons(IS_LATER_FRAGMENT))
		return FAST;
	if (ip->protocol == IPPROTO_TCP)
		return check_tcp(upper, end, info);
	/* ICMP redirects must not be forwarded. */
	if (ip->protocol == IPPROTO_ICMP && ((const void *)(upper + 1) > end || upper[0] == ICMP_REDIRECT))
		return SETUP;
	return FAST;
}

/* The IPv6 checks for both directions. Packets with extension headers take the slow path. */
static __always_inline enum outcome check_ipv6(const struct ipv6hdr *ip, const void *end, struct packet_info *info)
{
	const __u8 *upper = (const void *)(ip + 1);

	info->octets = host16(ip->payload_len) + sizeof(*ip);
	if (*(__u8 *)ip >> 4 != 6)
		return INNER;
	if (ip->hop_limit <= 1)
		return LIFE;
	info->v6 = 1;
	info->tos = bpf_ntohs(*(const __be16 *)ip) >> 4;
	info->protocol = ip->nexthdr;
	if (ip->nexthdr == IPPROTO_TCP)
		return check_tcp(upper, end, info);
	if (ip->nexthdr == IPPROTO_UDP) {
		__be16 port;
		if ((const void *)(upper + 4) > end)
			return INNER;
		port = *(const __be16 *)(upper + 2);
		return port == bpf_htons(DHCPV6_CLIENT) || port == bpf_htons(DHCPV6_SERVER) ? SETUP : FAST;
	}
	/* DS-Lite and MAP-E carry all of a subscriber's IPv4 this way. */
	if (ip->nexthdr == IPPROTO_IPIP)
		return FAST;
	if (ip->nexthdr != ICMPV6)
		return INNER;
	if ((const void *)(upper + 1) > end || (upper[0] >= ROUTER_SOLICITATION && upper[0] <= ICMPV6_REDIRECT))
		return SETUP;
	return FAST;
}

/* Propagates congestion marks from the outer header to the inner packet (RFC 6040 §4.2). */
static __always_inline enum outcome propagate_ecn(struct packet_info *info, __u8 outer)
{
	__u8 inner = info->tos & ECN;

	outer &= ECN;
	info->marks = inner;
	if (outer == CE && !inner)
		return MARKS;
	if (outer == CE || (outer == ECT_1 && inner == ECT_0))
		info->marks = outer;
	return FAST;
}

/* Writes the MSS that `check_tcp` has chosen, and updates the checksum. */
static __always_inline void clamp_mss(__u8 *tcp, const void *end, __u16 mss)
{
	__be16 *option = (void *)(tcp + TCP_HEADER + 2), *check = (void *)(tcp + 16);
	__be16 now = bpf_htons(mss);

	if (!mss || (const void *)(option + 1) > end)
		return;
	*check = update_checksum(*check, *option, now);
	*option = now;
}

/* Decrements the TTL, and writes the new ECN field and MSS. */
static __always_inline void rewrite_ipv4(struct iphdr *ip, const void *end, const struct packet_info *info)
{
	__u16 *first = (void *)ip, *ttl = (void *)&ip->ttl, before = *ttl;

	/* Reading the word after writing only one of its bytes would stall the CPU until the frame is in its cache. */
	*ttl = before - bpf_htons(0x100);
	ip->check = update_checksum(ip->check, before, *ttl);
	if (info->marks != (info->tos & ECN)) {
		before = *first;
		ip->tos = (info->tos & DSCP) | info->marks;
		ip->check = update_checksum(ip->check, before, *first);
	}
	clamp_mss((void *)(ip + 1), end, info->mss);
}

static __always_inline void rewrite_ipv6(struct ipv6hdr *ip, const void *end, const struct packet_info *info)
{
	if ((const void *)(ip + 1) > end)
		return;
	ip->hop_limit--;
	if (info->marks != (info->tos & ECN))
		((__u8 *)ip)[1] = (((__u8 *)ip)[1] & 0xcf) | info->marks << 4;
	clamp_mss((void *)(ip + 1), end, info->mss);
}

static __always_inline void rewrite_inner(void *packet, const void *end, const struct packet_info *info)
{
	if (info->v6)
		rewrite_ipv6(packet, end, info);
	else
		rewrite_ipv4(packet, end, info);
}
