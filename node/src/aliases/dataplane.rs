//! The paths under `holdfast::dataplane` in earlier releases.

pub use holdfast_dataplane::*;
pub use holdfast_dataplane::{
    ForwardingTable as Table, MagicNumbers as Magics, ProtectedAddresses as Protected,
    SharedSessionState as SessionShared, SharedTunnelState as TunnelShared,
};
pub mod counters {
    pub use holdfast_dataplane::counters::*;
    pub use holdfast_dataplane::counters::{
        SessionXdpSlots as FastSlots, SharedSessionState as SessionShared, SharedTunnelState as TunnelShared,
        XdpFlowSlot as FastSlot,
    };
}
pub mod downlink {
    pub use holdfast_dataplane::downlink::*;
    pub use holdfast_dataplane::downlink::{
        DownlinkAction as Downlink, EncapsulatedPacket as Encapsulated, V2_DATA_HEADERS_LEN as DATA_LEAD,
        apply_filters as pass_filters, build_headers as lead, can_send_unchanged as is_plain,
        choose_action as judge, inner_packet as inner, next_sequence_number as number,
        packet_in_frame as packet_of,
    };
}
pub mod ecn {
    pub use holdfast_dataplane::ecn::propagate as carry;
    pub use holdfast_dataplane::ecn::*;
}
pub mod ethernet {
    pub use holdfast_dataplane::ethernet::*;
    pub use holdfast_dataplane::ethernet::{
        EthernetPseudowire as Circuit, EthernetPseudowireEntry as CircuitEntry,
        EthernetPseudowireTable as Circuits, MacTable as Stations, StaticPseudowireKey as StaticKey,
        TrunkAttachment as Attachment,
    };
    pub mod frame {
        pub use holdfast_dataplane::ethernet::frame::*;
        pub use holdfast_dataplane::ethernet::frame::{MIN_FRAME_LEN as PADDED, ReceivedFrame as Received};
    }
}
pub mod fast {
    pub use holdfast_dataplane::xdp::*;
    pub use holdfast_dataplane::xdp::{
        FlowEntry as Way, FlowEntryPair as Ways, Ipv6Endpoints as Ends6, MapUpdate as Change,
        RuleList as List, SLOW_PATH as SLOW, V3HeaderFields as Extras, XdpPseudowireKey as CircuitKey,
        XdpRule as Line, XdpSessionCapacity as Capacity, XdpUpdateTranslator as Plan,
    };
}
pub mod filter {
    pub use holdfast_dataplane::filter::*;
    pub use holdfast_dataplane::filter::{
        DenyReply as Answer, DenyingFilter as Denied, FilterCounters as Counts, PacketFields as Flow,
    };
    pub mod flow {
        pub use holdfast_dataplane::filter::packet_fields::*;
        pub use holdfast_dataplane::filter::packet_fields::{
            PacketFields as Flow, TransportFields as Transport, TransportLocation as Place,
        };
    }
    pub mod portal {
        pub use holdfast_dataplane::filter::portal::PortalReplyInfo as Answered;
        pub use holdfast_dataplane::filter::portal::*;
    }
}
pub mod gateway {
    pub use holdfast_dataplane::ipv6_gateway::should_answer as is_asked;
    pub use holdfast_dataplane::ipv6_gateway::*;
}
pub mod icmp {
    pub use holdfast_dataplane::icmp::*;
    pub use holdfast_dataplane::icmp::{IcmpErrorKind as Error, may_send_error as may_be_told};
}
pub mod ip {
    pub use holdfast_dataplane::ip::IpHeaderView as View;
    pub use holdfast_dataplane::ip::*;
}
pub mod ipsec {
    pub use holdfast_dataplane::ipsec::*;
    pub use holdfast_dataplane::ipsec::{
        InterfaceIndex as Interface, IpsecPath as Via, IpsecRequirements as Rules, PayloadKind as Payload,
        SaPair as Association, SasAndInterfaces as Channels,
    };
}
pub mod lcp_echo {
    pub use holdfast_dataplane::lcp_echo::*;
    pub use holdfast_dataplane::lcp_echo::{MagicNumbers as Magics, parse_request as request};
}
pub mod ledger {
    pub use holdfast_dataplane::ledger::*;
    pub use holdfast_dataplane::ledger::{
        CacheLine as Line, CounterMemoryLayout as Shape, SessionCounterBlock as Account,
        SharedMemoryCounters as Ledger, TrafficCounts as Counts,
    };
}
pub mod mppe {
    pub use holdfast_dataplane::mppe::*;
    pub use holdfast_dataplane::mppe::{
        KeyChain as Chain, KeyCheckpoint as Checkpoint, KeyCheckpointRequest as Request,
        KeySearchBudget as Debt,
    };
}
pub mod offload {
    pub use holdfast_dataplane::offload::GsoSplitLayout as Split;
    pub use holdfast_dataplane::offload::*;
    pub mod coalesce {
        pub use holdfast_dataplane::offload::coalesce::*;
        pub use holdfast_dataplane::offload::coalesce::{
            CoalescedPacket as Joined, HeaderLayout as Layout, PacketClass as Form, classify_packet as form,
        };
    }
    pub mod split {
        pub use holdfast_dataplane::offload::split::GsoSplitLayout as Split;
        pub use holdfast_dataplane::offload::split::*;
    }
    pub mod vnet {
        pub use holdfast_dataplane::offload::vnet::GsoType as Kind;
        pub use holdfast_dataplane::offload::vnet::*;
    }
}
pub mod path {
    pub use holdfast_dataplane::inner_mtu::inner_mtu as room;
    pub use holdfast_dataplane::inner_mtu::*;
}
pub mod probe {
    pub use holdfast_dataplane::probe::*;
    pub use holdfast_dataplane::probe::{
        EchoBehaviour as Echoes, EchoReply as Reply, LineProber as Line, LineQualityMeter as Meter,
        LineQualitySample as Reading, ProbeSchedule as Schedule, ProbeSettings as Plan,
        ReplyAction as Verdict,
    };
}
pub mod protect {
    pub use holdfast_dataplane::protect::ProtectedAddresses as Protected;
    pub use holdfast_dataplane::protect::*;
}
pub mod rate {
    pub use holdfast_dataplane::rate::*;
    pub use holdfast_dataplane::rate::{
        AccessLine as Line, AggregateBytes as Carried, AggregateMembership as Membership,
        DequeueResult as Popped, EnqueueResult as Offered, LimitAndBucket as Rate,
        QueueBypassReason as Priority, RateLimit as Limit, RateLimits as Limits, SessionBuckets as Buckets,
        TokenBucket as Bucket, XdpAggregates as FastAggregates, XdpRateLimit as Tariff,
    };
}
pub mod routes {
    pub use holdfast_dataplane::routes::*;
    pub use holdfast_dataplane::routes::{
        BuildTrustedKeyHasher as Assigned, RoutePreference as Rank, TrustedKeyHasher as AssignedHasher,
        TrustedKeyMap as AssignedMap,
    };
}
pub mod sequence {
    pub use holdfast_dataplane::sequence::*;
    pub use holdfast_dataplane::sequence::{NextSequence as Drawn, WrappingSequenceNumber as Number};
}
pub mod split_map {
    pub use holdfast_dataplane::split_map::PartitionedHashMap as SplitMap;
    pub use holdfast_dataplane::split_map::*;
}
pub mod table {
    pub use holdfast_dataplane::table::ForwardingTable as Table;
    pub use holdfast_dataplane::table::*;
}
pub mod uplink {
    pub use holdfast_dataplane::uplink::*;
    pub use holdfast_dataplane::uplink::{
        ShardSettings as Policy, UplinkAction as Uplink, classify_forwarded as classify_passed,
    };
}
