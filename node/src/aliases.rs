//! The `holdfast::` paths of the releases up to e967d1e, for programs that were written against them. Code in this
//! repository imports each crate by its name instead.
//!
//! The lists are frozen, so that a new `pub` item of the daemon does not become a promised export. When an item
//! moves or is renamed, change its source here and keep its exported name. `node/tests/released_paths.rs` checks
//! this. A module of this crate declares its old names itself.

pub mod aaa;
pub mod actors;
pub mod anycast;
pub mod api;
pub mod attributes;
pub mod config;
pub mod dataplane;
pub mod engine;
pub mod io;
pub mod lns;
pub mod members;
pub mod operator;
pub mod peers;
pub mod service;
pub mod support;
pub mod table;
pub mod traffic;
pub mod watchers;

pub use holdfast_telemetry::throttled;

pub mod accounting {
    pub use holdfast_runtime::accounting::{
        AccountingClient, AccountingClient as Courier, AccountingFuture, AccountingFuture as Delivery,
        AccountingOutcome, AccountingOutcome as Outcome, CounterCheckpoint, CounterCheckpoint as Checkpoint,
        DirectAccountingClient, DirectAccountingClient as Servers, DirectOrRelayedClient, deliver_records,
        deliver_records as keep, interim_interval_s,
    };
    pub mod checkpoint {
        pub use holdfast_runtime::accounting::counter_reporting::{
            CounterCheckpoint, CounterCheckpoint as Checkpoint,
        };
    }
    pub mod counter_reporting {
        pub use holdfast_runtime::accounting::counter_reporting::CounterCheckpoint;
    }
    pub mod last_records {
        pub use holdfast_runtime::accounting::shutdown::{
            flush_at_shutdown, flush_at_shutdown as tell_servers,
        };
    }
    pub mod outbox {
        pub use holdfast_runtime::accounting::outbox::{
            OutboxDelivery, OutboxPage, PROPOSAL_TIMEOUT, StoredStops, read_stops,
        };
    }
    pub mod shutdown {
        pub use holdfast_runtime::accounting::shutdown::flush_at_shutdown;
    }
}

pub mod history {
    pub use holdfast_monitoring::history::{
        CallEvent, CallHistory, CallHistory as History, CallRecord, CallRecord as Record, HistoryFiles,
        HistoryFiles as Disk, HistoryReader, HistoryReader as Reader, MatchingCalls,
        MatchingCalls as Matches, expire, prune_periodically, prune_periodically as look,
    };
    pub mod outages {
        pub use holdfast_monitoring::history::outages::{GoneLac, OutageMonitor};
    }
}

pub mod http {
    pub use holdfast_monitoring::http::{
        ConnectionSlot, ConnectionSlot as Slot, ConnectionSlots, ConnectionSlots as Slots, HttpError,
        MonitoringSource, MonitoringSource as Pages, ReloadingCertificate,
        ReloadingCertificate as Certificate, Sockets,
    };
    pub mod connections {
        pub use holdfast_monitoring::http::connections::{
            CLIENT_TIMEOUT, HEAD_BYTES_MAX, Stream, accept, http1, listen,
        };
    }
    pub mod exposition {
        pub use holdfast_monitoring::http::exposition::{
            CONTENT_TYPE, Labels, MetricsPageBuilder, MetricsPageBuilder as Exposition,
        };
    }
}

pub mod import {
    pub use holdfast_import::{
        ImportResult, ImportResult as Imported, SourceFormat, SourceFormat as Format, import,
    };
    pub mod accel_ppp {
        pub use holdfast_import::accel_ppp::read;
    }
    pub mod l2tpns {
        pub use holdfast_import::l2tpns::read;
    }
    pub mod notes {
        pub use holdfast_import::notes::{
            ImportNote, ImportNote as Left, NoteSeverity, NoteSeverity as Kind, Notes, sanitize_name,
            sanitize_name as plain, texts,
        };
    }
    pub mod source {
        pub use holdfast_import::source::{
            FILE_BYTES_MAX, FILE_BYTES_MAX as FILE_MAX, FILES_MAX, FileLoader, FileLoader as Find, Files,
            SourceError, SourceFile, SourceFile as Found, SourceLine, SourceLine as Line, SourceLocation,
            SourceLocation as Origin,
        };
    }
}

pub mod keeper {
    pub use holdfast_runtime::keeper::{
        DaemonDescriptors, DaemonDescriptors as Own, ForwardingAfterExit, ForwardingAfterExit as Prospect,
        InheritedResources, InheritedResources as Claim, KeeperDescriptorSync,
        KeeperDescriptorSync as Deposit, StartupKeeperConnection, StartupKeeperConnection as Call,
    };
    pub mod process {
        pub use holdfast_runtime::keeper::process::{end, run};
    }
}

pub mod logging {
    pub use holdfast_telemetry::logging::{
        EscapedText, EscapedText as Escaped, LogFormat, LogLevelHandle, LogLevelHandle as LogControl,
        Throttle, counters, init, throttled,
    };
    pub mod stderr {
        pub use holdfast_telemetry::logging::stderr::{FlushOnExit, Stderr, detach, line};
    }
}

pub mod messages {
    pub use holdfast_control::actors::shard::{Inbox, inbox};
    pub use holdfast_runtime::messages::{
        AccessRequestResult, AccessRequestResult as Answered, OutboundCallResult,
        OutboundCallResult as Onwards, SessionCommand, SessionCommand as SessionOrder, ShardInput,
        ShardSender, TunnelCommand, TunnelCommand as TunnelOrder, TunnelSnapshot, TunnelSnapshot as Image,
        session_row,
    };
}

pub mod metrics {
    pub use holdfast_telemetry::metrics::{Counter, CounterRow, Limit, LimitRow, Metrics};
}

pub mod names {
    pub use holdfast_telemetry::names::{
        bytes, eq_folded, escape_for_display, escape_for_display as shown, folded, is_unprintable, printable,
        realm_variants, text, with_realm, without_realm,
    };
}

pub mod quality {
    pub use holdfast_monitoring::quality::{
        BinWidth, BinWidth as Width, BinWindow, LineQualityHandle, LineQualityHandle as Quality,
        LineQualityTotals, LineQualityTotals as Totals, MeasurementBin, MeasurementBin as Bin, QueryResult,
        QueryResult as Found, SeriesKey, SeriesKey as Key, SeriesKeyRange, SeriesKeyRange as Range,
        TimeSeries, TimeSeries as Series, of_line,
    };
    pub mod episodes {
        pub use holdfast_monitoring::quality::loss_and_latency_detection::{
            PoorQualityPeriod, PoorQualityPeriod as Episode, delay, loss,
        };
    }
    pub mod loss_and_latency_detection {
        pub use holdfast_monitoring::quality::loss_and_latency_detection::{PoorQualityPeriod, delay, loss};
    }
    pub mod report {
        pub use holdfast_monitoring::quality::report::{RECENT_S, measurement, recent};
    }
    pub mod verdict {
        pub use holdfast_monitoring::quality::verdict::{
            BASELINE_S, EXAMINED_S, Evidence, LineRecord, OtherLac, verdict,
        };
        pub mod lac {
            pub use holdfast_monitoring::quality::verdict::lac::{
                is_few_lines, is_measured, loss_party, may_be_few_lines,
            };
        }
        pub mod sample {
            pub use holdfast_monitoring::quality::verdict::sample::{LINES_MAX, LineSample, other_lacs};
        }
    }
}

pub mod web {
    pub use holdfast_web::{Server, StartError};
    pub mod credentials {
        pub use holdfast_web::credentials::{
            ITERATIONS, ITERATIONS_IF_RANDOM, hash_password, hash_token, hash_token_with, new_token,
        };
    }
}
