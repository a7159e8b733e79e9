/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * The traffic generator and the receiver of `bench --isp-mix` (testbed/src/bench/forwarding/mix).
 *
 * A few frames circle through a veth pair of their own. When a packet is due, `send` fills the frame in, and the
 * kernel sends a copy. The server thus gets XDP frames, as from a NIC. `receive` counts at the far interfaces what
 * the server has forwarded. */
#include "load.h"

#define FRAMES_MAX 32768
#define DOWNLOADS_MAX 256
#define HEAD 104
/* Packets of a download that may be in flight. Like TCP, it slows down when the server queues them. */
#define WINDOW 24
/* A download whose window is full still sends once in this many turns, in case the whole window was lost. */
#define RETRY_TURNS 16

struct frame {
	__u8 head[HEAD];
	__u16 length;
	__u16 is_downstream;
	__u32 payload;	/* the offset of the inner UDP payload */
};

/* Frames that are sent in turn, at a constant rate. */
struct stream {
	__u64 first, count, interval_ns;
	__u64 due_ns, turn;
	__u64 sent, received, received_bytes;
};

struct schedule {
	__u64 end_ns;		/* the generator stops then, even if the benchmark has died */
	__u64 group_ns;		/* frames leave in groups at this interval, as from a NIC that coalesces interrupts */
};

enum { MIXED, DOWNLOADS, STREAMS };

struct download {
	__u16 sent, received;	/* sequence numbers */
	__u32 blocked;
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, FRAMES_MAX);
	__type(key, __u32);
	__type(value, struct frame);
} frames SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, STREAMS);
	__type(key, __u32);
	__type(value, struct stream);
} streams SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, DOWNLOADS_MAX);
	__type(key, __u32);
	__type(value, struct download);
} downloads SEC(".maps");

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct schedule);
} schedules SEC(".maps");

/* Entry 0 is the interface towards the server. Entry `LOOP` returns the frame to `send`. */
struct {
	__uint(type, BPF_MAP_TYPE_DEVMAP);
	__uint(max_entries, 2);
	__uint(key_size, 4);
	__uint(value_size, 4);
} upstream SEC(".maps"), downstream SEC(".maps");
#define LOOP 1

static __always_inline int resize(struct xdp_md *ctx, int length)
{
	return !bpf_xdp_adjust_tail(ctx, length - (int)bpf_xdp_get_buff_len(ctx));
}

static __always_inline struct stream *if_due(__u32 number, __u64 now, __u64 group_ns)
{
	struct stream *stream = bpf_map_lookup_elem(&streams, &number);

	if (!stream || !stream->count || stream->due_ns > now)
		return 0;
	/* After an interruption, a larger group would overflow the server's receive ring. */
	if (stream->due_ns + 3 * group_ns < now)
		stream->due_ns = now - 3 * group_ns;
	stream->due_ns += stream->interval_ns;
	stream->turn = stream->turn + 1 < stream->count ? stream->turn + 1 : 0;
	return stream;
}

/* The next sequence number of a download with its complement, which leaves the UDP checksum as it is. 0 if it must
 * wait. */
static __always_inline __u32 next_stamp(__u32 number)
{
	struct download *download = bpf_map_lookup_elem(&downloads, &number);

	if (!download || ((__u16)(download->sent - download->received) >= WINDOW && ++download->blocked % RETRY_TURNS))
		return 0;
	download->sent++;
	return download->sent | (__u32)~download->sent << 16;
}

SEC("xdp")
int send(struct xdp_md *ctx)
{
	__u32 zero = 0, stamp, number, *payload;
	const struct schedule *schedule = bpf_map_lookup_elem(&schedules, &zero);
	__u64 now = bpf_ktime_get_ns();
	const struct frame *frame;
	struct stream *stream;
	void *data, *end;

	if (!schedule || now > schedule->end_ns)
		return XDP_DROP;
	now -= now % schedule->group_ns;
	stream = if_due(DOWNLOADS, now, schedule->group_ns);
	stamp = stream ? next_stamp(stream->turn) : 0;
	if (!stamp)
		stream = if_due(MIXED, now, schedule->group_ns);
	if (!stream)
		return bpf_redirect_map(&upstream, LOOP, 0);
	number = stream->first + stream->turn;
	frame = bpf_map_lookup_elem(&frames, &number);
	if (!frame || !resize(ctx, frame->length < HEAD ? HEAD : frame->length))
		return XDP_ABORTED;
	data = (void *)(long)ctx->data;
	end = (void *)(long)ctx->data_end;
	if (data + HEAD > end)
		return XDP_ABORTED;
	__builtin_memcpy(data, frame->head, HEAD);
	payload = data + (frame->payload & 127);
	if (stamp && (void *)(payload + 2) <= end)
		payload[1] = stamp;
	if (frame->length < HEAD && !resize(ctx, frame->length))
		return XDP_ABORTED;
	stream->sent++;
	return frame->is_downstream ? bpf_redirect_map(&downstream, 0, BPF_F_BROADCAST) : bpf_redirect_map(&upstream, 0, BPF_F_BROADCAST);
}

SEC("xdp")
int receive(struct xdp_md *ctx)
{
	struct packet_info info = {};
	struct download *download;
	struct stream *stream;
	__u32 number;

	if (!read_frame((void *)(long)ctx->data, (void *)(long)ctx->data_end, &info))
		return XDP_PASS;
	number = info.stamp ? DOWNLOADS : MIXED;
	stream = bpf_map_lookup_elem(&streams, &number);
	if (stream) {
		__sync_fetch_and_add(&stream->received, 1);
		__sync_fetch_and_add(&stream->received_bytes, info.octets);
	}
	download = info.stamp ? bpf_map_lookup_elem(&downloads, &info.number) : 0;
	if (download)
		download->received = info.stamp;
	return XDP_DROP;
}
