/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Limits a session to this node's part of its rate, and samples packets so that the daemon finds the busy sessions
 * (node/dataplane/src/rate/division.rs). */
#pragma once
#include "maps.h"

/* The whole rate, and the bits of `price` that hold this node's part of it. */
#define WHOLE 255
/* One sample stands for 1 << SAMPLE_SHIFT steps of traffic at the session's rate. */
#define SAMPLE_SHIFT 28
#define SAMPLES_MAX 32768

/* Whether this node is a member of a cluster. If not, the verifier removes this code. */
const volatile __u8 divides_rates = 0;

/* The words of `division`. Each of the first two has its own cache line. */
enum division_word {
	PARTS_EXPIRY = 0,	/* in nanoseconds since boot */
	SAMPLE_COUNT = 8,
	FIRST_SAMPLE = 16,
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, FIRST_SAMPLE + SAMPLES_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} division SEC(".maps");

/* This function and the next are not static, so that verifiers check them once. */
__noinline __u64 cost_at_part(__u64 cost, __u32 part, __u64 now_ns)
{
	__u32 key = PARTS_EXPIRY;
	const __u64 *expiry = bpf_map_lookup_elem(&division, &key);

	return expiry && now_ns < *expiry ? cost * WHOLE / part : cost;
}

/* As `RateSamples::record`. */
__noinline int record_sample(__u32 session, __u32 direction, __u64 cost)
{
	/* Only the upstream entry has the local IDs. */
	__u32 key = session * 2;
	const struct flow_entry *entry = bpf_map_lookup_elem(&ways, &key);
	__u64 *word, weight = cost >> SAMPLE_SHIFT ?: 1;

	key = SAMPLE_COUNT;
	word = bpf_map_lookup_elem(&division, &key);
	if (!entry || !word)
		return 0;
	key = FIRST_SAMPLE + __sync_fetch_and_add(word, 1) % SAMPLES_MAX;
	word = bpf_map_lookup_elem(&division, &key);
	if (word)
		*word = weight << 40 | (__u64)bpf_ntohs(entry->ids[0]) << 24 | (__u64)bpf_ntohs(entry->ids[1]) << 8 | direction;
	return 0;
}

/* Converts a packet's cost at the whole rate to its cost at this node's part. */
static __always_inline __u64 divided(const struct flow_entry *entry, __u64 cost, __u64 now_ns)
{
	__u32 part = entry->price & WHOLE;

	return divides_rates && part && part != WHOLE ? cost_at_part(cost, part, now_ns) : cost;
}

/* Samples a packet with a probability in proportion to its cost, unless the daemon already measures its session. */
static __always_inline void sample(const struct flow_entry *entry, enum direction direction, __u64 cost, struct cpu_cache *cache)
{
	if (!divides_rates || entry->price & WHOLE)
		return;
	cache->draw += HASH_MULTIPLIER;
	if (cache->draw >> (32 - SAMPLE_SHIFT) < cost)
		record_sample(entry->session, direction, cost);
}
