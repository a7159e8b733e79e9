/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Parses and writes the outer Ethernet, IP, UDP and L2TP headers, and looks up routes. */
#pragma once
#include <linux/errno.h>
#include <linux/if_ether.h>
#include <linux/udp.h>
#include "lookup.h"
#include "packet.h"
#include "redirects.h"

#define AF_INET 2
#define AF_INET6 10
#define VLAN_HEADER 4
#define VLAN_ID 0x0fff
/* The index of the loopback interface in every network namespace. */
#define LOOPBACK 1
#define L2TP_HEADER 6
#define PPP_HEADER 4
#define IPPROTO_L2TPV3 115
/* In L2TPv3: what precedes the Session ID over UDP, the Session ID, and the PPP header, which has only the protocol. */
#define V3_OVER_UDP 4
#define V3_SESSION 4
#define V3_PPP_HEADER 2
/* The maximum of `encap_length`. */
#define ENCAP_MAX 30
#define PPP_IPV4 0x21
#define PPP_IPV6 0x57
/* The L bit: the L2TP header has a two-byte Length field (RFC 2661 §3.1). */
#define HAS_LENGTH 0x40
#define HAS_OFFSET 0x02

struct l2tp {
	__be16 flags, tunnel, session;
};

struct ppp {
	__u8 all_stations, unnumbered;
	__be16 protocol;
};

/* The start of a frame, if it has a tag. */
struct tagged {
	struct macs macs;
	__be16 kind, control;
};

/* A received Ethernet frame. */
struct frame {
	void *data, *end;
	__u32 ethernet;		/* length of the Ethernet header, including a VLAN tag */
	__be16 kind;		/* EtherType of the payload */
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

/* The next hop and output interface of a frame. */
struct hop {
	struct bpf_fib_lookup fib;
	struct egress egress;
	__u32 ethernet;
	__u32 is_from_trunk;	/* the inner frame is bridged, so the routing policy of its ingress does not apply */
};

static __always_inline enum outcome set_egress(struct hop *hop, const struct egress *egress)
{
	hop->egress = *egress;
	hop->ethernet = sizeof(struct ethhdr) + (hop->egress.is_tagged ? VLAN_HEADER : 0);
	return FAST;
}

/* Completes a lookup that returned BPF_FIB_LKUP_RET_NO_NEIGH. The kernel has already checked the MTU, and has
 * written the interface and the next hop's family and address to `fib`. */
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
	count_outcome(LAST_KNOWN);
	return BPF_FIB_LKUP_RET_SUCCESS;
}

/* Finds the next hop. If there is no usable one (local, unreachable, too big, never resolved), the packet takes the
 * slow path. With BPF_FIB_LOOKUP_DIRECT, only the table of the VRF device `from` counts. */
static __always_inline enum outcome lookup_route(struct xdp_md *ctx, struct hop *hop, __u32 from, __u32 flags)
{
	const struct exit *exit;
	int result;

	hop->fib.ifindex = from;
	result = bpf_fib_lookup(ctx, &hop->fib, sizeof(hop->fib), flags);
	/* A cluster member's TUN disappears with its daemon, and traffic keeps arriving until the routers notice. */
	if (result == -ENODEV && !flags && can_route_without_tun()) {
		hop->fib.ifindex = ctx->ingress_ifindex;
		result = bpf_fib_lookup(ctx, &hop->fib, sizeof(hop->fib), 0);
	}
	if (result == BPF_FIB_LKUP_RET_NO_NEIGH)
		result = use_last_known(&hop->fib);
	if (result != BPF_FIB_LKUP_RET_SUCCESS)
		return ROUTE;
	exit = bpf_map_lookup_elem(&exits, &hop->fib.ifindex);
	if (!exit)
		return PORT;
	return bpf_get_smp_processor_id() < exit->cpus ? set_egress(hop, &exit->egress) : NO_QUEUE;
}

/* Resizes the headers in front of a packet from `before` to `after` bytes. Returns 0 if there is too little
 * headroom. */
static __always_inline int resize_headers(struct xdp_md *ctx, __u32 before, __u32 after)
{
	return before == after || !bpf_xdp_adjust_head(ctx, (int)before - (int)after);
}

/* Writes the Ethernet header. Returns the start of the payload, or NULL if the frame is too short. */
static __always_inline void *write_ethernet(struct xdp_md *ctx, const struct hop *hop, int v6)
{
	struct ethhdr *eth;
	__be16 *tag, kind = v6 ? bpf_htons(ETH_P_IPV6) : bpf_htons(ETH_P_IP);

	eth = (void *)(long)ctx->data;
	tag = (void *)(eth + 1);
	if ((void *)tag + VLAN_HEADER > (void *)(long)ctx->data_end)
		return 0;
	__builtin_memcpy(eth->h_dest, hop->fib.dmac, ETH_ALEN);
	__builtin_memcpy(eth->h_source, hop->fib.smac, ETH_ALEN);
	if (!hop->egress.is_tagged) {
		eth->h_proto = kind;
		return tag;
	}
	eth->h_proto = bpf_htons(ETH_P_8021Q);
	tag[0] = hop->egress.tag;
	tag[1] = kind;
	return tag + 2;
}

/* Some drivers, such as bnxt_en, do not pad the frames that XDP gives them. The kernel fills the new bytes with
 * zeros. Frames to subscribers need no padding, because their headers alone are long enough. */
static __always_inline void pad(struct xdp_md *ctx, int least)
{
	int missing = least - (int)bpf_xdp_get_buff_len(ctx);

	if (missing > 0)
		bpf_xdp_adjust_tail(ctx, missing);
}

/* A datagram from a LAC or from another LNS. */
struct datagram {
	__u32 octets;		/* length of the outer IP packet */
	__u32 encap;		/* offset of the inner frame in that packet */
	__u8 tos;
	__u8 v6, over_ip;
	__u32 sender;		/* see `slot_of_sender` */
	struct flow_entry *entry;
};

static __always_inline int is_from_peer(const void *ip, const struct flow_entry *entry, int v6)
{
	const struct ipv6hdr *ip6 = ip;
	const struct iphdr *ip4 = ip;
	const __be32 *from = ip6->saddr.s6_addr32, *to = ip6->daddr.s6_addr32;
	struct ends6 *ends;

	if (v6 != !!(entry->traits & OUTER6))
		return 0;
	if (!v6)
		return ip4->saddr == entry->lac && ip4->daddr == entry->lns;
	ends = of_session(&ends6, entry);
	return ends && from[0] == ends->lac[0] && from[1] == ends->lac[1] && from[2] == ends->lac[2] && from[3] == ends->lac[3] &&
	       to[0] == ends->lns[0] && to[1] == ends->lns[1] && to[2] == ends->lns[2] && to[3] == ends->lns[3];
}

/* Whether the session's cookie and an empty sublayer follow the Session ID. The caller has checked the bounds of
 * three words. */
static __always_inline int has_extras(const __be32 *words, const struct flow_entry *entry)
{
	const struct extras *known;

	if (!entry->words)
		return 1;
	known = of_session(&extras, entry);
	return known && words[0] == known->from[0] && (entry->words < 2 || words[1] == known->from[1]) &&
	       (entry->words < 3 || words[2] == known->from[2]);
}

/* Finds the static pseudowire for this L2TPv3 Session ID. The caller must check the entry's addresses and port. */
static __always_inline struct flow_entry *find_static(const void *ip, const void *end, int v6, __be16 port, const __be16 *ids)
{
	const struct ipv6hdr *ip6 = ip;
	struct static_key key = { .id = *(const __be32 *)ids, .port = port };
	struct flow_entry *entry;

	/* Over IPv4 too, a message with a frame is longer than an IPv6 header. */
	if (!carries_ethernet || !key.id || (const void *)(ip6 + 1) > end)
		return 0;
	if (v6) {
		__builtin_memcpy(key.peer, &ip6->saddr, 16);
	} else {
		key.peer[2] = bpf_htonl(0xffff);
		key.peer[3] = ((const struct iphdr *)ip)->saddr;
	}
	entry = find(&by_peer, &key);
	if (!entry && v6 && !port) {
		__builtin_memcpy(key.own, &ip6->daddr, 16);
		key.id = 0;
		entry = find(&by_peer, &key);
	}
	return entry && (entry->ids[0] | (__u32)entry->ids[1] << 16) == key.id ? entry : 0;
}

/* The Address, Control and first Protocol byte may be compressed away (RFC 1661 §6.5 and §6.6). Returns the last
 * Protocol byte. The caller has checked the bounds of PPP_HEADER bytes. */
static __always_inline const __u8 *skip_to_protocol(const __u8 *at, __u32 *offset)
{
	if (at[0] == 0xff && at[1] == 0x03) {
		at += 2;
		*offset += 2;
	}
	if (at[0] == 0) {
		at++;
		++*offset;
	}
	return at;
}

/* The downstream slot that `address_index` has for the source of the IP packet in the PPP frame at `offset`, or 0. Not
 * static, so that verifiers check it once. */
__noinline __u32 slot_of_sender(struct xdp_md *ctx, __u32 offset)
{
	const __u8 *at = (void *)(long)ctx->data + (offset & 127);

	if ((void *)(at + PPP_HEADER + sizeof(struct iphdr)) > (void *)(long)ctx->data_end)
		return 0;
	at = skip_to_protocol(at, &offset);
	if (at[0] == PPP_IPV4)
		return walk_index(ROOT_IPV4, ((const struct iphdr *)(at + 1))->saddr, sizeof(__be32));
	if (at[0] == PPP_IPV6)
		return walk_index(ROOT_IPV6, *(const __be64 *)&((const struct ipv6hdr *)(at + 1))->saddr, sizeof(__be64));
	return 0;
}

/* Validates an L2TPv2 or L2TPv3 data message, and finds its session. Messages with sequence numbers, offset padding or
 * the priority bit take the slow path. `udp` points to the IP payload, which is not a UDP header if `over_ip` is
 * set. */
static __always_inline enum outcome check_outer(struct xdp_md *ctx, const struct frame *frame, const void *ip, const struct udphdr *udp,
					    struct datagram *datagram)
{
	const void *end = frame->end;
	const __u8 *at = (const void *)(udp + 1), *ids = at + 2;
	__u32 ahead = (const void *)at - ip, traits = 0;

	if (datagram->v6) {
		datagram->octets = host16(((const struct ipv6hdr *)ip)->payload_len) + sizeof(struct ipv6hdr);
		datagram->tos = bpf_ntohs(*(const __be16 *)ip) >> 4;
	} else {
		if (!has_valid_checksum(ip))
			return FORM;
		datagram->octets = host16(((const struct iphdr *)ip)->tot_len);
		datagram->tos = ((const struct iphdr *)ip)->tos;
	}
	datagram->encap = ahead + L2TP_HEADER;
	/* Check the bounds of an L2TPv2 header with Length, and the PPP header. That also covers an Offset Size. */
	if ((const void *)(at + L2TP_HEADER + 2 + PPP_HEADER) > end || ip + datagram->octets > end)
		return FORM;
	if (datagram->over_ip) {
		ids = (const void *)udp;
		datagram->encap = ahead - sizeof(*udp) + V3_SESSION;
		traits = VERSION_3 | OVER_IP;
	} else if (bpf_ntohs(udp->len) + ahead - sizeof(*udp) != datagram->octets) {
		return FORM;
	} else if (at[0] == 0 && at[1] == 3) {
		ids = at + V3_OVER_UDP;
		datagram->encap = ahead + V3_OVER_UDP + V3_SESSION;
		traits = VERSION_3;
	} else if ((at[0] & ~(HAS_LENGTH | HAS_OFFSET)) || at[1] != 2) {
		return FORM;
	} else if (at[0] & HAS_LENGTH) {
		if (*(const __be16 *)ids != bpf_htons(datagram->octets - ahead))
			return FORM;
		ids += 2;
		datagram->encap += 2;
	}
	if (traits) {
		datagram->entry = find_static(ip, end, datagram->v6, datagram->over_ip ? 0 : udp->source, (const __be16 *)ids);
	} else {
		if (at[0] & HAS_OFFSET) {
			/* The Offset Size follows the two IDs. */
			if (((const __be16 *)ids)[2])
				return FORM;
			datagram->encap += 2;
		}
		/* IDs are random and addresses are dense, so this saves the cache misses of `by_id`. */
		datagram->sender = slot_of_sender(ctx, frame->ethernet + datagram->encap);
		datagram->entry = if_has_ids(entry_in(datagram->sender - 1), (const __be16 *)ids);
	}
	if (!datagram->entry)
		datagram->entry = find_by_ids((const __be16 *)ids);
	if (!datagram->entry)
		return NO_SESSION;
	if (!is_from_peer(ip, datagram->entry, datagram->v6) || (datagram->entry->traits & (VERSION_3 | OVER_IP)) != traits)
		return PEER;
	if (!datagram->over_ip && udp->source != datagram->entry->lac_port)
		return PEER;
	if (traits) {
		if ((const void *)(ids + V3_SESSION + 3 * sizeof(__be32)) > end || !has_extras((const void *)(ids + V3_SESSION), datagram->entry))
			return FORM;
		datagram->encap += (datagram->entry->words & 3) * sizeof(__be32);
	}
	return datagram->octets < datagram->encap + PPP_HEADER ? FORM : FAST;
}

static __always_inline __u8 protocol_to(const struct flow_entry *entry)
{
	return entry->traits & OVER_IP ? IPPROTO_L2TPV3 : IPPROTO_UDP;
}

/* The bytes between the outer IP header and a packet for a subscriber. */
static __always_inline __u32 encap_length(const struct flow_entry *entry)
{
	__u32 udp = entry->traits & OVER_IP ? 0 : sizeof(struct udphdr) + V3_OVER_UDP;

	if (!(entry->traits & VERSION_3))
		return sizeof(struct udphdr) + L2TP_HEADER + PPP_HEADER;
	return udp + V3_SESSION + (entry->words & 3) * sizeof(__be32) + V3_PPP_HEADER;
}

/* The route to a peer as the slow path gets it: a datagram from a socket is routed as if it had come from the
 * loopback interface, whatever `ip rule iif` says about the interface on which the packet inside arrived. */
static __always_inline enum outcome lookup_local_route(struct xdp_md *ctx, struct hop *hop)
{
	struct bpf_fib_lookup ingress = hop->fib;
	int result;

	if (hop->is_from_trunk)
		return lookup_route(ctx, hop, LOOPBACK, 0);
	/* If the host blocks forwarding from that interface (disabled, `prohibit`, an isolated VRF), the kernel
	 * decides. */
	ingress.ifindex = ctx->ingress_ifindex;
	result = bpf_fib_lookup(ctx, &ingress, sizeof(ingress), 0);
	if (result != BPF_FIB_LKUP_RET_SUCCESS && result != BPF_FIB_LKUP_RET_NO_NEIGH && result != BPF_FIB_LKUP_RET_FRAG_NEEDED)
		return ROUTE;
	return lookup_route(ctx, hop, LOOPBACK, 0);
}

/* A cached `lookup_local_route` for IPv4 peers. Thousands of sessions share a few peers, so a result is reused for
 * one tick. */
static __always_inline enum outcome lookup_cached_route(struct xdp_md *ctx, struct hop *hop, struct cpu_cache *cache)
{
	__u32 nic = ctx->ingress_ifindex, octets = hop->fib.tot_len, marks = hop->fib.dport << 8 | hop->fib.tos;
	__u64 ends = (__u64)hop->fib.ipv4_src << 32 | hop->fib.ipv4_dst, rest = (__u64)nic << 32 | marks;
	struct cached_route *known = &cache->hops[(hop->fib.ipv4_dst ^ marks) * HASH_MULTIPLIER >> (32 - ROUTE_CACHE_BITS)];
	enum outcome why;

	if (!((known->tick ^ cache->tick) | (known->ends ^ ends) | (known->rest ^ rest) | (known->octets - octets) >> 31)) {
		__builtin_memcpy(hop->fib.smac, known->smac, ETH_ALEN);
		__builtin_memcpy(hop->fib.dmac, known->dmac, ETH_ALEN);
		return set_egress(hop, &known->egress);
	}
	why = lookup_local_route(ctx, hop);
	if (why == FAST) {
		*known = (struct cached_route){ .tick = cache->tick, .ends = ends, .rest = rest, .octets = octets, .egress = hop->egress };
		__builtin_memcpy(known->smac, hop->fib.smac, ETH_ALEN);
		__builtin_memcpy(known->dmac, hop->fib.dmac, ETH_ALEN);
	}
	return why;
}

/* Looks up the route to the session's LAC or LNS. */
static __always_inline enum outcome route_to_peer(struct xdp_md *ctx, struct hop *hop, const struct flow_entry *entry, __u32 octets, __u8 tos,
					      struct cpu_cache *cache)
{
	struct ends6 *ends;

	hop->fib.l4_protocol = protocol_to(entry);
	hop->fib.sport = entry->traits & OVER_IP ? 0 : listen_port;
	hop->fib.dport = entry->lac_port;
	hop->fib.tot_len = octets;
	if (!(entry->traits & OUTER6)) {
		hop->fib.family = AF_INET;
		hop->fib.tos = tos & 0x1c;
		hop->fib.ipv4_src = entry->lns;
		hop->fib.ipv4_dst = entry->lac;
		return lookup_cached_route(ctx, hop, cache);
	}
	ends = of_session(&ends6, entry);
	if (!ends)
		return ROUTE;
	hop->fib.family = AF_INET6;
	hop->fib.flowinfo = bpf_htonl((__u32)tos << 20);
	__builtin_memcpy(hop->fib.ipv6_src, ends->lns, 16);
	__builtin_memcpy(hop->fib.ipv6_dst, ends->lac, 16);
	return lookup_local_route(ctx, hop);
}

/* Writes the outer IPv4 header as the slow path's socket does: DF is clear, and UDP gets no checksum. `octets` is
 * the total length. The Identification is random, because other CPUs and nodes send from the same address. */
static __always_inline struct udphdr *write_ipv4(struct iphdr *ip, const struct flow_entry *entry, __u32 octets, __u8 tos, struct cpu_cache *cache)
{
	__u16 id = (cache->id = cache->id * HASH_MULTIPLIER + 1) >> 16;

	*(__u8 *)ip = 0x45;
	ip->tos = tos;
	ip->tot_len = bpf_htons(octets);
	ip->id = id;
	ip->frag_off = 0;
	ip->ttl = 64;
	ip->protocol = protocol_to(entry);
	ip->saddr = entry->lns;
	ip->daddr = entry->lac;
	ip->check = ~fold(entry->outer_sum + bpf_htons(tos) + ip->tot_len + id);
	return (void *)(ip + 1);
}

static __always_inline void *write_udp(struct udphdr *udp, const struct flow_entry *entry, __u32 octets)
{
	struct l2tp *l2tp = (void *)(udp + 1);

	udp->source = listen_port;
	udp->dest = entry->lac_port;
	udp->len = bpf_htons(octets);
	udp->check = 0;
	l2tp->flags = bpf_htons(2);
	l2tp->tunnel = entry->ids[0];
	l2tp->session = entry->ids[1];
	return l2tp + 1;
}

/* Writes the headers of an L2TPv3 session at `at`, and returns the sum of the words after the UDP header, or -1.
 * `octets` is the length from `at` on. The caller has checked the bounds of ENCAP_MAX bytes. */
static __always_inline int write_v3(void *at, const struct flow_entry *entry, __u32 octets, __be16 protocol)
{
	const struct extras *known = entry->words ? of_session(&extras, entry) : 0;
	__u32 sum = bpf_htons(3) + entry->ids[0] + entry->ids[1] + protocol, count = entry->words & 3;
	struct udphdr *udp = at;
	__be32 *words = at;

	if (!(entry->traits & OVER_IP)) {
		udp->source = listen_port;
		udp->dest = entry->lac_port;
		udp->len = bpf_htons(octets);
		udp->check = 0;
		words = (void *)(udp + 1);
		*words++ = bpf_htonl(3 << 16);
	}
	((__be16 *)words)[0] = entry->ids[0];
	((__be16 *)words)[1] = entry->ids[1];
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

/* Derives the one's complement sum of an inner packet from its header, without reading the payload. This works
 * because the packet's own checksum cancels the payload out. `ip` must already be rewritten. */
static __always_inline __u32 inner_sum(const void *ip, const struct packet_info *info)
{
	const struct iphdr *ip4 = ip;
	const __u16 *words = ip;
	__u32 length = info->octets - sizeof(*ip4);

	if (info->v6)
		return words[0] + words[1] + words[3] + (__u16)~bpf_htons(info->protocol);
	if (info->protocol == IPPROTO_ICMP)
		return 0;
	return (__u16)~fold((ip4->saddr & 0xffff) + (ip4->saddr >> 16) + (ip4->daddr & 0xffff) + (ip4->daddr >> 16) +
			    bpf_htons(info->protocol) + bpf_htons(length));
}

/* Whether `inner_sum` works for this packet. UDP over IPv4 may have no checksum. */
static __always_inline int can_derive_sum(const void *ip, const void *end, const struct packet_info *info)
{
	const struct udphdr *udp = ip + sizeof(struct iphdr);

	if (info->v6)
		return 1;
	if (info->is_fragment || (const void *)(udp + 1) > end)
		return 0;
	return info->protocol == IPPROTO_TCP || info->protocol == IPPROTO_ICMP || (info->protocol == IPPROTO_UDP && udp->check);
}

/* Writes the outer IPv6 header. `octets` is the total length. */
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

/* Writes the UDP checksum, which IPv6 requires (RFC 8200 §8.1). `sum` covers the UDP payload. */
static __always_inline void write_udp_checksum(struct udphdr *udp, const struct ends6 *ends, __u32 sum)
{
	sum += ends->sum + bpf_htons(IPPROTO_UDP) + 2 * udp->len + udp->source + udp->dest;
	udp->check = ~fold(sum);
	if (!udp->check)
		udp->check = 0xffff;
}
