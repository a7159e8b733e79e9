/* SPDX-License-Identifier: MIT OR GPL-2.0-only
 *
 * Lookups for the sessions in VRFs (docs/design/vrfs.md). These sessions have their own maps, so that a lookup in the
 * default VRF cannot find them. The maps are tries, because the kernel can reuse an element of a hash map for another
 * VRF while a program reads it. Most functions are not static, so that verifiers check them once. */
#pragma once
#include "outer.h"

#define VRF_IDS 1024
#define KEY_BITS(key) (8 * (sizeof(key) - sizeof((key).length)))

/* The interface indexes of a VRF. With 0, its packets take the slow path. */
struct vrf {
	__u32 macvlan;		/* the kernel's routes to subscribers use it */
	__u32 for_uploads;	/* the VRF device, unless the packet threads relay uploads to another member */
};

struct {
	__uint(type, BPF_MAP_TYPE_ARRAY);
	__uint(max_entries, VRF_IDS);
	__type(key, __u32);
	__type(value, struct vrf);
} vrfs SEC(".maps");

struct vrf_vlan {
	__u32 length, nic;
	__u8 mac[ETH_ALEN];
	__be16 id;
};

/* The index of a VLAN interface in the upper half, and the ID of its VRF in the lower. 0: the default VRF. */
typedef __u64 vrf_ingress;

/* Has only the VLANs of NICs that strip no tags. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PREFIXES_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct vrf_vlan);
	__type(value, vrf_ingress);
} vrf_vlans SEC(".maps");

struct vrf_prefix {
	__u32 length;
	__u16 vrf, v6;
	__be32 address[4];	/* IPv4 uses only the first word */
};

/* The first maps the subscribers' addresses and networks to their downstream slots. The second has the protected
 * networks. */
struct {
	__uint(type, BPF_MAP_TYPE_LPM_TRIE);
	__uint(max_entries, PREFIXES_MAX);
	__uint(map_flags, BPF_F_NO_PREALLOC);
	__type(key, struct vrf_prefix);
	__type(value, __u32);
} vrf_prefixes SEC(".maps"), vrf_protected SEC(".maps");

enum packet_end { FROM, TO };

/* Completes a key with an address of the IP packet at `offset`. Returns 0 if the frame is too short. */
static __always_inline int read_address(struct xdp_md *ctx, __u32 offset, enum packet_end which, struct vrf_prefix *key)
{
	const void *ip = (void *)(long)ctx->data + (offset & 255), *end = (void *)(long)ctx->data_end;
	const struct ipv6hdr *ip6 = ip;
	const struct iphdr *ip4 = ip;

	if ((void *)(ip4 + 1) > end)
		return 0;
	key->length = KEY_BITS(*key);
	key->v6 = ip4->version == 6;
	key->address[0] = which == FROM ? ip4->saddr : ip4->daddr;
	if (!key->v6)
		return 1;
	if ((void *)(ip6 + 1) > end)
		return 0;
	__builtin_memcpy(key->address, which == FROM ? &ip6->saddr : &ip6->daddr, sizeof(key->address));
	return 1;
}

/* Returns 0 for a frame that is not for a known VLAN. */
__noinline vrf_ingress vrf_of_frame(struct xdp_md *ctx)
{
	const struct tagged *frame = (void *)(long)ctx->data;
	struct vrf_vlan key = { .length = KEY_BITS(key), .nic = ctx->ingress_ifindex };
	const vrf_ingress *vrf;

	if ((void *)(frame + 1) > (void *)(long)ctx->data_end || frame->kind != bpf_htons(ETH_P_8021Q))
		return 0;
	__builtin_memcpy(key.mac, frame, ETH_ALEN);
	key.id = frame->control & bpf_htons(VLAN_ID);
	vrf = bpf_map_lookup_elem(&vrf_vlans, &key);
	return vrf ? *vrf : 0;
}

/* The downstream slot for the packet in a tagged frame. The kernel must route the packet from its VLAN to the VRF's
 * macvlan: a hub site's default route also covers this host, and the VLAN may have just moved to another VRF. */
__noinline __u32 slot_in_vrf(struct xdp_md *ctx, vrf_ingress ingress)
{
	__u32 id = ingress;
	const struct vrf *vrf = bpf_map_lookup_elem(&vrfs, &id);
	struct vrf_prefix key = { .vrf = id };
	struct bpf_fib_lookup fib = {};
	int result;

	if (!vrf || !read_address(ctx, ETH_HLEN + VLAN_HEADER, TO, &key) || (!key.v6 && is_martian(key.address[0])))
		return NO_SLOT;
	fib.ifindex = ingress >> 32;
	fib.family = key.v6 ? AF_INET6 : AF_INET;
	__builtin_memcpy(fib.ipv6_dst, key.address, sizeof(key.address));
	result = bpf_fib_lookup(ctx, &fib, sizeof(fib), BPF_FIB_LOOKUP_DIRECT);
	if ((result != BPF_FIB_LKUP_RET_SUCCESS && result != BPF_FIB_LKUP_RET_NO_NEIGH) || fib.ifindex != vrf->macvlan)
		return NO_SLOT;
	return slot_in(&vrf_prefixes, &key);
}

/* Checks both addresses of the upstream packet at `offset`, and returns an outcome. */
__noinline int check_addresses_in_vrf(struct xdp_md *ctx, __u32 offset, __u32 session)
{
	const struct flow_entry *entry = entry_in(session * 2);
	struct vrf_prefix key = {};

	if (!entry || !read_address(ctx, offset, FROM, &key))
		return INNER;
	key.vrf = entry->vrf;
	if ((key.v6 || !entry->inner || key.address[0] != entry->inner) &&
	    (slot_in(&vrf_prefixes, &key) / 2 != session || bpf_map_lookup_elem(&vrf_protected, &key)))
		return SOURCE;
	return read_address(ctx, offset, TO, &key) && !bpf_map_lookup_elem(&vrf_protected, &key) ? FAST : PROTECTED;
}

__noinline __u32 device_for_uploads(__u32 id)
{
	const struct vrf *vrf = bpf_map_lookup_elem(&vrfs, &id);

	return vrf ? vrf->for_uploads : 0;
}
