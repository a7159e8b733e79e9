//! The paths under `holdfast::dataplane` in earlier releases.

pub use holdfast_dataplane::{
    DropReason, Encapsulation, ForwardingTable, ForwardingTable as Table, MagicNumbers,
    MagicNumbers as Magics, ProtectedAddresses, ProtectedAddresses as Protected, Pseudowire, SessionEntry,
    SessionRoute, SessionTotals, ShardCounters, ShardTotals, SharedSessionState,
    SharedSessionState as SessionShared, SharedTunnelState, SharedTunnelState as TunnelShared, TableUpdate,
    TunnelEntry,
};
pub mod bond {
    pub use holdfast_dataplane::bond::{BOND_LINES_MAX, Bond, BondMode, FlowLines, LineLoad};
}
pub mod checksum {
    pub use holdfast_dataplane::checksum::{add, of, pseudo_header, sum, update};
}
pub mod counters {
    pub use holdfast_dataplane::counters::{
        SessionTotals, SessionXdpSlots, SessionXdpSlots as FastSlots, ShardCounters, ShardTotals,
        SharedSessionState, SharedSessionState as SessionShared, SharedTunnelState,
        SharedTunnelState as TunnelShared, XdpFlowSlot, XdpFlowSlot as FastSlot,
    };
}
pub mod downlink {
    pub use holdfast_dataplane::downlink::{
        DownlinkAction, DownlinkAction as Downlink, EncapsulatedPacket, EncapsulatedPacket as Encapsulated,
        HEADROOM, V2_DATA_HEADERS_LEN, V2_DATA_HEADERS_LEN as DATA_LEAD, anchor_shard, apply_filters,
        apply_filters as pass_filters, build_headers, build_headers as lead, can_send_unchanged,
        can_send_unchanged as is_plain, choose_action, choose_action as judge, clamp_mss, encapsulate,
        encapsulate_encrypted, encapsulate_uncounted, inner_packet, inner_packet as inner,
        is_anchored_elsewhere, lacks_ipsec, next_sequence_number, next_sequence_number as number,
        packet_in_frame, packet_in_frame as packet_of, route, route_in,
    };
}
pub mod drop_reason {
    pub use holdfast_dataplane::drop_reason::DropReason;
}
pub mod ecn {
    pub use holdfast_dataplane::ecn::{
        CE, ECN, mark, mark_ethernet, mark_ppp, propagate, propagate as carry,
    };
}
pub mod encapsulation {
    pub use holdfast_dataplane::encapsulation::{Encapsulation, HEADER_MAX, Pseudowire};
}
pub mod entry {
    pub use holdfast_dataplane::entry::{SessionEntry, SessionRoute, TableUpdate, TunnelEntry};
}
pub mod ethernet {
    pub use holdfast_dataplane::ethernet::{
        EthernetPseudowire, EthernetPseudowire as Circuit, EthernetPseudowireEntry,
        EthernetPseudowireEntry as CircuitEntry, EthernetPseudowireTable,
        EthernetPseudowireTable as Circuits, Mac, MacTable, MacTable as Stations, StaticPseudowireKey,
        StaticPseudowireKey as StaticKey, TrunkAttachment, TrunkAttachment as Attachment, Vlan,
    };
    pub mod frame {
        pub use holdfast_dataplane::ethernet::frame::{
            ADDRESSES, HEADER, MIN_FRAME_LEN, MIN_FRAME_LEN as PADDED, ReceivedFrame,
            ReceivedFrame as Received, TAG, Tag, announcement, is_group, is_link_control, payload_start,
            retag, source,
        };
    }
}
pub mod fast {
    pub use holdfast_dataplane::xdp::{
        AddressIndex, FlowEntry, FlowEntry as Way, FlowEntryPair, FlowEntryPair as Ways, Ipv6Endpoints,
        Ipv6Endpoints as Ends6, MapUpdate, MapUpdate as Change, OUTER6, RadixNode, RuleList,
        RuleList as List, SLOW_PATH, SLOW_PATH as SLOW, V3HeaderFields, V3HeaderFields as Extras, VERSION_3,
        XdpPseudowireKey, XdpPseudowireKey as CircuitKey, XdpRule, XdpRule as Line, XdpSessionCapacity,
        XdpSessionCapacity as Capacity, XdpUpdateTranslator, XdpUpdateTranslator as Plan,
    };
}
pub mod filter {
    pub use holdfast_dataplane::filter::{
        Action, DenyReply, DenyReply as Answer, DenyingFilter, DenyingFilter as Denied, Direction, Filter,
        FilterCounters, FilterCounters as Counts, FilterSet, MAX_ANSWER, PacketFields, PacketFields as Flow,
        Rule,
    };
    pub mod flow {
        pub use holdfast_dataplane::filter::packet_fields::{
            PacketFields, PacketFields as Flow, TransportFields, TransportFields as Transport,
            TransportLocation, TransportLocation as Place,
        };
    }
    pub mod packet_fields {
        pub use holdfast_dataplane::filter::packet_fields::{
            PacketFields, TransportFields, TransportLocation,
        };
    }
    pub mod portal {
        pub use holdfast_dataplane::filter::portal::{
            LOCATION_MAX, PortalReplyInfo, PortalReplyInfo as Answered, Redirect, Segment,
        };
    }
    pub mod rule {
        pub use holdfast_dataplane::filter::rule::{ACK, Action, Direction, End, Options, RST, Rule, SYN};
    }
}
pub mod fragment {
    pub use holdfast_dataplane::fragment::Fragments;
}
pub mod gateway {
    pub use holdfast_dataplane::ipv6_gateway::{answer, should_answer, should_answer as is_asked};
}
pub mod header {
    pub use holdfast_dataplane::header::{
        DATA_HEADER, Header, SEQUENCED_DATA_HEADER, control_start, parse, parse_from, set_priority,
        transport, write_data,
    };
}
pub mod icmp {
    pub use holdfast_dataplane::icmp::{
        IcmpErrorKind, IcmpErrorKind as Error, MAX_ERROR, answer_echo, error, is_echo_request, is_redirect,
        may_send_error, may_send_error as may_be_told,
    };
}
pub mod inner_mtu {
    pub use holdfast_dataplane::inner_mtu::{PPP_HEADER, UNLIMITED, inner_mtu, outer_headers, overhead};
}
pub mod ip {
    pub use holdfast_dataplane::ip::{
        ICMP, ICMPV6, IPV4_HEADER, IPV6_HEADER, IpHeaderView, IpHeaderView as View, TCP, UDP, dont_fragment,
        fragment_word, set_checksum, set_fragment_word, upper_layer,
    };
}
pub mod ipsec {
    pub use holdfast_dataplane::ipsec::{
        ESP_OVERHEAD, InterfaceIndex, InterfaceIndex as Interface, Ipsec, IpsecPath, IpsecPath as Via,
        IpsecRequirements, IpsecRequirements as Rules, Mark, Mode, PayloadKind, PayloadKind as Payload,
        Protection, SaPair, SaPair as Association, SasAndInterfaces, SasAndInterfaces as Channels, admits,
    };
}
pub mod ipv6_gateway {
    pub use holdfast_dataplane::ipv6_gateway::{answer, should_answer};
}
pub mod lcp_echo {
    pub use holdfast_dataplane::lcp_echo::{
        MagicNumbers, MagicNumbers as Magics, PPP_LCP, answer, parse_request, parse_request as request,
    };
}
pub mod ledger {
    pub use holdfast_dataplane::ledger::{
        CacheLine, CacheLine as Line, CounterMemoryLayout, CounterMemoryLayout as Shape, SessionCounterBlock,
        SessionCounterBlock as Account, SharedMemoryCounters, SharedMemoryCounters as Ledger, TrafficCounts,
        TrafficCounts as Counts, read, sum,
    };
}
pub mod mppe {
    pub use holdfast_dataplane::mppe::{
        BLOCK, Cipher, Ciphers, FIRST_BLOCK, HEADER, KeyChain, KeyChain as Chain, KeyCheckpoint,
        KeyCheckpoint as Checkpoint, KeyCheckpointRequest, KeyCheckpointRequest as Request, KeySearchBudget,
        KeySearchBudget as Debt, OVERHEAD, Receiver,
    };
}
pub mod mss {
    pub use holdfast_dataplane::mss::clamp;
}
pub mod offload {
    pub use holdfast_dataplane::offload::{Coalescer, GsoSplitLayout, GsoSplitLayout as Split, VnetHeader};
    pub mod coalesce {
        pub use holdfast_dataplane::offload::coalesce::{
            CAPACITY, CoalescedPacket, CoalescedPacket as Joined, Coalescer, HeaderLayout,
            HeaderLayout as Layout, MAX_RUN, PacketClass, PacketClass as Form, classify_packet,
            classify_packet as form,
        };
    }
    pub mod split {
        pub use holdfast_dataplane::offload::split::{
            GsoSplitLayout, GsoSplitLayout as Split, finish_checksum,
        };
    }
    pub mod vnet {
        pub use holdfast_dataplane::offload::vnet::{GsoType, GsoType as Kind, VNET_HEADER, VnetHeader};
    }
}
pub mod path {
    pub use holdfast_dataplane::inner_mtu::{
        PPP_HEADER, UNLIMITED, inner_mtu, inner_mtu as room, outer_headers, overhead,
    };
}
pub mod probe {
    pub use holdfast_dataplane::probe::{
        EchoBehaviour, EchoBehaviour as Echoes, EchoReply, EchoReply as Reply, FRAME_BYTES, LineProber,
        LineProber as Line, LineQualityMeter, LineQualityMeter as Meter, LineQualitySample,
        LineQualitySample as Reading, ProbeSchedule, ProbeSchedule as Schedule, ProbeSettings,
        ProbeSettings as Plan, ProbeStreak, ReplyAction, ReplyAction as Verdict, request,
    };
    pub mod line_check {
        pub use holdfast_dataplane::probe::line_check::LineCheck;
    }
}
pub mod protect {
    pub use holdfast_dataplane::protect::{ProtectedAddresses, ProtectedAddresses as Protected};
}
pub mod rate {
    pub use holdfast_dataplane::rate::{
        AGGREGATES_MAX, AccessLine, AccessLine as Line, AggregateBytes, AggregateBytes as Carried,
        AggregateMembership, AggregateMembership as Membership, Aggregates, DequeueResult,
        DequeueResult as Popped, Direction, EnqueueResult, EnqueueResult as Offered, LimitAndBucket,
        LimitAndBucket as Rate, Medium, OVERHEAD_MAX, QueueBypassReason, QueueBypassReason as Priority,
        RATE_MAX, RateLimit, RateLimit as Limit, RateLimits, RateLimits as Limits, ReleasePacer, SLOT_BYTES,
        SessionBuckets, SessionBuckets as Buckets, SessionIds, Shaper, TokenBucket, TokenBucket as Bucket,
        XdpAggregates, XdpAggregates as FastAggregates, XdpRateLimit, XdpRateLimit as Tariff,
    };
    pub mod division {
        pub use holdfast_dataplane::rate::division::{
            BucketId, DivisionStep, MEASURED_MAX, PeerUsage, RateDivider, RatePart, RateSample, RateSampler,
            RateSamples, SAMPLES_MAX, STEP_INTERVAL, UsageReport,
        };
    }
}
pub mod routes {
    pub use holdfast_dataplane::routes::{
        BuildTrustedKeyHasher, BuildTrustedKeyHasher as Assigned, RoutePreference, RoutePreference as Rank,
        Routes, TrustedKeyHasher, TrustedKeyHasher as AssignedHasher, TrustedKeyMap,
        TrustedKeyMap as AssignedMap,
    };
}
pub mod sequence {
    pub use holdfast_dataplane::sequence::{
        BLOCK, ETHERNET_BLOCK, NextSequence, NextSequence as Drawn, RESYNC_RUN, ReceiveSequence,
        SendSequence, WrappingSequenceNumber, WrappingSequenceNumber as Number,
    };
}
pub mod slab {
    pub use holdfast_dataplane::slab::{NONE, Slab};
}
pub mod split_map {
    pub use holdfast_dataplane::split_map::{PartitionedHashMap, PartitionedHashMap as SplitMap};
}
pub mod table {
    pub use holdfast_dataplane::table::{
        ForwardingTable, ForwardingTable as Table, MIN_MTU, NO_FILTERS, Session, Tunnel,
    };
}
pub mod uplink {
    pub use holdfast_dataplane::uplink::{
        PPP_IPV4, PPP_IPV6, PPP_MPPE, ShardSettings, ShardSettings as Policy, UplinkAction,
        UplinkAction as Uplink, classify, classify_forwarded, classify_forwarded as classify_passed,
        classify_static,
    };
}
pub mod vrf {
    pub use holdfast_dataplane::vrf::{DAEMON_MAC, FRAME_HEADER, PerVrf, VrfEntry, VrfId, VrfLinks, VrfVlan};
}
pub mod xdp {
    pub use holdfast_dataplane::xdp::{
        AddressIndex, FlowEntry, FlowEntryPair, Ipv6Endpoints, MapUpdate, OUTER6, RadixNode, RuleList,
        SLOW_PATH, V3HeaderFields, VERSION_3, XdpPseudowireKey, XdpRule, XdpSessionCapacity,
        XdpUpdateTranslator,
    };
}
