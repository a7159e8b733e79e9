/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Unicast frames of Ethernet pseudowires, between a trunk and a peer (node/dataplane/src/ethernet). Broadcast and multicast frames take the slow
 * path, which limits their rate and filters link control protocols. */
#pragma once
#include "limits.h"
#include "outer.h"
#include "sum.h"

#define VLAN_ID 0x0fff

/* The start of a frame, if it has a tag. */
struct tagged {
	struct macs macs;
	__be16 kind, control;
};

/* Whether a frame is from one host to one host. */
static __always_inline int is_unicast(const struct tagged *frame)
{
	const __u16 *words = (const void *)frame;

	return !((words[0] | words[3]) & bpf_htons(0x0100)) && (words[3] | words[4] | words[5]);
}

/* The bytes by which a frame is longer on the trunk than in the pseudowire. */
static __always_inline __u32 added_tag(const struct way *way)
{
	return way->filters && !(way->traits & CARRIES_TAG) ? VLAN_HEADER : 0;
}

/* `octets`: the length of the frame inside the pseudowire, which starts `lead` bytes into the packet. Not static, so that the verifier checks it once. */
__noinline int write_to_trunk(struct xdp_md *ctx, __u32 slot, __u32 lead, __u32 octets)
{
	struct way *way = bpf_map_lookup_elem(&ways, &slot);
	struct tagged *frame = (void *)(long)ctx->data + (lead & 127), head;
	const struct trunk *trunk;
	enum outcome why = FORM;
	__u32 added, tag;

	/* Padding behind the datagram would leave with the frame. */
	if (!way || (void *)(frame + 1) > (void *)(long)ctx->data_end || octets < sizeof(head) + sizeof(head.kind) ||
	    lead + octets != bpf_xdp_get_buff_len(ctx))
		goto slow;
	head = *frame;
	why = INNER;
	if (!is_unicast(&head) || (way->traits & CARRIES_TAG && head.kind != bpf_htons(ETH_P_8021Q)))
		goto slow;
	why = PORT;
	trunk = bpf_map_lookup_elem(&trunks, &way->inner);
	if (!trunk || !trunk->port || trunk->is_whole != !way->filters)
		goto slow;
	added = added_tag(way);
	tag = way->filters || head.kind == bpf_htons(ETH_P_8021Q) ? VLAN_HEADER : 0;
	why = SIZE;
	if (octets + added > trunk->mtu + ETH_HLEN + tag)
		goto slow;
	if (!police(way, octets)) {
		count_policed(way, UPSTREAM);
		return XDP_DROP;
	}
	count(way, octets);
	if (way->filters) {
		head.control = (added ? 0 : head.control & ~bpf_htons(VLAN_ID)) | bpf_htons(way->filters);
		head.kind = bpf_htons(ETH_P_8021Q);
	}
	if (!make_room(ctx, lead, added))
		return XDP_ABORTED;
	frame = (void *)(long)ctx->data;
	if ((void *)(frame + 1) > (void *)(long)ctx->data_end)
		return XDP_ABORTED;
	*frame = head;
	/* The switch may remove the tag, and the frame must still be long enough then. */
	pad(ctx, ETH_ZLEN + (way->filters ? VLAN_HEADER : 0));
	return send(trunk->port, FAST);
slow:
	note(why);
	return XDP_PASS;
}

static __always_inline int to_trunk(struct xdp_md *ctx, const struct way *way, __u32 lead, __u32 octets)
{
	return write_to_trunk(ctx, way->session * 2, lead, octets);
}

/* The downstream way of the pseudowire that takes a frame from this interface. */
static __always_inline struct way *find_by_vlan(__u32 card, const struct tagged *frame)
{
	__u32 *number = bpf_map_lookup_elem(&trunk_of, &card), vlan = 0, key;
	const struct trunk *trunk = number ? bpf_map_lookup_elem(&trunks, number) : 0;
	struct way *way;

	if (!trunk || !trunk->port)
		return 0;
	if (!trunk->is_whole) {
		vlan = frame->kind == bpf_htons(ETH_P_8021Q) ? bpf_ntohs(frame->control) & VLAN_ID : 0;
		if (!vlan)
			return 0;
	}
	key = trunk->number << 16 | vlan;
	way = find(&by_vlan, &key);
	return way && way->traits & ETHERNET && way->inner == trunk->number && way->filters == vlan ? way : 0;
}

/* Finishes the TCP or UDP checksum in a frame of `octets` that came through a virtual interface (see sum.h). The frame has up to two tags. */
__noinline int finish_inner_sum(struct xdp_md *ctx, __u32 octets)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	const __be16 *kinds = data + sizeof(struct macs);
	__u32 start = ETH_HLEN, header = sizeof(struct iphdr), at;
	struct found found = {};
	const struct ipv6hdr *ip6;
	const struct iphdr *ip;
	__be16 kind;

	if ((void *)(kinds + 5) > end)
		return 0;
	kind = kinds[0];
	for (int tag = 1; tag <= 2 && (kind == bpf_htons(ETH_P_8021Q) || kind == bpf_htons(ETH_P_8021AD)); tag++) {
		kind = kinds[2 * tag];
		start += VLAN_HEADER;
	}
	ip = data + start;
	ip6 = data + start;
	if ((void *)(ip + 1) > end)
		return 0;
	if (kind == bpf_htons(ETH_P_IP) && *(const __u8 *)ip == 0x45) {
		found = (struct found){ .octets = host16(ip->tot_len), .protocol = ip->protocol, .hides = !!(ip->frag_off & bpf_htons(IS_FRAGMENT)) };
	} else if (kind == bpf_htons(ETH_P_IPV6)) {
		header = sizeof(*ip6);
		found = (struct found){ .octets = host16(ip6->payload_len) + header, .protocol = ip6->nexthdr, .v6 = 1 };
	}
	at = start + found.octets == octets ? unfinished_at(ip, end, &found) : 0;
	return at && finish_sum(ctx, start + header, start + at);
}

/* Writes all that stands between the outer Ethernet header and the frame's type. `lead`: the bytes between the IP header and the frame. */
static __always_inline int write_frame_lead(struct xdp_md *ctx, const struct hop *hop, const struct way *way, const struct macs *macs, __u32 lead,
					    __u32 octets, struct recent *recent)
{
	struct ends6 *ends = way->traits & OUTER6 ? bpf_map_lookup_elem(&ends6, &way->session) : 0;
	void *ip = begin(ctx, hop, way->traits & OUTER6), *end = (void *)(long)ctx->data_end;
	__u32 upper = hop->ethernet + sizeof(struct ipv6hdr);
	struct udphdr *udp;
	struct macs *inner;

	if (!ip || ip + sizeof(struct iphdr) + LEAD_MAX > end)
		return 0;
	if (!ends)
		udp = write_ipv4(ip, way, sizeof(struct iphdr) + lead + octets, 0, recent);
	else if (ip + sizeof(struct ipv6hdr) + LEAD_MAX > end)
		return 0;
	else
		udp = write_ipv6(ip, ends, sizeof(struct ipv6hdr) + lead + octets, 0, protocol_to(way));
	/* The addresses replace the PPP protocol that `write_v3` appends. */
	inner = (void *)udp + (lead & 31);
	if (write_v3(udp, way, lead + octets, 0) < 0 || (void *)(inner + 1) > end)
		return 0;
	*inner = *macs;
	if (!ends || way->traits & OVER_IP)
		return 1;
	udp->check = fold(ends->sum + bpf_htons(IPPROTO_UDP) + udp->len);
	return finish_sum(ctx, upper, upper + UDP_SUM);
}

/* A frame from an interface that may be a trunk. Inlined, because its stack and the caller's together would exceed the limit of 512 bytes. */
static __always_inline int from_trunk(struct xdp_md *ctx)
{
	struct tagged *frame = (void *)(long)ctx->data, head;
	__u32 length = bpf_xdp_get_buff_len(ctx), removed, octets, lead, front;
	struct recent *recent = recent_if_leased();
	struct hop hop = { .is_from_trunk = 1 };
	enum outcome why = NOT_OURS;
	struct way *way;

	if ((void *)(frame + 1) > (void *)(long)ctx->data_end)
		goto slow;
	head = *frame;
	way = find_by_vlan(ctx->ingress_ifindex, &head);
	if (!way)
		goto slow;
	why = LEASE;
	if (!recent)
		goto slow;
	why = INNER;
	if (!is_unicast(&head))
		goto slow;
	removed = added_tag(way);
	octets = length - removed;
	why = SIZE;
	if (octets < LEAD_MAX || octets > way->mtu || length != ctx->data_end - ctx->data)
		goto slow;
	lead = lead_to(way) - V3_PPP_HEADER;
	front = lead + (way->traits & OUTER6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr));
	why = find_peer(ctx, &hop, way, front + octets, 0, recent);
	if (why != FAST)
		goto slow;
	/* The slow path drops it, and counts it for the session. */
	why = RATE;
	if (!police(way, octets))
		goto slow;
	finish_inner_sum(ctx, length);
	why = ROOM;
	if (!make_room(ctx, removed, hop.ethernet + front))
		goto slow;
	count(way, octets);
	if (!write_frame_lead(ctx, &hop, way, &head.macs, lead, octets, recent))
		return XDP_ABORTED;
	return send(hop.exit.port, DOWN);
slow:
	note(why);
	return XDP_PASS;
}
