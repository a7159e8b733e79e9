/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * A load generator for servers that forward faster than a socket can send.
 *
 * A fixed number of frames circulate. This program receives each frame that the server has forwarded, gives it the
 * next session's headers, and sends it back to the server's input. The server is thus always busy, no queue
 * overflows, and the rate of circulation is its throughput. It receives XDP frames, as from a NIC. */
#include "load.h"

#define SESSIONS_MAX 4096
/* Length of the outer IP, UDP, L2TP and PPP headers. */
#define ENCAP_LENGTH 38
/* Bytes that cover a session's headers and number, with and without L2TP. Every test frame is longer. */
#define TUNNELLED_HEAD 104
#define BARE_HEAD 72

/* A session. The benchmark's frame.rs mirrors this layout. */
struct session {
	__u8 head[TUNNELLED_HEAD];	/* the first bytes of the frames to send */
	/* Expected in a forwarded packet: the subscriber's address, or the LAC's address, port and IDs. */
	__be32 address;
	__be32 ids;
	__be16 port;
	__u8 unused[6];
};

struct state {
	__u64 began;	/* when the first frame came, in nanoseconds */
	__u64 looped;	/* frames that have completed a loop */
	__u64 misforwarded;	/* frames that the server forwarded incorrectly */
	__u64 left;	/* frames that were still circulating at the time limit */
	__u64 position;	/* index of the next session */
};

const volatile __u32 sessions_used = 1;
const volatile __u32 tunnelled = 0;	/* whether frames are sent with L2TP headers */
const volatile __u32 packet_octets = 0;	/* length of each inner packet */
const volatile __u64 limit_ns = 0;	/* the loop stops after this time, even if the benchmark has died */

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, SESSIONS_MAX);
	__type(key, __u32);
	__type(value, struct session);
} sessions SEC(".maps");

/* Only this program writes it, on the interface's single receive thread. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct state);
} states SEC(".maps");

/* The interface that leads back to the server's input. */
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP);
	__uint(max_entries, 1);
	__uint(key_size, 4);
	__uint(value_size, 4);
} out SEC(".maps");

/* Whether the headers of a forwarded packet match the session number in its payload. */
static __always_inline int matches_session(const struct packet_info *info)
{
	const struct session *session = bpf_map_lookup_elem(&sessions, &info->number);

	return session && session->address == info->address && session->ids == info->ids && session->port == info->port;
}

/* Writes the headers of the next session. */
static __always_inline int write_head(struct xdp_md *ctx, struct state *state)
{
	void *data = (void *)(long)ctx->data, *end = (void *)(long)ctx->data_end;
	__u32 position = state->position;
	const struct session *session = bpf_map_lookup_elem(&sessions, &position);

	if (!session || data + (tunnelled ? TUNNELLED_HEAD : BARE_HEAD) > end)
		return 0;
	if (tunnelled)
		__builtin_memcpy(data, session->head, TUNNELLED_HEAD);
	else
		__builtin_memcpy(data, session->head, BARE_HEAD);
	state->position = position + 1 >= sessions_used ? 0 : position + 1;
	return 1;
}

SEC("xdp")
int wheel(struct xdp_md *ctx)
{
	struct packet_info info = {};
	__u32 zero = 0, wanted = tunnelled ? ENCAP_LENGTH : 0;
	struct state *state = bpf_map_lookup_elem(&states, &zero);
	__u64 now;

	/* Other traffic, such as control messages, goes to the host. */
	if (!state || !read_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, &info) || info.octets != packet_octets)
		return XDP_PASS;
	/* Reading the clock is expensive, so only every 64th frame does. After the time limit, `looped` stops
	 * rising, so every frame does. */
	if (!(state->looped % 64)) {
		now = bpf_ktime_get_ns();
		if (!state->began)
			state->began = now;
		if (now - state->began > limit_ns) {
			state->left++;
			return XDP_DROP;
		}
	}
	if (!info.is_new) {
		state->looped++;
		state->misforwarded += !matches_session(&info);
	}
	if (info.encap != wanted && bpf_xdp_adjust_head(ctx, (int)info.encap - (int)wanted))
		return XDP_ABORTED;
	return write_head(ctx, state) ? bpf_redirect_map(&out, 0, 0) : XDP_ABORTED;
}
