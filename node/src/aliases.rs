//! The `holdfast::` paths of earlier releases, for programs that were written against them. Code in this
//! repository imports each crate by its name instead. `node/tests/released_paths.rs` checks these paths.
//!
//! A module whose contents have moved or were renamed is wrapped: the wrapper re-exports all its items and
//! adds the old names. A module of this crate cannot be wrapped, so it declares its old names itself.

pub use holdfast_config::radius_attributes as attributes;
pub use holdfast_import as import;
pub use holdfast_management::api;
pub use holdfast_monitoring::{history, http, quality};
pub use holdfast_runtime::keeper;
pub use holdfast_telemetry::{logging, metrics, names, throttled};
pub use holdfast_web as web;

pub mod aaa {
    pub use holdfast_aaa::*;
    pub use holdfast_aaa::{
        address_conflict as conflict, local_users as local, login_defaults as login,
        unknown_policies as unknown_names,
    };
    pub use holdfast_config::pool_slices;
    pub mod accounting {
        pub use holdfast_aaa::accounting::final_counters as closing;
        pub use holdfast_aaa::accounting::*;
    }
    pub mod coa {
        pub use holdfast_aaa::coa::*;
        pub use holdfast_aaa::coa::{ack_nak as answer, acl_merge as remainder, session_match as identify};
    }
    pub mod radius {
        pub use holdfast_aaa::radius::attribute_results as findings;
        pub use holdfast_aaa::radius::*;
        pub mod dry_run {
            pub use holdfast_aaa::radius::dry_run::AttributeReport as Line;
            pub use holdfast_aaa::radius::dry_run::*;
        }
    }
}

pub mod accounting {
    pub use holdfast_runtime::accounting::*;
    pub use holdfast_runtime::accounting::{counter_checkpoint as checkpoint, shutdown as last_records};
}

pub mod actors {
    pub use holdfast_control::actors::*;
    pub use holdfast_control::engine::login::{
        authorization as subscriber, ignored_attributes as attributes, prefixes, profile_checks as claims,
        subscriber_redial as redial,
    };
    pub use holdfast_control::engine::{
        accept, lcp_terminate as goodbye, sites, supervision, trace_events as traced,
    };
    pub mod context {
        pub use holdfast_control::actors::context::*;
        pub use holdfast_control::engine::{Gate, ShardContext, Subscribers, TimerKey, admission_limits};
    }
}

pub mod anycast {
    pub use holdfast_io::anycast::*;
    pub use holdfast_io::anycast::{
        bird_client as speaker, bird_config as bird, parent_process as parent, subscriber_routes as outside,
        watch_process as beside_bird, watch_socket as line, watchdog as watch,
    };
}

pub mod config {
    pub use holdfast_config::sections::{accounting, coa, http, web};
    pub use holdfast_config::values::{duration, networks, pattern, pem, secret};
    pub use holdfast_config::*;
    pub use holdfast_config::{
        Location as Place, generated_docs as reference, radius_attributes as attributes, test_config as least,
    };
    pub mod mistake {
        pub use holdfast_config::error::Location as Place;
        pub use holdfast_config::error::*;
    }
    pub mod model {
        pub use holdfast_config::model::*;
        pub use holdfast_config::{
            AddressConflict, AnycastConfig, ApiConfig, AuthMethod, ClusterConfig, L2tpConfig, LacConfig,
            LogConfig, MemberConfig, NodeConfig, PoolConfig, PppConfig, TunConfig, TunMode, UserConfig,
        };
    }
}

pub mod dataplane {
    pub use holdfast_dataplane::*;
    pub use holdfast_dataplane::{ForwardingTable as Table, ipv6_gateway as gateway, path_mtu as path};
    pub mod fast {
        pub use holdfast_dataplane::xdp::*;
        pub use holdfast_dataplane::xdp::{FlowEntry as Way, XdpRule as Line};
    }
    pub mod filter {
        pub use holdfast_dataplane::filter::*;
        pub mod flow {
            pub use holdfast_dataplane::filter::flow::TransportLocation as Place;
            pub use holdfast_dataplane::filter::flow::*;
        }
    }
    pub mod ledger {
        pub use holdfast_dataplane::ledger::CacheLine as Line;
        pub use holdfast_dataplane::ledger::*;
    }
    pub mod table {
        pub use holdfast_dataplane::table::ForwardingTable as Table;
        pub use holdfast_dataplane::table::*;
    }
}

pub mod engine {
    pub use holdfast_control::engine::login::{
        authorization as subscriber, ignored_attributes as attributes, prefixes, profile_checks as claims,
        subscriber_redial as redial,
    };
    pub use holdfast_control::engine::*;
    pub use holdfast_control::engine::{
        lcp_terminate as goodbye, session_commands as orders, trace_events as traced,
    };
}

pub mod io {
    pub use holdfast_io::process::{
        allocator, auxiliary_process as helper, host, service_manager, supervisor, unix_socket as local,
    };
    pub use holdfast_io::*;
    pub use holdfast_io::{
        coa_socket as coa, inter_node as passage, packet_capture as tap, path_mtu_query as path,
        shared_memory as memory,
    };
    pub use holdfast_runtime::radius_sockets as radius;
    pub mod fast {
        pub use holdfast_io::xdp::FastPathConfig as Place;
        pub use holdfast_io::xdp::*;
    }
}

pub mod lns {
    pub use holdfast_lns::admission::{
        acceptor, login_throttle as redials, sccrq_duplicates as repeats, sccrq_queue as waiting,
    };
    pub use holdfast_lns::dialling::{
        dns_cache as names, endpoint, endpoint_health as endpoints, redial_backoff as patience,
    };
    pub use holdfast_lns::rows::{
        ethernet, grant_row as granted, ipsec, mppe, session_kind as kind, terminating as ending, v3,
    };
    pub use holdfast_lns::switching::{lns_selection as onward, relayed_avps as passing};
    pub use holdfast_lns::*;
    pub use holdfast_lns::{
        address_reuse as inherited, coa_replay as ordered, session_change as change,
        session_timeouts as timeouts, subscriber_profile as profile, token_bucket as pace,
    };
}

pub mod members {
    pub use holdfast_runtime::members::*;
    pub use holdfast_runtime::members::{
        call_history as history, config_consistency as agreement, diagnostic_queries as inquiries,
        host_addresses as hosts, leader_commands as leader_orders, relay_codec as relayed,
        remote_session_commands as remote_orders,
    };
    pub mod handover {
        pub use holdfast_runtime::members::handover::UnderWayFlag as Word;
        pub use holdfast_runtime::members::handover::*;
    }
}

pub mod messages {
    pub use holdfast_control::actors::shard::{Inbox, inbox};
    pub use holdfast_runtime::messages::*;
}

pub mod operator {
    pub use holdfast_operator::cluster::{
        auto_membership as automatic, leader_commands as leader_orders, member_rpc as members, membership,
        rolling_restart as turns, trunks, witness_role as role,
    };
    pub use holdfast_operator::commands::coa;
    pub use holdfast_operator::queries::{
        conditions, local_diagnosis as observer, trace, web_queries as overview,
    };
    pub use holdfast_operator::*;
    pub mod handover {
        pub use holdfast_operator::cluster::handover::failback as comeback;
        pub use holdfast_operator::cluster::handover::*;
    }
}

pub mod peers {
    pub use holdfast_runtime::peers::*;
    pub use holdfast_runtime::peers::{certificate_authority as issue, revocation as revoked};
}

pub mod service {
    pub use holdfast_service::*;
    pub use holdfast_service::{session_details as details, top_sessions as ranking, why_summary as story};
}

pub mod support {
    pub use holdfast_management::support::*;
    pub use holdfast_management::support::{
        TraceEvent as Line, disconnect_reasons as words, walled_garden as restriction,
    };
}

pub mod table {
    pub use holdfast_runtime::table::forwarding::{
        filter_sets, inter_node as passage, ipsec_holder, packet_path, route_sync as reach,
    };
    pub use holdfast_runtime::table::indexes::{
        aggregates, pseudowires as circuits, search_fields as identity, session_counts as census,
    };
    pub use holdfast_runtime::table::thread::{
        failure_detector as detector, handle, incoming, published, trunk_moves,
    };
    pub use holdfast_runtime::table::*;
    pub use holdfast_runtime::table::{
        accounting_schedule as accounting_notes, echo_checks as signs, ended_calls as over,
        line_quality_queue as ended, online_log as online, switching_loops as passes,
    };
    pub mod directory {
        pub use holdfast_runtime::table::indexes::directory::TunnelReservation as Place;
        pub use holdfast_runtime::table::indexes::directory::*;
    }
    pub mod lines {
        pub use holdfast_runtime::table::site_status::*;
        pub use holdfast_runtime::table::site_status::{SiteStatus as Line, SiteStatuses as Lines};
    }
    pub mod path_mtu {
        pub use holdfast_runtime::table::forwarding::path_mtu::PathKey as Way;
        pub use holdfast_runtime::table::forwarding::path_mtu::*;
    }
}

pub mod traffic {
    pub use holdfast_runtime::traffic::counter_files as figures;
    pub use holdfast_runtime::traffic::*;
}

pub mod watchers {
    pub use holdfast_monitoring::watchers::*;
    pub use holdfast_monitoring::watchers::{
        config_files as own_files, protected_addresses as protect, reachability as ways,
        readiness as serving, removed_members as removed, version_check as too_early,
    };
}
