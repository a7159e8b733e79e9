/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Redirects frames, and counts those that the kernel or the driver then drops.
 *
 * Only tracepoints report such drops, and they fire for all XDP programs of the host. But a driver completes the
 * redirects of one poll before the CPU polls another interface. An event therefore belongs to this program exactly if
 * the program has redirected frames on this CPU whose result is not known yet. */
#pragma once
#include "maps.h"

static __always_inline int send(__u32 port, enum outcome outcome)
{
	int action = bpf_redirect_map(&ports, port, 0);

	count_outcome(outcome);
	if (action != XDP_REDIRECT) {
		count_outcome(SETTLED);
		count_outcome(UNSENT);
	}
	return action;
}

/* Drops a frame that has been changed, and can no longer go to the slow path. */
static __always_inline int abort_frame(void)
{
	count_outcome(ABORTED);
	return XDP_ABORTED;
}

static __always_inline __u64 counted(__u32 outcome)
{
	__u64 *count = bpf_map_lookup_elem(&outcomes, &outcome);
	return count ? *count : 0;
}

static __always_inline int settle(__u32 sent, __u32 dropped)
{
	if (counted(FAST) + counted(DOWN) + counted(ONWARD_TO) >= counted(SETTLED) + sent + dropped) {
		add_outcomes(SETTLED, sent + dropped);
		add_outcomes(UNSENT, dropped);
	}
	return 0;
}

/* The driver was given a batch. The arguments are both interfaces, the sent and the dropped frames, and an error. */
SEC("raw_tp/xdp_devmap_xmit")
int on_transmit(struct bpf_raw_tracepoint_args *ctx)
{
	return settle(ctx->args[2], ctx->args[3]);
}

/* A frame did not reach the driver, for example because the interface is down. */
SEC("raw_tp/xdp_redirect_err")
int on_refusal(struct bpf_raw_tracepoint_args *ctx)
{
	return settle(0, 1);
}
