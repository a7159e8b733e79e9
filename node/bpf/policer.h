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
/* An eighth of the policer's default burst, in steps. */
#define RESERVE (31250000ULL * STEPS)

/* A virtual clock for each flow of the policed sessions that are near their limit. Flows with the same hash count as
 * one. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1 << FLOW_BITS);
	__type(key, __u32);
	__type(value, __u64);
} flows SEC(".maps");

/* The time until which the packet threads count as running, in nanoseconds since boot. 0 before they start. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} heartbeat SEC(".maps");

enum treatment { FORWARD, QUEUE, DISCARD };

/* As `QueueBypassReason::of` in node/dataplane/src/rate/dscp_priority.rs. */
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
 * therefore take the losses. `flow` is the clock of the packet's flow, or NULL if the packet has priority. */
static __always_inline int police_ip(struct flow_entry *entry, __u64 cost, __u64 *flow, __u64 now_ns)
{
	__u64 eighth = (__u64)entry->burst << BURST_SHIFT >> 3, eighths = 8;

	if (flow)
		eighths = advance(flow, THIN_SHARE * cost, 4 * eighth, now_ns) ? 7 : 6;
	return advance(&entry->until, cost, eighths * eighth, now_ns);
}

static __always_inline int has_shaper_stopped(__u64 now_ns)
{
	__u32 zero = 0;
	const __u64 *until = bpf_map_lookup_elem(&heartbeat, &zero);

	return until && *until && *until < now_ns;
}

/* Without a daemon, a packet that must wait is lost. Thin flows and packets with priority then get the reserves that
 * the policer gives them. These lie beyond the burst, which can be shorter than one packet. Other packets still go to
 * the queue, because the packet threads may only be late. */
static __always_inline int use_reserve(struct flow_entry *entry, enum direction direction, __u64 cost, __u64 *flow, __u64 now_ns)
{
	__u64 reserve = (RESERVE + divided(entry, cost_now(entry, direction, entry->mtu), now_ns)) * (flow ? 1 : 2);

	if (flow && !advance(flow, THIN_SHARE * cost, 4 * RESERVE, now_ns))
		return 0;
	return advance(&entry->until, cost, ((__u64)entry->burst << BURST_SHIFT) + reserve, now_ns);
}

/* The treatment of a packet for which `is_within_rate` has failed. Not static, so that verifiers check it once. */
__noinline int treat_excess(__u32 slot, __u32 octets, __u32 hash, __u32 is_priority, __u64 now_ns)
{
	struct flow_entry *entry = bpf_map_lookup_elem(&ways, &slot);
	__u64 *flow = is_priority ? 0 : bpf_map_lookup_elem(&flows, &hash), whole, cost;
	enum direction direction = slot & 1;

	if (!entry)
		return QUEUE;
	whole = cost_now(entry, direction, octets);
	cost = divided(entry, whole, now_ns);
	/* A full aggregate computes its level from the queued traffic, so traffic above the share must be queued. */
	if (entry->is_policed && whole == cost_of(entry, octets)) {
		if (police_ip(entry, cost, flow, now_ns))
			return FORWARD;
	} else if (has_shaper_stopped(now_ns) && use_reserve(entry, direction, cost, flow, now_ns)) {
		return FORWARD;
	} else if (direction == DOWNSTREAM || !is_flood(entry, octets, now_ns)) {
		return QUEUE;
	}
	count_policed(entry, direction);
	return DISCARD;
}

/* Charges the packet if it is to be forwarded. */
static __always_inline enum treatment apply_rate_limit(const void *ip, const void *end, const struct packet_info *info, enum direction direction,
						       struct cpu_cache *cache)
{
	/* A bond's first line is full most of the time. A call that changed between the two paths could be reordered. */
	if (direction == DOWNSTREAM && info->entry->traits & BONDED && info->protocol != IPPROTO_TCP && has_priority(info)) {
		sample(info->entry, direction, cost_now(info->entry, direction, info->octets), cache);
		return QUEUE;
	}
	if (is_within_rate(info->entry, direction, info->octets, cache))
		return FORWARD;
	return treat_excess(info->entry->session * 2 + direction, info->octets, hash_of(ip, end, info), has_priority(info), cache->now);
}
