//! The `holdfast::` paths of earlier releases, for programs that were written against them. Code in this
//! repository imports each crate by its name instead. `node/tests/released_paths.rs` checks these paths.
//!
//! A module whose contents have moved or were renamed is wrapped: the wrapper re-exports all its items and
//! adds the old names. A module of this crate cannot be wrapped, so it declares its old names itself.

pub mod aaa;
pub mod actors;
pub mod anycast;
pub mod dataplane;
pub mod io;
pub mod lns;
pub mod members;
pub mod operator;
pub mod table;
pub mod watchers;

pub use holdfast_telemetry::{metrics, throttled};
pub use holdfast_web as web;

pub mod accounting {
    pub use holdfast_runtime::accounting::*;
    pub use holdfast_runtime::accounting::{
        AccountingClient as Courier, AccountingFuture as Delivery, AccountingOutcome as Outcome,
        CounterCheckpoint as Checkpoint, DirectAccountingClient as Servers, deliver_records as keep,
    };
    pub mod checkpoint {
        pub use holdfast_runtime::accounting::counter_reporting::CounterCheckpoint as Checkpoint;
        pub use holdfast_runtime::accounting::counter_reporting::*;
    }
    pub mod last_records {
        pub use holdfast_runtime::accounting::shutdown::flush_at_shutdown as tell_servers;
        pub use holdfast_runtime::accounting::shutdown::*;
    }
}

pub mod api {
    pub use holdfast_management::api::*;
    pub use holdfast_management::api::{
        ApiBackend as Backend, ClusterOperation as ClusterOrder, InjectedFault as Fault,
        QualityQueryTarget as Subject, ReportedSessionKind as ReportedKind, TunnelOrSessionId as Target,
        VersionedRequest as Envelope, why_report as why,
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
        pub use holdfast_config::values::reserved_networks::*;
        pub use holdfast_config::values::reserved_networks::{
            AssignmentError as Misfit, InfrastructureAddresses as Own, NON_POOL_NETWORKS_MAX as OUTSIDE_MAX,
            overlapping_reserved_range as nobodys, reserved_ranges as nobodys_all,
        };
    }
}

pub mod engine {
    pub use crate::actors::{
        accept, claims, goodbye, prefixes, redial, sites, subscriber, supervision, traced,
    };
    pub use holdfast_control::engine::login::ignored_attribute_log as attributes;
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

pub mod keeper {
    pub use holdfast_runtime::keeper::*;
    pub use holdfast_runtime::keeper::{
        DaemonDescriptors as Own, ForwardingAfterExit as Prospect, InheritedResources as Claim,
        KeeperDescriptorSync as Deposit, StartupKeeperConnection as Call,
    };
}

pub mod logging {
    pub use holdfast_telemetry::logging::*;
    pub use holdfast_telemetry::logging::{EscapedText as Escaped, LogLevelHandle as LogControl};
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
        pub use holdfast_monitoring::quality::loss_and_latency_detection::PoorQualityPeriod as Episode;
        pub use holdfast_monitoring::quality::loss_and_latency_detection::*;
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
        pub use holdfast_service::paced_bulk_disconnect::*;
        pub use holdfast_service::paced_bulk_disconnect::{
            DisconnectRate as Rate, LacTunnelsAndSessions as Selection,
        };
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
        pub use holdfast_runtime::traffic::counter_store::*;
        pub use holdfast_runtime::traffic::counter_store::{
            CounterStore as Reports, ReportOutcome as Taken, encode_path_mtus as encode_ways,
        };
    }
}
