//! The `holdfast::` paths of earlier releases, for programs that were written against them. Code in this
//! repository imports each crate by its name instead. `node/tests/released_paths.rs` checks these paths.
//!
//! A module whose contents have moved or were renamed is wrapped: the wrapper re-exports all its items and
//! adds the old names. A module of this crate cannot be wrapped, so it declares its old names itself.

pub use holdfast_telemetry::{logging, metrics, throttled};
pub use holdfast_web as web;

pub mod aaa {
    pub use holdfast_aaa::*;
    pub use holdfast_aaa::{
        AllocationError as PickError, AllocationRequest as Seat, FixedAddressClaim as Claim,
        unknown_policies as unknown_names,
    };
    pub mod accounting {
        pub use holdfast_aaa::accounting::*;
        pub use holdfast_aaa::accounting::{
            InterimScheduler as Interims, RequestKey as Key, StopFinalizer as Closing,
        };
        pub mod closing {
            pub use holdfast_aaa::accounting::final_counters::*;
            pub use holdfast_aaa::accounting::final_counters::{
                MEMBER_REPORT_TIMEOUT as PATIENCE, PACKET_DRAIN_TIME as LAST_PACKETS,
                StopFinalizer as Closing,
            };
        }
        pub mod interim {
            pub use holdfast_aaa::accounting::interim::*;
            pub use holdfast_aaa::accounting::interim::{
                InterimScheduler as Interims, ScheduleParams as Session,
            };
        }
        pub mod record {
            pub use holdfast_aaa::accounting::record::build_accounting_request as content;
            pub use holdfast_aaa::accounting::record::*;
        }
        pub mod sender {
            pub use holdfast_aaa::accounting::sender::*;
            pub use holdfast_aaa::accounting::sender::{
                DeliveryCounts as Tally, IGNORED_RECORD_TIMEOUT as LEFT_OUT_MAX,
                IgnoredRecordWarning as Notice, RequestKey as Key,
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
            pub use holdfast_aaa::coa::acl_merge::ReplacedScopes as Replaced;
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
    pub mod local {
        pub use holdfast_aaa::local_users::check_session_limit as within_limit;
        pub use holdfast_aaa::local_users::*;
    }
    pub mod login {
        pub use holdfast_aaa::login_defaults::apply_defaults as complete;
        pub use holdfast_aaa::login_defaults::*;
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
            PoolPart as Part, ipv6_slice_containing as slice_of_units, ipv6_slices as slices_of_units,
        };
    }
    pub mod prefixes {
        pub use holdfast_aaa::prefixes::*;
        pub use holdfast_aaa::prefixes::{
            PrefixKind as Use, SessionPrefixes as Pair, prefixes_of_row as of_row,
        };
    }
    pub mod radius {
        pub use holdfast_aaa::radius::VerifyError as Unverified;
        pub use holdfast_aaa::radius::*;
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
                DiscardedReply as Discarded, RadiusRequest as Ask, ServerCounters as Counts,
                SubmitError as AskError,
            };
        }
        pub mod dry_run {
            pub use holdfast_aaa::radius::dry_run::AttributeReport as Line;
            pub use holdfast_aaa::radius::dry_run::*;
        }
        pub mod error {
            pub use holdfast_aaa::radius::error::VerifyError as Unverified;
            pub use holdfast_aaa::radius::error::*;
        }
        pub mod findings {
            pub use holdfast_aaa::radius::attribute_results::AttributeResult as Finding;
            pub use holdfast_aaa::radius::attribute_results::*;
        }
        pub mod packet {
            pub use holdfast_aaa::radius::packet::MAX_PACKET_LEN as LONGEST;
            pub use holdfast_aaa::radius::packet::*;
        }
        pub mod reply {
            pub use holdfast_aaa::radius::reply::*;
            pub use holdfast_aaa::radius::reply::{
                AccessRequestInfo as Asked, ParsedReply as Reading, merge_timeout as shorten,
            };
        }
        pub mod request {
            pub use holdfast_aaa::radius::request::*;
            pub use holdfast_aaa::radius::request::{
                AccessRequestError as Unaskable, RequestContent as Content,
            };
        }
        pub mod service {
            pub use holdfast_aaa::radius::service::*;
            pub use holdfast_aaa::radius::service::{RequestedService as Wanted, ServiceCollector as Draft};
        }
    }
}

pub mod accounting {
    pub use holdfast_runtime::accounting::*;
    pub use holdfast_runtime::accounting::{
        AccountingClient as Courier, CounterCheckpoint as Checkpoint, DirectClient as Servers,
        deliver_records as keep,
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
            AdmissionState as Gate, ShardContext, Subscribers, TimerKey, admission_limits,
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
        pub use holdfast_control::engine::sites::{poll as look, why_not_dialled as not_dialled};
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
        AnnouncementLevel as Standing, AnycastService as Presence, ParentConnection as Leash,
        SubscriberRoutes as Outside, bird_config as bird, watch_process as beside_bird,
    };
    pub mod announcer {
        pub use holdfast_io::anycast::announcer::*;
        pub use holdfast_io::anycast::announcer::{
            AnnouncementLevel as Standing, SubscriberRouteChanges as OutsideChanges,
        };
    }
    pub mod line {
        pub use holdfast_io::anycast::watch_socket::*;
        pub use holdfast_io::anycast::watch_socket::{
            DaemonConnection as FromServer, DaemonMessage as Word, WatchConnection as ToWatch,
        };
    }
    pub mod outside {
        pub use holdfast_io::anycast::subscriber_routes::SubscriberRoutes as Outside;
        pub use holdfast_io::anycast::subscriber_routes::*;
    }
    pub mod parent {
        pub use holdfast_io::anycast::parent_process::ParentConnection as Leash;
        pub use holdfast_io::anycast::parent_process::*;
    }
    pub mod speaker {
        pub use holdfast_io::anycast::bird_client::BirdClient as Speaker;
        pub use holdfast_io::anycast::bird_client::*;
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
    pub use holdfast_management::api::{ClusterOperation as ClusterOrder, SeriesSubject as Subject};
    pub mod cluster {
        pub use holdfast_management::api::cluster::ClusterOperation as ClusterOrder;
        pub use holdfast_management::api::cluster::*;
    }
    pub mod server {
        pub use holdfast_management::api::server::ITEMS_PER_PAGE as PAGE;
        pub use holdfast_management::api::server::*;
    }
}

pub mod attributes {
    pub use holdfast_config::radius_attributes::*;
    pub mod table {
        pub use holdfast_config::radius_attributes::table::KnownAttribute as Known;
        pub use holdfast_config::radius_attributes::table::*;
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
        ValidationError as Mistake, ends_in_0_or_255 as odd_end, generated_docs as reference,
        is_valid_rate as is_rate, test_config as least,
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
    pub use holdfast_dataplane::{ForwardingTable as Table, MagicNumbers as Magics};
    pub mod counters {
        pub use holdfast_dataplane::counters::*;
        pub use holdfast_dataplane::counters::{XdpSlot as FastSlot, XdpSlots as FastSlots};
    }
    pub mod downlink {
        pub use holdfast_dataplane::downlink::*;
        pub use holdfast_dataplane::downlink::{
            DownlinkAction as Downlink, V2_DATA_HEADERS_LEN as DATA_LEAD, apply_filters as pass_filters,
            build_headers as lead, can_send_unchanged as is_plain, choose_action as judge,
            inner_packet as inner, next_sequence_number as number, packet_in_frame as packet_of,
        };
    }
    pub mod ecn {
        pub use holdfast_dataplane::ecn::propagate as carry;
        pub use holdfast_dataplane::ecn::*;
    }
    pub mod ethernet {
        pub use holdfast_dataplane::ethernet::MacTable as Stations;
        pub use holdfast_dataplane::ethernet::*;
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
            RuleList as List, SLOW_PATH as SLOW, V3HeaderFields as Extras, XdpPlanner as Plan,
            XdpRule as Line,
        };
    }
    pub mod filter {
        pub use holdfast_dataplane::filter::*;
        pub use holdfast_dataplane::filter::{DenyReply as Answer, FilterCounters as Counts};
        pub mod flow {
            pub use holdfast_dataplane::filter::flow::TransportLocation as Place;
            pub use holdfast_dataplane::filter::flow::*;
        }
        pub mod portal {
            pub use holdfast_dataplane::filter::portal::WrittenReply as Answered;
            pub use holdfast_dataplane::filter::portal::*;
        }
    }
    pub mod gateway {
        pub use holdfast_dataplane::ipv6_gateway::should_answer as is_asked;
        pub use holdfast_dataplane::ipv6_gateway::*;
    }
    pub mod icmp {
        pub use holdfast_dataplane::icmp::may_send_error as may_be_told;
        pub use holdfast_dataplane::icmp::*;
    }
    pub mod ip {
        pub use holdfast_dataplane::ip::IpHeaderView as View;
        pub use holdfast_dataplane::ip::*;
    }
    pub mod lcp_echo {
        pub use holdfast_dataplane::lcp_echo::*;
        pub use holdfast_dataplane::lcp_echo::{MagicNumbers as Magics, parse_request as request};
    }
    pub mod ledger {
        pub use holdfast_dataplane::ledger::*;
        pub use holdfast_dataplane::ledger::{CacheLine as Line, LedgerLayout as Shape};
    }
    pub mod mppe {
        pub use holdfast_dataplane::mppe::*;
        pub use holdfast_dataplane::mppe::{KeyChain as Chain, SearchBudget as Debt};
    }
    pub mod offload {
        pub use holdfast_dataplane::offload::*;
        pub mod coalesce {
            pub use holdfast_dataplane::offload::coalesce::*;
            pub use holdfast_dataplane::offload::coalesce::{
                CoalescedPacket as Joined, PacketClass as Form, classify_packet as form,
            };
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
            EchoBehaviour as Echoes, LineProber as Line, ProbePlan as Plan, ReplyAction as Verdict,
        };
    }
    pub mod rate {
        pub use holdfast_dataplane::rate::*;
        pub use holdfast_dataplane::rate::{
            AccessLine as Line, AggregateBytes as Carried, OfferResult as Offered,
            XdpAggregates as FastAggregates, XdpRateLimit as Tariff,
        };
    }
    pub mod routes {
        pub use holdfast_dataplane::routes::*;
        pub use holdfast_dataplane::routes::{
            BuildTrustedKeyHasher as Assigned, TrustedKeyHasher as AssignedHasher,
            TrustedKeyMap as AssignedMap,
        };
    }
    pub mod sequence {
        pub use holdfast_dataplane::sequence::*;
        pub use holdfast_dataplane::sequence::{NextSequence as Drawn, WrappingSequenceNumber as Number};
    }
    pub mod table {
        pub use holdfast_dataplane::table::ForwardingTable as Table;
        pub use holdfast_dataplane::table::*;
    }
    pub mod uplink {
        pub use holdfast_dataplane::uplink::*;
        pub use holdfast_dataplane::uplink::{
            ShardPolicy as Policy, UplinkAction as Uplink, classify_forwarded as classify_passed,
        };
    }
}

pub mod engine {
    pub use crate::actors::{accept, goodbye, prefixes, redial, sites, subscriber, supervision, traced};
    pub use holdfast_control::engine::login::{ignored_attributes as attributes, profile_checks as claims};
    pub use holdfast_control::engine::*;
    pub use holdfast_control::engine::{
        ActorMessage as Mail, AdmissionState as Gate, ControlPlaneState as SharedState,
        EngineHandles as Surroundings,
    };
    pub mod orders {
        pub use holdfast_control::engine::session_commands::execute as carry_out;
        pub use holdfast_control::engine::session_commands::*;
    }
    pub mod pseudowires {
        pub use holdfast_control::engine::pseudowires::*;
        pub use holdfast_control::engine::pseudowires::{
            blocking_reason as hindrance, carrying_tunnel as carrier, poll as look,
        };
    }
}

pub mod history {
    pub use holdfast_monitoring::history::*;
    pub use holdfast_monitoring::history::{HistoryFiles as Disk, prune_periodically as look};
}

pub mod http {
    pub use holdfast_monitoring::http::MonitoringSource as Pages;
    pub use holdfast_monitoring::http::*;
}

pub mod import {
    pub use holdfast_import::*;
    pub mod notes {
        pub use holdfast_import::notes::*;
        pub use holdfast_import::notes::{ImportNote as Left, NoteKind as Kind, sanitize_name as plain};
    }
    pub mod source {
        pub use holdfast_import::source::*;
        pub use holdfast_import::source::{
            FILE_BYTES_MAX as FILE_MAX, FileLoader as Find, SourceFile as Found, SourceLine as Line,
        };
    }
}

pub mod io {
    pub use holdfast_io::process::{allocator, supervisor};
    pub use holdfast_io::*;
    pub use holdfast_io::{
        HealthAssessment as Condition, InheritedTun as LeftTun, InterNodeError as NotPassed,
        InterNodeTransport as Passage, ProgressReporter as Pulse, ThreadProgressRegistry as Pulses,
        TlsPacketSink as Entrance, coa_socket as coa, shared_memory as memory,
    };
    pub mod fast {
        pub use holdfast_io::xdp::*;
        pub use holdfast_io::xdp::{
            ConfiguredAddresses as Expected, FastPathConfig as Place, FastPathError as FastError,
            FastPathStatus as Standing, LinkSnapshot as Carriers, OutcomeCounters as Counted,
            RestartHandover as Succession, XdpAttachment as Hook,
        };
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
        pub use holdfast_io::inbound::SETUP_MESSAGE_MAX_AGE as SETUP_LIFE;
        pub use holdfast_io::inbound::*;
    }
    pub mod ipsec {
        pub use holdfast_io::ipsec::IpsecSnapshot as View;
        pub use holdfast_io::ipsec::*;
    }
    pub mod local {
        pub use holdfast_io::process::unix_socket::is_trusted_user as is_ours;
        pub use holdfast_io::process::unix_socket::*;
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
            InterNodeError as NotPassed, InterNodeTransport as Passage, TlsPacketSink as Entrance,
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
    pub mod tun {
        pub use holdfast_io::tun::InheritedTun as LeftTun;
        pub use holdfast_io::tun::*;
    }
}

pub mod keeper {
    pub use holdfast_runtime::keeper::*;
    pub use holdfast_runtime::keeper::{
        DaemonResources as Own, LingerStatus as Prospect, PendingClaim as Call,
    };
}

pub mod lns {
    pub use holdfast_lns::rows::session_kind as kind;
    pub use holdfast_lns::*;
    pub use holdfast_lns::{
        session_change as change, session_timeouts as timeouts, subscriber_profile as profile,
    };
    pub mod acceptor {
        pub use holdfast_lns::admission::acceptor::*;
        pub use holdfast_lns::admission::acceptor::{
            CapacityRefusal as NoRoom, InitialMessage as First, ValidatedSccrq as Candidate,
            parse_initial_message as read,
        };
    }
    pub mod access_line {
        pub use holdfast_lns::access_line::from_icrq as of_icrq;
        pub use holdfast_lns::access_line::*;
    }
    pub mod admission {
        pub use holdfast_lns::admission::*;
        pub use holdfast_lns::admission::{AdmissionDecision as Judgement, ExceededLimit as OverCap};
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
        pub use holdfast_lns::dialling::endpoint::ParseEndpointError as BadEndpoint;
        pub use holdfast_lns::dialling::endpoint::*;
    }
    pub mod endpoints {
        pub use holdfast_lns::dialling::endpoint_health::*;
        pub use holdfast_lns::dialling::endpoint_health::{
            EndpointHealth as Endpoints, TunnelCredentials as Offer,
        };
    }
    pub mod ethernet {
        pub use holdfast_lns::rows::ethernet::*;
        pub use holdfast_lns::rows::ethernet::{CircuitSettings as Circuit, display_name as listed_as};
    }
    pub mod granted {
        pub use holdfast_lns::rows::grant_row::copy_previous as keep;
        pub use holdfast_lns::rows::grant_row::*;
    }
    pub mod handover {
        pub use holdfast_lns::handover::*;
        pub use holdfast_lns::handover::{
            CALL_HOLD_TIME as HOLD, FINISH_TIMEOUT as FINISH, TRANSFER_TIMEOUT as LEAVE,
        };
    }
    pub mod inherited {
        pub use holdfast_lns::address_reuse::ReusedNetwork as Inherited;
        pub use holdfast_lns::address_reuse::*;
    }
    pub mod ipsec {
        pub use holdfast_lns::rows::ipsec::store_mode as note_mode;
        pub use holdfast_lns::rows::ipsec::*;
    }
    pub mod ipv6 {
        pub use holdfast_lns::ipv6::*;
        pub use holdfast_lns::ipv6::{
            Ipv6Output as Answer, Ipv6Services as Services, PrefixDelegationClient as Delegation,
            to_ipv6_net as net,
        };
        pub mod dhcp6 {
            pub use holdfast_lns::ipv6::dhcp6::*;
            pub use holdfast_lns::ipv6::dhcp6::{REPLY_BYTES_MAX as ANSWER_MAX, build_reply as answer};
        }
        pub mod ra {
            pub use holdfast_lns::ipv6::ra::*;
            pub use holdfast_lns::ipv6::ra::{
                PREFERRED_LIFETIME_S as PREFERRED_S, VALID_LIFETIME_S as VALID_S,
            };
        }
    }
    pub mod mppe {
        pub use holdfast_lns::rows::mppe::*;
        pub use holdfast_lns::rows::mppe::{
            DesyncDetector as Complaints, REJECT_SWITCHED as SWITCHED, REJECT_WITHOUT_KEYS as WITHOUT_KEYS,
            is_decryption_error as is_complaint, refusal_cause as refused,
        };
    }
    pub mod names {
        pub use holdfast_lns::dialling::dns_cache::*;
        pub use holdfast_lns::dialling::dns_cache::{CachedAddresses as Answer, DnsCache as Names};
    }
    pub mod onward {
        pub use holdfast_lns::switching::lns_selection::*;
        pub use holdfast_lns::switching::lns_selection::{
            LnsSelection as PassedOn, superseded_call as outdated,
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
            RelayOptions as Told, SwitchedSettings as Terms, SwitchedTraffic as Moved,
            build_outbound_call as dial, build_proxy_avps as proxy, cdn_for_lac as cdn,
            describe_tunnel_close as tunnel_end, session_end as end, switched_row as row,
        };
    }
    pub mod patience {
        pub use holdfast_lns::dialling::redial_backoff::RedialBackoff as Patience;
        pub use holdfast_lns::dialling::redial_backoff::*;
    }
    pub mod reason {
        pub use holdfast_lns::reason::*;
        pub use holdfast_lns::reason::{
            REDUNDANT_LINK_TEXT as SPARE, SessionEnd as End, of_site_call as of_own_call,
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
            PeerKeyHolder as Known, RepeatedSccrq as Repeat,
        };
    }
    pub mod rows {
        pub use holdfast_lns::rows::*;
        pub use holdfast_lns::rows::{
            dns_servers as name_servers, ipv4_addresses as ends, is_ncp_open as has_open, prefetch as fetch,
        };
    }
    pub mod session {
        pub use holdfast_lns::session::LIVENESS_TIMEOUT as SILENCE;
        pub use holdfast_lns::session::*;
    }
    pub mod tunnel {
        pub use holdfast_lns::tunnel::*;
        pub use holdfast_lns::tunnel::{
            OutboundCall as Bring, RestoreParams as Birth, TunnelCounter as Occurrence,
            store_dialled_endpoint as note_endpoint,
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

pub mod members {
    pub use holdfast_runtime::members::*;
    pub use holdfast_runtime::members::{SharedPeerState as Heard, call_history as history};
    pub mod agreement {
        pub use holdfast_runtime::members::config_consistency::*;
        pub use holdfast_runtime::members::config_consistency::{
            ConfigConsistency as Agreements, ConfigDigests as Agreement, format_rough_duration as span,
        };
    }
    pub mod handover {
        pub use holdfast_runtime::members::handover::*;
        pub use holdfast_runtime::members::handover::{
            GroupHandovers as Departures, HandoverMessage as Notice, HandoverRequest as HandOver,
            InProgressFlag as UnderWayFlag, InProgressFlag as Word,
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
            ReceivedQuery as Asked, SessionObservation as Observation,
        };
    }
    pub mod joining {
        pub use holdfast_runtime::members::joining::*;
        pub use holdfast_runtime::members::joining::{
            JOIN_REQUEST_LIFETIME as KNOCK_COUNTS, JoinRequest as Knock, JoinRequests as Knocks,
            MembershipStep as Step, MembershipView as View,
        };
    }
    pub mod leader_orders {
        pub use holdfast_runtime::members::leader_commands::*;
        pub use holdfast_runtime::members::leader_commands::{
            LeaderCommands as LeaderOrders, LeaderMessage as Message, LeaderReply as Answered,
            LeaderRequest as Asked, LeaderResult as Answer, QueuedRequest as Waiting,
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
            EchoAnswered as StillThere, RemoteCommand as RemoteOrder, RemoteCommandQueue as RemoteOrders,
        };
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
        AccessResult as Answered, OutboundCallResult as Onwards, SessionCommand as SessionOrder,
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
    pub use holdfast_operator::queries::{local_diagnosis as observer, trace, web_queries as overview};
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
            ConditionStartTimes as Onsets, link_conditions as of_links, node_conditions as of_node,
            supervision_conditions as of_supervision,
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
        AnchoredPacket as Passed, StoredMembership as Past, revocation as revoked,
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
    pub use holdfast_monitoring::quality::{BinWidth as Width, QueryResult as Found};
}

pub mod service {
    pub use holdfast_service::*;
    pub use holdfast_service::{LocalNode as Local, session_details as details, top_sessions as ranking};
    pub mod disconnect {
        pub use holdfast_service::disconnect::*;
        pub use holdfast_service::disconnect::{DisconnectRate as Rate, LacSelection as Selection};
    }
    pub mod story {
        pub use holdfast_service::why_summary::*;
        pub mod drops {
            pub use holdfast_service::why_summary::drops::*;
            pub use holdfast_service::why_summary::drops::{DropExplanation as Meaning, explain as meaning};
        }
        pub mod findings {
            pub use holdfast_service::why_summary::findings::*;
            pub use holdfast_service::why_summary::findings::{
                check_pseudowire as of_pseudowire, check_session as of, check_tunnels as of_tunnels,
            };
        }
    }
}

pub mod support {
    pub use holdfast_management::support::*;
    pub use holdfast_management::support::{
        ACTIVE_TRACES_MAX as WATCHES_MAX, CallIdentity as Identity, IndexQuery as Lookup,
        MatchQuality as Match, RecordPrefilter as Sieve, SubscriberKey as Key, SubscriberQuery as Who,
        TraceEvent as Line, TraceSubject as Subject, TracedControlMessage as Call,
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
    pub use holdfast_runtime::table::forwarding::{ipsec_holder, packet_path};
    pub use holdfast_runtime::table::indexes::{
        aggregates, pseudowires as circuits, search_fields as identity,
    };
    pub use holdfast_runtime::table::thread::published;
    pub use holdfast_runtime::table::*;
    pub use holdfast_runtime::table::{RuntimeHandles as Common, online_log as online};
    pub mod accounting_notes {
        pub use holdfast_runtime::table::accounting_schedule::AccountingSchedule as AccountingNotes;
        pub use holdfast_runtime::table::accounting_schedule::*;
    }
    pub mod census {
        pub use holdfast_runtime::table::indexes::session_counts::SessionCounts as Census;
        pub use holdfast_runtime::table::indexes::session_counts::*;
    }
    pub mod detector {
        pub use holdfast_runtime::table::thread::failure_detector::*;
        pub use holdfast_runtime::table::thread::failure_detector::{
            DetectorDecisions as Judged, FailureDetector as Membership, LocalStatus as Own,
            stored_membership as past,
        };
    }
    pub mod directory {
        pub use holdfast_runtime::table::indexes::directory::*;
        pub use holdfast_runtime::table::indexes::directory::{
            PrefetchedSession as Visited, TunnelReservation as Place,
        };
    }
    pub mod ended {
        pub use holdfast_runtime::table::line_quality_queue::EndedBatch as Ended;
        pub use holdfast_runtime::table::line_quality_queue::*;
    }
    pub mod filter_sets {
        pub use holdfast_runtime::table::forwarding::filter_sets::*;
        pub use holdfast_runtime::table::forwarding::filter_sets::{
            FilterCombination as Combination, FilterCombinations as Combinations,
        };
    }
    pub mod forwarding {
        pub use holdfast_runtime::table::forwarding::AddressPools as Stocks;
        pub use holdfast_runtime::table::forwarding::*;
    }
    pub mod handle {
        pub use holdfast_runtime::table::thread::handle::*;
        pub use holdfast_runtime::table::thread::handle::{
            ReplicaOperation as Steer, TableReceiver as TableEnd,
        };
    }
    pub mod incoming {
        pub use holdfast_runtime::table::thread::incoming::PeerDispatcher as Incoming;
        pub use holdfast_runtime::table::thread::incoming::*;
    }
    pub mod lines {
        pub use holdfast_runtime::table::site_status::*;
        pub use holdfast_runtime::table::site_status::{SiteStatus as Line, SiteStatuses as Lines};
    }
    pub mod over {
        pub use holdfast_runtime::table::ended_calls::*;
        pub use holdfast_runtime::table::ended_calls::{
            EndedCall as Over, HistoryEvent as Event, HistoryQueue as CallsOver, RefusedSetup as TurnedAway,
        };
    }
    pub mod passage {
        pub use holdfast_runtime::table::forwarding::inter_node::OwnerForwarder as ToOwner;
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
    pub mod reach {
        pub use holdfast_runtime::table::forwarding::route_sync::*;
        pub use holdfast_runtime::table::forwarding::route_sync::{
            RouteSync as Reach, framed_routes as framed,
        };
    }
    pub mod signs {
        pub use holdfast_runtime::table::echo_checks::EchoChecks as SignsOfLife;
        pub use holdfast_runtime::table::echo_checks::*;
    }
    pub mod trunk_moves {
        pub use holdfast_runtime::table::thread::trunk_moves::groups_to_move as due;
        pub use holdfast_runtime::table::thread::trunk_moves::*;
    }
}

pub mod traffic {
    pub use holdfast_runtime::traffic::CounterStore as Reports;
    pub use holdfast_runtime::traffic::*;
    pub mod figures {
        pub use holdfast_runtime::traffic::counter_files::*;
        pub use holdfast_runtime::traffic::counter_files::{
            CounterFiles as Figures, KEEPER_FILE as KEPT_FILE, merge_highest as highest,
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
