//! The paths under `holdfast::operator` in earlier releases.

pub use holdfast_operator::cluster::pseudowire_failover as trunks;
pub use holdfast_operator::commands::coa;
pub use holdfast_operator::queries::{local_diagnosis as observer, trace};
pub use holdfast_operator::xdp_attach_timing as link_resets;
pub use holdfast_operator::*;
pub use holdfast_operator::{
    IpTransportState as OverIp, NodeHealth as Watched, ProcessState as Process, StopReason as Stop,
};
pub mod automatic {
    pub use holdfast_operator::cluster::auto_membership::reconcile_membership as keep;
    pub use holdfast_operator::cluster::auto_membership::*;
}
pub mod conditions {
    pub use holdfast_operator::queries::status_warnings::*;
    pub use holdfast_operator::queries::status_warnings::{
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
        pub use holdfast_operator::cluster::handover::failback_driver::run as keep;
        pub use holdfast_operator::cluster::handover::failback_driver::*;
    }
}
pub mod leader_orders {
    pub use holdfast_operator::cluster::leader_commands::execute_on_leader as carry_out;
    pub use holdfast_operator::cluster::leader_commands::*;
}
pub mod members {
    pub use holdfast_operator::cluster::member_rpc::*;
    pub use holdfast_operator::cluster::member_rpc::{MemberRequest as Question, MemberRpc as AllMembers};
}
pub mod membership {
    pub use holdfast_operator::cluster::add_and_remove::transfer_leadership as hand_over;
    pub use holdfast_operator::cluster::add_and_remove::*;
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
    pub use holdfast_operator::systemd_status::report_periodically as keep;
    pub use holdfast_operator::systemd_status::*;
}
pub mod turns {
    pub use holdfast_operator::cluster::rolling_restart::*;
    pub use holdfast_operator::cluster::rolling_restart::{
        acquire_lock as take, grant_lock as judge, take_share_after_restart as come_back,
    };
}
