/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Types that the XDP program shares with the daemon; node/dataplane/src/xdp mirrors them in Rust. Addresses, ports
 * and IDs are in network byte order. */
#pragma once
#include <linux/types.h>

/* Pairs of slots, one for each direction of a session. The daemon sets the real number when it loads the program. */
#define PAIRS_MAX 262144

/* The bits of `traits` in a flow entry. */
enum trait {
	IPV6 = 1,	/* IPv6 is allowed */
	CLAMP = 2,	/* clamp the TCP MSS to the session's MTU */
	SWITCHED = 4,	/* tunnel switching: all frames are relayed to another session */
	OUTER6 = 8,	/* the outer header is IPv6, and its addresses are in `ends6` */
	VERSION_3 = 16,	/* L2TPv3: `ids` are the halves of a Session ID */
	OVER_IP = 32,	/* IP protocol 115 instead of UDP */
	ETHERNET = 64,	/* an Ethernet pseudowire: `inner` is the number of its trunk, and `filters` its VLAN ID or 0 */
	CARRIES_TAG = 128,	/* the VLAN's tag crosses the pseudowire */
	BONDED = 128,	/* without ETHERNET: a line of a bond */
};

/* The forwarding state and counters of one direction of a session. It fills one cache line. */
struct flow_entry {
	__be32 inner;		/* the subscriber's IPv4 address or 0; if SWITCHED, the local IDs of the other leg */
	__be32 lac, lns;	/* outer IPv4 addresses */
	__be16 lac_port;
	__be16 ids[2];		/* tunnel and session ID in the L2TP header: local IDs upstream, the LAC's downstream */
	__u16 mtu;		/* the largest unfragmented packet to the subscriber; if SWITCHED, the largest frame */
	__u16 outer_sum;	/* partial checksum of the constant fields of the outer IPv4 header */
	__u16 filters:15;	/* identifies the session's combination of filters; 0: none */
	__u16 is_mirrored:1;	/* whether forwarded packets are copied (mirror.h) */
	__u32 session:22;	/* index of the session's pair of slots, the same in both directions */
	__u32 vrf:10;		/* 0: the default VRF */
	__u8 traits;
	__u8 shift:6;		/* see `price` */
	__u8 words:2;		/* in L2TPv3: how many words of `extras` follow the Session ID */
	__u8 overhead, weight;	/* what a packet costs on the subscriber's line (node/dataplane/src/rate/packet_cost.rs) */
	__u64 packets, octets;	/* only XDP writes these; later releases read them at this offset */
	__u64 until;		/* the token bucket as a virtual clock, in steps since boot; the slow path charges it too */
	__u32 price;		/* cost of 1 << shift bytes, in steps; 0: no rate limit. Its lowest byte is too small to
				 * matter, and holds this node's part of the rate, or 0 (division.h). */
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
	__u64 price[2];		/* cost in steps of 1 << LEVEL_SHIFT bytes at weight 1, by direction; 0: no limit */
	__u64 overhead;		/* bytes that the aggregate counts in addition for each packet */
	__u64 unused[5];
};

/* The virtual clocks of rate limits count in steps. This many steps make a nanosecond. */
#define STEPS 16
#define BURST_SHIFT 16

/* Rules per list. */
#define RULES_MAX 32
/* Rule lists. List 0 is reserved, and sends packets to the slow path. */
#define LISTS_MAX 2048
/* Filter combinations that can have rule lists. */
#define FILTERS_MAX 1024

/* A filter rule. `near` is the subscriber's end of the flow, and `far` is the remote end. */
struct rule {
	__be32 near[4], near_mask[4], far[4], far_mask[4];	/* IPv4 uses only the first word */
	__u32 near_first, near_last, far_first, far_last;	/* port ranges; NO_PORT matches packets without ports */
	__u8 protocol, protocol_mask;
	__u8 flags, flags_mask, any_flag;	/* TCP flags: exact match under the mask, and at least one of `any_flag` */
	__u8 not_near, not_far;	/* 1: negate the address match */
	__u8 then;		/* action on a match: the index of a later rule, PERMIT or TO_SLOW_PATH */
};
#define NO_PORT 65536
#define PERMIT 254
#define TO_SLOW_PATH 255

struct rule_list {
	struct rule rules[RULES_MAX];
};

/* The NIC and VLAN tag for the output interface of a route. */
struct egress {
	__u32 port;
	__be16 is_tagged, tag;
};

struct exit {
	struct egress egress;
	__u32 cpus;		/* the NIC transmits only for CPUs with a lower number (node/io/src/xdp/transmit_queues.rs) */
};

/* An interface on which Ethernet pseudowires end. */
struct trunk {
	__u32 number;		/* its position in `[tun] fast_path` */
	__u32 port;		/* 0: its frames take the slow path */
	__u32 mtu;
	__u32 is_whole;		/* whether one pseudowire has the whole port */
	__u32 cpus;		/* as in `struct exit` */
};

/* Identifies the data messages of a static pseudowire. A keyed one has both addresses, and any other has no `own`. */
struct static_key {
	__be32 peer[4], own[4];	/* an IPv4 address is mapped: ::ffff:a.b.c.d */
	__be32 id;
	__be16 port, zero;
};

/* The outcome of a packet. `FAST` means forwarded upstream, and a check returns it to mean "passed". The other
 * values up to `RING_FULL`, `NO_QUEUE` and `SPLIT`, are reasons for taking the slow path. */
enum outcome {
	FAST, NOT_OURS, FORM, NO_SESSION, PEER, PPP, INNER, SOURCE, PROTECTED, LIFE, SETUP, SIZE, ROUTE, PORT, ROOM, LEASE,
	RATE, FILTER, MARKS, RING_FULL,
	RATE_UP,	/* dropped */
	RATE_DOWN,	/* dropped */
	NO_QUEUE,
	SPLIT,		/* the headers are not in the frame's first buffer */
	ABORTED,	/* dropped */
	DOWN,		/* forwarded to a subscriber */
	ONWARD_TO,	/* switched to another tunnel */
	LAST_KNOWN,	/* not an outcome: a route lookup used `last_known` */
	SETTLED,	/* not an outcome: the result of a redirect is known (redirects.h) */
	UNSENT,		/* not an outcome: that result was a failure */
	OUTCOMES
};
