//! Re-exports the daemon's other crates as modules of this crate, and keeps renamed types reachable under the names
//! that earlier releases used. Code in this repository uses the current names.
//!
//! A module that contains a renamed type is wrapped: the wrapper re-exports all its items and adds the old name. A
//! module of this crate cannot be wrapped under its own path, so `import::source` declares its alias `Line` itself.

pub use holdfast_common::{api, logging, metrics, names, throttled};
pub use holdfast_config as config;
pub use holdfast_config::attributes;
pub use holdfast_control::engine;
pub use holdfast_datapath::anycast;
pub use holdfast_lns as lns;
pub use holdfast_runtime::{accounting, members, messages, peers, table, traffic};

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

/// Re-exports [`holdfast_common::support`].
pub mod support {
    pub use holdfast_common::support::TraceEvent as Line;
    pub use holdfast_common::support::*;
}
