//! The paths under `holdfast::operator` in earlier releases.

pub use crate::operator::link_resets as xdp_attach_timing;
pub use holdfast_operator::{
    ConfigSource, IpTransportState, IpTransportState as OverIp, NodeBackend, NodeHealth,
    NodeHealth as Watched, ProcessState, ProcessState as Process, StopReason, StopReason as Stop,
};
pub mod automatic {
    pub use holdfast_operator::cluster::auto_membership::{
        reconcile_membership, reconcile_membership as keep,
    };
}
pub mod cluster {
    pub use crate::operator::trunks as pseudowire_failover;
    pub mod add_and_remove {
        pub use holdfast_operator::cluster::add_and_remove::{add, remove, transfer_leadership};
    }
    pub mod auto_membership {
        pub use holdfast_operator::cluster::auto_membership::reconcile_membership;
    }
    pub mod finalization {
        pub use holdfast_operator::cluster::finalization::{UpgradeFinalizer, run_countdown};
    }
    pub mod frozen_queries {
        pub use holdfast_operator::cluster::frozen_queries::metrics;
    }
    pub mod handover {
        pub use crate::operator::handover::failback_driver;
        pub use holdfast_operator::cluster::handover::{
            drain_undone_warning, hand_over_all_groups, hand_over_while_unfit, serve, transfer_groups,
        };
    }
    pub mod leader_commands {
        pub use holdfast_operator::cluster::leader_commands::{execute_on_leader, serve};
    }
    pub mod member_rpc {
        pub use holdfast_operator::cluster::member_rpc::{MemberRequest, MemberRpc};
    }
    pub mod rolling_restart {
        pub use holdfast_operator::cluster::rolling_restart::{
            acquire_lock, expect_share, grant_lock, take_share, take_share_after_restart,
        };
    }
    pub mod witness_role {
        pub use holdfast_operator::cluster::witness_role::follow_role_changes;
    }
}
pub mod coa {
    pub use holdfast_operator::commands::coa::start;
}
pub mod commands {
    pub use crate::operator::coa;
    pub mod shared_networks {
        pub use holdfast_operator::commands::shared_networks::{SharedNetworkSync, sync_shared_networks};
    }
}
pub mod conditions {
    pub use holdfast_operator::queries::status_warnings::{
        ProblemScope, ProblemScope as Scope, ProblemStartTimes, ProblemStartTimes as Onsets, link_conditions,
        link_conditions as of_links, node_conditions, node_conditions as of_node, supervision_conditions,
        supervision_conditions as of_supervision,
    };
}
pub mod handover {
    pub use holdfast_operator::cluster::handover::{
        drain_undone_warning, drain_undone_warning as given_again, hand_over_all_groups,
        hand_over_all_groups as leave, hand_over_while_unfit, serve, transfer_groups,
        transfer_groups as give,
    };
    pub mod comeback {
        pub use holdfast_operator::cluster::handover::failback_driver::{run, run as keep};
    }
    pub mod failback_driver {
        pub use holdfast_operator::cluster::handover::failback_driver::run;
    }
}
pub mod leader_orders {
    pub use holdfast_operator::cluster::leader_commands::{
        execute_on_leader, execute_on_leader as carry_out, serve,
    };
}
pub mod link_resets {
    pub use holdfast_operator::xdp_attach_timing::{attach, schedule};
}
pub mod members {
    pub use holdfast_operator::cluster::member_rpc::{
        MemberRequest, MemberRequest as Question, MemberRpc, MemberRpc as AllMembers,
    };
}
pub mod membership {
    pub use holdfast_operator::cluster::add_and_remove::{
        add, remove, transfer_leadership, transfer_leadership as hand_over,
    };
}
pub mod observer {
    pub use holdfast_operator::queries::local_diagnosis::{sample_drops, serve};
}
pub mod overview {
    pub use holdfast_operator::queries::web_queries::{
        CallNotification, CallNotification as CallChange, CallNotificationStream,
        CallNotificationStream as CallChanges,
    };
}
pub mod queries {
    pub use crate::operator::{observer as local_diagnosis, trace};
    pub mod problems {
        pub use holdfast_operator::queries::problems::{ProblemCache, keep_checking};
    }
    pub mod realm_view {
        pub use holdfast_operator::queries::realm_view::RealmView;
    }
    pub mod status_warnings {
        pub use holdfast_operator::queries::status_warnings::{
            ProblemScope, ProblemStartTimes, link_conditions, node_conditions, supervision_conditions,
        };
    }
    pub mod web_queries {
        pub use holdfast_operator::queries::web_queries::{CallNotification, CallNotificationStream};
    }
}
pub mod recovery {
    pub use holdfast_operator::recovery::{back_up, become_only_member};
    pub mod hold_down {
        pub use holdfast_operator::recovery::hold_down::{condition, length, remaining, start};
    }
    pub mod last_activity {
        pub use holdfast_operator::recovery::last_activity::SavedLastPacketTimes;
    }
    pub mod member_check {
        pub use holdfast_operator::recovery::member_check::{
            DnsFailurePolicy, MemberAddresses, addresses, describe, frozen_members, reachable_members,
        };
    }
    pub mod obsolete_data_dir {
        pub use holdfast_operator::recovery::obsolete_data_dir::{
            SupersededMarkerWriter, is_marked, move_to_backup, refusal,
        };
    }
    pub mod promotion {
        pub use holdfast_operator::recovery::promotion::{
            PromotionCandidate, advice, complete, restart_due, restart_if_due,
        };
    }
}
pub mod role {
    pub use holdfast_operator::cluster::witness_role::{follow_role_changes, follow_role_changes as follow};
}
pub mod service_manager {
    pub use holdfast_operator::systemd_status::{report_periodically, report_periodically as keep};
}
pub mod support_facts {
    pub use holdfast_operator::support_facts::{
        COMMIT, CONFIG_FILE, FILE_TIMEOUT, FileJob, Jobs, STATUS_FILE, host_files, program_version,
    };
}
pub mod systemd_status {
    pub use holdfast_operator::systemd_status::report_periodically;
}
pub mod trace {
    pub use holdfast_operator::queries::trace::{begin, serve, serve_packets};
}
pub mod trunks {
    pub use holdfast_operator::cluster::pseudowire_failover::{hand_over, report};
}
pub mod turns {
    pub use holdfast_operator::cluster::rolling_restart::{
        acquire_lock, acquire_lock as take, expect_share, grant_lock, grant_lock as judge, take_share,
        take_share_after_restart, take_share_after_restart as come_back,
    };
}
