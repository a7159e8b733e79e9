//! Takes over at start-up from the keeper, the process that keeps the fast path running during a restart.
//! Fetches the file descriptors that the previous daemon left, and either adopts them or stops their
//! forwarding.

use std::fs::File;
use std::io;

use holdfast_cluster::log::LOCK_FILE;
use holdfast_config::Config;
use holdfast_io::tun::{self, InheritedTun};
use holdfast_io::xdp::{XdpRestartState, dispose_of};

use super::connection::{ATTENDED, KeeperConnection, NAME, SHOW};
use super::descriptors::{
    self, BASE_COUNTERS, DescriptorSet, LEASE, LEDGER, LOOKUP, NETWORK_SETUP, SLOTS, SOCKET, TOTALS_FILE, TUN,
};
use super::network_setup::NetworkSetup;

/// The number of consecutive daemons that may die before completing the handover. The next daemon then starts
/// from scratch.
const PROCESSES_MAX: usize = 16;

/// A starting daemon's connection to the keeper. Open it before locking the data directory: the keeper
/// releases its descriptors if a process that is not connected takes that lock.
#[derive(Debug, Default)]
pub struct StartupKeeperConnection(Option<KeeperConnection>);

/// The resources that this daemon adopts from the previous one.
#[derive(Debug, Default)]
pub struct InheritedResources {
    /// The TUN interface. Only a standalone node leaves one.
    pub tun: Option<InheritedTun>,
    /// The L2TP sockets.
    pub sockets: Vec<File>,
    /// The XDP hooks and state for the fast path.
    pub succession: XdpRestartState,
    pub(super) connection: Option<KeeperConnection>,
    /// The leases (forwarding deadlines) and counters of earlier daemons whose XDP program is still
    /// forwarding.
    pub(super) earlier: DescriptorSet,
}

impl StartupKeeperConnection {
    /// Connects to the keeper, if one is running.
    pub fn place() -> Self {
        let connection = KeeperConnection::connect_to_end(NAME).inspect_err(|error| {
            if error.kind() != io::ErrorKind::ConnectionRefused {
                tracing::warn!("keeper: {error}; run \"ss -xlp\" to identify the process");
            }
        });
        Self(connection.ok())
    }

    /// Fetches the previous daemon's resources. Call it after locking the data directory, and before this
    /// node reports its table's progress to other members. `lingers` is true if this daemon uses the keeper,
    /// and `is_standalone` if it is standalone.
    pub fn claim(self, config: &Config, lingers: bool, is_standalone: bool) -> InheritedResources {
        let claimed = self.0.map(|connection| claim(connection, config, lingers, is_standalone)).transpose();
        let claimed = claimed.inspect_err(|error| {
            tracing::warn!(
                %error,
                "cannot take over from the keeper; if the L2TP port is reported as in use, stop the \
                 keeper process"
            );
        });
        let mut claim = claimed.ok().flatten().unwrap_or_default();
        claim.succession.linger = config.tun.linger;
        claim
    }
}

impl InheritedResources {
    /// Ends the previous process's forwarding. The XDP hooks stay attached, so that no NIC resets its link.
    pub fn give_up(&mut self) {
        let given_up = std::mem::take(self);
        self.succession.hooks = given_up.succession.hooks;
        if let Some(connection) = given_up.connection {
            close(&given_up.earlier);
            // If the request is lost, the keeper still sees that the lease has ended.
            let _ = connection.end();
        }
    }
}

fn claim(
    mut connection: KeeperConnection,
    config: &Config,
    lingers: bool,
    is_standalone: bool,
) -> io::Result<InheritedResources> {
    let (word, kept) = connection.request(SHOW, &DescriptorSet::default())?;
    let before = match (kept.one(NETWORK_SETUP), connection.check_user()) {
        (Some(before), Ok(())) => before,
        (Some(_), Err(why)) if word != ATTENDED => {
            return stop_previous_forwarding(connection, &DescriptorSet::default(), &why.to_string());
        }
        _ => return Ok(InheritedResources::default()),
    };
    let before: Option<NetworkSetup> = serde_json::from_str(&descriptors::text_of(before)?).ok();
    let now = NetworkSetup::of(config);
    let is_ours = kept.belongs_to(&File::open(config.node.data_dir.join(LOCK_FILE))?);
    // If the keeper holds only XDP hooks, it holds them indefinitely, which would block this node from using
    // the keeper and the NICs.
    let conflicts = !kept.forwards() || before.as_ref().is_none_or(|before| before.conflicts_with(&now));
    let is_stale = |queue| !tun::is_queue_of(queue, &config.tun.name);
    let why = match before {
        _ if !is_ours && (word == ATTENDED || !conflicts) => return Ok(InheritedResources::default()),
        _ if !is_ours => "the previous process used a different data directory",
        _ if !lingers => "the fast path is now disabled or lacks capabilities, or [tun] linger is 0",
        _ if !is_standalone && kept.one(TUN).is_some() => {
            "the node has changed from standalone to cluster member"
        }
        _ if kept.all(LEDGER).count() >= PROCESSES_MAX => {
            "too many consecutive processes died during startup"
        }
        None => "the previous process ran a newer version",
        Some(before) => match before.change_to(&now) {
            Some(change) => change,
            None if kept.one(TUN).is_some_and(is_stale) => "the TUN device was removed",
            None => return adopt(connection, kept, before),
        },
    };
    stop_previous_forwarding(connection, &kept, why)
}

/// Ends the previous process's forwarding. This process reuses the XDP hooks in `kept`, so that no NIC
/// resets its link.
fn stop_previous_forwarding(
    connection: KeeperConnection,
    kept: &DescriptorSet,
    why: &str,
) -> io::Result<InheritedResources> {
    tracing::info!("stopping the fast path of the previous process: {why}");
    connection.end()?;
    dispose_of(kept.lookup_maps());
    let mut claim = InheritedResources::default();
    claim.succession.hooks = kept.bpf_links();
    Ok(claim)
}

fn adopt(
    connection: KeeperConnection,
    mut kept: DescriptorSet,
    before: NetworkSetup,
) -> io::Result<InheritedResources> {
    let queue = kept.one(TUN).map(File::try_clone).transpose()?;
    let sockets = kept.all(SOCKET).map(|(_, socket)| socket.try_clone());
    let sockets = sockets.collect::<io::Result<_>>()?;
    let succession = XdpRestartState {
        hooks: kept.bpf_links(),
        is_at_work: queue.is_some(),
        ..XdpRestartState::default()
    };
    kept.retain(&[LEASE, LEDGER, SLOTS, LOOKUP, BASE_COUNTERS, TOTALS_FILE]);
    if !succession.is_at_work {
        // The old XDP maps are no longer updated, so stop their forwarding now. Otherwise they could forward
        // for a reassigned address: the cluster reuses an address once this node reports that it has applied
        // the end of the old session.
        close(&std::mem::take(&mut kept));
    }
    let routes = before.routes;
    Ok(InheritedResources {
        tun: queue.map(|queue| InheritedTun { queue, routes }),
        sockets,
        succession,
        connection: Some(connection),
        earlier: kept,
    })
}

/// Calls [`DescriptorSet::close`], logs any error, and disposes of the old lookup maps.
pub(super) fn close(earlier: &DescriptorSet) {
    if let Err(error) = earlier.close() {
        tracing::warn!(
            %error,
            "session counters are missing the traffic since the last checkpoint of the previous process"
        );
    }
    dispose_of(earlier.lookup_maps());
}
