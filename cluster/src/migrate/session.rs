//! Converts a session's row.

use std::iter::repeat;
use std::mem::take;
use std::net::IpAddr;

use prost::Message;

use super::extensions::{
    EXPIRY, Extensions, MULTI_LINE, NAS, QUOTA, ROUTE_TAGS, SILENCE, SOURCES, UNEQUAL_DELAYS, UNVERIFIED, VRF,
};
use super::{convert, v17};
use crate::Undecodable;
use crate::records::{
    EthernetRow, Grant, LineAttribute, LineMarks, MppeKeys, NcpRow, Opened, Original, PppRow, PseudowireRow,
    Route, SessionRow,
};
use crate::rows::require;

// The entries of `line` that are not AVPs.
const PSEUDOWIRE: u32 = 1 << 16;
const ETHERNET: u32 = PSEUDOWIRE + 1;
const LINE_RATES: u32 = PSEUDOWIRE + 2;

// The entries of `ncps`.
const IPCP: u32 = 0x8021;
const IPV6CP: u32 = 0x8057;
const SWITCHED: u32 = 0;
const BRIDGED: u32 = 0x8031;
const MPPE: u32 = 0x80fd;
const ENDING: u32 = 0xc021;

/// The entries that a session can lose again.
pub(super) const CLEARABLE_TAGS: &[u32] =
    &[EXPIRY.tag, QUOTA.tag, MULTI_LINE.tag, SILENCE.tag, UNEQUAL_DELAYS.tag, ROUTE_TAGS.tag, SOURCES.tag];

macro_rules! convert_row {
    ($from:expr => $($to:ident)::+ { $($further:tt)* }) => {
        convert!($from => $($to)::+ {
            session_id, peer_session_id, state, created_ms, call_serial, calling_number, called_number, sub_address,
            bearer_type, physical_channel, tx_speed, rx_speed, framing_type, private_group, sequencing_required,
            sequence_reserved, acct_session_id, nas_port, caller; $($further)*
        })
    };
}

macro_rules! convert_ppp {
    ($from:expr => $($to:ident)::+ { $($further:tt)* }) => {
        convert!($from => $($to)::+ {
            local_magic, peer_magic, local_mru, peer_mru, peer_pfc, peer_acfc, auth_method, user; $($further)*
        })
    };
}

pub(super) fn upgrade(old: v17::SessionRow, list: &Extensions) -> SessionRow {
    let mut row = upgrade_fields(old.clone(), list);
    let (again, list_again) = downgrade(&mut row.clone());
    if (&again, &list_again) != (&old, list) {
        let whole = v17::Session { row: Some(old), extensions: list.0.clone(), ..v17::Session::default() };
        row.original = Some(Box::new(Original { encoding: whole.encode_to_vec() }));
    }
    row
}

fn upgrade_fields(mut old: v17::SessionRow, list: &Extensions) -> SessionRow {
    fn entry<M: Message + Default>(line: &[LineAttribute], number: u32) -> Option<M> {
        Some(M::decode(&*line.iter().find(|entry| entry.number == number)?.value).unwrap_or_default())
    }
    let rates: v17::LineRates = entry(&old.line, LINE_RATES).unwrap_or_default();
    let mut ppp = old.ppp.take();
    let grant = Grant {
        vrf: list.get(VRF).map(Box::new),
        multi_line: list.get(MULTI_LINE).map(Box::new),
        line_up: rates.up,
        line_down: rates.down,
        sources: list.get(SOURCES).unwrap_or_default().sources,
        quota: list.get(QUOTA).map(Box::new),
        unverified: list.get(UNVERIFIED).map(Box::new),
        expires_unix_s: list.get(EXPIRY).map(|date| date.unix_s),
        ..ppp.as_mut().map(|ppp| upgrade_grant(ppp, list)).unwrap_or_default()
    };
    convert_row!(old => SessionRow {
        ppp: ppp.map(upgrade_ppp),
        grant,
        coa_requests: old.coa_requests.map(Box::new),
        next_lns: old.next_lns.map(Box::new),
        site: old.site.map(Box::new),
        pseudowire: entry(&old.line, PSEUDOWIRE).map(Box::new),
        ethernet: entry(&old.line, ETHERNET).map(Box::new),
        line: old.line.into_iter().filter(|entry| entry.number < PSEUDOWIRE).collect(),
        nas: list.get(NAS).map(Box::new),
        marks: LineMarks {
            silent_since_unix_s: list.get(SILENCE).map(|date| date.unix_s),
            has_unequal_delays: list.get(UNEQUAL_DELAYS).is_some(),
        },
        ..SessionRow::default()
    })
}

fn upgrade_grant(old: &mut v17::PppRow, list: &Extensions) -> Grant {
    let netmask_at = ends_with_wide_netmask(old).then(|| old.routes.len() - 1);
    let metrics = take(&mut old.route_metrics).into_iter().chain(repeat(0));
    let tags = list.get(ROUTE_TAGS).unwrap_or_default().tags.into_iter().chain(repeat(0));
    let routes = take(&mut old.routes).into_iter().zip(metrics.zip(tags)).enumerate();
    let route = |(at, (network, (metric, tag)))| Route {
        network,
        metric,
        tag,
        is_wide_netmask: netmask_at == Some(at),
    };
    convert!(old => Grant {
        addresses, link_prefix, delegated_prefix, dns6, classes;
        routes: routes.map(route).collect(),
        service: old.service.take().unwrap_or_default(),
        identity: old.identity.take().unwrap_or_default(),
        session_timeout_s: unless_default(old.session_timeout),
        idle_timeout_s: unless_default(old.idle_timeout),
        interim_interval_s: unless_default(old.interim_interval),
        ..Grant::default()
    })
}

fn upgrade_ppp(mut old: v17::PppRow) -> PppRow {
    let mut entry =
        |protocol| Some(old.ncps.remove(old.ncps.iter().position(|ncp| ncp.protocol == protocol)?));
    let [ipcp, ipv6cp] = [IPCP, IPV6CP].map(|protocol| {
        let mut ncp = entry(protocol)?;
        let request_hash = (*ncp.request_hash).try_into().map_or(0, u64::from_be_bytes);
        Some(Box::new(convert!(ncp => NcpRow { open, request_id, local, peer, dns, fixed; request_hash })))
    });
    let marker = |protocol| old.ncps.iter().find(|ncp| ncp.protocol == protocol);
    let opened = match (old.opened_ms, old.opened_elapsed_ms) {
        (0 | 1, 0) => Opened::default(),
        (table_ms, 0) => Opened { table_ms, elapsed_ms: table_ms },
        (table_ms, elapsed_ms) => Opened { table_ms, elapsed_ms },
    };
    convert_ppp!(old => PppRow {
        ipcp,
        ipv6cp,
        mppe: marker(MPPE).map(|keys| Box::new(MppeKeys { send: keys.local.clone(), receive: keys.peer.clone() })),
        passes_frames: old.ncps.iter().any(|ncp| ncp.open),
        opened: (old.opened_ms > 0 || old.opened_elapsed_ms > 0).then_some(opened),
        ending_cause: marker(ENDING).map(|mark| mark.request_id),
    })
}

/// Takes from `row` what the old encoding can express.
pub(super) fn downgrade(row: &mut SessionRow) -> (v17::SessionRow, Extensions) {
    let (grant, date) = (&mut row.grant, |unix_s| v17::Date { unix_s });
    let tags = Vec::from_iter(grant.routes.iter().map(|route| route.tag));
    let list = Extensions::of([
        EXPIRY.entry(grant.expires_unix_s.take().map(date).as_ref()),
        QUOTA.entry(grant.quota.take().as_deref()),
        MULTI_LINE.entry(grant.multi_line.take().as_deref()),
        SILENCE.entry(row.marks.silent_since_unix_s.take().map(date).as_ref()),
        UNEQUAL_DELAYS.entry(take(&mut row.marks.has_unequal_delays).then_some(&())),
        VRF.entry(grant.vrf.take().as_deref()),
        ROUTE_TAGS.entry(tags.iter().any(|tag| *tag != 0).then_some(&v17::RouteTags { tags })),
        NAS.entry(row.nas.take().as_deref()),
        SOURCES.entry(unless_default(v17::ServiceSources { sources: take(&mut grant.sources) }).as_ref()),
        UNVERIFIED.entry(grant.unverified.take().as_deref()),
    ]);
    let passing = if row.ethernet.is_some() { BRIDGED } else { SWITCHED };
    let rates = unless_default(v17::LineRates { up: grant.line_up.take(), down: grant.line_down.take() });
    let entries = [
        row.pseudowire.take().map(|wire| LineAttribute { number: PSEUDOWIRE, value: wire.encode_to_vec() }),
        row.ethernet.take().map(|circuit| LineAttribute { number: ETHERNET, value: circuit.encode_to_vec() }),
        rates.map(|rates| LineAttribute { number: LINE_RATES, value: rates.encode_to_vec() }),
    ];
    let ppp = row.ppp.as_mut().map(|ppp| downgrade_ppp(ppp, grant, passing));
    row.ppp.take_if(|rest| *rest == PppRow::default());
    let _ = row.drop_original();
    let old = convert_row!(row => v17::SessionRow {
        ppp,
        coa_requests: row.coa_requests.take().map(|requests| *requests),
        next_lns: row.next_lns.take().map(|next| *next),
        site: row.site.take().map(|site| *site),
        line: take(&mut row.line).into_iter().chain(entries.into_iter().flatten()).collect(),
    });
    (old, list)
}

fn downgrade_ppp(ppp: &mut PppRow, grant: &mut Grant, passing: u32) -> v17::PppRow {
    let protocols = [(IPCP, ppp.ipcp.take()), (IPV6CP, ppp.ipv6cp.take())].into_iter().filter_map(|(protocol, ncp)| {
        let mut ncp = ncp?;
        let has_request = ncp.open || ncp.request_hash != 0;
        let request_hash = if has_request { ncp.request_hash.to_be_bytes().to_vec() } else { Vec::new() };
        Some(convert!(ncp => v17::NcpRow { open, request_id, local, peer, dns, fixed; protocol, request_hash }))
    });
    let mut ncps = Vec::from_iter(protocols);
    ncps.sort_by_key(|ncp| !ncp.open);
    let marker = |protocol| v17::NcpRow { protocol, ..v17::NcpRow::default() };
    ncps.extend(take(&mut ppp.passes_frames).then(|| v17::NcpRow { open: true, ..marker(passing) }));
    ncps.extend(ppp.mppe.take().map(|keys| v17::NcpRow {
        local: keys.send,
        peer: keys.receive,
        ..marker(MPPE)
    }));
    ncps.extend(ppp.ending_cause.take().map(|request_id| v17::NcpRow { request_id, ..marker(ENDING) }));
    let is_netmask = grant.routes.last().is_some_and(|route| route.is_wide_netmask);
    let (routes, route_metrics) =
        take(&mut grant.routes).into_iter().map(|route| (route.network, route.metric)).unzip();
    let opened = ppp.opened.take();
    let mut old = convert_ppp!(ppp => v17::PppRow {
        ncps,
        routes,
        route_metrics,
        opened_ms: opened.map_or(0, |at| at.table_ms.max(1)),
        opened_elapsed_ms: opened.map_or(0, |at| at.elapsed_ms),
        addresses: take(&mut grant.addresses),
        link_prefix: grant.link_prefix.take(),
        delegated_prefix: grant.delegated_prefix.take(),
        dns6: take(&mut grant.dns6),
        classes: take(&mut grant.classes),
        service: unless_default(take(&mut grant.service)),
        identity: unless_default(take(&mut grant.identity)),
        session_timeout: grant.session_timeout_s.take().unwrap_or(0),
        idle_timeout: grant.idle_timeout_s.take().unwrap_or(0),
        interim_interval: grant.interim_interval_s.take().unwrap_or(0),
    });
    if !is_netmask && ends_with_wide_netmask(&old) {
        old.routes.extend(old.routes.last().cloned());
        old.route_metrics.push(0);
    }
    old
}

/// Whether the last route counts as that of a Framed-IP-Netmask shorter than /28.
fn ends_with_wide_netmask(ppp: &v17::PppRow) -> bool {
    let Some((last, others)) = ppp.routes.split_last() else { return false };
    let (Some(IpAddr::V4(first)), Some(IpAddr::V4(address))) =
        (last.ip(), ppp.addresses.first().and_then(|it| it.ip()))
    else {
        return false;
    };
    last.length < 28
        && (first.to_bits() ^ address.to_bits()).leading_zeros() >= last.length
        && ppp.identity.as_ref().is_some_and(|identity| !identity.server_group.is_empty())
        && ppp.route_metrics.get(others.len()) == Some(&0)
        && !others.contains(last)
}

fn unless_default<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// The row of a table, as table version 17 has it.
pub(super) fn stored(mut row: SessionRow) -> (v17::SessionRow, Extensions) {
    original(&row).unwrap_or_else(|| downgrade(&mut row))
}

fn original(row: &SessionRow) -> Option<(v17::SessionRow, Extensions)> {
    let old = v17::Session::decode(&*row.original.as_ref()?.encoding).ok()?;
    Some((old.row?, Extensions(old.extensions)))
}

/// Fails if the upgrade has dropped an invalid value, or replaced it with a default.
pub(crate) fn check(row: &SessionRow) -> Result<(), Undecodable> {
    let Some((old, list)) = original(row) else { return Ok(()) };
    for LineAttribute { number, value } in &old.line {
        match *number {
            ..PSEUDOWIRE => {}
            PSEUDOWIRE => require(PseudowireRow::decode(&**value).is_ok(), "L2TPv3 session state")?,
            ETHERNET => require(EthernetRow::decode(&**value).is_ok(), "Ethernet pseudowire")?,
            LINE_RATES => require(v17::LineRates::decode(&**value).is_ok(), "line rates")?,
            _ => return Err(Undecodable::Field("line attributes")),
        }
    }
    let is_known = |ncp: &v17::NcpRow| match ncp.protocol {
        IPCP | IPV6CP | SWITCHED | BRIDGED => true,
        MPPE | ENDING => !ncp.open,
        _ => false,
    };
    require(old.ppp.iter().flat_map(|ppp| &ppp.ncps).all(is_known), "network protocols")?;
    list.check()
}
