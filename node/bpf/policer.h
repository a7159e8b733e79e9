/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Decides what happens to a subscriber's IP packet at its rate limit, and polices sessions with `rate_mode = "police"`
 * (docs/design/shaping.md). */
#pragma once
#include "limits.h"

#define EXPEDITED (46 << 2)
#define VOICE_ADMIT (44 << 2)
#define FLOW_BITS 16
/* A flow is thin while it sends less than the rate divided by this. */
#define THIN_SHARE 16

/* A virtual clock for each flow of the policed sessions that are near their limit. Flows with the same hash count as one. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << FLOW_BITS);
	__type(key, __u32);
	__type(value, __u64);
} flows SEC(".maps");

enum treatment { FORWARD, QUEUE, DISCARD };

/* As `Priority::of` in node/dataplane/src/rate/flow.rs. */
static __always_inline int has_priority(const struct found *found)
{
	__u8 dscp = found->tos & DSCP;

	return found->octets <= SMALL_IP || ((dscp == EXPEDITED || dscp == VOICE_ADMIT) && found->protocol != IPPROTO_TCP);
}

/* A hash of the addresses and ports. All of the IP header is there. */
static __always_inline __u32 hash_of(const void *ip, const void *end, const struct found *found)
{
	const __u32 *words = ip, *ports = words + 5;
	__u32 hash = (words[3] * SPREAD + words[4]) * SPREAD;

	if (found->v6 && (const void *)(words + 10) <= end) {
		hash = (((hash + words[5]) * SPREAD + words[7]) * SPREAD + words[9]) * SPREAD;
		ports = words + 10;
	}
	if (!found->hides && (found->protocol == IPPROTO_TCP || found->protocol == IPPROTO_UDP) && (const void *)(ports + 1) <= end)
		hash += *ports;
	return (hash ^ hash >> 16) * SPREAD >> (32 - FLOW_BITS);
}

/* Bulk flows may use six eighths of the burst, thin flows seven, and packets with priority all of it. The bulk flows therefore
 * take the losses. Not static, so that verifiers check it once. */
__noinline int police_ip(__u32 slot, __u32 octets, __u32 flow, __u32 is_priority)
{
	struct way *way = bpf_map_lookup_elem(&ways, &slot);
	__u64 *clock = bpf_map_lookup_elem(&flows, &flow), cost, eighth;

	if (!way || !clock)
		return QUEUE;
	cost = cost_of(way, octets);
	eighth = (__u64)way->burst << BURST_SHIFT >> 3;
	/* A full aggregate finds its level by what the queues hold back. */
	if (way->is_member && cost_of_share(way->session, slot & 1, octets) > cost)
		return QUEUE;
	if (is_priority)
		return advance(&way->until, cost, 8 * eighth) ? FORWARD : DISCARD;
	return advance(&way->until, cost, (advance(clock, THIN_SHARE * cost, 4 * eighth) ? 7 : 6) * eighth) ? FORWARD : DISCARD;
}

/* Charges the packet if it is to be forwarded. */
static __always_inline enum treatment treat(const void *ip, const void *end, const struct found *found, enum direction direction)
{
	struct way *way = found->way;
	enum treatment treatment = QUEUE;

	if (is_within_rate(way, direction, found->octets))
		return FORWARD;
	if (way->is_policed)
		treatment = police_ip(way->session * 2 + direction, found->octets, hash_of(ip, end, found), has_priority(found));
	if (treatment == QUEUE && direction == UPSTREAM && is_flood(way, found->octets))
		treatment = DISCARD;
	if (treatment == DISCARD)
		count_policed(way, direction);
	return treatment;
}
