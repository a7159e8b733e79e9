/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The BPF maps and load-time constants of the fast path, and their lookup functions. */
#pragma once
#include <linux/bpf.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>
#include "fast.h"

/* 2^32 divided by the golden ratio, for multiplicative hashing. */
#define HASH_MULTIPLIER 0x9e3779b9U
/* The longest interval between two ticks of the kernel's timer. */
#define TICK_NS 10000000

#define REGIONS 65536
/* Prefixes of all sessions, including slow-path sessions. The daemon sets the real number at load time. */
#define PREFIXES_MAX 4194304
/* Twice the LACs of all tunnels and the protected networks, because the old ones are removed last. */
#define PROTECTED_MAX 262144
#define PORTS_MAX 64
#define EXITS_MAX 4096
#define NEIGHBOURS_MAX 8192
#define VLANS_MAX 65536
#define CIRCUITS_MAX 16384

/* The local L2TP port. The daemon sets these constants before it loads the program. */
const volatile __be16 listen_port = 0;
/* Index of the TUN interface, through which the slow path passes upstream packets to the kernel. */
const volatile __u32 tun = 0;
/* Whether the program forwards Ethernet pseudowires. If not, the verifier removes that code. */
const volatile __u8 carries_ethernet = 0;

/* The flow entries, by slot. The daemon writes a slot before any map refers to it. While a map does, only its
 * counters, token bucket and part of the rate change; a changed session gets new slots. The program therefore never
 * reads a partly written entry. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2 * PAIRS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct flow_entry);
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

/* By `session`, for flow entries with `is_member`. */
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

/* Maps the local tunnel and session ID, as in the L2TP header, to the upstream slot. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, __u32);
} by_id SEC(".maps");

/* Maps a subscriber's IPv4 address to the downstream slot, if `address_index` has no room. */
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

/* Maps a subscriber's routed networks to the downstream slot. Each subscriber's own address is here too, marked for
 * the slow path: `by_address` can miss an entry that is being written, and another subscriber's shorter prefix must
 * not match instead. The host's local addresses are marked in the same way. */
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
	__u32 sum;		/* sum of both addresses, for the UDP checksum */
};

/* By `session`, the outer addresses of tunnels over IPv6. */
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

/* By `session`, for flow entries whose `words` is not 0. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PAIRS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u32);
	__type(value, struct extras);
} extras SEC(".maps");

/* Maps the key of a static pseudowire to its upstream slot. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, CIRCUITS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct static_key);
	__type(value, __u32);
} by_peer SEC(".maps");

/* Maps `trunk number << 16 | VLAN ID` to the downstream slot of a pseudowire. */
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

/* Maps `filters * 4 + is_upstream * 2 + is_ipv6` to an index into `lists`. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 4 * FILTERS_MAX);
	__type(key, __u32);
	__type(value, __u32);
} list_of SEC(".maps");

/* Like a flow entry, a rule list never changes while a map refers to it. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, LISTS_MAX);
	__type(key, __u32);
	__type(value, struct rule_list);
} lists SEC(".maps");

/* One bit for each region of the address space that may contain a protected address. A final word marks all of IPv6
 * (node/dataplane/src/protect.rs). */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, REGIONS / 64 + 1);
	__type(key, __u32);
	__type(value, __u64);
} regions SEC(".maps");

/* The protected networks, with IPv4 mapped to ::ffff:a.b.c.d. Searched only if the bit in `regions` is set. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PROTECTED_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct prefix6);
	__type(value, __u32);
} protected SEC(".maps");

/* Expiry of the forwarding lease, in nanoseconds since boot. The daemon renews it, the keeper reads it, and the next
 * daemon ends it. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, __u64);
} lease SEC(".maps");

/* Whether routing depends on the ingress interface. If so, a route lookup must not use the NIC instead of the TUN. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} needs_tun SEC(".maps");

/* The NICs that frames may be redirected to, by interface index. */
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP_HASH);
	__uint(max_entries, PORTS_MAX);
	__uint(key_size, 4);
	__uint(value_size, 4);
} ports SEC(".maps");

/* By the output interface of a route, which is a NIC or a VLAN on a NIC. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, EXITS_MAX);
	__type(key, __u32);
	__type(value, struct exit);
} exits SEC(".maps");

/* The MAC address of each NIC, laid out like the first bytes of a frame that is addressed to it. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, PORTS_MAX);
	__type(key, __u32);
	__type(value, __u64);
} own SEC(".maps");

/* The VLANs that the host has in the default VRF, as `ingress interface << 32 | VLAN ID`. */
struct {
	__uint(type, BPF_MAP_TYPE_HASH);
	__uint(max_entries, VLANS_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, __u64);
	__type(value, __u32);
} own_vlans SEC(".maps");

/* Bit 0 is set if the host has a route that may drop IPv4 packets for a subscriber, and bit 1 for IPv6. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u32);
} drop_routes SEC(".maps");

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

/* A copy of the kernel's neighbour table. Without a daemon, nothing makes the kernel resolve a neighbour that it has
 * forgotten. */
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

/* A cached route to an IPv4 peer. */
struct cached_route {
	__u64 tick;
	__u64 ends, rest;	/* the lookup key: both addresses; ingress NIC, port and TOS */
	__u32 octets;		/* a packet size that is known to fit the route's MTU */
	struct egress egress;
	__u8 smac[6], dmac[6];
};

#define ROUTE_CACHE_BITS 8

/* Per-CPU results that stay valid until the next tick of the kernel's timer, which is 1 to 10 ms away. */
struct cpu_cache {
	__u64 tick, now;
	__u32 id;		/* its upper half is the last IPv4 Identification that was sent */
	__u32 nic;		/* the last ingress interface that was found in `own`, or 0, */
	__u64 mac;		/* and its address */
	__u32 draw;		/* decides which packets are sampled (division.h); it outlasts the tick */
	__u32 drop_routes;	/* a copy of that map */
	struct cached_route hops[1 << ROUTE_CACHE_BITS];
};

struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct cpu_cache);
} recents SEC(".maps");

/* Looks up a map whose key is `session`. */
static __always_inline void *of_session(void *map, const struct flow_entry *entry)
{
	__u32 session = entry->session;

	return bpf_map_lookup_elem(map, &session);
}

static __always_inline void add_outcomes(__u32 outcome, __u64 packets)
{
	__u64 *count = bpf_map_lookup_elem(&outcomes, &outcome);
	if (count)
		*count += packets;
}

static __always_inline void count_outcome(__u32 outcome)
{
	add_outcomes(outcome, 1);
}

/* Reading the clock costs a tenth of the time per packet, so most packets use the time of an earlier one. */
static __always_inline struct cpu_cache *current_cache(void)
{
	__u32 zero = 0;
	__u64 tick = bpf_jiffies64();
	struct cpu_cache *cache = bpf_map_lookup_elem(&recents, &zero);

	if (cache && cache->tick != tick) {
		const __u32 *drops = bpf_map_lookup_elem(&drop_routes, &zero);

		cache->drop_routes = drops ? *drops : 0;
		cache->tick = tick;
		cache->now = bpf_ktime_get_boot_ns();
		cache->id = bpf_get_prandom_u32();
		cache->nic = 0;
	}
	return cache;
}

/* The lease ends one tick early, because the cached time can be that old. */
static __always_inline int is_leased(const struct cpu_cache *cache)
{
	__u32 zero = 0;
	__u64 *until = bpf_map_lookup_elem(&lease, &zero);

	return until && cache->now + TICK_NS < *until;
}

/* Returns whether an interface is in `own`. If so, its address is in `cache->mac`. */
static __always_inline int find_own(__u32 nic, struct cpu_cache *cache)
{
	const __u64 *mac;

	if (cache->nic == nic)
		return 1;
	mac = bpf_map_lookup_elem(&own, &nic);
	if (!mac)
		return 0;
	cache->nic = nic;
	cache->mac = *mac;
	return 1;
}

static __always_inline int can_route_without_tun(void)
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

static __always_inline int any_ipv6_may_be_protected(void)
{
	__u32 word = REGIONS / 64;
	__u64 *all = bpf_map_lookup_elem(&regions, &word);
	return !all || *all;
}
