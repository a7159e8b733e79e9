/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The wheel: load for a server that forwards faster than programs can send (testbed/src/bench/path/wheel).
 *
 * Some frames go round from the LACs through the server to the core, and from there, by this program, straight back to the LACs, each time
 * with the next session's headers; or the other way round. So the server always has work, nothing is lost for want of room, and what comes round
 * in a second is what the server can do. Frames reach it as from a network card, and no socket of a sender has any part in it. */
#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/in.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/udp.h>
#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

#define SESSIONS_MAX 4096
#define L2TP_PORT 1701
/* Of the inner packets: the load, and a frame that is to join it. */
#define LOAD_PORT 4000
#define NEW_PORT 4001
/* Octets of the outer IP, UDP, L2TP and PPP headers that the load gets. */
#define LEAD 38
/* Octets that a session's headers and its number take at most, from Ethernet on; the least packet of the load is longer. */
#define LEADING_HEAD 104
#define BARE_HEAD 72

/* A session, as wheel/frame.rs has it too. */
struct session {
	__u8 head[LEADING_HEAD];	/* the first octets of its packets when they are sent */
	/* By what a packet that has come through is known: the subscriber's address, or that of his LAC with port and ids. */
	__be32 address;
	__be32 ids;
	__be16 port;
	__u8 unused[6];
};

struct state {
	__u64 began;	/* when the first frame came, in nanoseconds */
	__u64 turned;	/* frames that have come round */
	__u64 strange;	/* those of them that the server did not forward as it should */
	__u64 left;	/* frames that still came round when the time was over */
	__u64 position;	/* whose turn it is */
};

const volatile __u32 sessions_used = 1;
const volatile __u32 tunnelled = 0;	/* whether the load is L2TP when it is sent */
const volatile __u32 packet_octets = 0;	/* of each inner packet */
const volatile __u64 limit_ns = 0;	/* the wheel stops by itself, whatever becomes of who started it */

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SESSIONS_MAX);
	__type(key, __u32);
	__type(value, struct session);
} sessions SEC(".maps");

/* Written here alone, by the one thread that receives for the interface. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct state);
} states SEC(".maps");

/* The other far end. */
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP);
	__uint(max_entries, 1);
	__uint(key_size, 4);
	__uint(value_size, 4);
} out SEC(".maps");

/* A packet that has come through. */
struct found {
	__u32 lead;	/* octets between the Ethernet header and it */
	__be32 address, ids;
	__be16 port;
	__u32 number;	/* the session's, as the packet has it */
	__u32 is_new;
};

/* Whether an inner packet, which may be of either version, is load; and which. */
static __always_inline int read_packet(void *packet, void *end, struct found *found)
{
	struct iphdr *ip = packet;
	struct udphdr *udp = (void *)(ip + 1);
	__u32 octets;

	if ((void *)(ip + 1) > end)
		return 0;
	octets = bpf_ntohs(ip->tot_len);
	if (*(__u8 *)packet >> 4 == 6) {
		struct ipv6hdr *ip6 = packet;
		if ((void *)(ip6 + 1) > end || ip6->nexthdr != IPPROTO_UDP)
			return 0;
		octets = bpf_ntohs(ip6->payload_len) + sizeof(*ip6);
		udp = (void *)(ip6 + 1);
	} else if (ip->protocol != IPPROTO_UDP)
		return 0;
	if ((void *)(udp + 1) + sizeof(__u32) > end || octets != packet_octets)
		return 0;
	/* In IPv6 the part by which the prefixes of subscribers differ stands in the same place. */
	if (!found->lead)
		found->address = ip->saddr;
	found->number = *(__u32 *)(udp + 1);
	found->is_new = udp->dest == bpf_htons(NEW_PORT);
	return found->is_new || udp->dest == bpf_htons(LOAD_PORT);
}

/* Whether a frame is load, bare or in a data message with any header that servers write. */
static __always_inline int read_frame(void *data, void *end, struct found *found)
{
	struct ethhdr *eth = data;
	struct iphdr *ip = data + sizeof(*eth);
	struct udphdr *udp = (void *)(ip + 1);
	__u8 *message = (void *)(udp + 1), *at = message;

	if ((void *)(message + 16) > end)
		return 0;
	if (eth->h_proto != bpf_htons(ETH_P_IP) || ip->protocol != IPPROTO_UDP || udp->source != bpf_htons(L2TP_PORT))
		return (eth->h_proto == bpf_htons(ETH_P_IP) || eth->h_proto == bpf_htons(ETH_P_IPV6)) && read_packet(ip, end, found);
	if (at[0] & 0x80)
		return 0;
	/* The IDs of L2TPv3 are where they are behind a Length field. */
	if (at[0] & 0x40 || at[1] == 3)
		at += 2;
	found->address = ip->daddr;
	found->port = udp->dest;
	__builtin_memcpy(&found->ids, at + 2, 4);
	at += 6;
	if (at[0] == 0xff)
		at += 2;
	if (at[0] == 0)
		at++;
	if (at[0] != 0x21 && at[0] != 0x57)
		return 0;
	at++;
	found->lead = at - (__u8 *)ip;
	return read_packet(at, end, found);
}

/* Whether a packet has come out as that of the session which it names. */
static __always_inline int is_right(const struct found *found)
{
	const struct session *session = bpf_map_lookup_elem(&sessions, &found->number);

	return session && session->address == found->address && session->ids == found->ids && session->port == found->port;
}

/* Makes the frame one of the session whose turn it is. */
static __always_inline int write_head(struct xdp_md *ctx, struct state *state)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 position = state->position;
	const struct session *session = bpf_map_lookup_elem(&sessions, &position);

	if (!session || data + (tunnelled ? LEADING_HEAD : BARE_HEAD) > end)
		return 0;
	if (tunnelled)
		__builtin_memcpy(data, session->head, LEADING_HEAD);
	else
		__builtin_memcpy(data, session->head, BARE_HEAD);
	state->position = position + 1 >= sessions_used ? 0 : position + 1;
	return 1;
}

SEC("xdp")
int wheel(struct xdp_md *ctx)
{
	struct found found = {};
	__u32 zero = 0, wanted = tunnelled ? LEAD : 0;
	struct state *state = bpf_map_lookup_elem(&states, &zero);
	__u64 now;

	/* What is no load, such as control messages, is for the host. */
	if (!state || !read_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, &found))
		return XDP_PASS;
	/* The clock is dear, so few frames ask it; once the time is over all do, as none is counted as turned any more. */
	if (!(state->turned % 64)) {
		now = bpf_ktime_get_ns();
		if (!state->began)
			state->began = now;
		if (now - state->began > limit_ns) {
			state->left++;
			return XDP_DROP;
		}
	}
	if (!found.is_new) {
		state->turned++;
		state->strange += !is_right(&found);
	}
	if (found.lead != wanted && bpf_xdp_adjust_head(ctx, (int)found.lead - (int)wanted))
		return XDP_ABORTED;
	return write_head(ctx, state) ? bpf_redirect_map(&out, 0, 0) : XDP_ABORTED;
}

char _license[] SEC("license") = "Dual MIT/GPL";
/* What it was compiled from; a test compares. */
static const char compiled_from[] __attribute__((section("origin"), used)) = COMPILED_FROM;
