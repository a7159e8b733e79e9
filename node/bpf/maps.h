/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * What the daemon tells the fast path, and what it is told. */
#pragma once
#include <linux/bpf.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>
#include "fast.h"

/* 2^32 divided by the golden ratio: its multiples lie evenly apart. */
#define SPREAD 0x9e3779b9U
/* The longest time between two ticks. */
#define TICK_NS 10000000

#define REGIONS 65536
/* Prefixes of all sessions, the slow ones too. The daemon sets the real number when it loads the program. */
#define PREFIXES_MAX 4194304
/* Twice the LACs of all tunnels and the protected networks, because the old ones are removed last. */
#define PROTECTED_MAX 262144
#define PORTS_MAX 64
#define EXITS_MAX 4096
#define NEIGHBOURS_MAX 8192
#define CIRCUITS_MAX 16384

/* The port at which LACs reach us; set before the program is loaded. */
const volatile __be16 listen_port = 0;
/* The interface by which subscribers' packets come into the kernel's routing on the slow path. */
const volatile __u32 tun = 0;
/* Whether the program forwards Ethernet pseudowires. If not, the verifier removes that code. */
const volatile __u8 carries_ethernet = 0;

/* A slot is written before anything names it and, but for what is counted, never changed while something does: a session that changes gets
 * others. So nobody ever reads half a session. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2 * PAIRS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct way);
} ways SEC(".maps");

/* By slot, the packets that were dropped for exceeding the rate limit. A slot has no space left for this counter. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2 * PAIRS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} policed SEC(".maps");

/* By `session`, a virtual clock for the upstream packets that were left to the slow path because of the rate limit. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, PAIRS_MAX);
	__type(key, __u32);
	__type(value, __u64);
} excess SEC(".maps");

/* By `session`, where a way `is_member`. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, PAIRS_MAX);
	__type(key, __u32);
	__type(value, struct membership);
} memberships SEC(".maps");

/* By the number of an aggregate. The daemon adjusts it many times per second. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, AGGREGATE_NUMBERS);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct level);
} levels SEC(".maps");

/* Forwarded bytes by CPU, aggregate and direction. A per-CPU map could be read only by system calls. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, AGGREGATE_CPUS * AGGREGATE_NUMBERS * 2);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} aggregated SEC(".maps");

/* From our tunnel id and session id, as they stand in the header, to the way from the subscriber. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, __u32);
} by_id SEC(".maps");

/* From a subscriber's own address to the way to him. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __be32);
	__type(value, __u32);
} by_address SEC(".maps");

struct prefix4 {
	__u32 length;
	__be32 address;
};

/* The same of the networks behind him. Every subscriber's own address stands here too, as one that goes the slow way: `by_address` may miss one
 * that is being written, and another's shorter prefix would be found instead. So does what this host takes itself. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PREFIXES_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct prefix4);
	__type(value, __u32);
} by_prefix4 SEC(".maps");

struct prefix6 {
	__u32 length;
	__be32 address[4];
};

struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PREFIXES_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct prefix6);
	__type(value, __u32);
} by_prefix6 SEC(".maps");

struct ends6 {
	__be32 lac[4], lns[4];
	__u32 sum;		/* of both, for the checksum of UDP */
};

/* By `session`, the outer addresses where they are of IPv6. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, struct ends6);
} ends6 SEC(".maps");

/* The cookie and the sublayer of an L2TPv3 session. */
struct extras {
	__be32 from[3], to[3];
};

/* By `session`, where a way has `words`. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, struct extras);
} extras SEC(".maps");

/* From the key of a static pseudowire to its upstream way. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, CIRCUITS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct static_key);
	__type(value, __u32);
} by_peer SEC(".maps");

/* From `trunk number << 16 | VLAN ID` to the downstream way of a pseudowire. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, CIRCUITS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, __u32);
} by_vlan SEC(".maps");

/* The trunks, by number. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, PORTS_MAX);
	__type(key, __u32);
	__type(value, struct trunk);
} trunks SEC(".maps");

/* From the interface on which a trunk's frames arrive to its number. Such an interface is never in `own`. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__type(key, __u32);
	__type(value, __u32);
} trunk_of SEC(".maps");

/* Which list has the rules of filters, by their number, the direction (1 from the subscriber) and whether it is IPv6. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 4 * FILTERS_MAX);
	__type(key, __u32);
	__type(value, __u32);
} list_of SEC(".maps");

/* As a slot a list is never changed while something names it. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, LISTS_MAX);
	__type(key, __u32);
	__type(value, struct list);
} lists SEC(".maps");

/* One bit for each part of the address space in which something may be protected, and behind them a word for all of IPv6
 * (node/dataplane/src/protect.rs). */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, REGIONS / 64 + 1);
	__type(key, __u32);
	__type(value, __u64);
} regions SEC(".maps");

/* What is protected, with IPv4 mapped: ::ffff:a.b.c.d. It is asked only where `regions` has a bit. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PROTECTED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct prefix6);
	__type(value, __u32);
} protected SEC(".maps");

/* Until when packets may be forwarded here, in nanoseconds since boot. The daemon renews it; the keeper reads it, and the next
 * daemon ends it. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} lease SEC(".maps");

/* Whether routes depend on the interface by which a packet came, so that no card can stand in for the TUN. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} needs_tun SEC(".maps");

/* The cards by which frames may leave, by index. */
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP_HASH);
	__uint(max_entries, PORTS_MAX);
	__uint(key_size, 4);
	__uint(value_size, 4);
} ports SEC(".maps");

/* By the interface that a route names: a card, or a VLAN on one. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, EXITS_MAX);
	__type(key, __u32);
	__type(value, struct exit);
} exits SEC(".maps");

/* The Ethernet addresses of the cards, as the first octets of a frame that is for us. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__type(key, __u32);
	__type(value, __u64);
} own SEC(".maps");

/* The number of ARP replies from each IPv4 address that the daemon is probing at the moment. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__type(key, __be32);
	__type(value, __u64);
} answers SEC(".maps");

struct neighbour {
	__u32 interface;
	__be32 address[4];	/* an IPv4 address is mapped: ::ffff:a.b.c.d */
};

struct macs {
	__u8 source[6], destination[6];
};

/* A copy of the kernel's neighbour table. Without a daemon, nothing makes the kernel resolve a neighbour that it has forgotten. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, NEIGHBOURS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct neighbour);
	__type(value, struct macs);
} last_known SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, OUTCOMES);
	__type(key, __u32);
	__type(value, __u64);
} outcomes SEC(".maps");

/* How a datagram has just left for a peer over IPv4. */
struct recent_hop {
	__u64 tick;
	__u64 ends, rest;	/* all else that the kernel was asked */
	__u32 octets;		/* so many fit */
	struct exit exit;
	__u8 smac[6], dmac[6];
};

#define RECENT_BITS 8

/* What a processor need not ask again before the next tick of the kernel's timer, which is 1 to 10 ms away. */
struct recent {
	__u64 tick, now;
	__u32 id;		/* of the last datagram, in its upper half */
	struct recent_hop hops[1 << RECENT_BITS];
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct recent);
} recents SEC(".maps");

static __always_inline void note(__u32 outcome)
{
	__u64 *count = bpf_map_lookup_elem(&outcomes, &outcome);
	if (count)
		++*count;
}

/* A slot that is no slot stands for a session that goes the slow way. */
static __always_inline struct way *find(void *map, const void *key)
{
	__u32 *slot = bpf_map_lookup_elem(map, key);
	return slot ? bpf_map_lookup_elem(&ways, slot) : 0;
}

/* The kernel uses the memory of an entry of a hash for another one at once, also while a program looks at it. So the slot, which does not change,
 * has to bear the name by which it was found. */
static __always_inline struct way *find_by_ids(const __be16 *ids)
{
	struct way *way = find(&by_id, ids);
	return way && way->ids[0] == ids[0] && way->ids[1] == ids[1] ? way : 0;
}

static __always_inline struct way *find_by_address(__be32 address)
{
	struct way *way = find(&by_address, &address);
	return way && way->inner == address ? way : 0;
}

/* Nothing if nothing may be forwarded. The clock costs a tenth of a packet's time, so it is read once a tick, and the lease ends a tick early. */
static __always_inline struct recent *recent_if_leased(void)
{
	__u32 zero = 0;
	__u64 tick = bpf_jiffies64(), *until = bpf_map_lookup_elem(&lease, &zero);
	struct recent *recent = bpf_map_lookup_elem(&recents, &zero);

	if (!until || !recent)
		return 0;
	if (recent->tick != tick) {
		recent->tick = tick;
		recent->now = bpf_ktime_get_boot_ns();
		recent->id = bpf_get_prandom_u32();
	}
	return recent->now + TICK_NS < *until ? recent : 0;
}

static __always_inline int can_do_without_tun(void)
{
	__u32 zero = 0, *needs = bpf_map_lookup_elem(&needs_tun, &zero);
	return needs && !*needs;
}

static __always_inline int may_be_protected(__u32 region)
{
	__u32 word = region / 64;
	__u64 *bits = bpf_map_lookup_elem(&regions, &word);
	return !bits || *bits >> region % 64 & 1;
}

static __always_inline int all_of_ipv6_may_be(void)
{
	__u32 word = REGIONS / 64;
	__u64 *all = bpf_map_lookup_elem(&regions, &word);
	return !all || *all;
}
