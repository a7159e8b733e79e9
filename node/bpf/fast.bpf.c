/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The fast path: headers off or on, and straight to the next interface.
 *
 * Everything is judged before anything is changed, and what is not understood in full goes up as it came. So the slow path (node/datapath) is the
 * only one that answers, cuts, numbers and learns, and for what is understood both write the same octets. Who teaches one of them something
 * teaches it to the other, or has it go up here.
 *
 * The licence is that which the kernel demands of a program that asks for its routes. */
#include "ethernet.h"
#include "limits.h"
#include "outer.h"
#include "policer.h"
#include "rings.h"
#include "sum.h"

#define ARP_REPLY 2

/* Not static, so that its key is not on the stack of the whole program. */
__noinline int is_protected4(__be32 address)
{
	struct prefix6 mapped = { .length = 128, .address = { 0, 0, bpf_htonl(0xffff), address } };

	return bpf_map_lookup_elem(&protected, &mapped) != 0;
}

/* A packet of a subscriber, of this PPP protocol. It has the octets of an IPv4 header. */
static __always_inline enum outcome judge_inner(__u8 protocol, const void *packet, const void *end, struct found *found)
{
	enum outcome why;

	if (protocol == PPP_IPV4) {
		const struct iphdr *ip = packet;
		why = judge4(ip, end, found);
		if (why != FAST)
			return why;
		if (!ip->saddr || ip->saddr != found->way->inner) {
			struct prefix4 source = { .length = 32, .address = ip->saddr };
			__u32 *owner = bpf_map_lookup_elem(&by_prefix4, &source);
			if (!owner || *owner / 2 != found->way->session)
				return SOURCE;
		}
		return may_be_protected(bpf_ntohl(ip->daddr) >> 16) && is_protected4(ip->daddr) ? PROTECTED : FAST;
	}
	if (protocol == PPP_IPV6) {
		const struct ipv6hdr *ip = packet;
		struct prefix6 source = { .length = 128 };
		__u32 *owner;
		if ((const void *)(ip + 1) > end)
			return INNER;
		why = judge6(ip, end, found);
		if (why != FAST)
			return why;
		if (!(found->way->traits & IPV6) || stays(&ip->saddr) || stays(&ip->daddr))
			return SOURCE;
		__builtin_memcpy(source.address, &ip->saddr, 16);
		owner = bpf_map_lookup_elem(&by_prefix6, &source);
		if (!owner || *owner / 2 != found->way->session)
			return SOURCE;
		if (!all_of_ipv6_may_be() && !may_be_protected((bpf_ntohl(ip->daddr.s6_addr32[0]) * SPREAD) >> 16))
			return FAST;
		__builtin_memcpy(source.address, &ip->daddr, 16);
		return bpf_map_lookup_elem(&protected, &source) ? PROTECTED : FAST;
	}
	return PPP;
}

/* So that of several routers a flow always takes the one that it takes on the slow path. */
static __always_inline void fill_ports(struct bpf_fib_lookup *fib, const void *upper, const void *end)
{
	const __be16 *ports = upper;

	if ((fib->l4_protocol == IPPROTO_TCP || fib->l4_protocol == IPPROTO_UDP) && (const void *)(ports + 2) <= end) {
		fib->sport = ports[0];
		fib->dport = ports[1];
	}
}

/* The route of a subscriber's packet, as if it had come by the TUN. */
static __always_inline enum outcome find_core(struct xdp_md *ctx, struct hop *hop, const void *packet, const void *end, const struct found *found)
{
	hop->fib.tot_len = found->octets;
	hop->fib.l4_protocol = found->protocol;
	if (found->v6) {
		const struct ipv6hdr *ip = packet;
		hop->fib.family = AF_INET6;
		hop->fib.flowinfo = *(const __be32 *)ip & bpf_htonl(0x0fffffff);
		fill_ports(&hop->fib, ip + 1, end);
		__builtin_memcpy(hop->fib.ipv6_src, &ip->saddr, 16);
		__builtin_memcpy(hop->fib.ipv6_dst, &ip->daddr, 16);
	} else {
		const struct iphdr *ip = packet;
		hop->fib.family = AF_INET;
		hop->fib.tos = ip->tos & 0x1c;
		hop->fib.ipv4_src = ip->saddr;
		hop->fib.ipv4_dst = ip->daddr;
		if (!found->hides)
			fill_ports(&hop->fib, ip + 1, end);
	}
	return ask_route(ctx, hop, tun);
}

/* A frame of a session that another LNS serves goes by another tunnel, as it is. */
static __always_inline enum outcome pass_on(struct xdp_md *ctx, const struct frame *frame, const struct datagram *datagram, struct hop *hop, struct recent *recent)
{
	__u32 octets = datagram->octets - datagram->lead, front = sizeof(struct iphdr) + sizeof(struct udphdr) + L2TP_HEADER;
	const struct way *other = find_by_ids((const __be16 *)&datagram->way->inner);
	__u32 slot = other ? other->session * 2 + 1 : ~0U;
	struct way *way = bpf_map_lookup_elem(&ways, &slot);
	enum outcome why;
	void *ip;

	if (!way || way->traits & (OUTER6 | VERSION_3))
		return NO_SESSION;
	if (octets > way->mtu)
		return SIZE;
	why = find_peer(ctx, hop, way, front + octets, datagram->tos & DSCP, recent);
	if (why != FAST)
		return why;
	/* Only the subscriber's leg can have a rate. */
	if (!is_within_rate(datagram->way, UPSTREAM, octets) || !is_within_rate(way, DOWNSTREAM, octets))
		return RATE;
	if (!make_room(ctx, frame->ethernet + datagram->lead, hop->ethernet + front))
		return ROOM;
	count_ppp(datagram->way, UPSTREAM, octets);
	count_ppp(way, DOWNSTREAM, octets);
	ip = begin(ctx, hop, 0);
	if (!ip || ip + front > (void *)(long)ctx->data_end)
		return ROOM;
	write_udp(write_ipv4(ip, way, front + octets, datagram->tos & DSCP, recent), way, front + octets - sizeof(struct iphdr));
	return FAST;
}

/* From a LAC, or from another LNS. `ip` stands behind Ethernet, `udp` behind it, and has all its octets. */
static __always_inline int up(struct xdp_md *ctx, const struct frame *frame, const void *ip, const struct udphdr *udp, int over_ip,
			      struct recent *recent)
{
	struct datagram datagram = { .v6 = frame->kind == bpf_htons(ETH_P_IPV6), .over_ip = over_ip };
	struct found found = {};
	struct hop hop = {};
	enum outcome why = judge_outer(ip, udp, frame->end, &datagram);
	__u32 lead = datagram.lead;
	enum treatment treatment;
	const __u8 *at;
	void *packet;

	if (why != FAST)
		goto slow;
	/* The slow path finds the IP packet inside a frame, and marks it. */
	why = MARKS;
	if ((datagram.tos & ECN) == CE && datagram.way->traits & (ETHERNET | ONWARD))
		goto slow;
	if (datagram.way->traits & ETHERNET)
		return carries_ethernet ? to_trunk(ctx, datagram.way, frame->ethernet + lead, datagram.octets - lead) : XDP_PASS;
	if (datagram.way->traits & ONWARD) {
		why = pass_on(ctx, frame, &datagram, &hop, recent);
		if (why != FAST)
			goto slow;
		pad(ctx, ETH_ZLEN);
		return send(hop.exit.port, ONWARD_TO);
	}
	found.way = datagram.way;
	at = ip + (lead & 127);
	why = FORM;
	if ((void *)(at + PPP_HEADER) > frame->end)
		goto slow;
	/* Both may be missing (RFC 1661 §6.5 and §6.6). */
	if (at[0] == 0xff && at[1] == 0x03) {
		at += 2;
		lead += 2;
	}
	if (at[0] == 0) {
		at++;
		lead++;
	}
	lead++;
	packet = (void *)ip + (lead & 127);
	if (packet + sizeof(struct iphdr) > frame->end)
		goto slow;
	why = judge_inner(at[0], packet, frame->end, &found);
	if (why != FAST)
		goto slow;
	/* Padding behind it would leave with it. */
	why = INNER;
	if (found.octets + lead != datagram.octets || packet + (found.v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)) > frame->end)
		goto slow;
	why = carry_marks(&found, datagram.tos);
	if (why == FAST)
		why = filter(packet, frame->end, &found, 1);
	if (why == FAST)
		why = find_core(ctx, &hop, packet, frame->end, &found);
	if (why != FAST)
		goto slow;
	why = RATE;
	treatment = treat(packet, frame->end, &found, UPSTREAM);
	if (treatment == QUEUE)
		goto slow;
	if (treatment != FORWARD)
		return XDP_DROP;
	/* From here on the packet is ours. */
	count_ppp(found.way, UPSTREAM, found.octets);
	pass(packet, frame->end, &found);
	if (!make_room(ctx, frame->ethernet + lead, hop.ethernet) || !begin(ctx, &hop, found.v6))
		return XDP_ABORTED;
	pad(ctx, ETH_ZLEN);
	return send(hop.exit.port, FAST);
slow:
	note(why);
	return XDP_PASS;
}

/* Whose packet it is that came from the core, and what there is to say of it. */
static __always_inline enum outcome judge_down(const struct frame *frame, const void *packet, struct found *found)
{
	if (frame->kind == bpf_htons(ETH_P_IP)) {
		const struct iphdr *ip = packet;
		struct prefix4 destination = { .length = 32 };
		if ((const void *)(ip + 1) > frame->end)
			return FORM;
		destination.address = ip->daddr;
		found->way = find_by_address(destination.address);
		if (!found->way)
			found->way = find(&by_prefix4, &destination);
		if (!found->way)
			return NO_SESSION;
		/* Our own datagrams, which would come back for ever, are for the slow path to drop. */
		if (is_martian(ip->saddr) || ip->saddr == found->way->lns)
			return SOURCE;
		return judge4(ip, frame->end, found);
	}
	if (frame->kind == bpf_htons(ETH_P_IPV6)) {
		const struct ipv6hdr *ip = packet;
		struct prefix6 destination = { .length = 128 };
		if ((const void *)(ip + 1) > frame->end)
			return FORM;
		__builtin_memcpy(destination.address, &ip->daddr, 16);
		found->way = find(&by_prefix6, &destination);
		if (!found->way)
			return NO_SESSION;
		return !(found->way->traits & IPV6) || stays(&ip->saddr) ? SOURCE : judge6(ip, frame->end, found);
	}
	return NOT_OURS;
}

/* Writes all that stands between Ethernet and a packet for a subscriber. `lead` is `lead_to` its way. */
static __always_inline void *write_lead(void *ip, const void *end, const struct found *found, __u32 lead, struct recent *recent)
{
	const struct way *way = found->way;
	__u32 octets = lead + found->octets;
	struct ends6 *ends = way->traits & OUTER6 ? bpf_map_lookup_elem(&ends6, &way->session) : 0;
	__be16 protocol = found->v6 ? bpf_htons(PPP_IPV6) : bpf_htons(PPP_IPV4);
	struct udphdr *udp;
	void *packet;
	int sum;

	if (ends) {
		if (ip + sizeof(struct ipv6hdr) + LEAD_MAX > end)
			return 0;
		udp = write_ipv6(ip, ends, octets + sizeof(struct ipv6hdr), found->tos & DSCP, protocol_to(way));
	} else {
		if (ip + sizeof(struct iphdr) + LEAD_MAX > end)
			return 0;
		udp = write_ipv4(ip, way, octets + sizeof(struct iphdr), found->tos & DSCP, recent);
	}
	if (way->traits & VERSION_3) {
		sum = write_v3(udp, way, octets, protocol);
	} else {
		struct ppp *ppp = write_udp(udp, way, octets);
		ppp->all_stations = 0xff;
		ppp->unnumbered = 0x03;
		ppp->protocol = protocol;
		sum = bpf_htons(2) + way->ids[0] + way->ids[1] + bpf_htons(0xff03) + protocol;
	}
	packet = (void *)udp + (lead & 31);
	if (sum < 0 || packet + sizeof(struct iphdr) > end)
		return 0;
	pass(packet, end, found);
	if (ends && !(way->traits & OVER_IP))
		write_sum(udp, ends, sum + sum_of(packet, found));
	return packet;
}

/* From the core. */
static __always_inline int down(struct xdp_md *ctx, const struct frame *frame, const void *packet, struct recent *recent)
{
	struct found found = {};
	struct hop hop = {};
	enum outcome why = judge_down(frame, packet, &found);
	__u32 front, lead, unfinished;
	enum treatment treatment;
	int padding;
	void *ip;

	if (why != FAST)
		goto slow;
	why = SIZE;
	if (found.octets > found.way->mtu)
		goto slow;
	why = INNER;
	if (packet + found.octets > frame->end)
		goto slow;
	lead = lead_to(found.way);
	front = sizeof(struct iphdr) + lead;
	/* `write_lead` needs so many bytes, which the shortest packets over IP do not reach. */
	if (lead + found.octets < LEAD_MAX)
		goto slow;
	padding = frame->end - packet;
	/* Otherwise the compiler may add to the pointer in 32 bits, which Linux 6.1 rejects. */
	barrier_var(padding);
	padding -= found.octets;
	found.marks = found.tos & ECN;
	if (found.way->traits & OUTER6) {
		front += sizeof(struct ipv6hdr) - sizeof(struct iphdr);
		if (!(found.way->traits & OVER_IP) && !tells_sum(packet, frame->end, &found))
			goto slow;
	}
	why = filter(packet, frame->end, &found, 0);
	if (why == FAST)
		why = find_peer(ctx, &hop, found.way, front + found.octets, found.tos & DSCP, recent);
	if (why != FAST)
		goto slow;
	unfinished = unfinished_at(packet, frame->end, &found);
	treatment = treat(packet, frame->end, &found, DOWNSTREAM);
	if (treatment == QUEUE) {
		enum handed handed = hand_over(ctx, frame->ethernet, &found, unfinished);

		note(handed == NO_ROOM ? RING_FULL : RATE);
		return handed == TAKEN ? XDP_DROP : XDP_PASS;
	}
	if (treatment != FORWARD)
		return XDP_DROP;
	why = ROOM;
	if (!make_room(ctx, frame->ethernet, hop.ethernet + front))
		goto slow;
	/* What filled a short frame up is no part of the datagram. */
	if (padding > 0 && bpf_xdp_adjust_tail(ctx, -padding))
		return XDP_ABORTED;
	count_ppp(found.way, DOWNSTREAM, found.octets);
	finish_packet(ctx, hop.ethernet + front, &found, unfinished);
	ip = begin(ctx, &hop, found.way->traits & OUTER6);
	if (!ip || !write_lead(ip, (void *)(long)ctx->data_end, &found, lead, recent))
		return XDP_ABORTED;
	return send(hop.exit.port, DOWN);
slow:
	note(why);
	return XDP_PASS;
}

/* Counts an ARP reply from a neighbour that is being probed. The kernel gets the reply too. */
static __always_inline void hear(const struct frame *frame)
{
	/* IPv4 over Ethernet (RFC 826). */
	const struct {
		__be16 hardware, protocol, lengths, operation;
		__u8 sender_mac[6], sender[4];
	} *arp = frame->data + frame->ethernet;
	__be32 sender;
	__u64 *count;

	if (frame->kind != bpf_htons(ETH_P_ARP) || (void *)(arp + 1) > frame->end || arp->operation != bpf_htons(ARP_REPLY))
		return;
	__builtin_memcpy(&sender, arp->sender, sizeof(sender));
	count = bpf_map_lookup_elem(&answers, &sender);
	if (count)
		__sync_fetch_and_add(count, 1);
}

/* Whether a packet is for this LNS. A subscriber may have pseudowires of its own over IP, whose Session IDs are not known here. */
static __always_inline int is_l2tp(const struct frame *frame, const void *ip, const struct udphdr *udp, __u8 protocol)
{
	if (protocol == IPPROTO_UDP)
		return udp->dest == listen_port;
	return find_by_ids((const void *)udp) || find_static(ip, frame->end, frame->kind == bpf_htons(ETH_P_IPV6), 0, (const void *)udp);
}

/* "frags": it may be shown the first piece of a frame alone. Drivers refuse other programs at an MTU beyond a page of memory. */
SEC("xdp.frags")
int fast(struct xdp_md *ctx)
{
	__u32 card = ctx->ingress_ifindex, length = sizeof(struct iphdr);
	struct recent *recent;
	__u64 *address;
	struct frame frame;
	const void *ip;
	__u8 protocol;

	if (!read_ethernet(ctx, &frame))
		goto other;
	/* Before the address is checked: a VLAN can have its own. */
	hear(&frame);
	/* A switch also floods frames that are for other hosts. */
	address = bpf_map_lookup_elem(&own, &card);
	if (!address && carries_ethernet)
		return from_trunk(ctx);
	if (!address || (*(__u64 *)frame.data & 0xffffffffffffULL) != *address)
		goto other;
	ip = frame.data + frame.ethernet;
	if (frame.kind == bpf_htons(ETH_P_IP)) {
		const struct iphdr *ip4 = ip;
		if ((void *)(ip4 + 1) > frame.end)
			goto other;
		protocol = *(__u8 *)ip4 == 0x45 && !(ip4->frag_off & bpf_htons(IS_FRAGMENT)) ? ip4->protocol : 0;
	} else if (frame.kind == bpf_htons(ETH_P_IPV6)) {
		const struct ipv6hdr *ip6 = ip;
		if ((void *)(ip6 + 1) > frame.end)
			goto other;
		protocol = ip6->nexthdr;
		length = sizeof(*ip6);
	} else {
		goto other;
	}
	recent = recent_if_leased();
	if (!recent) {
		note(LEASE);
		return XDP_PASS;
	}
	if (bpf_xdp_get_buff_len(ctx) != frame.end - frame.data) {
		note(SIZE);
		return XDP_PASS;
	}
	if (protocol == IPPROTO_UDP || protocol == IPPROTO_L2TPV3) {
		const struct udphdr *udp = ip + length;
		if ((void *)(udp + 1) <= frame.end && is_l2tp(&frame, ip, udp, protocol))
			return up(ctx, &frame, ip, udp, protocol != IPPROTO_UDP, recent);
	}
	return down(ctx, &frame, ip, recent);
other:
	note(NOT_OURS);
	return XDP_PASS;
}

/* Sends a frame by the card that it is said to have come from, as what is forwarded leaves: so a card is tried before it takes over. */
SEC("xdp.frags")
int probe(struct xdp_md *ctx)
{
	return bpf_redirect_map(&ports, ctx->ingress_ifindex, 0);
}

char _license[] SEC("license") = "Dual MIT/GPL";
/* What it was compiled from; a test compares. */
static const char compiled_from[] __attribute__((section("origin"), used)) = COMPILED_FROM;
