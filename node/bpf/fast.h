/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * What the fast path and the daemon share (node/dataplane/src/fast has the same in Rust). Addresses, ports and ids stand as on the wire. */
#pragma once
#include <linux/types.h>

/* Pairs of slots, one for each direction of a session. The daemon sets the real number when it loads the program. */
#define PAIRS_MAX 262144

/* What is special about a session. */
enum trait {
	IPV6 = 1,	/* IPv6 may pass */
	CLAMP = 2,	/* the MSS of its TCP connections is held to what it carries */
	ONWARD = 4,	/* all that comes from it leaves by another one */
	OUTER6 = 8,	/* IPv6 outside: the addresses stand in `ends6` */
	VERSION_3 = 16,	/* L2TPv3: `ids` are the halves of a Session ID */
	OVER_IP = 32,	/* IP protocol 115 instead of UDP */
	ETHERNET = 64,	/* an Ethernet pseudowire: `inner` is the number of its trunk, and `filters` its VLAN ID or 0 */
	CARRIES_TAG = 128,	/* the VLAN's tag crosses the pseudowire */
};

/* One way of a session, from the subscriber or to him: all that a packet needs, and its counters, in one cache line. */
struct way {
	__be32 inner;		/* the subscriber's own address, 0: none; if ONWARD, our ids of the other session */
	__be32 lac, lns;	/* outside */
	__be16 lac_port;
	__be16 ids[2];		/* of tunnel and session, as they stand in datagrams that go this way: ours from him, the LAC's to him */
	__u16 mtu;		/* the largest packet that gets to the subscriber whole; if ONWARD, the largest frame for the peer */
	__u16 outer_sum;	/* of the constant part of the outer header */
	__u16 filters;		/* the number of its filters; 0: none */
	__u32 session;		/* whose: the same in both of its ways */
	__u8 traits;
	__u8 shift:6;		/* see `price` */
	__u8 words:2;		/* in L2TPv3: how many words of `extras` follow the Session ID */
	__u8 overhead, weight;	/* what a packet costs on the subscriber's line (node/dataplane/src/rate/line.rs) */
	__u64 packets, octets;	/* written here alone; later releases read them at this place */
	__u64 until;		/* until when what has passed is paid for, in steps since boot; the slow path has it pay too */
	__u32 price;		/* of 1 << shift octets, in steps; 0: no rate */
	__u32 burst:30;		/* how far `until` may be ahead, in 1 << BURST_SHIFT steps */
	__u32 is_policed:1;	/* whether IP packets above its own rate are dropped instead of queued */
	__u32 is_member:1;	/* whether `memberships` has the session; then it has a `price` too */
};

enum direction { UPSTREAM, DOWNSTREAM };

/* The aggregates of a session (node/dataplane/src/rate/aggregate.rs). The number 0 is none. */
struct membership {
	__u8 numbers[3], weight;
};

#define AGGREGATE_NUMBERS 256
/* Further CPUs share the counters of these. */
#define AGGREGATE_CPUS 64
#define LEVEL_SHIFT 16

struct level {
	__u64 price[2];		/* by direction: of 1 << LEVEL_SHIFT bytes at the weight 1, in steps; 0: no limit */
	__u64 overhead;		/* bytes that the aggregate counts in addition for each packet */
	__u64 unused[5];
};

/* Steps of a rate's clock in a nanosecond. */
#define STEPS 16
#define BURST_SHIFT 16

/* Rules of one list. */
#define RULES_MAX 32
/* Lists, the first of which is none: its packets go up. */
#define LISTS_MAX 2048
/* Numbers of filters that have lists. */
#define FILTERS_MAX 1024

/* What must hold of a packet. `near` is the subscriber's end. */
struct rule {
	__be32 near[4], near_mask[4], far[4], far_mask[4];	/* IPv4 has the first word alone */
	__u32 near_first, near_last, far_first, far_last;	/* ports; up to NO_PORT: any, or none */
	__u8 protocol, protocol_mask;
	__u8 flags, flags_mask, any_flag;	/* of TCP: how those of the mask are, and some of which one is set */
	__u8 not_near, not_far;	/* 1: any address but those */
	__u8 then;		/* what follows if it fits: a later rule, or: */
};
#define NO_PORT 65536
#define PASSES 254
#define GOES_UP 255

struct list {
	struct rule rules[RULES_MAX];
};

/* How to leave by an interface that a route names: the card, and the tag of a VLAN. */
struct exit {
	__u32 port;
	__be16 is_tagged, tag;
};

/* An interface on which Ethernet pseudowires end. */
struct trunk {
	__u32 number;		/* its position in `[tun] fast_path` */
	__u32 port;		/* 0: its frames take the slow path */
	__u32 mtu;
	__u32 is_whole;		/* whether one pseudowire has the whole port */
};

/* Identifies the data messages of a static pseudowire. A keyed one has both addresses, and any other has no `own`. */
struct static_key {
	__be32 peer[4], own[4];	/* an IPv4 address is mapped: ::ffff:a.b.c.d */
	__be32 id;
	__be16 port, zero;
};

/* What became of a packet. Up to `RING_FULL` why it was left to the slow path, but for `FAST`: from a subscriber to the core. */
enum outcome {
	FAST, NOT_OURS, FORM, NO_SESSION, PEER, PPP, INNER, SOURCE, PROTECTED, LIFE, SETUP, SIZE, ROUTE, PORT, ROOM, LEASE,
	RATE, FILTER, MARKS, RING_FULL,
	RATE_UP,	/* dropped */
	RATE_DOWN,	/* the same */
	DOWN,		/* to a subscriber */
	ONWARD_TO,	/* from tunnel to tunnel */
	LAST_KNOWN,	/* not an outcome: a route lookup used `last_known` */
	OUTCOMES
};
