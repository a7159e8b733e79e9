//! The `holdfast::` paths of earlier releases, for programs that were written against them. Code in this
//! repository imports each crate by its name instead. `node/tests/released_paths.rs` checks these paths.
//!
//! A module whose contents have moved or were renamed is wrapped: the wrapper re-exports all its items and
//! adds the old names. A module of this crate cannot be wrapped, so it declares its old names itself.

pub use holdfast_telemetry::{metrics, throttled};
pub use holdfast_web as web;

pub mod aaa {
    pub use holdfast_aaa::*;
    pub use holdfast_aaa::{
        AllocationError as PickError, AllocationRequest as Seat, FixedAddressClaim as Claim,
        PrefixAllocator as Prefixes, UnknownPolicyCounts as UnknownNames,
    };
    pub mod accounting {
        pub use holdfast_aaa::accounting::*;
        pub use holdfast_aaa::accounting::{
            FinalCounterTracker as Closing, InterimScheduler as Interims, InterimSnapshot as Interim,
            NasAccountingSettings as Nas, RequestKey as Key,
        };
        pub mod closing {
            pub use holdfast_aaa::accounting::final_counters::*;
            pub use holdfast_aaa::accounting::final_counters::{
                FinalCounterTracker as Closing, MEMBER_REPORT_TIMEOUT as PATIENCE,
                PACKET_DRAIN_TIME as LAST_PACKETS,
            };
        }
        pub mod interim {
            pub use holdfast_aaa::accounting::interim::*;
            pub use holdfast_aaa::accounting::interim::{
                InterimScheduler as Interims, ScheduleParams as Session,
            };
        }
        pub mod record {
            pub use holdfast_aaa::accounting::record::*;
            pub use holdfast_aaa::accounting::record::{
                NasAccountingSettings as Nas, build_accounting_request as content,
            };
        }
        pub mod sender {
            pub use holdfast_aaa::accounting::sender::*;
            pub use holdfast_aaa::accounting::sender::{
                DeliveryCounts as Tally, IGNORED_RECORD_TIMEOUT as LEFT_OUT_MAX,
                IgnoredRecordWarning as Notice, InterimSnapshot as Interim, RequestKey as Key,
            };
        }
    }
    pub mod coa {
        pub use holdfast_aaa::coa::*;
        pub use holdfast_aaa::coa::{
            CoaAction as Arrival, CoaDropReason as Dropped, NakReason as Refusal, SessionSelector as Wanted,
        };
        pub mod answer {
            pub use holdfast_aaa::coa::ack_nak::NakReason as Refusal;
            pub use holdfast_aaa::coa::ack_nak::*;
        }
        pub mod change {
            pub use holdfast_aaa::coa::change::*;
            pub use holdfast_aaa::coa::change::{
                ParsedRequest as Reading, parse_coa as of_coa, parse_disconnect as of_disconnect,
            };
        }
        pub mod identify {
            pub use holdfast_aaa::coa::session_match::*;
            pub use holdfast_aaa::coa::session_match::{
                IdentifierHash as Name, SessionSelector as Wanted, identifier_hashes as names,
                is_identification_attribute as identifies, parse_selector as wanted,
            };
        }
        pub mod remainder {
            pub use holdfast_aaa::coa::acl_merge::ReplacedFilterScopes as Replaced;
            pub use holdfast_aaa::coa::acl_merge::*;
        }
        pub mod server {
            pub use holdfast_aaa::coa::server::*;
            pub use holdfast_aaa::coa::server::{
                CoaAction as Arrival, CoaDropReason as Dropped, DUPLICATE_CACHE_MAX as REMEMBERED_MAX,
            };
        }
    }
    pub mod conflict {
        pub use holdfast_aaa::address_conflict::*;
        pub use holdfast_aaa::address_conflict::{
            DisplacedSession as Displaced, FixedAddressClaim as Claim, UserNameMatcher as SameUser,
        };
    }
    pub mod filters {
        pub use holdfast_aaa::filters::FilterScope as Scope;
        pub use holdfast_aaa::filters::*;
    }
    pub mod local {
        pub use holdfast_aaa::local_users::check_session_limit as within_limit;
        pub use holdfast_aaa::local_users::*;
    }
    pub mod login {
        pub use holdfast_aaa::login_defaults::*;
        pub use holdfast_aaa::login_defaults::{NoAddressReason as NoAddress, apply_defaults as complete};
    }
    pub mod pool {
        pub use holdfast_aaa::pool::*;
        pub use holdfast_aaa::pool::{
            AllocationError as PickError, AllocationRequest as Seat, HOLD_DOWN_TIME as REST,
            RESERVATION_TIMEOUT as RESERVATION_LIFE,
        };
    }
    pub mod pool_slices {
        pub use holdfast_config::pool_slices::*;
        pub use holdfast_config::pool_slices::{
            PoolPartition as Part, ipv6_slice_containing as slice_of_units, ipv6_slices as slices_of_units,
        };
    }
    pub mod prefixes {
        pub use holdfast_aaa::prefixes::*;
        pub use holdfast_aaa::prefixes::{
            PrefixAllocator as Prefixes, PrefixKind as Use, SessionPrefixes as Pair,
            prefixes_of_row as of_row,
        };
    }
    pub mod radius {
        pub use holdfast_aaa::radius::*;
        pub use holdfast_aaa::radius::{
            AttributeTooLong as TooLong, AttributeValueError as WrongValue, PacketParseError as Malformed,
            VerifyError as Unverified,
        };
        pub mod access_line {
            pub use holdfast_aaa::radius::access_line::append_attributes as attributes;
            pub use holdfast_aaa::radius::access_line::*;
        }
        pub mod attributes {
            pub use holdfast_aaa::radius::attributes::MAX_VALUE_LEN as LONGEST_VALUE;
            pub use holdfast_aaa::radius::attributes::*;
        }
        pub mod authenticator {
            pub use holdfast_aaa::radius::authenticator::MAX_PASSWORD_LEN as LONGEST_PASSWORD;
            pub use holdfast_aaa::radius::authenticator::*;
        }
        pub mod client {
            pub use holdfast_aaa::radius::client::*;
            pub use holdfast_aaa::radius::client::{
                AuthOrAccounting as Purpose, DiscardedReply as Discarded, RadiusRequest as Ask,
                ServerCounters as Counts, SubmitError as AskError,
            };
        }
        pub mod dry_run {
            pub use holdfast_aaa::radius::dry_run::*;
            pub use holdfast_aaa::radius::dry_run::{AttributeReport as Line, GrantedSettings as Granted};
        }
        pub mod error {
            pub use holdfast_aaa::radius::error::*;
            pub use holdfast_aaa::radius::error::{
                AttributeTooLong as TooLong, AttributeValueError as WrongValue,
                PacketParseError as Malformed, VerifyError as Unverified,
            };
        }
        pub mod findings {
            pub use holdfast_aaa::radius::attribute_results::AttributeResult as Finding;
            pub use holdfast_aaa::radius::attribute_results::*;
        }
        pub mod items {
            pub use holdfast_aaa::radius::items::ClassifiedAttribute as Item;
            pub use holdfast_aaa::radius::items::*;
        }
        pub mod packet {
            pub use holdfast_aaa::radius::packet::MAX_PACKET_LEN as LONGEST;
            pub use holdfast_aaa::radius::packet::*;
        }
        pub mod reply {
            pub use holdfast_aaa::radius::reply::*;
            pub use holdfast_aaa::radius::reply::{
                AccessRejectReason as Refusal, AccessRequestInfo as Asked, LoginDecision as Decision,
                ParsedReply as Reading, merge_timeout as shorten,
            };
        }
        pub mod request {
            pub use holdfast_aaa::radius::request::*;
            pub use holdfast_aaa::radius::request::{
                AccessRequestError as Unaskable, ReportedSessionInfo as SessionFacts,
                RequestContent as Content,
            };
        }
        pub mod service {
            pub use holdfast_aaa::radius::service::*;
            pub use holdfast_aaa::radius::service::{
                AttributeContext as Context, RateAndFilterCollector as Draft,
                RequestedRatesAndFilters as Wanted,
            };
        }
    }
    pub mod unknown_names {
        pub use holdfast_aaa::unknown_policies::UnknownPolicyCounts as UnknownNames;
        pub use holdfast_aaa::unknown_policies::*;
    }
}

pub mod accounting {
    pub use holdfast_runtime::accounting::*;
    pub use holdfast_runtime::accounting::{
        AccountingClient as Courier, AccountingFuture as Delivery, AccountingOutcome as Outcome,
        CounterCheckpoint as Checkpoint, DirectAccountingClient as Servers, deliver_records as keep,
    };
    pub mod checkpoint {
        pub use holdfast_runtime::accounting::counter_checkpoint::CounterCheckpoint as Checkpoint;
        pub use holdfast_runtime::accounting::counter_checkpoint::*;
    }
    pub mod last_records {
        pub use holdfast_runtime::accounting::shutdown::flush_at_shutdown as tell_servers;
        pub use holdfast_runtime::accounting::shutdown::*;
    }
}

pub mod actors {
    pub use holdfast_control::actors::*;
    pub use holdfast_control::engine::login::{ignored_attributes as attributes, profile_checks as claims};
    pub mod accept {
        pub use holdfast_control::engine::accept::*;
        pub use holdfast_control::engine::accept::{
            evict_half_open as make_room, record_refusal as turned_away,
        };
    }
    pub mod context {
        pub use holdfast_control::actors::context::NodeHandles as Shared;
        pub use holdfast_control::actors::context::*;
        pub use holdfast_control::engine::{
            AdmissionState as Gate, ShardContext, TimerKey, UsersPoliciesAndPools as Subscribers,
            admission_limits,
        };
    }
    pub mod goodbye {
        pub use holdfast_control::engine::lcp_terminate::*;
        pub use holdfast_control::engine::lcp_terminate::{
            TunnelTeardown as Goodbye, send_terminate_request as to,
        };
    }
    pub mod prefixes {
        pub use holdfast_control::engine::login::prefixes::*;
        pub use holdfast_control::engine::login::prefixes::{
            AssignedPrefixes as Assigned, reused_prefixes as inherited,
        };
    }
    pub mod redial {
        pub use holdfast_control::engine::login::subscriber_redial::*;
        pub use holdfast_control::engine::login::subscriber_redial::{
            broadcast_liveness as tell_all, throttle_login as turn,
        };
    }
    pub mod sites {
        pub use holdfast_control::engine::sites::*;
        pub use holdfast_control::engine::sites::{
            OutgoingCallTunnels as CallableTunnels, SiteDialState as Sites, poll as look,
            why_not_dialled as not_dialled,
        };
    }
    pub mod subscriber {
        pub use holdfast_control::engine::login::authorization::*;
        pub use holdfast_control::engine::login::authorization::{
            allocation_request as seat, authenticate_local as decide,
        };
    }
    pub mod supervision {
        pub use holdfast_control::engine::supervision::*;
        pub use holdfast_control::engine::supervision::{
            FAILED_RESTORES_MAX as BIRTHS_MAX, catch_panic as contain,
        };
    }
    pub mod traced {
        pub use holdfast_control::engine::trace_events::*;
        pub use holdfast_control::engine::trace_events::{
            SessionEvent as Said, TraceBuffer as Traced, report_missed_packets as note_missed,
            trace_control as note_control, trace_initial_message as note_first, trace_packet as note_packet,
        };
    }
}

pub mod anycast {
    pub use holdfast_io::anycast::*;
    pub use holdfast_io::anycast::{
        AnnouncementLevel as Standing, AnycastService as Presence, NetworksToAnnounce as Networks,
        ParentConnection as Leash, PoolSliceUsage as Slices, RoutePreference as Rank,
        SubscriberRoutes as Outside, bird_config as bird,
    };
    pub mod announcer {
        pub use holdfast_io::anycast::announcer::*;
        pub use holdfast_io::anycast::announcer::{
            AnnouncementLevel as Standing, BirdTableAnnouncer as BirdTable,
            SubscriberRouteChanges as OutsideChanges,
        };
    }
    pub mod beside_bird {
        pub use holdfast_io::anycast::watch_process::WatchProcessError as WatchError;
        pub use holdfast_io::anycast::watch_process::*;
    }
    pub mod line {
        pub use holdfast_io::anycast::watch_socket::*;
        pub use holdfast_io::anycast::watch_socket::{
            DaemonConnection as FromServer, DaemonMessage as Word, WatchProcessConnection as ToWatch,
        };
    }
    pub mod outside {
        pub use holdfast_io::anycast::subscriber_routes::*;
        pub use holdfast_io::anycast::subscriber_routes::{
            RoutePreference as Rank, SubscriberRoutes as Outside,
        };
    }
    pub mod parent {
        pub use holdfast_io::anycast::parent_process::ParentConnection as Leash;
        pub use holdfast_io::anycast::parent_process::*;
    }
    pub mod slices {
        pub use holdfast_io::anycast::slices::PoolSliceUsage as Slices;
        pub use holdfast_io::anycast::slices::*;
    }
    pub mod speaker {
        pub use holdfast_io::anycast::bird_client::*;
        pub use holdfast_io::anycast::bird_client::{
            BgpNeighbourState as Router, BgpNeighbours as Routers, BirdClient as Speaker,
        };
    }
    pub mod watch {
        pub use holdfast_io::anycast::watchdog::*;
        pub use holdfast_io::anycast::watchdog::{
            HEARTBEAT_INTERVAL as BEAT, HeartbeatMessage as Beat, HeartbeatWatchdog as Watch,
            WatchdogTimeouts as Patience,
        };
    }
}

pub mod api {
    pub use holdfast_management::api::*;
    pub use holdfast_management::api::{
        ApiBackend as Backend, ClusterOperation as ClusterOrder, InjectedFault as Fault,
        QualityQueryTarget as Subject, ReportedSessionKind as ReportedKind, TunnelOrSessionId as Target,
        VersionedRequest as Envelope,
    };
    pub mod cluster {
        pub use holdfast_management::api::cluster::ClusterOperation as ClusterOrder;
        pub use holdfast_management::api::cluster::*;
    }
    pub mod server {
        pub use holdfast_management::api::server::*;
        pub use holdfast_management::api::server::{ApiBackend as Backend, ITEMS_PER_PAGE as PAGE};
    }
    pub mod types {
        pub use holdfast_management::api::types::*;
        pub use holdfast_management::api::types::{
            InjectedFault as Fault, ReportedSessionKind as ReportedKind, TunnelOrSessionId as Target,
            VersionedRequest as Envelope,
        };
    }
}

pub mod attributes {
    pub use holdfast_config::radius_attributes::*;
    pub use holdfast_config::radius_attributes::{
        AddressingAttribute as Network, MppeAttribute as Mppe, RateOrFilterAttribute as Service,
        SessionAttribute as Session, UnsupportedRestriction as Unsupported,
    };
    pub mod table {
        pub use holdfast_config::radius_attributes::table::*;
        pub use holdfast_config::radius_attributes::table::{AttributeGroup as Row, KnownAttribute as Known};
    }
}

pub mod config {
    pub use crate::attributes;
    pub use holdfast_config::sections::{accounting, coa, http, web};
    pub use holdfast_config::values::{duration, pattern, pem, secret};
    pub use holdfast_config::*;
    pub use holdfast_config::{
        CertificateCheck as JudgeFiles, CertificateFileError as Finding, DevSetup as Dev,
        DialInInstructions as DialIn, Location as Place, RADIUS_TUNNEL_NAME as BY_RADIUS,
        ReloadDiff as Reload, ValidationError as Mistake, ends_in_0_or_255 as odd_end,
        generated_docs as reference, is_valid_rate as is_rate, test_config as least,
    };
    pub mod dev {
        pub use holdfast_config::dev::*;
        pub use holdfast_config::dev::{DevSetup as Dev, DialInInstructions as DialIn};
    }
    pub mod mistake {
        pub use holdfast_config::error::*;
        pub use holdfast_config::error::{Location as Place, ValidationError as Mistake};
    }
    pub mod model {
        pub use holdfast_config::model::*;
        pub use holdfast_config::{
            AddressConflict, AnycastConfig, ApiConfig, AuthMethod, ClusterConfig, L2tpConfig, LacConfig,
            LogConfig, MemberConfig, NodeConfig, PoolConfig, PppConfig, TunConfig, TunMode, UserConfig,
        };
    }
    pub mod networks {
        pub use holdfast_config::values::networks::*;
        pub use holdfast_config::values::networks::{
            AssignmentError as Misfit, InfrastructureAddresses as Own, NON_POOL_NETWORKS_MAX as OUTSIDE_MAX,
            overlapping_reserved_range as nobodys, reserved_ranges as nobodys_all,
        };
    }
}

pub mod dataplane {
    pub use holdfast_dataplane::*;
    pub use holdfast_dataplane::{
        ForwardingTable as Table, MagicNumbers as Magics, ProtectedAddresses as Protected,
        SharedSessionState as SessionShared, SharedTunnelState as TunnelShared,
    };
    pub mod counters {
        pub use holdfast_dataplane::counters::*;
        pub use holdfast_dataplane::counters::{
            SessionXdpSlots as FastSlots, SharedSessionState as SessionShared,
            SharedTunnelState as TunnelShared, XdpFlowSlot as FastSlot,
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
            pub use holdfast_dataplane::ethernet::frame::{
                MIN_FRAME_LEN as PADDED, ReceivedFrame as Received,
            };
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
            DenyReply as Answer, DenyingFilter as Denied, FilterCounters as Counts,
        };
        pub mod flow {
            pub use holdfast_dataplane::filter::flow::*;
            pub use holdfast_dataplane::filter::flow::{
                TransportFields as Transport, TransportLocation as Place,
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
            InterfaceIndex as Interface, IpsecPath as Via, IpsecRequirements as Rules,
            PayloadKind as Payload, SaPair as Association, SasAndInterfaces as Channels,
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
                CoalescedPacket as Joined, HeaderLayout as Layout, PacketClass as Form,
                classify_packet as form,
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
        pub use holdfast_dataplane::path_mtu::inner_mtu as room;
        pub use holdfast_dataplane::path_mtu::*;
    }
    pub mod probe {
        pub use holdfast_dataplane::probe::*;
        pub use holdfast_dataplane::probe::{
            EchoBehaviour as Echoes, LineProber as Line, LineQualityMeter as Meter,
            LineQualitySample as Reading, ProbeSettings as Plan, ReplyAction as Verdict,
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
            QueueBypassReason as Priority, XdpAggregates as FastAggregates, XdpRateLimit as Tariff,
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
}

pub mod engine {
    pub use crate::actors::{accept, goodbye, prefixes, redial, sites, subscriber, supervision, traced};
    pub use holdfast_control::engine::login::{ignored_attributes as attributes, profile_checks as claims};
    pub use holdfast_control::engine::*;
    pub use holdfast_control::engine::{
        ActorMessage as Mail, AdmissionState as Gate, ControlPlaneState as SharedState,
        EngineHandles as Surroundings, RestoreReason as Restore, UsersPoliciesAndPools as Subscribers,
    };
    pub mod orders {
        pub use holdfast_control::engine::session_commands::execute as carry_out;
        pub use holdfast_control::engine::session_commands::*;
    }
    pub mod pseudowires {
        pub use holdfast_control::engine::pseudowires::*;
        pub use holdfast_control::engine::pseudowires::{
            PseudowireDialState as Pseudowires, blocking_reason as hindrance, carrying_tunnel as carrier,
            poll as look,
        };
    }
}

pub mod history {
    pub use holdfast_monitoring::history::*;
    pub use holdfast_monitoring::history::{
        CallHistory as History, CallRecord as Record, HistoryFiles as Disk, HistoryReader as Reader,
        MatchingCalls as Matches, prune_periodically as look,
    };
}

pub mod http {
    pub use holdfast_monitoring::http::*;
    pub use holdfast_monitoring::http::{
        ConnectionSlot as Slot, ConnectionSlots as Slots, MonitoringSource as Pages,
        ReloadingCertificate as Certificate,
    };
    pub mod exposition {
        pub use holdfast_monitoring::http::exposition::MetricsPageBuilder as Exposition;
        pub use holdfast_monitoring::http::exposition::*;
    }
}

pub mod import {
    pub use holdfast_import::*;
    pub use holdfast_import::{ImportResult as Imported, SourceFormat as Format};
    pub mod notes {
        pub use holdfast_import::notes::*;
        pub use holdfast_import::notes::{ImportNote as Left, NoteSeverity as Kind, sanitize_name as plain};
    }
    pub mod source {
        pub use holdfast_import::source::*;
        pub use holdfast_import::source::{
            FILE_BYTES_MAX as FILE_MAX, FileLoader as Find, SourceFile as Found, SourceLine as Line,
            SourceLocation as Origin,
        };
    }
}

pub mod io {
    pub use holdfast_io::process::{allocator, supervisor};
    pub use holdfast_io::*;
    pub use holdfast_io::{
        HealthAssessment as Condition, InboundMessage as Inbound, InheritedTun as LeftTun,
        InterNodeError as NotPassed, InterNodeTransport as Passage, PppFrameAddressing as PppRoute,
        ProgressReporter as Pulse, ThreadProgressRegistry as Pulses, TlsPacketSink as Entrance,
        TunInterfaceHandle as TunLink, coa_socket as coa,
    };
    pub mod fast {
        pub use holdfast_io::xdp::*;
        pub use holdfast_io::xdp::{
            ConfiguredAddresses as Expected, FastPathConfig as Place, FastPathError as FastError,
            FastPathStatus as Standing, LinksBeforeReset as Carriers, SharedBpfMaps as Maps,
            XdpAttachment as Hook, XdpPacketCounters as Counted, XdpRestartState as Succession,
        };
    }
    pub mod handle {
        pub use holdfast_io::handle::PppFrameAddressing as PppRoute;
        pub use holdfast_io::handle::*;
    }
    pub mod helper {
        pub use holdfast_io::process::auxiliary_process::log_to_stderr as say;
        pub use holdfast_io::process::auxiliary_process::*;
    }
    pub mod host {
        pub use holdfast_io::process::host::*;
        pub use holdfast_io::process::host::{
            missing_fast_path_capabilities as lacks_for_fast_path,
            raise_capabilities as take_up_capabilities, set_private_umask as keep_files_private,
        };
    }
    pub mod inbound {
        pub use holdfast_io::inbound::*;
        pub use holdfast_io::inbound::{InboundMessage as Inbound, SETUP_MESSAGE_MAX_AGE as SETUP_LIFE};
    }
    pub mod ipsec {
        pub use holdfast_io::ipsec::IpsecSnapshot as View;
        pub use holdfast_io::ipsec::*;
    }
    pub mod local {
        pub use holdfast_io::process::unix_socket::*;
        pub use holdfast_io::process::unix_socket::{
            SocketSearchResult as Search, is_trusted_user as is_ours,
        };
    }
    pub mod memory {
        pub use holdfast_io::shared_memory::SharedMapping as Mapping;
        pub use holdfast_io::shared_memory::*;
    }
    pub mod netlink {
        pub use holdfast_io::netlink::*;
        pub use holdfast_io::netlink::{
            HostFirewall as Filtering, InterfaceAddress as OwnAddress, MatchedRoute as Found,
            NotrackTable as Untracked,
        };
    }
    pub mod passage {
        pub use holdfast_io::inter_node::*;
        pub use holdfast_io::inter_node::{
            InterNodeError as NotPassed, InterNodeTransport as Passage, SenderThreadId as Lane,
            TlsPacketSink as Entrance,
        };
    }
    pub mod path {
        pub use holdfast_io::path_mtu_query::PathMtuQuery as PathProbe;
        pub use holdfast_io::path_mtu_query::*;
    }
    pub mod radius {
        pub use holdfast_runtime::radius_sockets::*;
        pub use holdfast_runtime::radius_sockets::{
            OutcomeCallback as Taker, REQUEST_QUEUE_CAPACITY as QUEUE, RadiusFailure as NoAnswer,
            RadiusHandle as Radius, RadiusOutcome as Answer,
        };
    }
    pub mod service_manager {
        pub use holdfast_io::process::service_manager::*;
        pub use holdfast_io::process::service_manager::{
            extend_stop_timeout as stop_waits, is_host_shutting_down as host_stops, notify_ready as started,
            notify_status as status, notify_watchdog as alive, watchdog_timeout as watchdog,
        };
    }
    pub mod tap {
        pub use holdfast_io::packet_capture::*;
        pub use holdfast_io::packet_capture::{CapturedPacket as Tapped, PacketCapture as Tap};
    }
    pub mod trunk {
        pub use holdfast_io::trunk::SharedTrunkState as Trunks;
        pub use holdfast_io::trunk::*;
    }
    pub mod tun {
        pub use holdfast_io::tun::*;
        pub use holdfast_io::tun::{
            EnabledOffloads as Offload, InheritedTun as LeftTun, TunInterfaceHandle as TunLink,
        };
    }
}

pub mod keeper {
    pub use holdfast_runtime::keeper::*;
    pub use holdfast_runtime::keeper::{
        DaemonDescriptors as Own, ForwardingAfterExit as Prospect, InheritedResources as Claim,
        KeeperDescriptorSync as Deposit, StartupKeeperConnection as Call,
    };
}

pub mod lns {
    pub use holdfast_lns::session_timeouts as timeouts;
    pub use holdfast_lns::*;
    pub mod acceptor {
        pub use holdfast_lns::admission::acceptor::*;
        pub use holdfast_lns::admission::acceptor::{
            CapacityRefusal as NoRoom, InitialMessage as First, SccrqRejection as Rejection,
            ValidatedSccrq as Candidate, parse_initial_message as read,
        };
    }
    pub mod access_line {
        pub use holdfast_lns::access_line::from_icrq as of_icrq;
        pub use holdfast_lns::access_line::*;
    }
    pub mod admission {
        pub use holdfast_lns::admission::*;
        pub use holdfast_lns::admission::{
            AdmissionDecision as Judgement, ExceededLimit as OverCap, TunnelAdmission as Admission,
        };
    }
    pub mod change {
        pub use holdfast_lns::session_change::SessionSettingsChange as Change;
        pub use holdfast_lns::session_change::*;
    }
    pub mod early_frames {
        pub use holdfast_lns::early_frames::*;
        pub use holdfast_lns::early_frames::{
            EARLY_FRAME_MAX_AGE_MS as EARLY_FRAME_MS, EARLY_FRAMES_PER_SESSION as EARLY_FRAMES_OF_SESSION,
        };
    }
    pub mod ending {
        pub use holdfast_lns::rows::terminating::mark_not_open as leave_open;
        pub use holdfast_lns::rows::terminating::*;
    }
    pub mod endpoint {
        pub use holdfast_lns::dialling::endpoint::*;
        pub use holdfast_lns::dialling::endpoint::{
            LnsAddressOrHostname as Endpoint, ParseEndpointError as BadEndpoint,
        };
    }
    pub mod endpoints {
        pub use holdfast_lns::dialling::endpoint_health::*;
        pub use holdfast_lns::dialling::endpoint_health::{
            EndpointHealth as Endpoints, TunnelCredentials as Offer, TunnelDestination as Destination,
        };
    }
    pub mod entropy {
        pub use holdfast_lns::entropy::SeededRng as Entropy;
        pub use holdfast_lns::entropy::*;
    }
    pub mod ethernet {
        pub use holdfast_lns::rows::ethernet::*;
        pub use holdfast_lns::rows::ethernet::{PseudowireSettings as Circuit, display_name as listed_as};
    }
    pub mod granted {
        pub use holdfast_lns::rows::grant_row::copy_previous as keep;
        pub use holdfast_lns::rows::grant_row::*;
    }
    pub mod handover {
        pub use holdfast_lns::handover::*;
        pub use holdfast_lns::handover::{
            CALL_HOLD_TIME as HOLD, FINISH_TIMEOUT as FINISH, HandoverPhase as Phase,
            HandoverProgress as Handover, TRANSFER_TIMEOUT as LEAVE,
        };
    }
    pub mod inherited {
        pub use holdfast_lns::address_reuse::ReusedPrefix as Inherited;
        pub use holdfast_lns::address_reuse::*;
    }
    pub mod ipsec {
        pub use holdfast_lns::rows::ipsec::store_mode as note_mode;
        pub use holdfast_lns::rows::ipsec::*;
    }
    pub mod ipv6 {
        pub use holdfast_lns::ipv6::*;
        pub use holdfast_lns::ipv6::{
            Ipv6Counter as Counter, Ipv6Output as Answer, Ipv6Services as Services,
            PrefixDelegationClient as Delegation, to_ipv6_net as net,
        };
        pub mod dhcp6 {
            pub use holdfast_lns::ipv6::dhcp6::*;
            pub use holdfast_lns::ipv6::dhcp6::{
                DiscardReason as Discard, REPLY_BYTES_MAX as ANSWER_MAX, build_reply as answer,
            };
        }
        pub mod ra {
            pub use holdfast_lns::ipv6::ra::*;
            pub use holdfast_lns::ipv6::ra::{
                AdvertisementTimer as Schedule, PREFERRED_LIFETIME_S as PREFERRED_S,
                VALID_LIFETIME_S as VALID_S,
            };
        }
    }
    pub mod kind {
        pub use holdfast_lns::rows::session_kind::SwitchedCallLeg as Leg;
        pub use holdfast_lns::rows::session_kind::*;
    }
    pub mod line_rate {
        pub use holdfast_lns::line_rate::LineRatePolicy as LineRate;
        pub use holdfast_lns::line_rate::*;
    }
    pub mod mppe {
        pub use holdfast_lns::rows::mppe::*;
        pub use holdfast_lns::rows::mppe::{
            KeyDesyncDetector as Complaints, REJECT_SWITCHED as SWITCHED,
            REJECT_WITHOUT_KEYS as WITHOUT_KEYS, is_decryption_error as is_complaint,
            refusal_cause as refused,
        };
    }
    pub mod names {
        pub use holdfast_lns::dialling::dns_cache::*;
        pub use holdfast_lns::dialling::dns_cache::{
            CachedAddresses as Answer, DnsCache as Names, DnsLookupDecision as Lookup,
        };
    }
    pub mod onward {
        pub use holdfast_lns::switching::lns_selection::*;
        pub use holdfast_lns::switching::lns_selection::{
            LnsSelection as PassedOn, SwitchingAttempt as Attempt, superseded_call as outdated,
        };
    }
    pub mod ordered {
        pub use holdfast_lns::coa_replay::*;
        pub use holdfast_lns::coa_replay::{
            CoaRequestId as Mark, REPLAY_HISTORY_MAX as ORDERS_REMEMBERED, ReplayCheck as Standing,
            check_replay as standing, record_applied as note,
        };
    }
    pub mod pace {
        pub use holdfast_lns::token_bucket::TokenBucket as Pace;
        pub use holdfast_lns::token_bucket::*;
    }
    pub mod passing {
        pub use holdfast_lns::switching::relayed_avps::*;
        pub use holdfast_lns::switching::relayed_avps::{
            RelayOptions as Told, SwitchedSessionSettings as Terms, SwitchedTraffic as Moved,
            build_outbound_call as dial, build_proxy_avps as proxy, cdn_for_lac as cdn,
            describe_tunnel_close as tunnel_end, session_end as end, switched_row as row,
        };
    }
    pub mod patience {
        pub use holdfast_lns::dialling::redial_backoff::RedialBackoff as Patience;
        pub use holdfast_lns::dialling::redial_backoff::*;
    }
    pub mod profile {
        pub use holdfast_lns::subscriber_profile::*;
        pub use holdfast_lns::subscriber_profile::{
            AddressAssignment as Assignment, LnsPriority as Priority, RadiusIdentity as Identity,
            ServiceSettings as Service, SubscriberProfile as Profile,
        };
    }
    pub mod proposals {
        pub use holdfast_lns::proposals::*;
        pub use holdfast_lns::proposals::{InFlightProposal as InFlight, PendingProposals as Proposals};
    }
    pub mod reason {
        pub use holdfast_lns::reason::*;
        pub use holdfast_lns::reason::{
            REDUNDANT_LINK_TEXT as SPARE, SessionEndCause as End, of_site_call as of_own_call,
            of_site_link as of_own_link, of_unopened_tunnel as of_unopened, with_user as of_user,
        };
    }
    pub mod redials {
        pub use holdfast_lns::admission::login_throttle::*;
        pub use holdfast_lns::admission::login_throttle::{
            ActiveCallGuard as Call, LOGIN_BURST as CALLS_AT_ONCE, LOGIN_INTERVAL as CALL_INTERVAL,
            LoginThrottle as Redials,
        };
    }
    pub mod repeats {
        pub use holdfast_lns::admission::sccrq_duplicates::*;
        pub use holdfast_lns::admission::sccrq_duplicates::{
            ExistingPeerTunnel as Known, PeerAddressAndTunnelId as PeerKey, RepeatedSccrq as Repeat,
        };
    }
    pub mod rows {
        pub use holdfast_lns::rows::*;
        pub use holdfast_lns::rows::{
            dns_servers as name_servers, ipv4_addresses as ends, is_ncp_open as has_open, prefetch as fetch,
        };
    }
    pub mod session {
        pub use holdfast_lns::session::*;
        pub use holdfast_lns::session::{
            AuthorizedLogin as Grant, CallSetupPhase as Phase, CallSetupProgress as Progress,
            LIVENESS_TIMEOUT as SILENCE, LoginDenial as Denial,
        };
    }
    pub mod tunnel {
        pub use holdfast_lns::tunnel::*;
        pub use holdfast_lns::tunnel::{
            CalledNumberFilter as NumberPolicy, OutboundCall as Bring, PseudowireLookup as CircuitPolicy,
            RefusedSessionChange as RefusedSession, RestoreParams as Birth, SessionRowReader as StoredRows,
            TunnelCounter as Occurrence, store_dialled_endpoint as note_endpoint,
        };
    }
    pub mod v3 {
        pub use holdfast_lns::rows::v3::DialSettings as Dialling;
        pub use holdfast_lns::rows::v3::*;
    }
    pub mod waiting {
        pub use holdfast_lns::admission::sccrq_queue::*;
        pub use holdfast_lns::admission::sccrq_queue::{
            PendingSccrq as Waiter, QUEUE_TIMEOUT as WAITING_TIME, SccrqQueue as Waiting,
            WAITING_BYTES_MAX as WAITING_OCTETS_MAX,
        };
    }
}

pub mod logging {
    pub use holdfast_telemetry::logging::*;
    pub use holdfast_telemetry::logging::{EscapedText as Escaped, LogLevelHandle as LogControl};
}

pub mod members {
    pub use holdfast_runtime::members::*;
    pub use holdfast_runtime::members::{
        ClusterTiming as Timing, PeerNotification as FromPeer, PeerRaftTransport as PeersTransport,
        SharedPeerState as Heard, call_history as history,
    };
    pub mod agreement {
        pub use holdfast_runtime::members::config_consistency::*;
        pub use holdfast_runtime::members::config_consistency::{
            ConfigConsistencyChecker as Agreements, ConfigDigests as Agreement, MemberMismatch as Difference,
            format_rough_duration as span,
        };
    }
    pub mod handover {
        pub use holdfast_runtime::members::handover::*;
        pub use holdfast_runtime::members::handover::{
            BusyTunnelGuard as UnderWayFlag, BusyTunnelGuard as Word, GroupHandovers as Departures,
            HandoverMessage as Notice, HandoverRequest as HandOver,
        };
    }
    pub mod hosts {
        pub use holdfast_runtime::members::host_addresses::MemberHostNetworks as Hosts;
        pub use holdfast_runtime::members::host_addresses::*;
    }
    pub mod inquiries {
        pub use holdfast_runtime::members::diagnostic_queries::*;
        pub use holdfast_runtime::members::diagnostic_queries::{
            DiagnosticQueries as Inquiries, DiagnosticQuery as Question, DiagnosticReply as Answer,
            DroppedPacketCount as Drops, ReceivedQuery as Asked, SessionDiagnostics as Observation,
        };
    }
    pub mod joining {
        pub use holdfast_runtime::members::joining::*;
        pub use holdfast_runtime::members::joining::{
            JOIN_REQUEST_LIFETIME as KNOCK_COUNTS, JoinRequest as Knock, JoinRequests as Knocks,
            MembershipSnapshot as View, NextMembershipChange as Step,
        };
    }
    pub mod leader_orders {
        pub use holdfast_runtime::members::leader_commands::*;
        pub use holdfast_runtime::members::leader_commands::{
            LeaderCommandOutcome as Outcome, LeaderCommandQueues as LeaderOrders, LeaderMessage as Message,
            LeaderReply as Answered, LeaderRequest as Asked, LeaderResult as Answer,
            QueuedRequest as Waiting,
        };
    }
    pub mod relayed {
        pub use holdfast_runtime::members::relay_codec::*;
        pub use holdfast_runtime::members::relay_codec::{
            decode_disconnect as disconnect_from, encode_disconnect as disconnect_order,
        };
    }
    pub mod remote_orders {
        pub use holdfast_runtime::members::remote_session_commands::*;
        pub use holdfast_runtime::members::remote_session_commands::{
            EchoReplyNotice as StillThere, RemoteCommandOutcome as Outcome,
            RemoteCommandQueue as RemoteOrders, RemoteSessionCommand as RemoteOrder,
        };
    }
    pub mod topics {
        pub use holdfast_runtime::members::topics::*;
        pub use holdfast_runtime::members::topics::{TopicListener as Listener, TopicListeners as Listeners};
    }
    pub mod traces {
        pub use holdfast_runtime::members::traces::*;
        pub use holdfast_runtime::members::traces::{encode_event as encode_line, handle_message as take};
    }
}

pub mod messages {
    pub use holdfast_control::actors::shard::{Inbox, inbox};
    pub use holdfast_runtime::messages::*;
    pub use holdfast_runtime::messages::{
        AccessRequestResult as Answered, OutboundCallResult as Onwards, SessionCommand as SessionOrder,
        TunnelCommand as TunnelOrder, TunnelSnapshot as Image,
    };
}

pub mod names {
    pub use holdfast_telemetry::names::escape_for_display as shown;
    pub use holdfast_telemetry::names::*;
}

pub mod operator {
    pub use holdfast_operator::cluster::trunks;
    pub use holdfast_operator::commands::coa;
    pub use holdfast_operator::queries::{local_diagnosis as observer, trace};
    pub use holdfast_operator::*;
    pub use holdfast_operator::{
        IpTransportState as OverIp, NodeHealth as Watched, ProcessState as Process, StopReason as Stop,
    };
    pub mod automatic {
        pub use holdfast_operator::cluster::auto_membership::reconcile_membership as keep;
        pub use holdfast_operator::cluster::auto_membership::*;
    }
    pub mod conditions {
        pub use holdfast_operator::queries::conditions::*;
        pub use holdfast_operator::queries::conditions::{
            ProblemScope as Scope, ProblemStartTimes as Onsets, link_conditions as of_links,
            node_conditions as of_node, supervision_conditions as of_supervision,
        };
    }
    pub mod handover {
        pub use holdfast_operator::cluster::handover::*;
        pub use holdfast_operator::cluster::handover::{
            drain_undone_warning as given_again, hand_over_all_groups as leave, transfer_groups as give,
        };
        pub mod comeback {
            pub use holdfast_operator::cluster::handover::failback::run as keep;
            pub use holdfast_operator::cluster::handover::failback::*;
        }
    }
    pub mod leader_orders {
        pub use holdfast_operator::cluster::leader_commands::execute_on_leader as carry_out;
        pub use holdfast_operator::cluster::leader_commands::*;
    }
    pub mod members {
        pub use holdfast_operator::cluster::member_rpc::*;
        pub use holdfast_operator::cluster::member_rpc::{
            MemberRequest as Question, MemberRpc as AllMembers,
        };
    }
    pub mod membership {
        pub use holdfast_operator::cluster::membership::transfer_leadership as hand_over;
        pub use holdfast_operator::cluster::membership::*;
    }
    pub mod overview {
        pub use holdfast_operator::queries::web_queries::*;
        pub use holdfast_operator::queries::web_queries::{
            CallNotification as CallChange, CallNotificationStream as CallChanges,
        };
    }
    pub mod role {
        pub use holdfast_operator::cluster::witness_role::follow_role_changes as follow;
        pub use holdfast_operator::cluster::witness_role::*;
    }
    pub mod service_manager {
        pub use holdfast_operator::service_manager::report_periodically as keep;
        pub use holdfast_operator::service_manager::*;
    }
    pub mod turns {
        pub use holdfast_operator::cluster::rolling_restart::*;
        pub use holdfast_operator::cluster::rolling_restart::{
            acquire_lock as take, grant_lock as judge, take_share_after_restart as come_back,
        };
    }
}

pub mod peers {
    pub use holdfast_runtime::peers::*;
    pub use holdfast_runtime::peers::{
        CertificateIdentity as Identity, PeerEventHandler as PeerEvents, PeerTransport as Peers,
        RelayedControlMessage as Relay, StoredMembership as Past, StreamPauseTracker as StreamPauses,
        TcpForwardedPacket as Passed, revocation as revoked,
    };
    pub mod credentials {
        pub use holdfast_runtime::peers::credentials::*;
        pub use holdfast_runtime::peers::credentials::{
            expiry_warning as ends_soon, identify_certificate as shown_by, validate as examine,
            verify_issued_by as is_issued_by,
        };
    }
    pub mod issue {
        pub use holdfast_runtime::peers::certificate_authority::*;
        pub use holdfast_runtime::peers::certificate_authority::{
            CertificateAuthority as Authority, IssuedCertificate as Issued,
        };
    }
    pub mod limits {
        pub use holdfast_runtime::peers::limits::*;
        pub use holdfast_runtime::peers::limits::{
            ANCHORED_QUEUE_BYTES_MAX as PASSED_OCTETS_MAX, DUPLICATE_WARNING_LIFETIME as DOUBLED_MEMORY,
            HEARTBEAT_QUEUE_MAX as PROBE_QUEUE_MAX, KEEPALIVE_INTERVAL as BEAT, READ_TIMEOUT as SILENCE_MAX,
            RECONNECT_BACKOFF as REDIAL, UNACKNOWLEDGED_TIMEOUT as UNACKNOWLEDGED_MAX,
        };
    }
}

pub mod quality {
    pub use holdfast_monitoring::quality::*;
    pub use holdfast_monitoring::quality::{
        BinWidth as Width, LineQualityHandle as Quality, LineQualityTotals as Totals, MeasurementBin as Bin,
        QueryResult as Found, SeriesKey as Key, SeriesKeyRange as Range, TimeSeries as Series,
    };
    pub mod episodes {
        pub use holdfast_monitoring::quality::episodes::PoorQualityPeriod as Episode;
        pub use holdfast_monitoring::quality::episodes::*;
    }
}

pub mod service {
    pub use holdfast_service::*;
    pub use holdfast_service::{LocalNode as Local, NodeApi as Node, session_details as details};
    pub mod aggregates {
        pub use holdfast_service::aggregates::AggregateUsageRow as Row;
        pub use holdfast_service::aggregates::*;
    }
    pub mod csv {
        pub use holdfast_service::csv::CsvColumns as Csv;
        pub use holdfast_service::csv::*;
    }
    pub mod disconnect {
        pub use holdfast_service::disconnect::*;
        pub use holdfast_service::disconnect::{DisconnectRate as Rate, LacTunnelsAndSessions as Selection};
    }
    pub mod ranking {
        pub use holdfast_service::top_sessions::TopSessionsCollector as Ranking;
        pub use holdfast_service::top_sessions::*;
    }
    pub mod story {
        pub use holdfast_service::why_summary::LocalTimeFormatter as Clock;
        pub use holdfast_service::why_summary::*;
        pub mod drops {
            pub use holdfast_service::why_summary::drops::*;
            pub use holdfast_service::why_summary::drops::{DropExplanation as Meaning, explain as meaning};
        }
        pub mod findings {
            pub use holdfast_service::why_summary::findings::*;
            pub use holdfast_service::why_summary::findings::{
                DiagnosisFinding as Finding, check_pseudowire as of_pseudowire, check_session as of,
                check_tunnels as of_tunnels,
            };
        }
    }
}

pub mod support {
    pub use holdfast_management::support::*;
    pub use holdfast_management::support::{
        ACTIVE_TRACES_MAX as WATCHES_MAX, AccessLineIds as LineIds, BlockBloomFilters as BlockTerms,
        BlockBloomFiltersBuilder as BlockTermsBuilder, CallBloomFilters as CallTerms, IndexQuery as Lookup,
        MatchQuality as Match, RecordPrefilter as Sieve, SearchTermHash as Term,
        SearchableCallFields as Identity, SessionDropSamples as DropTimes, SubscriberKey as Key,
        SubscriberQuery as Who, TraceEvent as Line, TraceSubject as Subject, TracedControlMessage as Call,
        escape_for_display as shown, walled_garden as restriction,
    };
    pub mod words {
        pub use holdfast_management::support::disconnect_reasons::*;
        pub use holdfast_management::support::disconnect_reasons::{
            FaultLocation as Side, ReasonDescription as Words, describe_reason as words,
            describe_result_code as result, describe_tunnel_close as tunnel_end,
            fault_location_text as place, is_mppe_failure as is_of_mppe,
        };
    }
}

pub mod table {
    pub use holdfast_runtime::table::forwarding::ipsec_holder;
    pub use holdfast_runtime::table::indexes::{aggregates, search_fields as identity};
    pub use holdfast_runtime::table::*;
    pub use holdfast_runtime::table::{
        ProposalReplyTarget as ReplyTo, RuntimeHandles as Common, online_log as online,
    };
    pub mod accounting_notes {
        pub use holdfast_runtime::table::accounting_schedule::AccountingSchedule as AccountingNotes;
        pub use holdfast_runtime::table::accounting_schedule::*;
    }
    pub mod census {
        pub use holdfast_runtime::table::indexes::session_counts::SessionCounts as Census;
        pub use holdfast_runtime::table::indexes::session_counts::*;
    }
    pub mod circuits {
        pub use holdfast_runtime::table::indexes::pseudowires::*;
        pub use holdfast_runtime::table::indexes::pseudowires::{
            ClusterTrunkFaults as TrunkView, PseudowireIndex as CircuitIndex,
            PseudowireState as CircuitStatus,
        };
    }
    pub mod detector {
        pub use holdfast_runtime::table::thread::failure_detector::*;
        pub use holdfast_runtime::table::thread::failure_detector::{
            FailureDetector as Membership, FailureDetectorOutput as Judged, LocalStatus as Own,
            stored_membership as past,
        };
    }
    pub mod directory {
        pub use holdfast_runtime::table::indexes::directory::*;
        pub use holdfast_runtime::table::indexes::directory::{
            PrefetchedSession as Visited, SessionIndexEntry as SessionFacts, TunnelIndexEntry as TunnelFacts,
            TunnelReservation as Place, TunnelSessionIndex as Directory,
        };
    }
    pub mod ended {
        pub use holdfast_runtime::table::line_quality_queue::*;
        pub use holdfast_runtime::table::line_quality_queue::{
            EndedSessionBatch as Ended, EndedSessionQueue as EndedSessions,
        };
    }
    pub mod engine {
        pub use holdfast_runtime::table::engine::EngineStepResult as Step;
        pub use holdfast_runtime::table::engine::*;
    }
    pub mod filter_sets {
        pub use holdfast_runtime::table::forwarding::filter_sets::*;
        pub use holdfast_runtime::table::forwarding::filter_sets::{
            FilterCombination as Combination, FilterCombinations as Combinations,
        };
    }
    pub mod forwarding {
        pub use holdfast_runtime::table::forwarding::*;
        pub use holdfast_runtime::table::forwarding::{
            AddressPools as Stocks, ForwardingUpdater as Forwarding,
        };
    }
    pub mod handle {
        pub use holdfast_runtime::table::thread::handle::*;
        pub use holdfast_runtime::table::thread::handle::{
            ProposalReplyTarget as ReplyTo, ReplicaOperation as Steer, TableQuery as Query,
            TableReceiver as TableEnd, TableRequest as Request,
        };
    }
    pub mod incoming {
        pub use holdfast_runtime::table::thread::incoming::PeerDispatcher as Incoming;
        pub use holdfast_runtime::table::thread::incoming::*;
    }
    pub mod lines {
        pub use holdfast_runtime::table::site_status::*;
        pub use holdfast_runtime::table::site_status::{
            LastDisconnect as LastEnd, SiteStatus as Line, SiteStatuses as Lines,
        };
    }
    pub mod over {
        pub use holdfast_runtime::table::ended_calls::*;
        pub use holdfast_runtime::table::ended_calls::{
            EndedCall as Over, HistoryEvent as Event, HistoryQueue as CallsOver,
            RefusedTunnelOrCall as TurnedAway,
        };
    }
    pub mod packet_path {
        pub use holdfast_runtime::table::forwarding::packet_path::*;
        pub use holdfast_runtime::table::forwarding::packet_path::{
            DataplaneControl as PacketPath, ThreadedDataplane as PacketThreads,
        };
    }
    pub mod passage {
        pub use holdfast_runtime::table::forwarding::inter_node::TransportToGroupOwner as ToOwner;
        pub use holdfast_runtime::table::forwarding::inter_node::*;
    }
    pub mod passes {
        pub use holdfast_runtime::table::switching_loops::SwitchingLoopDetector as Passes;
        pub use holdfast_runtime::table::switching_loops::*;
    }
    pub mod path_mtu {
        pub use holdfast_runtime::table::forwarding::path_mtu::*;
        pub use holdfast_runtime::table::forwarding::path_mtu::{PathKey as Way, PathMtuLookup as Paths};
    }
    pub mod published {
        pub use holdfast_runtime::table::thread::published::PublishedTableState as Published;
        pub use holdfast_runtime::table::thread::published::*;
    }
    pub mod reach {
        pub use holdfast_runtime::table::forwarding::route_sync::*;
        pub use holdfast_runtime::table::forwarding::route_sync::{
            RouteSync as Reach, framed_routes as framed,
        };
    }
    pub mod signs {
        pub use holdfast_runtime::table::echo_checks::PendingEchoChecks as SignsOfLife;
        pub use holdfast_runtime::table::echo_checks::*;
    }
    pub mod trunk_moves {
        pub use holdfast_runtime::table::thread::trunk_moves::groups_to_move as due;
        pub use holdfast_runtime::table::thread::trunk_moves::*;
    }
}

pub mod traffic {
    pub use holdfast_runtime::traffic::*;
    pub use holdfast_runtime::traffic::{
        CounterStore as Reports, OwnAndShownTotals as Sum, TotalsBySession as Sums, TrafficTotals as Totals,
    };
    pub mod figures {
        pub use holdfast_runtime::traffic::counter_files::*;
        pub use holdfast_runtime::traffic::counter_files::{
            CounterFileContents as Figures, KEEPER_FILE as KEPT_FILE, merge_highest as highest,
        };
    }
    pub mod reports {
        pub use holdfast_runtime::traffic::reports::*;
        pub use holdfast_runtime::traffic::reports::{
            CounterStore as Reports, ReportOutcome as Taken, encode_path_mtus as encode_ways,
        };
    }
}

pub mod watchers {
    pub use holdfast_monitoring::watchers::*;
    pub mod certificate {
        pub use holdfast_monitoring::watchers::certificate::run as keep;
        pub use holdfast_monitoring::watchers::certificate::*;
    }
    pub mod disk_space {
        pub use holdfast_monitoring::watchers::disk_space::run as keep;
        pub use holdfast_monitoring::watchers::disk_space::*;
    }
    pub mod health {
        pub use holdfast_monitoring::watchers::health::missing_watch_warning as unwatched;
        pub use holdfast_monitoring::watchers::health::*;
    }
    pub mod ipsec {
        pub use holdfast_monitoring::watchers::ipsec::run as keep;
        pub use holdfast_monitoring::watchers::ipsec::*;
    }
    pub mod own_files {
        pub use holdfast_monitoring::watchers::config_files::FileWatcher as Seen;
        pub use holdfast_monitoring::watchers::config_files::*;
    }
    pub mod path_mtu {
        pub use holdfast_monitoring::watchers::path_mtu::*;
        pub use holdfast_monitoring::watchers::path_mtu::{max_packet_size as carried, run as keep};
    }
    pub mod protect {
        pub use holdfast_monitoring::watchers::protected_addresses::install_initial as before_sessions;
        pub use holdfast_monitoring::watchers::protected_addresses::*;
    }
    pub mod removed {
        pub use holdfast_monitoring::watchers::removed_members::run as keep;
        pub use holdfast_monitoring::watchers::removed_members::*;
    }
    pub mod serving {
        pub use holdfast_monitoring::watchers::readiness::*;
        pub use holdfast_monitoring::watchers::readiness::{
            BIRD_PERMISSION_WARNING as FORBIDDEN, NotAnnouncedReason as Silence, ReadinessInputs as Facts,
            ReadinessSources as Sources, ServiceProblem as Hindrance, log_problems as keep,
        };
    }
    pub mod too_early {
        pub use holdfast_monitoring::watchers::version_check::check_after_startup as look;
        pub use holdfast_monitoring::watchers::version_check::*;
    }
    pub mod trunks {
        pub use holdfast_monitoring::watchers::trunks::run as keep;
        pub use holdfast_monitoring::watchers::trunks::*;
    }
    pub mod ways {
        pub use holdfast_monitoring::watchers::reachability::*;
        pub use holdfast_monitoring::watchers::reachability::{
            BirdStatus as SpeakerSays, RoutingStatus as Outlook, TunState as Device, run as keep,
        };
    }
}
