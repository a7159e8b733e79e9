//! The paths under `holdfast::traffic` in earlier releases.

pub use holdfast_runtime::traffic::{
    CounterStore, CounterStore as Reports, OwnAndShownTotals, OwnAndShownTotals as Sum, TotalsBySession,
    TotalsBySession as Sums, TrafficTotals, TrafficTotals as Totals,
};
pub mod counter_files {
    pub use holdfast_runtime::traffic::counter_files::{
        CounterFileContents, FILE, KEEPER_FILE, merge_highest, parse, read_totals, salvage, to_text,
        write_line,
    };
}
pub mod counter_store {
    pub use holdfast_runtime::traffic::counter_store::{
        CounterStore, ReportOutcome, encode, encode_closing, encode_path_mtus,
    };
}
pub mod exchange {
    pub use holdfast_runtime::traffic::exchange::{
        CounterExchange, CounterExchangePeer, MessageOutcome, PendingCounterQuery, QUERY_TIMEOUT,
        ReportRecipients, ReportScope, SUPPORTED_FROM,
    };
}
pub mod figures {
    pub use holdfast_runtime::traffic::counter_files::{
        CounterFileContents, CounterFileContents as Figures, FILE, KEEPER_FILE, KEEPER_FILE as KEPT_FILE,
        merge_highest, merge_highest as highest, parse, read_totals, salvage, to_text, write_line,
    };
}
pub mod member_report_times {
    pub use holdfast_runtime::traffic::member_report_times::{ReportFreshness, report_timeout};
}
pub mod reports {
    pub use holdfast_runtime::traffic::counter_store::{
        CounterStore, CounterStore as Reports, ReportOutcome, ReportOutcome as Taken, encode, encode_closing,
        encode_path_mtus, encode_path_mtus as encode_ways,
    };
}
pub mod round {
    pub use holdfast_runtime::traffic::round::{CheckpointRoundState, REPORT_INTERVAL, open_stops};
}
pub mod tally {
    pub use holdfast_runtime::traffic::tally::{
        NODE_PARTS_MAX, ProcessIncarnation, ProcessTraffic, SessionTrafficByProcess, total,
    };
}
