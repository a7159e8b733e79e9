//! Answers the requests for the loss, latency and throughput of subscriber lines and LACs. Each has a time
//! *series* of *bins*, and a bin holds the measurements of 100 seconds or one hour.

pub(crate) mod evidence;
mod lac_parties;
pub(crate) mod silent_lacs;
pub(crate) mod streaks;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_api::{ApiError, LacInfo, Measurement, QualityQueryTarget, SeriesReport, WorstLine};
use holdfast_cluster::Initiator;
use holdfast_cluster::records::TunnelState;
use holdfast_control::actors::context::NodeHandles;
use holdfast_io::clock;
use holdfast_monitoring::http::exposition::MetricsPageBuilder;
use holdfast_monitoring::quality::report::{RECENT_S, measurement, recent};
use holdfast_monitoring::quality::{
    BinWidth, LineQualityHandle, QueryResult, SeriesKey, SeriesKeyRange, TimeSeries, of_line,
};
use holdfast_protocol::TunnelId;
use holdfast_telemetry::names;
use tokio::task::JoinSet;

use super::local_diagnosis::{pack_session_ids, unpack_ids};
use crate::backend::find_session;

/// A line whose ID changes gets a new series, so up to this many series of one user are joined into one. More
/// series mean that many lines share the login, and such lines are never joined.
const JOINED_MAX: usize = 8;
/// The maximum number of lines of one user in an export.
const EXPORTED_MAX: usize = 100;

/// The length of the list of a LAC's worst lines.
const WORST_MAX: usize = 10;

/// The loss and latency by which a session is ranked, and its tunnel and session IDs packed into 32 bits.
pub(crate) type SessionQualityRank = ((u32, u32), u32);

/// A connected LAC.
#[derive(Debug)]
struct ConnectedLac {
    profile: Arc<str>,
    tunnels: Vec<TunnelId>,
}

/// The series of a line or a LAC.
pub(crate) async fn series(
    shared: &NodeHandles,
    quality: &Arc<LineQualityHandle>,
    of: QualityQueryTarget,
    seconds: u64,
) -> Result<SeriesReport, ApiError> {
    let width = quality.width_for(seconds);
    let (series, found) = match of {
        QualityQueryTarget::Session(id) => {
            let missing =
                || ApiError::not_found(format!("session {id} does not exist; see \"holdfast sessions\""));
            let (_, row) = find_session(shared, id).ok_or_else(missing)?;
            let line = (row.user().unwrap_or_default(), SeriesKey::of_session(&row));
            query_joined_series(shared, quality, line, width, seconds).await
        }
        QualityQueryTarget::Lac(name) => {
            query_one_series(quality, resolve_lac(shared, &name)?.0, width, seconds).await
        }
        QualityQueryTarget::Line { user, line: Some(id) } => {
            let key = SeriesKey::of_line(&names::bytes(&user), &names::bytes(&id));
            query_one_series(quality, key, width, seconds).await
        }
        QualityQueryTarget::Line { user, line: None } => {
            let user = names::bytes(&user);
            let key = last_measured(quality, &user, width, seconds).await?;
            query_joined_series(shared, quality, (&user, key), width, seconds).await
        }
    };
    Ok(report(&series, width, &found))
}

/// The sessions of a LAC with the highest loss and latency among those that this node probes.
pub(crate) fn worst_local_lines(
    shared: &NodeHandles,
    name: &str,
) -> Result<Vec<SessionQualityRank>, ApiError> {
    let (tunnels, mut lines) = (resolve_lac(shared, name)?.1, Vec::new());
    shared.directory.for_each_session(|ids, facts| {
        if tunnels.contains(&ids.0) {
            lines.extend(facts.shared.meter.trend().map(|rank| (rank, pack_session_ids(ids))));
        }
    });
    if lines.len() > WORST_MAX {
        lines.select_nth_unstable_by_key(WORST_MAX, |line| Reverse(*line));
        lines.truncate(WORST_MAX);
    }
    Ok(lines)
}

/// Selects the worst of the lines that the members have reported, and adds the same measurements that `why`
/// shows.
pub(crate) async fn worst(
    shared: &NodeHandles,
    quality: &Arc<LineQualityHandle>,
    mut named: Vec<SessionQualityRank>,
) -> Vec<WorstLine> {
    named.sort_unstable_by_key(|line| Reverse(*line));
    let (mut seen, mut reads) = (BTreeSet::new(), JoinSet::new());
    named.retain(|(_, ids)| seen.insert(*ids));
    for (tunnel, session) in named.into_iter().take(WORST_MAX).filter_map(|(_, ids)| unpack_ids(ids)) {
        let Some(facts) = shared.directory.session(tunnel, session) else {
            continue;
        };
        let (quality, row) = (quality.clone(), facts.row);
        reads.spawn(async move {
            let (series, _) =
                query_one_series(&quality, SeriesKey::of_session(&row), BinWidth::Fine, RECENT_S).await;
            WorstLine {
                tunnel_id: tunnel.get(),
                session_id: session.get(),
                user: names::text(row.user().unwrap_or_default()),
                line: names::text(SeriesKey::line_id(&row)),
                recent: recent(&series, clock::unix().as_secs()),
            }
        });
    }
    let mut lines = reads.join_all().await;
    lines.sort_by_key(|WorstLine { recent, .. }| {
        Reverse(((recent.lost * 1_000).checked_div(recent.probes), recent.latency_mean_us))
    });
    lines
}

/// Returns the series of a user, and whether some were omitted because of the limit.
pub(crate) async fn export(quality: &Arc<LineQualityHandle>, user: &[u8]) -> (Vec<SeriesReport>, bool) {
    let (mut reports, mut has_more) = (Vec::new(), false);
    for width in [BinWidth::Fine, BinWidth::Hour] {
        let range = SeriesKeyRange { keys: SeriesKey::of_user(user), most: EXPORTED_MAX + 1 };
        let found = quality.query(range, width, u64::MAX).await;
        has_more |= found.series.len() > EXPORTED_MAX;
        let lines = found.series.values().take(EXPORTED_MAX).filter(|series| !series.0.is_empty());
        reports.extend(lines.map(|series| report(series, width, &found)));
    }
    (reports, has_more)
}

/// Returns the connected LACs with their recent measurements.
pub(crate) async fn lacs(shared: &NodeHandles, quality: &Arc<LineQualityHandle>) -> Vec<LacInfo> {
    let range = SeriesKeyRange { keys: SeriesKey::LACS, most: u16::MAX.into() };
    let (found, now) = (quality.query(range, BinWidth::Fine, RECENT_S).await, clock::unix().as_secs());
    let sessions = sessions_by_tunnel(shared);
    // The bins from before the loss of the quorum lack the traffic of the lost members.
    let outage = shared.members.as_ref().filter(|members| members.lacks_quorum());
    let outage = outage.map(|members| clock::since_boot().saturating_sub(members.fresh_until()).as_secs());
    let complete_from = BinWidth::Fine
        .start(now.saturating_sub(RECENT_S))
        .max(outage.map_or(0, |ago| now.saturating_sub(ago)));
    let info = |((host_name, address), lac): ((Arc<[u8]>, IpAddr), ConnectedLac)| {
        let series = found.series.get(&SeriesKey::of_lac(address, &host_name));
        let complete = series.map(|series| measurement(complete_from, &series.sum(complete_from..)));
        let rates = complete.as_ref().filter(|complete| complete.seconds > 0).map(Measurement::rates);
        let recent = series.map(|series| recent(series, now)).unwrap_or_default();
        let sessions = lac.tunnels.iter().filter_map(|tunnel| sessions.get(tunnel)).sum();
        LacInfo {
            host_name: names::text(&host_name),
            address: address.to_string(),
            profile: lac.profile.to_string(),
            tunnels: lac.tunnels.len() as u64,
            sessions,
            loss_percent: recent.loss_percent(),
            // Cap at the number of sessions: if another node takes over the measuring during a bin, both
            // nodes count the line.
            lossy_lines: recent.lossy_lines.map(|lines| lines.min(sessions)),
            latency_mean_us: recent.latency_mean_us,
            down_bits_per_second: rates.map(|[down, _]| down),
            up_bits_per_second: rates.map(|[_, up]| up),
            loss_party: None,
        }
    };
    let connected = connected(shared);
    let tunnels = Vec::from_iter(connected.values().map(|lac| lac.tunnels.clone()));
    let mut lacs = Vec::from_iter(connected.into_iter().map(info));
    lac_parties::add(shared, quality, &mut lacs, &tunnels).await;
    lacs
}

/// Adds the per-LAC metrics. Each node reports only what it has forwarded and measured. Every LAC profile has
/// its series even before it has traffic.
pub(crate) fn metrics(out: &mut MetricsPageBuilder, shared: &NodeHandles, quality: &LineQualityHandle) {
    let mut all = quality.totals();
    for lac in &shared.config.load().lacs {
        all.entry(lac.name.as_str().into()).or_default();
    }
    for (name, totals) in &all {
        let (lac, bin) = (("lac", &**name), totals.bin);
        for (at, direction) in ["tx", "rx"].into_iter().enumerate() {
            let labels = [lac, ("direction", direction)];
            out.counter(
                "lac_bytes_total",
                "Bytes of subscribers' IP packets that this node forwarded; rx is from the LAC.",
                &labels,
                bin.bytes[at],
            );
            out.counter(
                "lac_packets_total",
                "Subscribers' packets that this node forwarded; rx is from the LAC.",
                &labels,
                totals.packets[at],
            );
            out.counter(
                "lac_rate_limit_drops_total",
                "Packets that subscribers' rate limits dropped.",
                &labels,
                bin.drops[at],
            );
        }
        out.counter(
            "lac_probes_total",
            "LCP echoes to the LAC's lines whose outcome is known.",
            &[lac],
            bin.probes,
        );
        out.counter(
            "lac_probes_lost_total",
            "Line probes that got no reply within 4 seconds.",
            &[lac],
            bin.lost,
        );
        out.counter(
            "lac_probe_replies_total",
            "Replies to line probes that were timed.",
            &[lac],
            bin.replies,
        );
        out.counter(
            "lac_latency_seconds_total",
            "Sum of the round-trip times of line probes.",
            &[lac],
            bin.round_trip_sum_us as f64 / 1e6,
        );
    }
    out.gauge(
        "probe_slowdown",
        "Factor by which [quality] cpu_percent or a stalling member lengthens the probe intervals.",
        &[],
        quality.slowdown(),
    );
}

async fn query_one_series(
    quality: &Arc<LineQualityHandle>,
    key: SeriesKey,
    width: BinWidth,
    seconds: u64,
) -> (TimeSeries, QueryResult) {
    let mut found = quality.query(SeriesKeyRange::one(key), width, seconds).await;
    (found.series.remove(&key).unwrap_or_default(), found)
}

async fn query_joined_series(
    shared: &NodeHandles,
    quality: &Arc<LineQualityHandle>,
    (user, key): (&[u8], SeriesKey),
    width: BinWidth,
    seconds: u64,
) -> (TimeSeries, QueryResult) {
    // The series show that two lines are online together only after more than half a bin.
    let has_other_line = shared
        .directory
        .of_user(user)
        .take(JOINED_MAX)
        .any(|(_, facts)| SeriesKey::of_session(&facts.row) != key);
    if has_other_line {
        return query_one_series(quality, key, width, seconds).await;
    }
    let range = SeriesKeyRange { keys: key.siblings(), most: JOINED_MAX + 1 };
    let found = quality.query(range, width, seconds).await;
    // Do not join the series of sessions without a user name: they share the empty name, but are unrelated.
    match found.series.len() > JOINED_MAX || SeriesKey::of_user(b"").contains(&key) {
        true => query_one_series(quality, key, width, seconds).await,
        false => (of_line(key, &found.series, width), found),
    }
}

/// The line of a user that has the newest bin.
async fn last_measured(
    quality: &Arc<LineQualityHandle>,
    user: &[u8],
    width: BinWidth,
    seconds: u64,
) -> Result<SeriesKey, ApiError> {
    let range = SeriesKeyRange { keys: SeriesKey::of_user(user), most: JOINED_MAX + 1 };
    let found = quality.query(range, width, seconds).await;
    if found.series.len() > JOINED_MAX || user.is_empty() {
        let text =
            "many lines share this user name; select one by its circuit ID, remote ID or calling number";
        return Err(ApiError::bad_request(text));
    }
    let newest = found.series.iter().max_by_key(|(_, series)| series.0.keys().next_back());
    Ok(newest.map_or_else(|| SeriesKey::of_line(user, b""), |(key, _)| *key))
}

fn sessions_by_tunnel(shared: &NodeHandles) -> BTreeMap<TunnelId, u64> {
    let mut sessions = BTreeMap::new();
    for ((tunnel, _), count) in shared.directory.census().counts() {
        *sessions.entry(tunnel).or_default() += count;
    }
    sessions
}

/// Returns the connected LACs, keyed by host name and address.
fn connected(shared: &NodeHandles) -> BTreeMap<(Arc<[u8]>, IpAddr), ConnectedLac> {
    let mut lacs = BTreeMap::new();
    shared.directory.for_each_tunnel(|id, facts| {
        if facts.initiator == Initiator::Peer && facts.state == TunnelState::Established {
            let new = || ConnectedLac { profile: facts.profile.clone(), tunnels: Vec::new() };
            lacs.entry((facts.host_name.clone(), facts.peer.ip())).or_insert_with(new).tunnels.push(id);
        }
    });
    lacs
}

/// Returns the series key and the tunnels of the LAC or `[[lac]]` with this name.
pub(super) fn resolve_lac(
    shared: &NodeHandles,
    name: &str,
) -> Result<(SeriesKey, BTreeSet<TunnelId>), ApiError> {
    if shared.config.load().lac_named(name).is_some() {
        let tunnels = shared.directory.tunnels_where(|facts| *facts.profile == *name);
        return Ok((SeriesKey::of_profile(name), tunnels));
    }
    let (host, at) =
        name.rsplit_once('@').filter(|(_, at)| at.parse::<IpAddr>().is_ok()).unwrap_or((name, name));
    let (is_both, wanted, at) = (host != name, names::bytes(host), at.parse::<IpAddr>().ok());
    let is_match = |((host_name, address), _): &((Arc<[u8]>, IpAddr), ConnectedLac)| {
        let fits = [names::eq_folded(host_name, &wanted), at == Some(address.to_canonical())];
        if is_both { fits == [true; 2] } else { fits.contains(&true) }
    };
    match &Vec::from_iter(connected(shared).into_iter().filter(is_match))[..] {
        [((host_name, address), lac)] => {
            Ok((SeriesKey::of_lac(*address, host_name), lac.tunnels.iter().copied().collect()))
        }
        // The series of a LAC outlives its tunnels.
        [] if let Some(address) = at.filter(|_| is_both) => {
            Ok((SeriesKey::of_lac(address, &wanted), BTreeSet::new()))
        }
        [] => Err(ApiError::not_found(format!(
            "no [[lac]] section and no connected LAC is called \"{}\"; see \"holdfast lacs\"",
            names::printable(name)
        ))),
        [((host_name, address), _), more @ ..] => Err(ApiError::bad_request(format!(
            "{} LACs match; select one by its host name and address, such as {}@{address}",
            more.len() + 1,
            names::escape_for_display(host_name)
        ))),
    }
}

fn report(series: &TimeSeries, width: BinWidth, found: &QueryResult) -> SeriesReport {
    SeriesReport {
        now_unix_s: clock::unix().as_secs(),
        bin_seconds: width.seconds(),
        bins: series.0.iter().map(|(start, bin)| measurement(*start, bin)).collect(),
        missing_nodes: found.missing.iter().map(|node| node.get()).collect(),
    }
}
