//! Re-exports the daemon's other crates as modules of this crate, and keeps renamed types reachable under the names
//! that earlier releases used. Code in this repository uses the current names.
//!
//! A module that contains a renamed type is wrapped: the wrapper re-exports all its items and adds the old name. A
//! module of this crate cannot be wrapped under its own path, so `import::source` declares its alias `Line` itself.

pub use holdfast_common::{api, logging, metrics, names, throttled};
pub use holdfast_config::attributes;
pub use holdfast_control::engine;
pub use holdfast_datapath::anycast;
pub use holdfast_lns as lns;
pub use holdfast_runtime::{accounting, peers, traffic};

/// Re-exports [`holdfast_aaa`].
pub mod aaa {
    pub use holdfast_aaa::*;

    /// Re-exports [`holdfast_aaa::radius`].
    pub mod radius {
        pub use holdfast_aaa::radius::*;

        /// Re-exports [`holdfast_aaa::radius::dry_run`].
        pub mod dry_run {
            pub use holdfast_aaa::radius::dry_run::AttributeReport as Line;
            pub use holdfast_aaa::radius::dry_run::*;
        }
    }
}

/// Re-exports [`holdfast_control::actors`], and the parts that are in [`engine`] now.
pub mod actors {
    pub use holdfast_control::actors::*;
    pub use holdfast_control::engine::{
        accept, attributes, claims, goodbye, prefixes, redial, sites, subscriber, supervision, traced,
    };

    /// Re-exports [`holdfast_control::actors::context`].
    pub mod context {
        pub use holdfast_control::actors::context::*;
        pub use holdfast_control::engine::{Gate, ShardContext, Subscribers, TimerKey, admission_limits};
    }
}

/// Re-exports [`holdfast_config`].
pub mod config {
    pub use holdfast_config::Location as Place;
    pub use holdfast_config::*;

    /// Re-exports [`holdfast_config::mistake`].
    pub mod mistake {
        pub use holdfast_config::mistake::Location as Place;
        pub use holdfast_config::mistake::*;
    }

    /// Re-exports [`holdfast_config::model`], and the types of the sections, which have their own modules now.
    pub mod model {
        pub use holdfast_config::model::*;
        pub use holdfast_config::{
            AddressConflict, AnycastConfig, ApiConfig, AuthMethod, ClusterConfig, L2tpConfig, LacConfig,
            LogConfig, MemberConfig, NodeConfig, PoolConfig, PppConfig, TunConfig, TunMode, UserConfig,
        };
    }
}

/// Re-exports [`holdfast_dataplane`].
pub mod dataplane {
    pub use holdfast_dataplane::ForwardingTable as Table;
    pub use holdfast_dataplane::*;

    /// Re-exports [`holdfast_dataplane::fast`].
    pub mod fast {
        pub use holdfast_dataplane::fast::FlowEntry as Way;
        pub use holdfast_dataplane::fast::XdpRule as Line;
        pub use holdfast_dataplane::fast::*;
    }

    /// Re-exports [`holdfast_dataplane::filter`].
    pub mod filter {
        pub use holdfast_dataplane::filter::*;

        /// Re-exports [`holdfast_dataplane::filter::flow`].
        pub mod flow {
            pub use holdfast_dataplane::filter::flow::TransportLocation as Place;
            pub use holdfast_dataplane::filter::flow::*;
        }
    }

    /// Re-exports [`holdfast_dataplane::ledger`].
    pub mod ledger {
        pub use holdfast_dataplane::ledger::CacheLine as Line;
        pub use holdfast_dataplane::ledger::*;
    }

    /// Re-exports [`holdfast_dataplane::table`].
    pub mod table {
        pub use holdfast_dataplane::table::ForwardingTable as Table;
        pub use holdfast_dataplane::table::*;
    }
}

/// Re-exports [`holdfast_datapath::io`].
pub mod io {
    pub use holdfast_datapath::io::*;

    /// Re-exports [`holdfast_datapath::io::fast`].
    pub mod fast {
        pub use holdfast_datapath::io::fast::FastPathConfig as Place;
        pub use holdfast_datapath::io::fast::*;
    }
}

/// Re-exports [`holdfast_runtime::members`].
pub mod members {
    pub use holdfast_runtime::members::*;

    /// Re-exports [`holdfast_runtime::members::handover`].
    pub mod handover {
        pub use holdfast_runtime::members::handover::UnderWayFlag as Word;
        pub use holdfast_runtime::members::handover::*;
    }
}

/// Re-exports [`holdfast_runtime::messages`], and the inbox, which is in [`actors::shard`] now.
pub mod messages {
    pub use holdfast_control::actors::shard::{Inbox, inbox};
    pub use holdfast_runtime::messages::*;
}

/// Re-exports [`holdfast_common::support`].
pub mod support {
    pub use holdfast_common::support::TraceEvent as Line;
    pub use holdfast_common::support::*;
}

/// Re-exports [`holdfast_runtime::table`].
pub mod table {
    pub use holdfast_runtime::table::*;

    /// Re-exports [`holdfast_runtime::table::directory`].
    pub mod directory {
        pub use holdfast_runtime::table::directory::TunnelReservation as Place;
        pub use holdfast_runtime::table::directory::*;
    }

    /// Re-exports [`holdfast_runtime::table::lines`].
    pub mod lines {
        pub use holdfast_runtime::table::lines::SiteStatus as Line;
        pub use holdfast_runtime::table::lines::SiteStatuses as Lines;
        pub use holdfast_runtime::table::lines::*;
    }

    /// Re-exports [`holdfast_runtime::table::path_mtu`].
    pub mod path_mtu {
        pub use holdfast_runtime::table::path_mtu::PathKey as Way;
        pub use holdfast_runtime::table::path_mtu::*;
    }
}
