/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Decides what happens to a subscriber's IP packet at its rate limit, and polices sessions with `rate_mode =
 * "police"` (docs/design/shaping.md). */
#pragma once
#include "limits.h"

#define EXPEDITED (46 << 2)
#define VOICE_ADMIT (44 << 2)
#define FLOW_BITS 16
/* A flow is thin while it sends less than the rate divided by this. */
#define THIN_SHARE 16

/* A virtual clock for each flow of the policed sessions that are near their limit. Flows with the same hash count as
 * one. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << FLOW_BITS);
	__type(key, __u32);
	__type(value, __u64);
} flows SEC(".maps");

enum treatment { FORWARD, QUEUE, DISCARD };

/* As `QueueBypassReason::of` in node/dataplane/src/rate/flow.rs. */
static __always_inline int has_priority(const struct packet_info *info)
{
	__u8 dscp = info->tos & DSCP;

	return info->octets <= SMALL_IP || ((dscp == EXPEDITED || dscp == VOICE_ADMIT) && info->protocol != IPPROTO_TCP);
}

/* Hashes the addresses and ports. The caller has checked the bounds of the IP header. */
static __always_inline __u32 hash_of(const void *ip, const void *end, const struct packet_info *info)
{
	const __u32 *words = ip, *ports = words + 5;
	__u32 hash = (words[3] * HASH_MULTIPLIER + words[4]) * HASH_MULTIPLIER;

	if (info->v6 && (const void *)(words + 10) <= end) {
		hash = (((hash + words[5]) * HASH_MULTIPLIER + words[7]) * HASH_MULTIPLIER + words[9]) * HASH_MULTIPLIER;
		ports = words + 10;
	}
	if (!info->is_fragment && (info->protocol == IPPROTO_TCP || info->protocol == IPPROTO_UDP) && (const void *)(ports + 1) <= end)
		hash += *ports;
	return (hash ^ hash >> 16) * HASH_MULTIPLIER >> (32 - FLOW_BITS);
}

/* Bulk flows may use six eighths of the burst, thin flows seven, and packets with priority all of it. The bulk flows
 * therefore take the losses. Not static, so that verifiers check it once. */
__noinline int police_ip(__u32 slot, __u32 octets, __u32 flow, __u32 is_priority)
{
	struct flow_entry *entry = bpf_map_lookup_elem(&ways, &slot);
	__u64 *clock = bpf_map_lookup_elem(&flows, &flow), cost, eighth;

	if (!entry || !clock)
		return QUEUE;
	cost = cost_of(entry, octets);
	eighth = (__u64)entry->burst << BURST_SHIFT >> 3;
	/* A full aggregate computes its level from the queued traffic, so traffic above the share must be queued. */
	if (entry->is_member && cost_of_share(entry->session, slot & 1, octets) > cost)
		return QUEUE;
	if (is_priority)
		return advance(&entry->until, cost, 8 * eighth) ? FORWARD : DISCARD;
	return advance(&entry->until, cost, (advance(clock, THIN_SHARE * cost, 4 * eighth) ? 7 : 6) * eighth) ? FORWARD : DISCARD;
}

/* Charges the packet if it is to be forwarded. */
static __always_inline enum treatment apply_rate_limit(const void *ip, const void *end, const struct packet_info *info, enum direction direction)
{
	struct flow_entry *entry = info->entry;
	enum treatment treatment = QUEUE;

	if (is_within_rate(entry, direction, info->octets))
		return FORWARD;
	if (entry->is_policed)
		treatment = police_ip(entry->session * 2 + direction, info->octets, hash_of(ip, end, info), has_priority(info));
	if (treatment == QUEUE && direction == UPSTREAM && is_flood(entry, info->octets))
		treatment = DISCARD;
	if (treatment == DISCARD)
		count_policed(entry, direction);
	return treatment;
}
