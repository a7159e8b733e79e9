/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * What stands in front of a subscriber's packet: Ethernet, IP, UDP and L2TP, read and written. */
#pragma once
#include <linux/errno.h>
#include <linux/if_ether.h>
#include <linux/udp.h>
#include "packet.h"

#define AF_INET 2
#define AF_INET6 10
#define VLAN_HEADER 4
/* The index of the loopback interface in every network namespace. */
#define LOOPBACK 1
#define L2TP_HEADER 6
#define PPP_HEADER 4
#define IPPROTO_L2TPV3 115
/* In L2TPv3: what precedes the Session ID over UDP, the Session ID, and the PPP header, which has only the protocol. */
#define V3_OVER_UDP 4
#define V3_SESSION 4
#define V3_PPP_HEADER 2
/* The longest `lead_to`. */
#define LEAD_MAX 30
#define PPP_IPV4 0x21
#define PPP_IPV6 0x57
/* An L2TP header with Length has two octets more (RFC 2661 §3.1). */
#define HAS_LENGTH 0x40

struct l2tp {
	__be16 flags, tunnel, session;
};

struct ppp {
	__u8 all_stations, unnumbered;
	__be16 protocol;
};

/* A frame as it came. */
struct frame {
	void *data, *end;
	__u32 ethernet;		/* octets of its Ethernet header */
	__be16 kind;		/* of what is behind */
};

static __always_inline int read_ethernet(struct xdp_md *ctx, struct frame *frame)
{
	struct ethhdr *eth = (void *)(long)ctx->data;

	frame->data = eth;
	frame->end = (void *)(long)ctx->data_end;
	frame->ethernet = sizeof(*eth);
	if ((void *)(eth + 1) + VLAN_HEADER > frame->end)
		return 0;
	frame->kind = eth->h_proto;
	if (frame->kind == bpf_htons(ETH_P_8021Q)) {
		frame->kind = *(__be16 *)((void *)(eth + 1) + 2);
		frame->ethernet += VLAN_HEADER;
	}
	return 1;
}

/* Where a frame goes, and how it leaves. */
struct hop {
	struct bpf_fib_lookup fib;
	struct exit exit;
	__u32 ethernet;
	__u32 is_from_trunk;	/* the kernel would not route what is inside, so it has no say in it */
};

static __always_inline enum outcome leave_by(struct hop *hop, const struct exit *exit)
{
	hop->exit = *exit;
	hop->ethernet = sizeof(struct ethhdr) + (hop->exit.is_tagged ? VLAN_HEADER : 0);
	return FAST;
}

/* Completes a lookup that returned BPF_FIB_LKUP_RET_NO_NEIGH. The kernel has already checked the MTU, and has written the interface and the
 * next hop's family and address to `fib`. */
static __always_inline int use_last_known(struct bpf_fib_lookup *fib)
{
	struct neighbour next_hop = { .interface = fib->ifindex, .address = { 0, 0, bpf_htonl(0xffff), fib->ipv4_dst } };
	struct macs *macs;

	if (fib->family == AF_INET6)
		__builtin_memcpy(next_hop.address, fib->ipv6_dst, 16);
	macs = bpf_map_lookup_elem(&last_known, &next_hop);
	if (!macs)
		return BPF_FIB_LKUP_RET_NO_NEIGH;
	__builtin_memcpy(fib->smac, macs->source, ETH_ALEN);
	__builtin_memcpy(fib->dmac, macs->destination, ETH_ALEN);
	note(LAST_KNOWN);
	return BPF_FIB_LKUP_RET_SUCCESS;
}

/* Finds the next hop. If there is no usable one (local, unreachable, too big, never resolved), the packet takes the slow path. */
static __always_inline enum outcome ask_route(struct xdp_md *ctx, struct hop *hop, __u32 from)
{
	struct exit *exit;
	int found;

	hop->fib.ifindex = from;
	found = bpf_fib_lookup(ctx, &hop->fib, sizeof(hop->fib), 0);
	/* The TUN of a cluster's member goes with its process, and the routers take a moment to notice. */
	if (found == -ENODEV && can_do_without_tun()) {
		hop->fib.ifindex = ctx->ingress_ifindex;
		found = bpf_fib_lookup(ctx, &hop->fib, sizeof(hop->fib), 0);
	}
	if (found == BPF_FIB_LKUP_RET_NO_NEIGH)
		found = use_last_known(&hop->fib);
	if (found != BPF_FIB_LKUP_RET_SUCCESS)
		return ROUTE;
	exit = bpf_map_lookup_elem(&exits, &hop->fib.ifindex);
	return exit ? leave_by(hop, exit) : PORT;
}

/* Changes what stands before a packet from `before` octets to `after`, which are few. Whether there is room for it. */
static __always_inline int make_room(struct xdp_md *ctx, __u32 before, __u32 after)
{
	return before == after || !bpf_xdp_adjust_head(ctx, (int)before - (int)after);
}

/* Writes the Ethernet header. What is behind it then, or nothing. */
static __always_inline void *begin(struct xdp_md *ctx, const struct hop *hop, int v6)
{
	struct ethhdr *eth;
	__be16 *tag, kind = v6 ? bpf_htons(ETH_P_IPV6) : bpf_htons(ETH_P_IP);

	eth = (void *)(long)ctx->data;
	tag = (void *)(eth + 1);
	if ((void *)tag + VLAN_HEADER > (void *)(long)ctx->data_end)
		return 0;
	__builtin_memcpy(eth->h_dest, hop->fib.dmac, ETH_ALEN);
	__builtin_memcpy(eth->h_source, hop->fib.smac, ETH_ALEN);
	if (!hop->exit.is_tagged) {
		eth->h_proto = kind;
		return tag;
	}
	eth->h_proto = bpf_htons(ETH_P_8021Q);
	tag[0] = hop->exit.tag;
	tag[1] = kind;
	return tag + 2;
}

/* Some drivers, such as bnxt_en, do not pad the frames that XDP gives them. The kernel fills the new bytes with zeros. Frames to
 * subscribers need no padding, because their headers alone are long enough. */
static __always_inline void pad(struct xdp_md *ctx, int least)
{
	int missing = least - (int)bpf_xdp_get_buff_len(ctx);

	if (missing > 0)
		bpf_xdp_adjust_tail(ctx, missing);
}

static __always_inline int send(__u32 port, enum outcome outcome)
{
	note(outcome);
	return bpf_redirect_map(&ports, port, 0);
}

/* A datagram of a LAC, or of another LNS. */
struct datagram {
	__u32 octets;		/* of the IP packet that it is */
	__u32 lead;		/* of them in front of the frame inside */
	__u8 tos;
	__u8 v6, over_ip;
	struct way *way;
};

static __always_inline int is_from_peer(const void *ip, const struct way *way, int v6)
{
	const struct ipv6hdr *ip6 = ip;
	const struct iphdr *ip4 = ip;
	const __be32 *from = ip6->saddr.s6_addr32, *to = ip6->daddr.s6_addr32;
	struct ends6 *ends;

	if (v6 != !!(way->traits & OUTER6))
		return 0;
	if (!v6)
		return ip4->saddr == way->lac && ip4->daddr == way->lns;
	ends = bpf_map_lookup_elem(&ends6, &way->session);
	return ends && from[0] == ends->lac[0] && from[1] == ends->lac[1] && from[2] == ends->lac[2] && from[3] == ends->lac[3] &&
	       to[0] == ends->lns[0] && to[1] == ends->lns[1] && to[2] == ends->lns[2] && to[3] == ends->lns[3];
}

/* Whether the words behind the Session ID are the session's cookie and an empty sublayer. The frame has all three words. */
static __always_inline int has_extras(const __be32 *words, const struct way *way)
{
	const struct extras *known;

	if (!way->words)
		return 1;
	known = bpf_map_lookup_elem(&extras, &way->session);
	return known && words[0] == known->from[0] && (way->words < 2 || words[1] == known->from[1]) &&
	       (way->words < 3 || words[2] == known->from[2]);
}

/* The static pseudowire of an L2TPv3 message with this Session ID. The caller must check the way's addresses and port. */
static __always_inline struct way *find_static(const void *ip, const void *end, int v6, __be16 port, const __be16 *ids)
{
	const struct ipv6hdr *ip6 = ip;
	struct static_key key = { .id = *(const __be32 *)ids, .port = port };
	struct way *way;

	/* Over IPv4 too, a message with a frame is longer than an IPv6 header. */
	if (!carries_ethernet || !key.id || (const void *)(ip6 + 1) > end)
		return 0;
	if (v6) {
		__builtin_memcpy(key.peer, &ip6->saddr, 16);
	} else {
		key.peer[2] = bpf_htonl(0xffff);
		key.peer[3] = ((const struct iphdr *)ip)->saddr;
	}
	way = find(&by_peer, &key);
	if (!way && v6 && !port) {
		__builtin_memcpy(key.own, &ip6->daddr, 16);
		key.id = 0;
		way = find(&by_peer, &key);
	}
	return way && (way->ids[0] | (__u32)way->ids[1] << 16) == key.id ? way : 0;
}

/* Data of L2TPv2 with or without Length, or of L2TPv3; with numbers, an offset or priority it goes up. `udp` stands behind `ip`, and is
 * no UDP header if the datagram is `over_ip`. */
static __always_inline enum outcome judge_outer(const void *ip, const struct udphdr *udp, const void *end, struct datagram *datagram)
{
	const __u8 *at = (const void *)(udp + 1), *ids = at + 2;
	__u32 ahead = (const void *)at - ip, traits = 0;

	if (datagram->v6) {
		datagram->octets = host16(((const struct ipv6hdr *)ip)->payload_len) + sizeof(struct ipv6hdr);
		datagram->tos = bpf_ntohs(*(const __be16 *)ip) >> 4;
	} else {
		if (!is_whole(ip))
			return FORM;
		datagram->octets = host16(((const struct iphdr *)ip)->tot_len);
		datagram->tos = ((const struct iphdr *)ip)->tos;
	}
	datagram->lead = ahead + L2TP_HEADER;
	/* The longest headers, and the first octets of a frame. */
	if ((const void *)(at + L2TP_HEADER + 2 + PPP_HEADER) > end || ip + datagram->octets > end)
		return FORM;
	if (datagram->over_ip) {
		ids = (const void *)udp;
		datagram->lead = ahead - sizeof(*udp) + V3_SESSION;
		traits = VERSION_3 | OVER_IP;
	} else if (bpf_ntohs(udp->len) + ahead - sizeof(*udp) != datagram->octets) {
		return FORM;
	} else if (at[0] == 0 && at[1] == 3) {
		ids = at + V3_OVER_UDP;
		datagram->lead = ahead + V3_OVER_UDP + V3_SESSION;
		traits = VERSION_3;
	} else if ((at[0] & ~HAS_LENGTH) || at[1] != 2) {
		return FORM;
	} else if (at[0] & HAS_LENGTH) {
		if (*(const __be16 *)ids != bpf_htons(datagram->octets - ahead))
			return FORM;
		ids += 2;
		datagram->lead += 2;
	}
	if (traits)
		datagram->way = find_static(ip, end, datagram->v6, datagram->over_ip ? 0 : udp->source, (const __be16 *)ids);
	if (!datagram->way)
		datagram->way = find_by_ids((const __be16 *)ids);
	if (!datagram->way)
		return NO_SESSION;
	if (!is_from_peer(ip, datagram->way, datagram->v6) || (datagram->way->traits & (VERSION_3 | OVER_IP)) != traits)
		return PEER;
	if (!datagram->over_ip && udp->source != datagram->way->lac_port)
		return PEER;
	if (traits) {
		if ((const void *)(ids + V3_SESSION + 3 * sizeof(__be32)) > end || !has_extras((const void *)(ids + V3_SESSION), datagram->way))
			return FORM;
		datagram->lead += (datagram->way->words & 3) * sizeof(__be32);
	}
	return datagram->octets < datagram->lead + PPP_HEADER ? FORM : FAST;
}

static __always_inline __u8 protocol_to(const struct way *way)
{
	return way->traits & OVER_IP ? IPPROTO_L2TPV3 : IPPROTO_UDP;
}

/* The bytes between the outer IP header and a packet for a subscriber. */
static __always_inline __u32 lead_to(const struct way *way)
{
	__u32 udp = way->traits & OVER_IP ? 0 : sizeof(struct udphdr) + V3_OVER_UDP;

	if (!(way->traits & VERSION_3))
		return sizeof(struct udphdr) + L2TP_HEADER + PPP_HEADER;
	return udp + V3_SESSION + (way->words & 3) * sizeof(__be32) + V3_PPP_HEADER;
}

/* The route to a peer as the slow path gets it: a datagram from a socket is routed as if it had come from the loopback interface, whatever
 * `ip rule iif` says about the interface on which the packet inside arrived. */
static __always_inline enum outcome ask_own_route(struct xdp_md *ctx, struct hop *hop)
{
	struct bpf_fib_lookup ingress = hop->fib;
	int found;

	if (hop->is_from_trunk)
		return ask_route(ctx, hop, LOOPBACK);
	/* If the host blocks forwarding from that interface (disabled, `prohibit`, an isolated VRF), the kernel decides. */
	ingress.ifindex = ctx->ingress_ifindex;
	found = bpf_fib_lookup(ctx, &ingress, sizeof(ingress), 0);
	if (found != BPF_FIB_LKUP_RET_SUCCESS && found != BPF_FIB_LKUP_RET_NO_NEIGH && found != BPF_FIB_LKUP_RET_FRAG_NEEDED)
		return ROUTE;
	return ask_route(ctx, hop, LOOPBACK);
}

/* As `ask_own_route`, of a peer over IPv4. All packets of thousands of sessions go to a few peers, so an answer serves for a tick. */
static __always_inline enum outcome recall_route(struct xdp_md *ctx, struct hop *hop, struct recent *recent)
{
	__u32 card = ctx->ingress_ifindex, octets = hop->fib.tot_len, marks = hop->fib.dport << 8 | hop->fib.tos;
	__u64 ends = (__u64)hop->fib.ipv4_src << 32 | hop->fib.ipv4_dst, rest = (__u64)card << 32 | marks;
	struct recent_hop *known = &recent->hops[(hop->fib.ipv4_dst ^ marks) * SPREAD >> (32 - RECENT_BITS)];
	enum outcome why;

	if (!((known->tick ^ recent->tick) | (known->ends ^ ends) | (known->rest ^ rest) | (known->octets - octets) >> 31)) {
		__builtin_memcpy(hop->fib.smac, known->smac, ETH_ALEN);
		__builtin_memcpy(hop->fib.dmac, known->dmac, ETH_ALEN);
		return leave_by(hop, &known->exit);
	}
	why = ask_own_route(ctx, hop);
	if (why == FAST) {
		*known = (struct recent_hop){ .tick = recent->tick, .ends = ends, .rest = rest, .octets = octets, .exit = hop->exit };
		__builtin_memcpy(known->smac, hop->fib.smac, ETH_ALEN);
		__builtin_memcpy(known->dmac, hop->fib.dmac, ETH_ALEN);
	}
	return why;
}

/* The route to a peer. */
static __always_inline enum outcome find_peer(struct xdp_md *ctx, struct hop *hop, const struct way *way, __u32 octets, __u8 tos,
					      struct recent *recent)
{
	struct ends6 *ends;

	hop->fib.l4_protocol = protocol_to(way);
	hop->fib.sport = way->traits & OVER_IP ? 0 : listen_port;
	hop->fib.dport = way->lac_port;
	hop->fib.tot_len = octets;
	if (!(way->traits & OUTER6)) {
		hop->fib.family = AF_INET;
		hop->fib.tos = tos & 0x1c;
		hop->fib.ipv4_src = way->lns;
		hop->fib.ipv4_dst = way->lac;
		return recall_route(ctx, hop, recent);
	}
	ends = bpf_map_lookup_elem(&ends6, &way->session);
	if (!ends)
		return ROUTE;
	hop->fib.family = AF_INET6;
	hop->fib.flowinfo = bpf_htonl((__u32)tos << 20);
	__builtin_memcpy(hop->fib.ipv6_src, ends->lns, 16);
	__builtin_memcpy(hop->fib.ipv6_dst, ends->lac, 16);
	return ask_own_route(ctx, hop);
}

/* As the socket of the slow path writes it: may be cut on its way, without a checksum of UDP. `octets`: of the whole datagram. Ids are random,
 * since other processors and nodes send from the same address. */
static __always_inline struct udphdr *write_ipv4(struct iphdr *ip, const struct way *way, __u32 octets, __u8 tos, struct recent *recent)
{
	__u16 id = (recent->id = recent->id * SPREAD + 1) >> 16;

	*(__u8 *)ip = 0x45;
	ip->tos = tos;
	ip->tot_len = bpf_htons(octets);
	ip->id = id;
	ip->frag_off = 0;
	ip->ttl = 64;
	ip->protocol = protocol_to(way);
	ip->saddr = way->lns;
	ip->daddr = way->lac;
	ip->check = ~fold(way->outer_sum + bpf_htons(tos) + ip->tot_len + id);
	return (void *)(ip + 1);
}

static __always_inline void *write_udp(struct udphdr *udp, const struct way *way, __u32 octets)
{
	struct l2tp *l2tp = (void *)(udp + 1);

	udp->source = listen_port;
	udp->dest = way->lac_port;
	udp->len = bpf_htons(octets);
	udp->check = 0;
	l2tp->flags = bpf_htons(2);
	l2tp->tunnel = way->ids[0];
	l2tp->session = way->ids[1];
	return l2tp + 1;
}

/* Writes the `lead_to` of an L2TPv3 session, and returns the sum of its words behind the UDP header, or -1. `octets`: from `at` on. The frame
 * has the longest lead. */
static __always_inline int write_v3(void *at, const struct way *way, __u32 octets, __be16 protocol)
{
	const struct extras *known = way->words ? bpf_map_lookup_elem(&extras, &way->session) : 0;
	__u32 sum = bpf_htons(3) + way->ids[0] + way->ids[1] + protocol, count = way->words & 3;
	struct udphdr *udp = at;
	__be32 *words = at;

	if (!(way->traits & OVER_IP)) {
		udp->source = listen_port;
		udp->dest = way->lac_port;
		udp->len = bpf_htons(octets);
		udp->check = 0;
		words = (void *)(udp + 1);
		*words++ = bpf_htonl(3 << 16);
	}
	((__be16 *)words)[0] = way->ids[0];
	((__be16 *)words)[1] = way->ids[1];
	words++;
	if (count && !known)
		return -1;
#pragma unroll
	for (int i = 0; i < 3; i++) {
		if (!known || i >= count)
			break;
		*words++ = known->to[i];
		sum += (known->to[i] & 0xffff) + (known->to[i] >> 16);
	}
	*(__be16 *)words = protocol;
	return sum;
}

/* The sum of a subscriber's packet, of which nobody has to look at the payload: its own checksum tells. `ip` is as it leaves. */
static __always_inline __u32 sum_of(const void *ip, const struct found *found)
{
	const struct iphdr *ip4 = ip;
	const __u16 *words = ip;
	__u32 length = found->octets - sizeof(*ip4);

	if (found->v6)
		return words[0] + words[1] + words[3] + (__u16)~bpf_htons(found->protocol);
	if (found->protocol == IPPROTO_ICMP)
		return 0;
	return (__u16)~fold((ip4->saddr & 0xffff) + (ip4->saddr >> 16) + (ip4->daddr & 0xffff) + (ip4->daddr >> 16) +
			    bpf_htons(found->protocol) + bpf_htons(length));
}

/* Whether `sum_of` holds. UDP over IPv4 need have no checksum. */
static __always_inline int tells_sum(const void *ip, const void *end, const struct found *found)
{
	const struct udphdr *udp = ip + sizeof(struct iphdr);

	if (found->v6)
		return 1;
	if (found->hides || (const void *)(udp + 1) > end)
		return 0;
	return found->protocol == IPPROTO_TCP || found->protocol == IPPROTO_ICMP || (found->protocol == IPPROTO_UDP && udp->check);
}

/* As `write_ipv4`, over IPv6. */
static __always_inline struct udphdr *write_ipv6(struct ipv6hdr *ip, const struct ends6 *ends, __u32 octets, __u8 tos, __u8 protocol)
{
	*(__be32 *)ip = bpf_htonl(6U << 28 | (__u32)tos << 20);
	ip->payload_len = bpf_htons(octets - sizeof(*ip));
	ip->nexthdr = protocol;
	ip->hop_limit = 64;
	__builtin_memcpy(&ip->saddr, ends->lns, 16);
	__builtin_memcpy(&ip->daddr, ends->lac, 16);
	return (void *)(ip + 1);
}

/* Over IPv6 UDP has a checksum (RFC 8200 §8.1). `sum`: of all that follows the UDP header. */
static __always_inline void write_sum(struct udphdr *udp, const struct ends6 *ends, __u32 sum)
{
	sum += ends->sum + bpf_htons(IPPROTO_UDP) + 2 * udp->len + udp->source + udp->dest;
	udp->check = ~fold(sum);
	if (!udp->check)
		udp->check = 0xffff;
}
