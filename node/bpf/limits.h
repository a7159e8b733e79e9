/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Enforces a session's rate limits (node/dataplane/src/rate/rate_and_burst.rs) and filters (node/dataplane/src/filter). */
#pragma once
#include "division.h"
#include "packet.h"

/* A policer reserves the last eighth of its burst for frames of at most this many bytes. */
#define SMALL_FRAME 200
/* The same for the IP packets of a flood. The shaper gives such packets priority. */
#define SMALL_IP 512
/* A subscriber floods if it sends this many times its upstream rate limit, */
#define FLOOD_FACTOR 4
/* beyond a burst of this many steps at that rate. */
#define FLOOD_BURST (100000000ULL * STEPS)

/* The bit of `overhead` that rounds a packet up to whole ATM cells. */
#define IN_CELLS 128
#define CELL_PAYLOAD 48

static __always_inline __u64 cost_of(const struct flow_entry *entry, __u32 octets)
{
	__u64 charged = octets;

	if (entry->overhead) {
		__u64 on_line = octets + (entry->overhead & ~IN_CELLS);
		if (entry->overhead & IN_CELLS)
			on_line = (on_line + CELL_PAYLOAD - 1) / CELL_PAYLOAD * CELL_PAYLOAD;
		on_line = on_line * (entry->weight + 1) >> 8;
		if (on_line > charged)
			charged = on_line;
	}
	return charged * entry->price >> entry->shift;
}

/* What a packet costs at the session's lowest share, or `own` if that is more. This function and the next are not
 * static, so that verifiers check them once. */
__noinline __u64 cost_of_share(__u32 session, __u32 direction, __u32 octets, __u64 own)
{
	const struct membership *member = bpf_map_lookup_elem(&memberships, &session);
	__u64 price = 0;

	if (!member)
		return own;
	for (__u32 at = 0; at < sizeof(member->numbers); at++) {
		__u32 number = member->numbers[at];
		const struct level *level = number ? bpf_map_lookup_elem(&levels, &number) : 0;
		if (level && level->price[direction & 1] > price)
			price = level->price[direction & 1];
	}
	price = octets * price >> LEVEL_SHIFT;
	/* The division is slow, and is needed only while the share is below the session's own rate. */
	return price > own * member->weight ? price / member->weight : own;
}

__noinline int count_aggregates(__u32 session, __u32 direction, __u32 octets)
{
	const struct membership *member = bpf_map_lookup_elem(&memberships, &session);
	__u32 first = bpf_get_smp_processor_id() % AGGREGATE_CPUS * AGGREGATE_NUMBERS;

	for (__u32 at = 0; member && at < sizeof(member->numbers); at++) {
		__u32 number = member->numbers[at], key = (first + number) * 2 + direction;
		const struct level *level = number ? bpf_map_lookup_elem(&levels, &number) : 0;
		__u64 *bytes = level ? bpf_map_lookup_elem(&aggregated, &key) : 0;
		if (bytes)
			__sync_fetch_and_add(bytes, octets + level->overhead);
	}
	return 0;
}

/* The higher of the costs at the session's own rate and at its share. */
static __always_inline __u64 cost_now(const struct flow_entry *entry, enum direction direction, __u32 octets)
{
	__u64 own = cost_of(entry, octets);

	return entry->is_member ? cost_of_share(entry->session, direction, octets, own) : own;
}

/* Advances a virtual clock by `cost`, unless it is more than `room` steps ahead of `now_ns`. */
static __always_inline int advance(__u64 *clock, __u64 cost, __u64 room, __u64 now_ns)
{
	__u64 now = now_ns * STEPS, until = *clock, from = until < now ? now : until;

	if (from - now > room)
		return 0;
	cost += !cost;
	/* If another packet was charged meanwhile, this one is charged behind it. */
	if (__sync_val_compare_and_swap(clock, until, from + cost) != until)
		__sync_fetch_and_add(clock, cost);
	return 1;
}

/* The policer of an Ethernet pseudowire. */
static __always_inline int police(struct flow_entry *entry, __u32 octets)
{
	__u64 burst = (__u64)entry->burst << BURST_SHIFT;

	return !entry->price || advance(&entry->until, cost_of(entry, octets), octets <= SMALL_FRAME ? burst : burst - burst / 8, bpf_ktime_get_boot_ns());
}

/* Whether an IP packet need not wait on the slow path. A packet thread sends from its queue until the whole burst is
 * used, so the queue is empty when half of the burst is free again, and this packet overtakes no other. */
static __always_inline int is_within_rate(struct flow_entry *entry, enum direction direction, __u32 octets, struct cpu_cache *cache)
{
	__u64 cost;

	if (!entry->price)
		return 1;
	/* A bucket that was full at the last reading of the clock is still full. Charging it as of that time can add
	 * this packet to a burst, but never raises the rate. */
	if (entry->until > cache->now * STEPS)
		cache->now = bpf_ktime_get_boot_ns();
	cost = cost_now(entry, direction, octets);
	sample(entry, direction, cost, cache);
	return advance(&entry->until, divided(entry, cost, cache->now), (__u64)entry->burst << BURST_SHIFT >> 1, cache->now);
}

/* Whether an upstream packet that would have to wait is dropped here, which limits what one subscriber costs the
 * packet threads. TCP stays below this limit even in slow start. */
static __always_inline int is_flood(const struct flow_entry *entry, __u32 octets, __u64 now_ns)
{
	__u64 *clock = of_session(&excess, entry);
	__u64 burst = FLOOD_BURST + ((__u64)entry->burst << BURST_SHIFT) / FLOOD_FACTOR;

	return clock && !advance(clock, cost_now(entry, UPSTREAM, octets) / FLOOD_FACTOR, octets <= SMALL_IP ? burst : burst - burst / 8, now_ns);
}

/* Call this before writing to the frame: an atomic addition waits for all earlier writes, and frame writes are slow. */
static __always_inline void count(struct flow_entry *entry, __u32 octets)
{
	__sync_fetch_and_add(&entry->packets, 1);
	__sync_fetch_and_add(&entry->octets, octets);
}

/* The same for a PPP session, which can be in aggregates. */
static __always_inline void count_ppp(struct flow_entry *entry, enum direction direction, __u32 octets)
{
	count(entry, octets);
	if (entry->is_member)
		count_aggregates(entry->session, direction, octets);
}

static __always_inline void count_policed(const struct flow_entry *entry, enum direction direction)
{
	__u32 slot = entry->session * 2 + direction;
	__u64 *packets = bpf_map_lookup_elem(&policed, &slot);

	if (packets)
		__sync_fetch_and_add(packets, 1);
	count_outcome(RATE_UP + direction);
}

/* The fields of a packet that filter rules match. */
struct flow {
	__be32 near[4], far[4];
	__u32 near_port, far_port;
	__u8 protocol, flags;
};

static __always_inline __u32 differs(const __be32 *address, const __be32 *net, const __be32 *mask, int v6)
{
	__u32 difference = (address[0] & mask[0]) ^ net[0];

	if (v6)
		difference |= ((address[1] & mask[1]) ^ net[1]) | ((address[2] & mask[2]) ^ net[2]) | ((address[3] & mask[3]) ^ net[3]);
	return (difference | -difference) >> 31;
}

/* Tests the most commonly used fields first. No field of `flow` is compared directly, because the verifier would
 * track the resulting bounds through all later rules. */
static __always_inline int rule_matches(const struct rule *rule, const struct flow *flow, int v6)
{
	if (differs(flow->far, rule->far, rule->far_mask, v6) != rule->not_far)
		return 0;
	if (((flow->far_port - rule->far_first) | (rule->far_last - flow->far_port) |
	     (flow->near_port - rule->near_first) | (rule->near_last - flow->near_port)) >> 31)
		return 0;
	if ((flow->protocol & rule->protocol_mask) != rule->protocol || (flow->flags & rule->flags_mask) != rule->flags)
		return 0;
	if (rule->any_flag && !(flow->flags & rule->any_flag))
		return 0;
	return differs(flow->near, rule->near, rule->near_mask, v6) == rule->not_near;
}

/* Whether the rule list for `key` permits the packet. If not, the slow path decides. */
static __always_inline int pass_rules(const struct flow *flow, __u32 key, int v6)
{
	__u32 *number = bpf_map_lookup_elem(&list_of, &key), skipped = 0;
	const struct rule_list *list = number && *number ? bpf_map_lookup_elem(&lists, number) : 0;

	if (!list || !flow)
		return 0;
#pragma nounroll
	for (__u32 at = 0; at < RULES_MAX; at++) {
		const struct rule *rule = &list->rules[at];
		if (!rule_matches(rule, flow, v6) || skipped >> at & 1)
			continue;
		if (rule->then >= RULES_MAX)
			return rule->then == PERMIT;
		skipped = (1U << rule->then) - 1;
	}
	return 0;
}

/* Not static, so that the verifier checks them once instead of once per code path. */
__noinline int pass_rules4(const struct flow *flow, __u32 key)
{
	return pass_rules(flow, key, 0);
}

__noinline int pass_rules6(const struct flow *flow, __u32 key)
{
	return pass_rules(flow, key, 1);
}

/* Applies the session's filters to the packet at `ip`. The caller has checked the bounds of the IP header. */
static __always_inline enum outcome filter(const void *ip, const void *end, const struct packet_info *info, int from_subscriber)
{
	const __be16 *ports = ip + (info->v6 ? sizeof(struct ipv6hdr) : sizeof(struct iphdr));
	struct flow flow;
	__be32 *source = from_subscriber ? flow.near : flow.far, *destination = from_subscriber ? flow.far : flow.near;
	__u32 key;

	if (!info->entry->filters)
		return FAST;
	if (info->is_fragment)
		return FILTER;
	flow = (struct flow){ .protocol = info->protocol, .flags = info->flags, .near_port = NO_PORT, .far_port = NO_PORT };
	if (info->v6) {
		__builtin_memcpy(source, &((const struct ipv6hdr *)ip)->saddr, 16);
		__builtin_memcpy(destination, &((const struct ipv6hdr *)ip)->daddr, 16);
	} else {
		*source = ((const struct iphdr *)ip)->saddr;
		*destination = ((const struct iphdr *)ip)->daddr;
	}
	if (info->protocol == IPPROTO_TCP || info->protocol == IPPROTO_UDP) {
		if ((const void *)(ports + 2) > end)
			return FILTER;
		flow.near_port = bpf_ntohs(ports[from_subscriber ? 0 : 1]);
		flow.far_port = bpf_ntohs(ports[from_subscriber ? 1 : 0]);
	}
	key = info->entry->filters * 4 + from_subscriber * 2 + info->v6;
	return (info->v6 ? pass_rules6(&flow, key) : pass_rules4(&flow, key)) ? FAST : FILTER;
}
