/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Finds the session of a packet. An address is looked up in an index (node/dataplane/src/xdp/address_index.rs) first,
 * and in the kernel's hash maps and tries only if the index has no answer. */
#pragma once
#include "maps.h"

#define ROOT_IPV4 0
#define ROOT_IPV6 1
/* A cell of `address_index` with this bit has the number of a node. Any other has a downstream slot, or 0. */
#define IS_NODE (1U << 31)
#define CELL_VALUE 0xffffff

/* A node of a radix tree. One byte of the address selects the cell. */
struct radix_node {
	__u32 cells[256];
};

/* The daemon sets the number of nodes. */
struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, 2);
	__uint(map_flags, BPF_F_MMAPABLE);
	__type(key, __u32);
	__type(value, struct radix_node);
} address_index SEC(".maps");

/* An out-of-range slot number marks a slow-path session. */
#define NO_SLOT (~0U)

static __always_inline struct flow_entry *entry_in(__u32 slot)
{
	return bpf_map_lookup_elem(&ways, &slot);
}

static __always_inline __u32 slot_in(void *map, const void *key)
{
	__u32 *slot = bpf_map_lookup_elem(map, key);
	return slot ? *slot : NO_SLOT;
}

/* Returns the flow entry for a key, or NULL. */
static __always_inline struct flow_entry *find(void *map, const void *key)
{
	return entry_in(slot_in(map, key));
}

static __always_inline struct flow_entry *if_has_ids(struct flow_entry *entry, const __be16 *ids)
{
	return entry && entry->ids[0] == ids[0] && entry->ids[1] == ids[1] ? entry : 0;
}

/* The kernel reuses a deleted hash element immediately, even while a program reads it. The key is therefore compared
 * with the flow entry, which does not change. */
static __always_inline struct flow_entry *find_by_ids(const __be16 *ids)
{
	return if_has_ids(find(&by_id, ids), ids);
}

/* Follows the first `bytes` of an address from the root `number`. Returns the downstream slot, or 0. */
static __always_inline __u32 walk_index(__u32 number, __u64 address, int bytes)
{
#pragma unroll
	for (int at = 0; at < bytes; at++, address >>= 8) {
		const volatile struct radix_node *node = bpf_map_lookup_elem(&address_index, &number);
		__u32 cell = node ? node->cells[address & 255] : 0;

		number = cell & CELL_VALUE;
		if (!(cell & IS_NODE))
			return number;
	}
	return 0;
}

/* The downstream slot of the session that has this address, or the longest prefix that contains it. This
 * function and the next are not static, so that verifiers check them once. */
__noinline __u32 slot_of_ipv4(__be32 address)
{
	__u32 slot = walk_index(ROOT_IPV4, address, sizeof(address));
	struct prefix4 key = { .length = 32, .address = address };
	const struct flow_entry *entry;

	if (slot)
		return slot;
	slot = slot_in(&by_address, &key.address);
	entry = entry_in(slot);
	/* See `find_by_ids`. */
	return entry && entry->inner == address ? slot : slot_in(&by_prefix4, &key);
}

__noinline __u32 slot_of_halves(__be64 network, __be64 host)
{
	__u32 slot = walk_index(ROOT_IPV6, network, sizeof(network));

	return slot ?: slot_in(&by_prefix6, &(struct prefix6){ .length = 128, .address = { network, network >> 32, host, host >> 32 } });
}

static __always_inline __u32 slot_of_ipv6(const void *address)
{
	const __be64 *halves = address;

	return slot_of_halves(halves[0], halves[1]);
}
