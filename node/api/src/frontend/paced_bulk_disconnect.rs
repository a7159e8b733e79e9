//! Ends all sessions of a user, selected sessions, or the sessions of one LAC and then its tunnels. Except for a user,
//! the rate is limited, so that the reconnecting subscribers do not overload the LNS that takes them over.
//!
//! Sessions are listed and disconnected one at a time, with ordinary requests. This therefore works on any
//! node, and interrupting it leaves nothing half done.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::str::FromStr;
use std::time::Duration;

use crate::{ApiError, ErrorCode, Request, SessionInfo, SessionSelection, TunnelInfo, TunnelOrSessionId};
use holdfast_protocol::TunnelId;
use holdfast_telemetry::names;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};
use utoipa::ToSchema;

use super::{NodeApi, human};

/// The highest disconnect rate. The node needs about 10 ms for one session.
const MAX_SESSIONS_PER_SECOND: u32 = 50;
/// How often to report progress and check for reconnected subscribers.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The longest delay behind schedule that is made up. Making up more would send a burst of calls to the LNS
/// that takes the sessions over.
const MAX_CATCH_UP: Duration = Duration::from_secs(1);
/// The maximum number of LAC names in an error message.
const NAMES_MAX: usize = 5;

/// A disconnect rate in sessions per unit of time, such as `20/s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisconnectRate {
    sessions: u32,
    unit: &'static str,
    time: Duration,
}

impl FromStr for DisconnectRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = || format!("\"{text}\" is not a rate such as 20/s or 600/min");
        let (sessions, unit) = text.split_once('/').ok_or_else(invalid)?;
        let sessions: u32 = sessions.trim().parse().map_err(|_| invalid())?;
        let (unit, seconds) = match unit.trim() {
            "s" => ("s", 1),
            "m" | "min" => ("min", 60),
            "h" => ("h", 3600),
            _ => return Err(invalid()),
        };
        if sessions == 0 {
            return Err("the number of sessions must be at least 1".to_owned());
        }
        if sessions > MAX_SESSIONS_PER_SECOND * seconds {
            return Err(format!(
                "the maximum rate is {MAX_SESSIONS_PER_SECOND}/s; to disconnect all sessions of a tunnel at once, use \
                 \"holdfast disconnect TUNNEL\""
            ));
        }
        let time = Duration::from_secs(seconds.into());
        Ok(Self { sessions, unit, time })
    }
}

impl fmt::Display for DisconnectRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.sessions, self.unit)
    }
}

impl DisconnectRate {
    /// Returns when the session at index `number` is due, relative to the first session.
    pub fn turn(self, number: usize) -> Duration {
        self.time.mul_f64(number as f64 / f64::from(self.sessions))
    }
}

/// Identifies a session by its L2TP IDs and its accounting ID, which is never reused.
type ListedSession = (TunnelOrSessionId, String);

/// How far a paced disconnection has come.
#[derive(Clone, Copy, Debug, Default, Serialize, ToSchema)]
pub struct Progress {
    /// Sessions that were disconnected.
    pub sessions: u64,
    /// Tunnels that were closed afterwards.
    pub tunnels: u64,
    /// Sessions that have not had their turn.
    pub left: u64,
    /// Sessions that have connected meanwhile, through this LAC or as part of the selection.
    pub returned: u64,
}

/// What an operator wants to disconnect.
#[derive(Clone, Debug)]
pub enum Scope {
    /// The host name or address of a LAC, or the name of a `[[lac]]`.
    Lac(String),
    Selection(Box<SessionSelection>),
}

/// A snapshot of the sessions and tunnels to disconnect.
#[derive(Debug)]
pub struct BulkDisconnect {
    pub scope: Scope,
    /// Describes how the scope was interpreted.
    pub what: String,
    pub tunnels: BTreeSet<TunnelId>,
    pub sessions: BTreeSet<ListedSession>,
}

/// Ends all sessions of a user, and returns their number.
pub async fn user(node: &mut impl NodeApi, user: &str) -> Result<u64, ApiError> {
    let (mut ids, mut ended) = (Vec::new(), 0);
    let take = |info: SessionInfo| ids.extend(TunnelOrSessionId::session(info.tunnel_id, info.session_id));
    node.each_session(Request::Sessions { user: Some(user.to_owned()) }, take).await?;
    for id in ids {
        ended += u64::from(end(node, id, None).await?);
    }
    Ok(ended)
}

impl BulkDisconnect {
    /// Lists the tunnels and sessions, and calls `show` with each session.
    pub async fn of(
        node: &mut impl NodeApi,
        scope: Scope,
        mut show: impl FnMut(SessionInfo),
    ) -> Result<Self, ApiError> {
        let (request, (tunnels, what)) = match &scope {
            Scope::Lac(name) => {
                (Request::Sessions { user: None }, select_tunnels(name, established(node).await?)?)
            }
            Scope::Selection(selection) if selection.is_empty() => {
                return Err(ApiError::bad_request("the selection is empty; give at least one condition"));
            }
            Scope::Selection(selection) => (
                Request::Select { selection: (**selection).clone() },
                (BTreeSet::new(), selection.to_string()),
            ),
        };
        let mut sessions = BTreeSet::new();
        let take = |info: SessionInfo| {
            let id = TunnelOrSessionId::session(info.tunnel_id, info.session_id);
            if let Some(id) =
                id.filter(|id| matches!(scope, Scope::Selection(_)) || tunnels.contains(&tunnel_of(*id)))
            {
                sessions.insert((id, info.acct_session_id.clone()));
                show(info);
            }
        };
        node.each_session(request, take).await?;
        Ok(Self { scope, what, tunnels, sessions })
    }

    /// Disconnects the sessions at `rate`, then closes the tunnels that have no new sessions. Returns early
    /// if `stop` completes.
    pub async fn disconnect(
        &self,
        node: &mut impl NodeApi,
        rate: DisconnectRate,
        stop: impl Future<Output = ()>,
        mut report: impl FnMut(Progress),
    ) -> Result<Progress, ApiError> {
        let (mut start, mut reported, mut stop) = (Instant::now(), Instant::now(), pin!(stop));
        let mut progress = Progress { left: self.sessions.len() as u64, ..Progress::default() };
        let mut reports = 0_u32;
        for (number, (target, listed)) in self.sessions.iter().enumerate() {
            let late = start.elapsed().saturating_sub(rate.turn(number));
            if late > MAX_CATCH_UP {
                start += late;
            }
            if is_stopped(stop.as_mut(), start + rate.turn(number)).await {
                return Ok(progress);
            }
            progress.sessions += u64::from(end(node, *target, Some(listed.clone())).await?);
            progress.left -= 1;
            if reported.elapsed() >= PROGRESS_INTERVAL {
                let paused = Instant::now();
                reports += 1;
                // Listing sessions is expensive. For a LAC, the tunnels' counts show whether there can be a new one.
                let is_worth_listing = match &self.scope {
                    Scope::Lac(name) => {
                        has_new_sessions(name, established(node).await?, progress.left as usize)
                    }
                    Scope::Selection(_) => reports.is_power_of_two(),
                };
                if is_worth_listing {
                    progress.returned = self.new_sessions(node).await?.len() as u64;
                }
                report(progress);
                // Shift the schedule, because no session was disconnected during the check.
                start += paused.elapsed();
                reported = Instant::now();
            }
        }
        let new_sessions = self.new_sessions(node).await?;
        progress.returned = new_sessions.len() as u64;
        let busy: BTreeSet<TunnelId> = new_sessions.iter().map(|(target, _)| tunnel_of(*target)).collect();
        for tunnel in &self.tunnels - &busy {
            progress.tunnels += u64::from(end(node, TunnelOrSessionId::Tunnel(tunnel), None).await?);
        }
        Ok(progress)
    }

    /// Returns the sessions that have entered the scope since the snapshot.
    async fn new_sessions(&self, node: &mut impl NodeApi) -> Result<BTreeSet<ListedSession>, ApiError> {
        match Self::of(node, self.scope.clone(), drop).await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(BTreeSet::new()),
            now => Ok(&now?.sessions - &self.sessions),
        }
    }
}

async fn is_stopped(stop: Pin<&mut impl Future<Output = ()>>, until: Instant) -> bool {
    tokio::select! {
        biased;
        () = stop => true,
        () = sleep_until(until) => false,
    }
}

const fn tunnel_of(target: TunnelOrSessionId) -> TunnelId {
    let (TunnelOrSessionId::Tunnel(tunnel) | TunnelOrSessionId::Session(tunnel, _)) = target;
    tunnel
}

/// Whether the LAC has more sessions than the `left` that remain to be disconnected.
fn has_new_sessions(name: &str, tunnels: Vec<TunnelInfo>, left: usize) -> bool {
    let counts: BTreeMap<u16, u32> =
        tunnels.iter().map(|tunnel| (tunnel.tunnel_id, tunnel.sessions)).collect();
    let Ok((chosen, _)) = select_tunnels(name, tunnels) else {
        return false;
    };
    let sessions = chosen.iter().filter_map(|tunnel| counts.get(&tunnel.get()));
    sessions.map(|sessions| u64::from(*sessions)).sum::<u64>() > left as u64
}

/// Disconnects a session or tunnel. Returns `false` if it had already ended.
async fn end(
    node: &mut impl NodeApi,
    id: TunnelOrSessionId,
    acct_session_id: Option<String>,
) -> Result<bool, ApiError> {
    match node.each_reply(Request::Disconnect { id, acct_session_id }, drop).await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

async fn established(node: &mut impl NodeApi) -> Result<Vec<TunnelInfo>, ApiError> {
    let mut tunnels = node.all_tunnels().await?;
    tunnels.retain(|tunnel| tunnel.state == "established");
    Ok(tunnels)
}

/// Returns the tunnels that match `name`, and describes how it was interpreted. Host names and addresses take
/// precedence over LAC profiles, because they select fewer subscribers.
fn select_tunnels(name: &str, tunnels: Vec<TunnelInfo>) -> Result<(BTreeSet<TunnelId>, String), ApiError> {
    let ids = |fits: &dyn Fn(&TunnelInfo) -> bool| -> BTreeSet<TunnelId> {
        let fitting = tunnels.iter().filter(|tunnel| fits(tunnel));
        fitting.filter_map(|tunnel| TunnelId::new(tunnel.tunnel_id)).collect()
    };
    let address = |tunnel: &TunnelInfo| {
        let peer = tunnel.peer.parse::<SocketAddr>().ok();
        peer.is_some_and(|peer| name.parse() == Ok(peer) || name.parse::<IpAddr>() == Ok(peer.ip()))
    };
    let has_both = |tunnel: &TunnelInfo| {
        let peer = tunnel.peer.parse::<SocketAddr>();
        peer.is_ok_and(|peer| name == format!("{}@{}", tunnel.host_name, peer.ip()))
    };
    let of_profile = ids(&|tunnel| tunnel.profile == name);
    let kinds = [
        (
            ids(&|tunnel| names::bytes(&tunnel.host_name) == names::bytes(name)),
            format!("the LAC with the host name \"{name}\""),
        ),
        (ids(&address), format!("the LAC at {name}")),
        (ids(&has_both), format!("the LAC {name}")),
        (of_profile.clone(), format!("all LACs that match [[lac]] \"{name}\"")),
    ];
    let Some((chosen, what)) = kinds.into_iter().find(|(ids, _)| !ids.is_empty()) else {
        return Err(ApiError::not_found(names::printable(&unknown_lac_message(name, &tunnels))));
    };
    let others = of_profile.difference(&chosen).count() as u64;
    let others = match others {
        0 => String::new(),
        others => format!(
            " (not the [[lac]] section of the same name, which has {})",
            human::count(others, "other tunnel")
        ),
    };
    Ok((chosen, names::printable(&what) + &others))
}

fn unknown_lac_message(name: &str, tunnels: &[TunnelInfo]) -> String {
    let names: BTreeSet<&str> =
        tunnels.iter().flat_map(|tunnel| [tunnel.host_name.as_str(), tunnel.profile.as_str()]).collect();
    let likely = names.iter().map(|known| (strsim::damerau_levenshtein(name, known), *known)).min();
    let hint = match likely {
        None => "there are no established tunnels".to_owned(),
        Some((distance, known)) if distance <= 1 + name.len() / 3 => format!("did you mean \"{known}\"?"),
        Some(_) => {
            let shown: Vec<&str> = names.iter().take(NAMES_MAX).copied().collect();
            format!("\"holdfast tunnels\" lists {}", shown.join(", "))
        }
    };
    format!("no tunnel belongs to a LAC \"{name}\"; {hint}").replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tunnel(id: u16, host_name: &str, peer: &str, profile: &str) -> TunnelInfo {
        TunnelInfo {
            tunnel_id: id,
            host_name: host_name.into(),
            peer: peer.into(),
            profile: profile.into(),
            ..TunnelInfo::default()
        }
    }

    fn chosen(name: &str) -> Result<(Vec<u16>, String), String> {
        let tunnels = vec![
            tunnel(1, "bras-1", "10.0.0.1:1701", "north"),
            tunnel(2, "bras-1", "10.0.0.1:1701", "north"),
            tunnel(3, "bras-2", "[2001:db8::2]:1701", "north"),
            tunnel(4, "north", "10.0.0.4:1701", "south"),
        ];
        let (ids, what) = select_tunnels(name, tunnels).map_err(|error| error.to_string())?;
        Ok((ids.into_iter().map(TunnelId::get).collect(), what))
    }

    #[test]
    fn lac_is_selected_by_host_name_address_or_profile() {
        let ids = |name| chosen(name).map(|(ids, _)| ids);
        assert_eq!(ids("bras-1"), Ok(vec![1, 2]));
        assert_eq!(ids("10.0.0.1"), Ok(vec![1, 2]));
        assert_eq!(ids("10.0.0.1:1701"), Ok(vec![1, 2]));
        assert_eq!(ids("2001:db8::2"), Ok(vec![3]));
        assert_eq!(ids("bras-2@2001:db8::2"), Ok(vec![3]));
        assert_eq!(ids("south"), Ok(vec![4]));
    }

    #[test]
    fn new_sessions_are_detected_from_tunnel_session_counts() {
        let tunnels = || {
            let counts = [(1, "bras-1", 3), (2, "bras-1", 4), (3, "bras-2", 90)];
            let tunnel =
                |(id, name, sessions)| TunnelInfo { sessions, ..tunnel(id, name, "10.0.0.1:1701", "north") };
            counts.map(tunnel).to_vec()
        };
        assert!(has_new_sessions("bras-1", tunnels(), 6));
        assert!(!has_new_sessions("bras-1", tunnels(), 7));
        assert!(!has_new_sessions("bras-1", tunnels(), 8), "some subscribers disconnected");
        assert!(!has_new_sessions("gone", tunnels(), 0));
    }

    #[test]
    fn host_name_wins_over_profile_and_ambiguity_is_reported() {
        let (ids, what) = chosen("north").expect("the LAC exists");
        assert_eq!(ids, [4]);
        assert!(what.contains("host name \"north\"") && what.contains("3 other tunnels"), "{what}");
    }

    #[test]
    fn unknown_lac_name_gets_a_suggestion() {
        assert!(chosen("bars-1").is_err_and(|error| error.contains("did you mean \"bras-1\"?")));
        assert!(chosen("x").is_err_and(|error| error.contains("lists bras-1, bras-2, north, south")));
    }

    #[test]
    fn disconnect_rates_are_parsed_and_validated() {
        let rate = |text: &str| {
            text.parse::<DisconnectRate>().map(|rate| (rate.to_string(), rate.turn(600).as_secs()))
        };
        assert_eq!(rate("20/s"), Ok(("20/s".into(), 30)));
        assert_eq!(rate("600/min"), Ok(("600/min".into(), 60)));
        assert_eq!(rate("600/h"), Ok(("600/h".into(), 3600)));
        for (wrong, hint) in [
            ("20", "20/s"),
            ("20/day", "600/min"),
            ("/s", "20/s"),
            ("-1/s", "20/s"),
            ("0/s", "at least 1"),
            ("51/s", "disconnect TUNNEL"),
            ("4294967295/h", "disconnect TUNNEL"),
        ] {
            assert!(rate(wrong).is_err_and(|error| error.contains(hint)), "{wrong}");
        }
    }
}
