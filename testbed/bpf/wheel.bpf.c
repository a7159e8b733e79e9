/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The wheel: load for a server that forwards faster than programs can send (testbed/src/bench/path/wheel).
 *
 * Some frames go round from the LACs through the server to the core, and from there, by this program, straight back to the LACs, each time
 * with the next session's headers; or the other way round. So the server always has work, nothing is lost for want of room, and what comes round
 * in a second is what the server can do. Frames reach it as from a network card, and no socket of a sender has any part in it. */
#include "load.h"

#define SESSIONS_MAX 4096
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
	if (!state || !read_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, &found) || found.octets != packet_octets)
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
