/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The XDP fast path: encapsulates or decapsulates a packet, and redirects it to the output interface.
 *
 * All checks run before the first change, and a packet that the program cannot handle completely goes to the slow
 * path unchanged. Only the slow path replies, fragments, sequences and learns addresses. Both paths must write the
 * same bytes, so a new feature must be added to both, or its packets must take the slow path.
 *
 * The kernel allows route lookups only from programs with a GPL-compatible licence. */
#include "ethernet.h"
#include "limits.h"
#include "mirror.h"
#include "outer.h"
#include "policer.h"
#include "rings.h"
#include "sum.h"
#include "vrfs.h"

#define ARP_REPLY 2

/* Not static, so that its key is not on the stack of the whole program. */
__noinline int is_protected4(__be32 address)
{
	struct prefix6 mapped = { .length = 128, .address = { 0, 0, bpf_htonl(0xffff), address } };

	return bpf_map_lookup_elem(&protected, &mapped) != 0;
}

/* Validates an upstream packet with this PPP protocol, and in the default VRF also its addresses. The caller has
 * checked the bounds of 20 bytes. `sender` is the slot of the source address if that is already known, or 0. */
static __always_inline enum outcome check_upstream(__u8 protocol, const void *packet, const void *end, __u32 sender, struct packet_info *info)
{
	enum outcome why;

	if (protocol == PPP_IPV4) {
		const struct iphdr *ip = packet;
		why = check_ipv4(ip, end, info);
		if (why != FAST || info->entry->vrf)
			return why;
		if ((!ip->saddr || ip->saddr != info->entry->inner) && (sender ?: slot_of_ipv4(ip->saddr)) / 2 != info->entry->session)
			return SOURCE;
		return may_be_protected(bpf_ntohl(ip->daddr) >> 16) && is_protected4(ip->daddr) ? PROTECTED : FAST;
	}
	if (protocol == PPP_IPV6) {
		const struct ipv6hdr *ip = packet;
		struct prefix6 destination = { .length = 128 };
		if ((const void *)(ip + 1) > end)
			return INNER;
		why = check_ipv6(ip, end, info);
		if (why != FAST)
			return why;
		if (!(info->entry->traits & IPV6) || is_unroutable6(&ip->saddr) || is_unroutable6(&ip->daddr))
			return SOURCE;
		if (info->entry->vrf)
			return FAST;
		if ((sender ?: slot_of_ipv6(&ip->saddr)) / 2 != info->entry->session)
			return SOURCE;
		if (!any_ipv6_may_be_protected() && !may_be_protected((bpf_ntohl(ip->daddr.s6_addr32[0]) * HASH_MULTIPLIER) >> 16))
			return FAST;
		__builtin_memcpy(destination.address, &ip->daddr, 16);
		return bpf_map_lookup_elem(&protected, &destination) ? PROTECTED : FAST;
	}
	return PPP;
}

/* Adds the ports to a route lookup, so that ECMP selects the same router as on the slow path. */
static __always_inline void fill_ports(struct bpf_fib_lookup *fib, const void *upper, const void *end)
{
	const __be16 *ports = upper;

	if ((fib->l4_protocol == IPPROTO_TCP || fib->l4_protocol == IPPROTO_UDP) && (const void *)(ports + 2) <= end) {
		fib->sport = ports[0];
		fib->dport = ports[1];
	}
}

/* Looks up the route of an upstream packet as if it had arrived on the TUN interface, or in its VRF. */
static __always_inline enum outcome route_to_core(struct xdp_md *ctx, struct hop *hop, const void *packet, const void *end, const struct packet_info *info)
{
	__u32 vrf = info->entry->vrf;

	hop->fib.tot_len = info->octets;
	hop->fib.l4_protocol = info->protocol;
	if (info->v6) {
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
		if (!info->is_fragment)
			fill_ports(&hop->fib, ip + 1, end);
	}
	return lookup_route(ctx, hop, vrf ? device_for_uploads(vrf) : tun, vrf ? BPF_FIB_LOOKUP_DIRECT : 0);
}

/* Tunnel switching: relays the PPP frame unchanged into the tunnel of the other leg. */
static __always_inline enum outcome switch_frame(struct xdp_md *ctx, const struct frame *frame, const struct datagram *datagram, struct hop *hop, struct cpu_cache *cache)
{
	__u32 octets = datagram->octets - datagram->encap, front = sizeof(struct iphdr) + sizeof(struct udphdr) + L2TP_HEADER;
	const struct flow_entry *other = find_by_ids((const __be16 *)&datagram->entry->inner);
	__u32 slot = other ? other->session * 2 + 1 : ~0U;
	struct flow_entry *entry = bpf_map_lookup_elem(&ways, &slot);
	enum outcome why;
	void *ip;

	if (!entry || entry->traits & (OUTER6 | VERSION_3))
		return NO_SESSION;
	if (octets > entry->mtu)
		return SIZE;
	why = route_to_peer(ctx, hop, entry, front + octets, datagram->tos & DSCP, cache);
	if (why != FAST)
		return why;
	/* Only the subscriber's leg can have a rate. */
	if (!is_within_rate(datagram->entry, UPSTREAM, octets, cache) || !is_within_rate(entry, DOWNSTREAM, octets, cache))
		return RATE;
	if (!resize_headers(ctx, frame->ethernet + datagram->encap, hop->ethernet + front))
		return ROOM;
	count_ppp(datagram->entry, UPSTREAM, octets);
	count_ppp(entry, DOWNSTREAM, octets);
	mirror(ctx, datagram->entry, hop->ethernet + front, octets);
	mirror(ctx, entry, hop->ethernet + front, octets);
	ip = write_ethernet(ctx, hop, 0);
	if (!ip || ip + front > (void *)(long)ctx->data_end)
		return ABORTED;
	write_udp(write_ipv4(ip, entry, front + octets, datagram->tos & DSCP, cache), entry, front + octets - sizeof(struct iphdr));
	return FAST;
}

/* Forwards a datagram from a LAC or another LNS. The caller has checked the bounds of the headers `ip` and `udp`. */
static __always_inline int forward_upstream(struct xdp_md *ctx, const struct frame *frame, const void *ip, const struct udphdr *udp, int over_ip,
			      struct cpu_cache *cache)
{
	struct datagram datagram = { .v6 = frame->kind == bpf_htons(ETH_P_IPV6), .over_ip = over_ip };
	struct packet_info info = {};
	struct hop hop = {};
	enum outcome why = check_outer(ctx, frame, ip, udp, &datagram);
	__u32 encap = datagram.encap;
	enum treatment treatment;
	const __u8 *at;
	void *packet;

	if (why != FAST)
		goto slow;
	/* The slow path finds the IP packet inside a frame, and marks it. */
	why = MARKS;
	if ((datagram.tos & ECN) == CE && datagram.entry->traits & (ETHERNET | SWITCHED))
		goto slow;
	if (datagram.entry->traits & ETHERNET)
		return carries_ethernet ? to_trunk(ctx, datagram.entry, frame->ethernet + encap, datagram.octets - encap) : XDP_PASS;
	if (datagram.entry->traits & SWITCHED) {
		why = switch_frame(ctx, frame, &datagram, &hop, cache);
		if (why == ABORTED)
			return abort_frame();
		if (why != FAST)
			goto slow;
		pad(ctx, ETH_ZLEN);
		return send(hop.egress.port, ONWARD_TO);
	}
	info.entry = datagram.entry;
	at = ip + (encap & 127);
	why = FORM;
	if ((void *)(at + PPP_HEADER) > frame->end)
		goto slow;
	at = skip_to_protocol(at, &encap);
	encap++;
	packet = (void *)ip + (encap & 127);
	if (packet + sizeof(struct iphdr) > frame->end)
		goto slow;
	why = check_upstream(at[0], packet, frame->end, datagram.sender, &info);
	if (why == FAST && info.entry->vrf)
		why = check_addresses_in_vrf(ctx, frame->ethernet + encap, info.entry->session);
	if (why != FAST)
		goto slow;
	/* Reject padding after the inner packet, because it would be forwarded too. */
	why = INNER;
	if (info.octets + encap != datagram.octets || packet + (info.v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr)) > frame->end)
		goto slow;
	why = propagate_ecn(&info, datagram.tos);
	if (why == FAST)
		why = filter(packet, frame->end, &info, 1);
	if (why == FAST)
		why = route_to_core(ctx, &hop, packet, frame->end, &info);
	if (why != FAST)
		goto slow;
	why = RATE;
	treatment = apply_rate_limit(packet, frame->end, &info, UPSTREAM, cache);
	if (treatment == QUEUE)
		goto slow;
	if (treatment != FORWARD)
		return XDP_DROP;
	why = ROOM;
	if (!resize_headers(ctx, frame->ethernet + encap, hop.ethernet))
		goto slow;
	/* From here on, the packet can no longer go to the slow path. */
	count_ppp(info.entry, UPSTREAM, info.octets);
	mirror(ctx, info.entry, hop.ethernet, info.octets);
	packet = write_ethernet(ctx, &hop, info.v6);
	if (!packet || packet + sizeof(struct iphdr) > (void *)(long)ctx->data_end)
		return abort_frame();
	rewrite_inner(packet, (void *)(long)ctx->data_end, &info);
	pad(ctx, ETH_ZLEN);
	return send(hop.egress.port, FAST);
slow:
	count_outcome(why);
	return XDP_PASS;
}

/* Whether the kernel would drop the packet at `offset` because of a blackhole, unreachable or prohibit route. Not
 * static, so that verifiers check it once. */
__noinline int has_drop_route(struct xdp_md *ctx, __u32 offset)
{
	struct bpf_fib_lookup fib = { .ifindex = ctx->ingress_ifindex };
	struct vrf_prefix key = {};
	int result;

	if (!read_address(ctx, offset, TO, &key))
		return 0;
	fib.family = key.v6 ? AF_INET6 : AF_INET;
	__builtin_memcpy(fib.ipv6_dst, key.address, sizeof(key.address));
	result = bpf_fib_lookup(ctx, &fib, sizeof(fib), 0);
	return result >= BPF_FIB_LKUP_RET_BLACKHOLE && result <= BPF_FIB_LKUP_RET_PROHIBIT;
}

/* Finds the session of a packet from the core, and validates the packet. */
static __always_inline enum outcome check_downstream(struct xdp_md *ctx, const struct frame *frame, const void *packet, vrf_ingress vrf, struct packet_info *info)
{
	if (frame->kind == bpf_htons(ETH_P_IP)) {
		const struct iphdr *ip = packet;
		if ((const void *)(ip + 1) > frame->end)
			return FORM;
		info->entry = entry_in(vrf ? slot_in_vrf(ctx, vrf) : slot_of_ipv4(ip->daddr));
		if (!info->entry)
			return NO_SESSION;
		/* The LNS's own datagrams would loop forever, so the slow path drops them. */
		if (is_martian(ip->saddr) || ip->saddr == info->entry->lns)
			return SOURCE;
		return check_ipv4(ip, frame->end, info);
	}
	if (frame->kind == bpf_htons(ETH_P_IPV6)) {
		const struct ipv6hdr *ip = packet;
		if ((const void *)(ip + 1) > frame->end)
			return FORM;
		info->entry = entry_in(vrf ? slot_in_vrf(ctx, vrf) : slot_of_ipv6(&ip->daddr));
		if (!info->entry)
			return NO_SESSION;
		return !(info->entry->traits & IPV6) || is_unroutable6(&ip->saddr) ? SOURCE : check_ipv6(ip, frame->end, info);
	}
	return NOT_OURS;
}

/* Writes the outer IP, UDP, L2TP and PPP headers, and rewrites the inner packet. `encap` is the entry's
 * `encap_length`. */
static __always_inline void *encapsulate(void *ip, const void *end, const struct packet_info *info, __u32 encap, struct cpu_cache *cache)
{
	const struct flow_entry *entry = info->entry;
	__u32 octets = encap + info->octets;
	struct ends6 *ends = entry->traits & OUTER6 ? of_session(&ends6, entry) : 0;
	__be16 protocol = info->v6 ? bpf_htons(PPP_IPV6) : bpf_htons(PPP_IPV4);
	struct udphdr *udp;
	void *packet;
	int sum;

	if (ends) {
		if (ip + sizeof(struct ipv6hdr) + ENCAP_MAX > end)
			return 0;
		udp = write_ipv6(ip, ends, octets + sizeof(struct ipv6hdr), info->tos & DSCP, protocol_to(entry));
	} else {
		if (ip + sizeof(struct iphdr) + ENCAP_MAX > end)
			return 0;
		udp = write_ipv4(ip, entry, octets + sizeof(struct iphdr), info->tos & DSCP, cache);
	}
	if (entry->traits & VERSION_3) {
		sum = write_v3(udp, entry, octets, protocol);
	} else {
		struct ppp *ppp = write_udp(udp, entry, octets);
		ppp->all_stations = 0xff;
		ppp->unnumbered = 0x03;
		ppp->protocol = protocol;
		sum = bpf_htons(2) + entry->ids[0] + entry->ids[1] + bpf_htons(0xff03) + protocol;
	}
	packet = (void *)udp + (encap & 31);
	if (sum < 0 || packet + sizeof(struct iphdr) > end)
		return 0;
	rewrite_inner(packet, end, info);
	if (ends && !(entry->traits & OVER_IP))
		write_udp_checksum(udp, ends, sum + inner_sum(packet, info));
	return packet;
}

/* Forwards a packet from the core to a subscriber. */
static __always_inline int forward_downstream(struct xdp_md *ctx, const struct frame *frame, const void *packet, vrf_ingress vrf, struct cpu_cache *cache)
{
	struct packet_info info = {};
	struct hop hop = {};
	enum outcome why = check_downstream(ctx, frame, packet, vrf, &info);
	__u32 front, encap, unfinished;
	enum treatment treatment;
	int padding;
	void *ip;

	if (why != FAST)
		goto slow;
	/* `slot_in_vrf` has asked the kernel already. */
	why = ROUTE;
	if (cache->drop_routes >> info.v6 & 1 && !vrf && has_drop_route(ctx, frame->ethernet))
		goto slow;
	why = SIZE;
	if (info.octets > info.entry->mtu)
		goto slow;
	why = INNER;
	if (packet + info.octets > frame->end)
		goto slow;
	encap = encap_length(info.entry);
	front = sizeof(struct iphdr) + encap;
	/* `encapsulate` needs ENCAP_MAX bytes, and the shortest packets of L2TPv3 over IP have fewer. */
	if (encap + info.octets < ENCAP_MAX)
		goto slow;
	padding = frame->end - packet;
	/* Otherwise the compiler may add to the pointer in 32 bits, which Linux 6.1 rejects. */
	barrier_var(padding);
	padding -= info.octets;
	info.marks = info.tos & ECN;
	if (info.entry->traits & OUTER6) {
		front += sizeof(struct ipv6hdr) - sizeof(struct iphdr);
		if (!(info.entry->traits & OVER_IP) && !can_derive_sum(packet, frame->end, &info))
			goto slow;
	}
	why = filter(packet, frame->end, &info, 0);
	if (why == FAST)
		why = route_to_peer(ctx, &hop, info.entry, front + info.octets, info.tos & DSCP, cache);
	if (why != FAST)
		goto slow;
	unfinished = partial_checksum_offset(packet, frame->end, &info);
	treatment = apply_rate_limit(packet, frame->end, &info, DOWNSTREAM, cache);
	if (treatment == QUEUE) {
		enum ring_result result = copy_to_ring(ctx, frame->ethernet, &info, unfinished, cache->now);

		count_outcome(result == NO_ROOM ? RING_FULL : RATE);
		return result == TAKEN ? XDP_DROP : XDP_PASS;
	}
	if (treatment != FORWARD)
		return XDP_DROP;
	why = ROOM;
	if (!resize_headers(ctx, frame->ethernet, hop.ethernet + front))
		goto slow;
	/* Remove the Ethernet padding, which is not part of the datagram. */
	if (padding > 0 && bpf_xdp_adjust_tail(ctx, -padding))
		return abort_frame();
	count_ppp(info.entry, DOWNSTREAM, info.octets);
	finish_packet(ctx, hop.ethernet + front, &info, unfinished);
	mirror(ctx, info.entry, hop.ethernet + front, info.octets);
	ip = write_ethernet(ctx, &hop, info.entry->traits & OUTER6);
	if (!ip || !encapsulate(ip, (void *)(long)ctx->data_end, &info, encap, cache))
		return abort_frame();
	return send(hop.egress.port, DOWN);
slow:
	count_outcome(why);
	return XDP_PASS;
}

/* Counts an ARP reply from a neighbour that is being probed. The kernel gets the reply too. */
static __always_inline void count_arp_reply(const struct frame *frame)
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

/* Whether a packet is for this LNS. A subscriber may have pseudowires of its own over IP, whose Session IDs are not
 * known here. */
static __always_inline int is_l2tp(const struct frame *frame, const void *ip, const struct udphdr *udp, __u8 protocol)
{
	if (protocol == IPPROTO_UDP)
		return udp->dest == listen_port;
	return find_by_ids((const void *)udp) || find_static(ip, frame->end, frame->kind == bpf_htons(ETH_P_IPV6), 0, (const void *)udp);
}

/* Whether the kernel accepts the tag of a frame. VLAN 0 only carries a priority. */
__noinline int is_in_own_vlan(struct xdp_md *ctx)
{
	const struct tagged *frame = (void *)(long)ctx->data;
	__u64 key;

	if ((void *)(frame + 1) > (void *)(long)ctx->data_end)
		return 0;
	key = bpf_ntohs(frame->control) & VLAN_ID;
	if (!key)
		return 1;
	key |= (__u64)ctx->ingress_ifindex << 32;
	return bpf_map_lookup_elem(&own_vlans, &key) != 0;
}

/* "frags" declares support for multi-buffer frames. Drivers require it if the MTU exceeds a memory page. */
SEC("xdp.frags")
int fast(struct xdp_md *ctx)
{
	__u32 length = sizeof(struct iphdr);
	vrf_ingress vrf = 0;
	struct cpu_cache *cache = current_cache();
	struct frame frame;
	const void *ip;
	__u8 protocol;

	if (!cache || !read_ethernet(ctx, &frame))
		goto other;
	/* This precedes the MAC address check, because a VLAN can have its own address. */
	count_arp_reply(&frame);
	if (!find_own(ctx->ingress_ifindex, cache)) {
		if (carries_ethernet)
			return from_trunk(ctx, cache);
		goto other;
	}
	/* A VRF's VLAN has another address. A switch also floods frames that are for other hosts. */
	if ((*(__u64 *)frame.data & 0xffffffffffffULL) != cache->mac) {
		vrf = vrf_of_frame(ctx);
		if (!vrf)
			goto other;
	} else if (frame.ethernet != ETH_HLEN && !is_in_own_vlan(ctx)) {
		goto other;
	}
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
	if (!is_leased(cache)) {
		count_outcome(LEASE);
		return XDP_PASS;
	}
	if (bpf_xdp_get_buff_len(ctx) != frame.end - frame.data) {
		count_outcome(SIZE);
		return XDP_PASS;
	}
	/* No LAC is in a VRF. */
	if (!vrf && (protocol == IPPROTO_UDP || protocol == IPPROTO_L2TPV3)) {
		const struct udphdr *udp = ip + length;
		if ((void *)(udp + 1) <= frame.end && is_l2tp(&frame, ip, udp, protocol))
			return forward_upstream(ctx, &frame, ip, udp, protocol != IPPROTO_UDP, cache);
	}
	return forward_downstream(ctx, &frame, ip, vrf, cache);
other:
	/* With jumbo frames, mlx5 leaves the first buffer empty. */
	length = ctx->data_end - ctx->data;
	count_outcome(length < ETH_ZLEN && bpf_xdp_get_buff_len(ctx) > length ? SPLIT : NOT_OURS);
	return XDP_PASS;
}

/* Redirects a test frame to the NIC that the daemon gives as its ingress. This tests a NIC before the fast path uses
 * it. */
SEC("xdp.frags")
int probe(struct xdp_md *ctx)
{
	return bpf_redirect_map(&ports, ctx->ingress_ifindex, 0);
}

char _license[] SEC("license") = "Dual MIT/GPL";
/* A hash of the sources. A test uses it to detect an outdated object file. */
static const char compiled_from[] __attribute__((section("origin"), used)) = COMPILED_FROM;
