/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Unicast frames of Ethernet pseudowires, between a trunk and a peer (node/dataplane/src/ethernet). Broadcast and
 * multicast frames take the slow path, which limits their rate and filters link control protocols. */
#pragma once
#include "limits.h"
#include "outer.h"
#include "sum.h"

/* Whether a frame is from one host to one host. */
static __always_inline int is_unicast(const struct tagged *frame)
{
	const __u16 *words = (const void *)frame;

	return !((words[0] | words[3]) & bpf_htons(0x0100)) && (words[3] | words[4] | words[5]);
}

/* The bytes by which a frame is longer on the trunk than in the pseudowire. */
static __always_inline __u32 added_tag(const struct flow_entry *entry)
{
	return entry->filters && !(entry->traits & CARRIES_TAG) ? VLAN_HEADER : 0;
}

/* Decapsulates a frame of `octets` bytes at offset `encap`, and sends it on the trunk. Not static, so that the
 * verifier checks it once. */
__noinline int write_to_trunk(struct xdp_md *ctx, __u32 slot, __u32 encap, __u32 octets)
{
	struct flow_entry *entry = bpf_map_lookup_elem(&ways, &slot);
	struct tagged *frame = (void *)(long)ctx->data + (encap & 127), head;
	const struct trunk *trunk;
	enum outcome why = FORM;
	__u32 added, tag;

	/* Reject padding after the datagram, because it would be sent as part of the frame. */
	if (!entry || (void *)(frame + 1) > (void *)(long)ctx->data_end || octets < sizeof(head) + sizeof(head.kind) ||
	    encap + octets != bpf_xdp_get_buff_len(ctx))
		goto slow;
	head = *frame;
	why = INNER;
	if (!is_unicast(&head) || (entry->traits & CARRIES_TAG && head.kind != bpf_htons(ETH_P_8021Q)))
		goto slow;
	why = PORT;
	trunk = bpf_map_lookup_elem(&trunks, &entry->inner);
	if (!trunk || !trunk->port || trunk->is_whole != !entry->filters)
		goto slow;
	why = NO_QUEUE;
	if (bpf_get_smp_processor_id() >= trunk->cpus)
		goto slow;
	added = added_tag(entry);
	tag = entry->filters || head.kind == bpf_htons(ETH_P_8021Q) ? VLAN_HEADER : 0;
	why = SIZE;
	if (octets + added > trunk->mtu + ETH_HLEN + tag)
		goto slow;
	if (!police(entry, octets)) {
		count_policed(entry, UPSTREAM);
		return XDP_DROP;
	}
	why = ROOM;
	if (!resize_headers(ctx, encap, added))
		goto slow;
	count(entry, octets);
	if (entry->filters) {
		head.control = (added ? 0 : head.control & ~bpf_htons(VLAN_ID)) | bpf_htons(entry->filters);
		head.kind = bpf_htons(ETH_P_8021Q);
	}
	frame = (void *)(long)ctx->data;
	if ((void *)(frame + 1) > (void *)(long)ctx->data_end)
		return abort_frame();
	*frame = head;
	/* The switch may remove the tag, and the frame must still be long enough then. */
	pad(ctx, ETH_ZLEN + (entry->filters ? VLAN_HEADER : 0));
	return send(trunk->port, FAST);
slow:
	count_outcome(why);
	return XDP_PASS;
}

static __always_inline int to_trunk(struct xdp_md *ctx, const struct flow_entry *entry, __u32 encap, __u32 octets)
{
	return write_to_trunk(ctx, entry->session * 2, encap, octets);
}

/* Finds the downstream flow entry of the pseudowire for a frame from this interface. */
static __always_inline struct flow_entry *find_by_vlan(__u32 nic, const struct tagged *frame)
{
	__u32 *number = bpf_map_lookup_elem(&trunk_of, &nic), vlan = 0, key;
	const struct trunk *trunk = number ? bpf_map_lookup_elem(&trunks, number) : 0;
	struct flow_entry *entry;

	if (!trunk || !trunk->port)
		return 0;
	if (!trunk->is_whole) {
		vlan = frame->kind == bpf_htons(ETH_P_8021Q) ? bpf_ntohs(frame->control) & VLAN_ID : 0;
		if (!vlan)
			return 0;
	}
	key = trunk->number << 16 | vlan;
	entry = find(&by_vlan, &key);
	return entry && entry->traits & ETHERNET && entry->inner == trunk->number && entry->filters == vlan ? entry : 0;
}

/* Finishes the TCP or UDP checksum in a frame of `octets` that came through a virtual interface (see sum.h). The
 * frame has up to two tags. */
__noinline int finish_inner_sum(struct xdp_md *ctx, __u32 octets)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	const __be16 *kinds = data + sizeof(struct macs);
	__u32 start = ETH_HLEN, header = sizeof(struct iphdr), at;
	struct packet_info info = {};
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
		info = (struct packet_info){ .octets = host16(ip->tot_len), .protocol = ip->protocol, .is_fragment = !!(ip->frag_off & bpf_htons(IS_FRAGMENT)) };
	} else if (kind == bpf_htons(ETH_P_IPV6)) {
		header = sizeof(*ip6);
		info = (struct packet_info){ .octets = host16(ip6->payload_len) + header, .protocol = ip6->nexthdr, .v6 = 1 };
	}
	at = start + info.octets == octets ? partial_checksum_offset(ip, end, &info) : 0;
	return at && finish_sum(ctx, start + header, start + at);
}

/* Writes the outer headers and the inner MAC addresses. `encap` is the length between the IP header and the inner
 * frame. */
static __always_inline int encapsulate_frame(struct xdp_md *ctx, const struct hop *hop, const struct flow_entry *entry, const struct macs *macs, __u32 encap,
					    __u32 octets, struct cpu_cache *cache)
{
	struct ends6 *ends = entry->traits & OUTER6 ? of_session(&ends6, entry) : 0;
	void *ip = write_ethernet(ctx, hop, entry->traits & OUTER6), *end = (void *)(long)ctx->data_end;
	__u32 upper = hop->ethernet + sizeof(struct ipv6hdr);
	struct udphdr *udp;
	struct macs *inner;

	if (!ip || ip + sizeof(struct iphdr) + ENCAP_MAX > end)
		return 0;
	if (!ends)
		udp = write_ipv4(ip, entry, sizeof(struct iphdr) + encap + octets, 0, cache);
	else if (ip + sizeof(struct ipv6hdr) + ENCAP_MAX > end)
		return 0;
	else
		udp = write_ipv6(ip, ends, sizeof(struct ipv6hdr) + encap + octets, 0, protocol_to(entry));
	/* The addresses replace the PPP protocol that `write_v3` appends. */
	inner = (void *)udp + (encap & 31);
	if (write_v3(udp, entry, encap + octets, 0) < 0 || (void *)(inner + 1) > end)
		return 0;
	*inner = *macs;
	if (!ends || entry->traits & OVER_IP)
		return 1;
	udp->check = fold(ends->sum + bpf_htons(IPPROTO_UDP) + udp->len);
	return finish_sum(ctx, upper, upper + UDP_SUM);
}

/* A frame from an interface that may be a trunk. Inlined, because its stack and the caller's together would exceed
 * the limit of 512 bytes. */
static __always_inline int from_trunk(struct xdp_md *ctx, struct cpu_cache *cache)
{
	struct tagged *frame = (void *)(long)ctx->data, head;
	__u32 length = bpf_xdp_get_buff_len(ctx), removed, octets, encap, front;
	struct hop hop = { .is_from_trunk = 1 };
	enum outcome why = NOT_OURS;
	struct flow_entry *entry;

	if ((void *)(frame + 1) > (void *)(long)ctx->data_end)
		goto slow;
	head = *frame;
	entry = find_by_vlan(ctx->ingress_ifindex, &head);
	if (!entry)
		goto slow;
	why = LEASE;
	if (!is_leased(cache))
		goto slow;
	why = INNER;
	if (!is_unicast(&head))
		goto slow;
	removed = added_tag(entry);
	octets = length - removed;
	why = SIZE;
	if (octets < ENCAP_MAX || octets > entry->mtu || length != ctx->data_end - ctx->data)
		goto slow;
	encap = encap_length(entry) - V3_PPP_HEADER;
	front = encap + (entry->traits & OUTER6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr));
	why = route_to_peer(ctx, &hop, entry, front + octets, 0, cache);
	if (why != FAST)
		goto slow;
	/* The slow path drops it, and counts it for the session. */
	why = RATE;
	if (!police(entry, octets))
		goto slow;
	finish_inner_sum(ctx, length);
	why = ROOM;
	if (!resize_headers(ctx, removed, hop.ethernet + front))
		goto slow;
	count(entry, octets);
	if (!encapsulate_frame(ctx, &hop, entry, &head.macs, encap, octets, cache))
		return abort_frame();
	return send(hop.egress.port, DOWN);
slow:
	count_outcome(why);
	return XDP_PASS;
}
