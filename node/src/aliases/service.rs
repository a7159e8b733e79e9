//! The paths under `holdfast::service` in earlier releases.

pub use crate::service::details as session_details;
pub use holdfast_service::{LocalNode, LocalNode as Local, NodeApi, NodeApi as Node};
pub mod aggregates {
    pub use holdfast_service::aggregates::{AggregateUsageRow, AggregateUsageRow as Row, rows};
}
pub mod csv {
    pub use holdfast_service::csv::{CsvColumns, CsvColumns as Csv};
}
pub mod customer_lines {
    pub use holdfast_service::customer_lines::{ids, of_report, reason, role};
}
pub mod details {
    pub use holdfast_service::session_details::lines;
}
pub mod disconnect {
    pub use holdfast_service::paced_bulk_disconnect::{
        DisconnectRate, DisconnectRate as Rate, LacTunnelsAndSessions, LacTunnelsAndSessions as Selection,
        Progress, user,
    };
}
pub mod finalization {
    pub use holdfast_service::finalization::lines;
}
pub mod human {
    pub use holdfast_service::human::{
        bit_rate, count, dash, duration, latency, number, octets, or_dash, parse_period, percent, rate,
        speed, throughput,
    };
}
pub mod paced_bulk_disconnect {
    pub use holdfast_service::paced_bulk_disconnect::{
        DisconnectRate, LacTunnelsAndSessions, Progress, user,
    };
}
pub mod ranking {
    pub use holdfast_service::top_sessions::{Order, TopSessionsCollector, TopSessionsCollector as Ranking};
}
pub mod story {
    pub use holdfast_service::why_summary::{
        Explanation, LocalTimeFormatter, LocalTimeFormatter as Clock, Story, has_several_customers,
        is_online, session_of_verdict,
    };
    pub mod drops {
        pub use holdfast_service::why_summary::drops::{
            ACCOUNT, AT_RATE_LIMIT, CARRIER, DropExplanation, DropExplanation as Meaning, PEER, PROVIDER,
            RATE_LIMIT, ROUTER, explain, explain as meaning, reason, text,
        };
    }
    pub mod findings {
        pub use holdfast_service::why_summary::findings::{
            DiagnosisFinding, DiagnosisFinding as Finding, check_pseudowire,
            check_pseudowire as of_pseudowire, check_session, check_session as of, check_tunnels,
            check_tunnels as of_tunnels, missing_nodes, phase,
        };
    }
    pub mod quality {
        pub use holdfast_service::why_summary::quality::{findings, recent};
    }
    pub mod quota {
        pub use holdfast_service::why_summary::quota::text;
    }
}
pub mod timeline {
    pub use holdfast_service::timeline::{AROUND_S, describe, lasted, outage_noun};
}
pub mod top_sessions {
    pub use holdfast_service::top_sessions::{Order, TopSessionsCollector};
}
pub mod why_summary {
    pub use crate::service::story::{quality, quota};
    pub use holdfast_service::why_summary::{
        Explanation, LocalTimeFormatter, Story, has_several_customers, is_online, session_of_verdict,
    };
    pub mod drops {
        pub use holdfast_service::why_summary::drops::{
            ACCOUNT, AT_RATE_LIMIT, CARRIER, DropExplanation, PEER, PROVIDER, RATE_LIMIT, ROUTER, explain,
            reason, text,
        };
    }
    pub mod findings {
        pub use holdfast_service::why_summary::findings::{
            DiagnosisFinding, check_pseudowire, check_session, check_tunnels, missing_nodes, phase,
        };
    }
}
