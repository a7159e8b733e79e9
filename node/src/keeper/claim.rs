//! A starting daemon's side of the handover: asks the keeper what the previous daemon left, and either adopts it or
//! ends its forwarding.

use std::fs::File;
use std::io;

use holdfast_cluster::log::LOCK_FILE;

use super::connection::{ATTENDED, KeeperConnection, NAME, SHOW};
use super::kept::{self, BEFORE, Kept, LEASE, LEDGER, LOOKUP, PLACE, SLOTS, SOCKET, SUMS, TUN};
use super::network_setup::NetworkSetup;
use crate::config::Config;
use crate::io::fast::{Hook, Succession};
use crate::io::tun::{self, LeftTun};

const LOG_TARGET: &str = "holdfast::keeper::claim";

/// Processes in a row that may die before they have taken over; the next one begins afresh.
const PROCESSES_MAX: usize = 16;

/// To be placed before the data folder is locked: a keeper lets go when somebody takes that without a word.
#[derive(Debug, Default)]
pub struct Call(Option<KeeperConnection>);

/// What there is to go on with.
#[derive(Debug, Default)]
pub struct Claim {
    /// Of a node that is alone.
    pub tun: Option<LeftTun>,
    /// Those at which LACs reach us.
    pub sockets: Vec<File>,
    /// For the fast path.
    pub succession: Succession,
    pub(super) connection: Option<KeeperConnection>,
    /// Leases and counters of earlier processes whose program still forwards.
    pub(super) earlier: Kept,
}

impl Call {
    /// To the keeper, if there is one.
    pub fn place() -> Self {
        let connection = KeeperConnection::connect_to_end(NAME).inspect_err(|error| {
            if error.kind() != io::ErrorKind::ConnectionRefused {
                tracing::warn!(target: LOG_TARGET, "keeper: {error}; run \"ss -xlp\" to identify the process");
            }
        });
        Self(connection.ok())
    }

    /// For whoever has the data folder now, before other members hear how far his table is. `lingers`: he has a use for a keeper.
    pub fn claim(self, config: &Config, lingers: bool, is_alone: bool) -> Claim {
        let claimed = self
            .0
            .map(|connection| claim(connection, config, lingers, is_alone))
            .transpose();
        let claimed = claimed.inspect_err(|error| {
            tracing::warn!(
                target: LOG_TARGET,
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

impl Claim {
    /// Ends the previous process's forwarding. The hooks stay, so that no link is reset.
    pub fn give_up(&mut self) {
        let given_up = std::mem::take(self);
        self.succession.hooks = given_up.succession.hooks;
        if let Some(connection) = given_up.connection {
            close(&given_up.earlier);
            // A keeper that misses the request finds the lease ended.
            let _ = connection.end();
        }
    }
}

fn claim(
    mut connection: KeeperConnection,
    config: &Config,
    lingers: bool,
    is_alone: bool,
) -> io::Result<Claim> {
    let (word, kept) = connection.ask(SHOW, &Kept::default())?;
    let before = match (kept.one(PLACE), connection.check_user()) {
        (Some(before), Ok(())) => before,
        (Some(_), Err(why)) if word != ATTENDED => return end(connection, Vec::new(), &why.to_string()),
        _ => return Ok(Claim::default()),
    };
    let before: Option<NetworkSetup> = serde_json::from_str(&kept::text_of(before)?).ok();
    let now = NetworkSetup::of(config);
    let is_ours = kept.is_of(&File::open(config.node.data_dir.join(LOCK_FILE))?);
    // Links alone are held indefinitely, and would keep this node from the keeper and from the NICs.
    let is_in_way = !kept.forwards() || before.as_ref().is_none_or(|before| before.is_in_way_of(&now));
    let is_gone = |queue| !tun::is_queue_of(queue, &config.tun.name);
    let why = match before {
        _ if !is_ours && (word == ATTENDED || !is_in_way) => return Ok(Claim::default()),
        _ if !is_ours => "the previous process used a different data directory",
        _ if !lingers => "the fast path is now disabled or lacks capabilities, or [tun] linger is 0",
        _ if !is_alone && kept.one(TUN).is_some() => "the node has changed from standalone to cluster member",
        _ if kept.all(LEDGER).count() >= PROCESSES_MAX => {
            "too many consecutive processes died during startup"
        }
        None => "the previous process ran a newer version",
        Some(before) => match before.change_to(&now) {
            Some(change) => change,
            None if kept.one(TUN).is_some_and(is_gone) => "the TUN device was removed",
            None => return go_on(connection, kept, before),
        },
    };
    end(connection, kept.hooks(), why)
}

/// Ends the previous process's forwarding. This process reuses its `hooks`, so that no link is reset.
fn end(connection: KeeperConnection, hooks: Vec<Hook>, why: &str) -> io::Result<Claim> {
    tracing::info!(target: LOG_TARGET, "stopping the fast path of the previous process: {why}");
    connection.end()?;
    let mut claim = Claim::default();
    claim.succession.hooks = hooks;
    Ok(claim)
}

fn go_on(connection: KeeperConnection, mut kept: Kept, before: NetworkSetup) -> io::Result<Claim> {
    let queue = kept.one(TUN).map(File::try_clone).transpose()?;
    let sockets = kept.all(SOCKET).map(|(_, socket)| socket.try_clone());
    let sockets = sockets.collect::<io::Result<_>>()?;
    let succession = Succession {
        hooks: kept.hooks(),
        is_at_work: queue.is_some(),
        ..Succession::default()
    };
    kept.retain(&[LEASE, LEDGER, SLOTS, LOOKUP, BEFORE, SUMS]);
    if !succession.is_at_work {
        // Other members give away what this one says it has seen released, and those maps see nothing any more.
        close(&std::mem::take(&mut kept));
    }
    let routes = before.routes;
    Ok(Claim {
        tun: queue.map(|queue| LeftTun { queue, routes }),
        sockets,
        succession,
        connection: Some(connection),
        earlier: kept,
    })
}

/// [`Kept::close`], for the daemon.
pub(super) fn close(earlier: &Kept) {
    if let Err(error) = earlier.close() {
        tracing::warn!(
            target: LOG_TARGET,
            %error,
            "session counters are missing the traffic since the last checkpoint of the previous process"
        );
    }
    crate::io::fast::dispose_of(earlier.all(LOOKUP).map(|(_, map)| map.clone()).collect());
}
