//! `holdfast disconnect --lac`: ends the sessions of one LAC, and then its tunnels. The rate is limited, so that the
//! reconnecting subscribers do not overload the LNS that takes them over.
//!
//! The command lists and disconnects one session at a time, with the same requests as the other commands. It therefore
//! works on any node, and interrupting it leaves nothing half done.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::time::{Duration, Instant};

use holdfast_protocol::{SessionId, TunnelId};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{CliError, NodeArgs, connect, human, output, query};
use crate::api::{Client, ClientError, ErrorCode, Reply, Request, Target, TunnelInfo};
use crate::names;

/// One session takes the node about 10 ms.
const MOST_A_SECOND: u32 = 50;
/// How often it says how far it is, and looks who has come back.
const PROGRESS: Duration = Duration::from_secs(5);
/// A delay up to this is caught up. After a longer one, whoever takes the sessions over would get many at once.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Names that a message lists.
const NAMES_MAX: usize = 5;

/// So many sessions in so much time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    sessions: u32,
    unit: &'static str,
    time: Duration,
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mistake = || format!("\"{text}\" is not a rate such as 20/s or 600/min");
        let (sessions, unit) = text.split_once('/').ok_or_else(mistake)?;
        let sessions: u32 = sessions.trim().parse().map_err(|_| mistake())?;
        let (unit, seconds) = match unit.trim() {
            "s" => ("s", 1),
            "m" | "min" => ("min", 60),
            "h" => ("h", 3600),
            _ => return Err(mistake()),
        };
        if sessions == 0 {
            return Err("the number of sessions must be at least 1".to_owned());
        }
        if sessions > MOST_A_SECOND * seconds {
            return Err(format!(
                "the maximum rate is {MOST_A_SECOND}/s; to disconnect all sessions of a tunnel at once, use \
                 \"holdfast disconnect TUNNEL\""
            ));
        }
        let time = Duration::from_secs(seconds.into());
        Ok(Self { sessions, unit, time })
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.sessions, self.unit)
    }
}

impl Rate {
    /// How long after the first session another one's turn is.
    fn turn(self, number: usize) -> Duration {
        self.time.mul_f64(number as f64 / f64::from(self.sessions))
    }
}

/// A session by its ids, and by the name that no other one has.
type ListedSession = (Target, String);

/// What became of it.
#[derive(Debug, Default, serde::Serialize)]
struct Outcome {
    /// Sessions that this command has ended.
    sessions: u64,
    /// Tunnels ended behind them.
    tunnels: u64,
    /// Sessions that are still there, as it was interrupted.
    left: u64,
    /// Sessions that came through these tunnels meanwhile.
    returned: u64,
}

/// Ends the sessions of the LAC that `name` means.
pub fn lac(node: &NodeArgs, name: &str, rate: Rate, json: bool) -> Result<(), CliError> {
    let mut client = connect::connect(node)?;
    let (tunnels, what) = choose(name, tunnels(&mut client)?)?;
    let listed = sessions(&mut client, &tunnels)?;
    let say = |text: String| if json { Ok(()) } else { output::print(text) };
    let takes = human::duration(rate.turn(listed.len()).as_secs());
    let (sessions_count, tunnels_count) = (
        human::count(listed.len() as u64, "session"),
        human::count(tunnels.len() as u64, "tunnel"),
    );
    say(format!(
        "{what}: {sessions_count} in {tunnels_count}; disconnecting them at {rate} takes {takes}. Press \
         Ctrl-C to stop."
    ))?;
    let known: BTreeSet<&ListedSession> = listed.iter().collect();
    let mut outcome = end_sessions(&mut client, &listed, rate, |client, number| {
        say(format!("  {number} of {}", listed.len()))?;
        // To list sessions is work for every node, and the tunnels' counts show whether there can be any newcomer.
        if !has_more(name, self::tunnels(client)?, listed.len() - number) {
            return Ok(0);
        }
        newcomers(client, name, &known).map(|came| came.len() as u64)
    })?;
    if outcome.left == 0 {
        let came = newcomers(&mut client, name, &known)?;
        outcome.returned = came.len() as u64;
        let busy = |tunnel: &TunnelId| {
            came.iter()
                .any(|(target, _)| matches!(target, Target::Session(of, _) if of == tunnel))
        };
        for tunnel in tunnels.into_iter().filter(|tunnel| !busy(tunnel)) {
            outcome.tunnels += u64::from(end(&mut client, Target::Tunnel(tunnel))?);
        }
    }
    if json {
        output::print_json(&outcome)?;
    }
    report(&outcome, &say)
}

fn report(outcome: &Outcome, say: &impl Fn(String) -> Result<(), CliError>) -> Result<(), CliError> {
    let Outcome {
        sessions,
        tunnels,
        left,
        returned,
    } = outcome;
    let ended = human::count(*sessions, "session");
    if *left > 0 {
        let left = human::count(*left, "session");
        return Err(CliError::Failure(format!(
            "interrupted: {ended} disconnected, {left} left; the tunnels stay open"
        )));
    }
    say(format!(
        "{ended} disconnected, {} closed",
        human::count(*tunnels, "tunnel")
    ))?;
    if *returned > 0 {
        output::complain(format_args!("holdfast: {}", back(*returned)));
    }
    Ok(())
}

/// What it means that lines dial in here again.
fn back(returned: u64) -> String {
    let lines = human::count(returned, "subscriber");
    format!(
        "{lines} reconnected because the LAC still sends calls to this LNS; to move subscribers to another \
         LNS, ask the carrier to prefer that LNS, or set allowed = false in a [[lac]] section for this \
         LAC and reload"
    )
}

/// Ends them in turn. Now and then `look` is told how many that were, and says how many lines have come back; the first time the operator hears of it.
fn end_sessions(
    client: &mut Client,
    listed: &[ListedSession],
    rate: Rate,
    look: impl Fn(&mut Client, usize) -> Result<u64, CliError>,
) -> Result<Outcome, CliError> {
    let mut pause = Pause::new()?;
    let (mut begun, mut looked, mut warned) = (Instant::now(), Instant::now(), false);
    let mut outcome = Outcome::default();
    for (number, (target, _)) in listed.iter().enumerate() {
        let late = begun.elapsed().saturating_sub(rate.turn(number));
        if late > CATCH_UP {
            begun += late;
        }
        if pause.is_interrupted(begun + rate.turn(number)) {
            outcome.left = (listed.len() - number) as u64;
            break;
        }
        outcome.sessions += u64::from(end(client, *target)?);
        if looked.elapsed() >= PROGRESS {
            let look_began = Instant::now();
            let came = look(client, number + 1)?;
            // No session had its turn meanwhile.
            begun += look_began.elapsed();
            if came > 0 && !warned {
                warned = true;
                output::complain(format_args!("holdfast: {}", back(came)));
            }
            looked = Instant::now();
        }
    }
    Ok(outcome)
}

/// Whether the LAC has more sessions than are left of those known.
fn has_more(name: &str, tunnels: Vec<TunnelInfo>, left: usize) -> bool {
    let counts: BTreeMap<u16, u32> = tunnels
        .iter()
        .map(|tunnel| (tunnel.tunnel_id, tunnel.sessions))
        .collect();
    let Ok((chosen, _)) = choose(name, tunnels) else {
        return false;
    };
    let sessions = chosen.iter().filter_map(|tunnel| counts.get(&tunnel.get()));
    sessions.map(|sessions| u64::from(*sessions)).sum::<u64>() > left as u64
}

/// Lines that have come in through this LAC and are none of those known.
fn newcomers(
    client: &mut Client,
    name: &str,
    known: &BTreeSet<&ListedSession>,
) -> Result<Vec<ListedSession>, CliError> {
    // Without a tunnel it has none.
    let Ok((tunnels, _)) = choose(name, tunnels(client)?) else {
        return Ok(Vec::new());
    };
    let mut listed = sessions(client, &tunnels)?;
    listed.retain(|session| !known.contains(session));
    Ok(listed)
}

/// Whether it was there to be ended.
fn end(client: &mut Client, id: Target) -> Result<bool, CliError> {
    let answer = client.request::<CliError>(Request::Disconnect { id }, |_| Ok(()));
    match answer {
        Ok(()) => Ok(true),
        // Its subscriber has hung up himself.
        Err(CliError::Client(ClientError::Refused(error))) if error.code == ErrorCode::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn tunnels(client: &mut Client) -> Result<Vec<TunnelInfo>, CliError> {
    let mut tunnels = Vec::new();
    client.request(Request::Tunnels, |reply| match reply {
        Reply::Tunnel(tunnel) => {
            tunnels.push(*tunnel);
            Ok(())
        }
        _ => Err(query::unexpected()),
    })?;
    tunnels.retain(|tunnel| tunnel.state == "established");
    Ok(tunnels)
}

fn sessions(client: &mut Client, tunnels: &BTreeSet<TunnelId>) -> Result<Vec<ListedSession>, CliError> {
    let mut listed = Vec::new();
    client.request(Request::Sessions { user: None }, |reply| match reply {
        Reply::Session(info) => {
            let ids = TunnelId::new(info.tunnel_id).zip(SessionId::new(info.session_id));
            let ids = ids.filter(|(tunnel, _)| tunnels.contains(tunnel));
            listed.extend(
                ids.map(|(tunnel, session)| (Target::Session(tunnel, session), info.acct_session_id)),
            );
            Ok(())
        }
        _ => Err(query::unexpected()),
    })?;
    Ok(listed)
}

/// The tunnels that `name` means, and what it was taken for. A LAC's own name and address mean fewer lines than a profile, so they go first.
fn choose(name: &str, tunnels: Vec<TunnelInfo>) -> Result<(BTreeSet<TunnelId>, String), CliError> {
    let ids = |fits: &dyn Fn(&TunnelInfo) -> bool| -> BTreeSet<TunnelId> {
        let fitting = tunnels.iter().filter(|tunnel| fits(tunnel));
        fitting
            .filter_map(|tunnel| TunnelId::new(tunnel.tunnel_id))
            .collect()
    };
    let address = |tunnel: &TunnelInfo| {
        let peer = tunnel.peer.parse::<SocketAddr>().ok();
        peer.is_some_and(|peer| name.parse() == Ok(peer) || name.parse::<IpAddr>() == Ok(peer.ip()))
    };
    let of_profile = ids(&|tunnel| tunnel.profile == name);
    let kinds = [
        (
            ids(&|tunnel| names::bytes(&tunnel.host_name) == names::bytes(name)),
            format!("the LAC with the host name \"{name}\""),
        ),
        (ids(&address), format!("the LAC at {name}")),
        (
            of_profile.clone(),
            format!("all LACs that match [[lac]] \"{name}\""),
        ),
    ];
    let Some((chosen, what)) = kinds.into_iter().find(|(ids, _)| !ids.is_empty()) else {
        return Err(CliError::Usage(names::printable(&nobody(name, &tunnels))));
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

fn nobody(name: &str, tunnels: &[TunnelInfo]) -> String {
    let names: BTreeSet<&str> = tunnels
        .iter()
        .flat_map(|tunnel| [tunnel.host_name.as_str(), tunnel.profile.as_str()])
        .collect();
    let likely = names
        .iter()
        .map(|known| (strsim::damerau_levenshtein(name, known), *known))
        .min();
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

/// Waits for the next turn, or for the operator to stop it.
struct Pause {
    runtime: Runtime,
    interrupt: Signal,
}

impl Pause {
    fn new() -> Result<Self, CliError> {
        let failed = |error| CliError::Failure(format!("cannot set up the Ctrl-C handler: {error}"));
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(failed)?;
        let interrupt = runtime
            .block_on(async { signal(SignalKind::interrupt()) })
            .map_err(failed)?;
        Ok(Self { runtime, interrupt })
    }

    fn is_interrupted(&mut self, until: Instant) -> bool {
        let interrupt = &mut self.interrupt;
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => true,
                () = tokio::time::sleep_until(until.into()) => false,
            }
        })
    }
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
        let (ids, what) = choose(name, tunnels).map_err(|error| error.to_string())?;
        Ok((ids.into_iter().map(TunnelId::get).collect(), what))
    }

    #[test]
    fn a_lac_by_name_address_and_profile() {
        let ids = |name| chosen(name).map(|(ids, _)| ids);
        assert_eq!(ids("bras-1"), Ok(vec![1, 2]));
        assert_eq!(ids("10.0.0.1"), Ok(vec![1, 2]));
        assert_eq!(ids("10.0.0.1:1701"), Ok(vec![1, 2]));
        assert_eq!(ids("2001:db8::2"), Ok(vec![3]));
        assert_eq!(ids("south"), Ok(vec![4]));
    }

    #[test]
    fn newcomers_are_looked_for_where_tunnels_hold_more_than_is_left() {
        let tunnels = || {
            let counts = [(1, "bras-1", 3), (2, "bras-1", 4), (3, "bras-2", 90)];
            let tunnel = |(id, name, sessions)| TunnelInfo {
                sessions,
                ..tunnel(id, name, "10.0.0.1:1701", "north")
            };
            counts.map(tunnel).to_vec()
        };
        assert!(has_more("bras-1", tunnels(), 6));
        assert!(!has_more("bras-1", tunnels(), 7));
        assert!(!has_more("bras-1", tunnels(), 8), "some hung up themselves");
        assert!(!has_more("gone", tunnels(), 0));
    }

    #[test]
    fn a_name_that_means_two_things_is_explained() {
        let (ids, what) = chosen("north").expect("it is there");
        assert_eq!(ids, [4]);
        assert!(
            what.contains("host name \"north\"") && what.contains("3 other tunnels"),
            "{what}"
        );
    }

    #[test]
    fn a_name_that_nobody_has_gets_a_suggestion() {
        assert!(chosen("bars-1").is_err_and(|error| error.contains("did you mean \"bras-1\"?")));
        assert!(chosen("x").is_err_and(|error| error.contains("lists bras-1, bras-2, north, south")));
    }

    #[test]
    fn paces() {
        let rate = |text: &str| {
            text.parse::<Rate>()
                .map(|rate| (rate.to_string(), rate.turn(600).as_secs()))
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
