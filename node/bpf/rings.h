/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Hands downstream packets that must wait for their rate limit to a packet thread, without the kernel's network
 * stack and the TUN interface. */
#pragma once
#include "policer.h"
#include "sum.h"

#define RINGS_MAX 256
#define RING_BYTES (1 << 21)
/* With the kernel's header, a record fills 24 cache lines. */
#define RECORD_PACKET 1520
/* A packet thread that polls reads its ring within this many steps. */
#define POLLED_WITHIN (2000000ULL * STEPS)

struct record {
	__u16 length, vrf;
	__be16 ids[2];		/* the session's local IDs, so that the packet thread need not classify the packet again */
	__u8 packet[RECORD_PACKET];
};

struct ring {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, RING_BYTES);
};

/* One for each packet thread. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY_OF_MAPS);
	__uint(max_entries, RINGS_MAX);
	__type(key, __u32);
	__array(values, struct ring);
} rings SEC(".maps");

struct reader {
	__u64 polls_until;	/* in nanoseconds since boot; 0: the ring has no reader */
	__u64 rings;		/* only in the first entry: how many there are */
	__u64 needs_wakeup;	/* the thread sets it before it sleeps */
	__u64 unused[5];
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, RINGS_MAX);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct reader);
} readers SEC(".maps");

enum ring_result { TAKEN, NO_RING, NO_ROOM };

/* Whether the packet can wait for the thread's next poll: it has no priority, and no later packet can overtake it in
 * XDP by then. */
static __always_inline int can_wait(const struct packet_info *info, __u64 now)
{
	__u64 threshold = now * STEPS + ((__u64)info->entry->burst << BURST_SHIFT >> 1);

	return !has_priority(info) && info->entry->until > threshold + POLLED_WITHIN;
}

/* Each wake-up costs an interrupt, even if the thread runs already, so a sleep gets at most one. Call this after
 * reserving the record: a thread that sets `needs_wakeup` later then finds its ring readable, and does not sleep. */
static __always_inline __u64 wakeup_flags(struct reader *reader, const struct packet_info *info, __u64 now)
{
	if (now < reader->polls_until && can_wait(info, now))
		return BPF_RB_NO_WAKEUP;
	return __sync_lock_test_and_set(&reader->needs_wakeup, 0) ? BPF_RB_FORCE_WAKEUP : BPF_RB_NO_WAKEUP;
}

/* Rewrites the packet at `offset` for forwarding, and copies it to its session's ring. On failure the frame is
 * unchanged. */
static __always_inline enum ring_result copy_to_ring(struct xdp_md *ctx, __u32 offset, const struct packet_info *info, __u32 unfinished, __u64 now)
{
	__u32 number = 0, length = info->octets, upstream = info->entry->session * 2 + UPSTREAM;
	const struct flow_entry *local = bpf_map_lookup_elem(&ways, &upstream);
	struct reader *reader = bpf_map_lookup_elem(&readers, &number);
	__u64 count = reader ? reader->rings : 0, flags;
	struct record *record;
	void *ring, *packet;

	/* Decide by the session's MTU and not by the packet size, so that all packets of a flow take the same path. */
	if (!count || !local || info->entry->mtu > RECORD_PACKET)
		return NO_RING;
	number = info->entry->session % count;
	reader = bpf_map_lookup_elem(&readers, &number);
	ring = bpf_map_lookup_elem(&rings, &number);
	if (!reader || !ring || !reader->polls_until)
		return NO_RING;
	record = bpf_ringbuf_reserve(ring, sizeof(*record), 0);
	if (!record)
		return NO_ROOM;
	flags = wakeup_flags(reader, info, now);
	record->vrf = info->entry->vrf;
	__builtin_memcpy(record->ids, local->ids, sizeof(record->ids));
	finish_packet(ctx, offset, info, unfinished);
	packet = (void *)(long)ctx->data + (offset & 63);
	if (packet + sizeof(struct iphdr) <= (void *)(long)ctx->data_end)
		rewrite_inner(packet, (void *)(long)ctx->data_end, info);
	/* The verifier must see these bounds on the register that the helper gets. */
	barrier_var(length);
	length -= 1;
	barrier_var(length);
	record->length = length < RECORD_PACKET && !bpf_xdp_load_bytes(ctx, offset, record->packet, length + 1) ? length + 1 : 0;
	bpf_ringbuf_submit(record, flags);
	return TAKEN;
}
