//! Decides whether a tunnel that uses IPsec may be opened, and in which tunnel groups (ranges of tunnel IDs,
//! each owned by one node).

use std::net::SocketAddr;

use holdfast_config::Config;
use holdfast_dataplane::ipsec::Mode;
use holdfast_protocol::Group;
use holdfast_table::forwarding::ipsec_transport_node::HOLDER_GROUP;

use super::ControlPlaneState;

/// Why a LAC's tunnel is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IpsecRefusalReason {
    /// The LAC's profile requires an IPsec mode that is not enforced for this tunnel's source and destination
    /// addresses.
    Unprotected,
    /// Another node announces the IPsec addresses.
    NotHolder,
}

impl IpsecRefusalReason {
    /// The text of the StopCCN.
    pub(super) const fn stop_ccn_text(self) -> &'static str {
        match self {
            Self::Unprotected => "IPsec is required",
            Self::NotHolder => "IPsec is temporarily unavailable",
        }
    }

    /// The cause and the remedy, for the log.
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Unprotected => {
                "its [[lac]] requires IPsec, but it did not dial one of the [ipsec] addresses, or an earlier \
                 [[lac]] sets another mode for its address"
            }
            Self::NotHolder => "another node holds the [ipsec] addresses; check the routers' routes to them",
        }
    }
}

/// Returns the IPsec mode of a LAC's new tunnel, or why the tunnel is refused. The packet threads have
/// already enforced that mode on the SCCRQ.
pub(super) fn admit(
    shared: &ControlPlaneState,
    config: &Config,
    profile: &str,
    (from, to): (SocketAddr, SocketAddr),
) -> Result<Option<Mode>, IpsecRefusalReason> {
    let mode = config.ipsec_mode(to.ip(), from.ip());
    let profile = config.lac_named(profile);
    let demanded = profile.and_then(|lac| lac.ipsec.mode());
    let published = shared.table.published();
    match mode {
        _ if demanded.is_some() && demanded != mode => Err(IpsecRefusalReason::Unprotected),
        Some(Mode::Transport) if published.owner(HOLDER_GROUP) != published.me() => {
            Err(IpsecRefusalReason::NotHolder)
        }
        mode => Ok(mode),
    }
}

/// Returns the groups that a new tunnel may use, in tiers of decreasing preference.
pub(super) fn preferred_groups(
    shared: &ControlPlaneState,
    mode: Option<Mode>,
    own: Vec<Group>,
) -> Vec<Vec<Group>> {
    match mode {
        // Use as few groups as possible. They must stay on the node that holds the IPsec addresses, so many
        // would unbalance the cluster.
        Some(Mode::Transport) if shared.cluster.is_some() => {
            own.into_iter().map(|group| vec![group]).collect()
        }
        _ => vec![own],
    }
}
