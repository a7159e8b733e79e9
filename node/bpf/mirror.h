/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Copies the packets of a lawful intercept's target for the daemon (node/io/src/mirror.rs). The packets themselves stay
 * on the fast path, so the subscriber's service is the same, also without a daemon. */
#pragma once
#include "maps.h"

#define COPIES_BYTES (1 << 22)
/* The program forwards only frames that fit into one page. */
#define COPY_MAX 4096

struct copy {
	__be16 ids[2];		/* the session's local IDs */
	__u32 is_frame;		/* a PPP frame of a switched session, instead of an IP packet */
	__u8 bytes[COPY_MAX];
};

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, COPIES_BYTES);
} copies SEC(".maps");

/* A record of variable length cannot be written in place. */
struct {
	__uint(type, BPF_MAP_TYPE_PERCPU_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, struct copy);
} next_copy SEC(".maps");

/* Not one of the outcomes, which every operator can read. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 1);
	__type(key, __u32);
	__type(value, __u64);
} lost_copies SEC(".maps");

/* Not static, so that verifiers check it once. */
__noinline int copy_for_intercept(struct xdp_md *ctx, __u32 session, __u32 offset, __u32 length)
{
	__u32 zero = 0, upstream = session * 2 + UPSTREAM;
	const struct flow_entry *local = bpf_map_lookup_elem(&ways, &upstream);
	struct copy *copy = bpf_map_lookup_elem(&next_copy, &zero);
	__u64 *lost = bpf_map_lookup_elem(&lost_copies, &zero), last = (__u64)length - 1;

	if (!local || !copy || !lost)
		return 0;
	__builtin_memcpy(copy->ids, local->ids, sizeof(copy->ids));
	copy->is_frame = local->traits & SWITCHED;
	/* The verifier must see the bound on the register that the helpers get. */
	barrier_var(last);
	if (last >= COPY_MAX || bpf_xdp_load_bytes(ctx, offset, copy->bytes, last + 1) ||
	    bpf_ringbuf_output(&copies, copy, __builtin_offsetof(struct copy, bytes) + last + 1, 0))
		__sync_fetch_and_add(lost, 1);
	return 0;
}

static __always_inline void mirror(struct xdp_md *ctx, const struct flow_entry *entry, __u32 offset, __u32 length)
{
	if (entry->is_mirrored)
		copy_for_intercept(ctx, entry->session, offset, length);
}
