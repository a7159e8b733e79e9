//! Renders a session table as text, with the values that the daemon decodes from it. The expected texts for
//! table version 11 were generated with the decoders of commit 05707f7.

use std::path::Path;
use std::time::Duration;

use holdfast_cluster::log::DiskLog;
use holdfast_cluster::records::{
    Expiry, MultiLine, NasAttributes, PppRow, Prefix, Quota, RouteTags, ServiceSources, SessionRow, Silence,
    TunnelRow, Vrf,
};
use holdfast_cluster::{NodeId, Replica, ReplicaConfig, Table};
use holdfast_lns::admission::sccrq_duplicates;
use holdfast_lns::line_percent_and_overhead::{self, LineRatePolicy};
use holdfast_lns::rows::session_kind::{L2tpCall, SessionKind};
use holdfast_lns::rows::{ethernet, ipsec, mppe, terminating, v3};
use holdfast_lns::{Now, rows, tunnel};

/// Appends a line, unless the value is absent or empty.
macro_rules! show {
    ($text:expr, $($name:literal: $value:expr),* $(,)?) => {$(
        let value = format!("{:?}", $value);
        if !matches!(value.as_str(), "None" | "[]") {
            $text.push_str(&format!("  {}: {value}\n", $name));
        }
    )*};
}

pub(crate) fn open(directory: &Path) -> Replica {
    let log = DiskLog::open(directory).expect("the log opens");
    let opened = Replica::open(ReplicaConfig::single(NodeId::new(1), 1), log);
    opened.expect("the log replays").0
}

pub(crate) fn table(table: &Table) -> String {
    // The digest covers the encoding of all fields, including those that are not shown.
    let mut text = format!("version {}, digest {:016x}\n", table.version(), table.digest());
    for (address, length) in table.shared_networks().iter() {
        text += &format!("shared network {address}/{length}\n");
    }
    for (id, found) in table.tunnels() {
        text += &format!("\ntunnel {id} {}\n", found.row().profile);
        tunnel(&mut text, found.row());
        show!(text, "NAS": found.extensions().get::<NasAttributes>());
        for (session_id, row) in found.sessions() {
            text += &format!(
                "session {session_id} {:?}\n",
                String::from_utf8_lossy(row.user().unwrap_or_default())
            );
            session(&mut text, row);
            if let Some(list) = found.session_extensions(session_id) {
                show!(text, "quota": list.get::<Quota>(), "expiry": list.get::<Expiry>(), "vrf": list.get::<Vrf>());
                show!(text, "multi-line": list.get::<MultiLine>(), "silence": list.get::<Silence>());
                show!(text, "route tags": list.get::<RouteTags>(), "NAS": list.get::<NasAttributes>());
                show!(text, "sources": list.get::<ServiceSources>());
            }
            row.ppp.iter().for_each(|row| ppp(&mut text, row));
        }
    }
    text += "\naccounting\n";
    for record in table.outbox() {
        show!(text, "record": (record.kind, record.tunnel, &record.session.acct_session_id));
        if let Some(list) = table.pending_extensions(record.sequence) {
            show!(text, "NAS": list.get::<NasAttributes>(), "vrf": list.get::<Vrf>());
        }
    }
    text
}

fn tunnel(text: &mut String, row: &TunnelRow) {
    let now = Now { monotonic: Duration::ZERO, table_ms: 0, elapsed_ms: 0 };
    let restored = rows::snapshot(row, &[], now, Duration::ZERO);
    show!(text,
        "state": (restored.state, row.initiator(), restored.ns, restored.nr),
        "peer": (rows::peer(row), String::from_utf8_lossy(&restored.peer.host_name), row.peer_tunnel_id),
        "window": restored.peer.receive_window,
        "request": (!row.dialled).then(|| sccrq_duplicates::ExistingPeerTunnel::of_row(restored.local, row)),
        "endpoint": tunnel::dialled_endpoint(row).map(|endpoint| endpoint.to_string()),
        "ipsec": ipsec::mode(row),
        "control": v3::control(row),
        "static": ethernet::is_static(row).then_some(true),
    );
}

fn session(text: &mut String, row: &SessionRow) {
    let wire = v3::pseudowire(row);
    let limits = line_percent_and_overhead::limits(row);
    show!(text,
        "kind": (SessionKind::of(row), L2tpCall::of(row)),
        "state": (row.state(), if row.is_open() { "open" } else { "not open" }),
        "ending": terminating::cause(row),
        "sequenced": row.sequencing_required.then_some(row.sequence_reserved),
        "pseudowire": wire,
        "cookies": wire.as_ref().map(|wire| [&wire.send, &wire.receive].map(|format| hex::encode(format.cookie.as_bytes()))),
        "ethernet": row.ethernet(),
        "line rates": Vec::from_iter(LineRatePolicy::of(row).into_iter().filter(LineRatePolicy::is_set)),
        "limit up": limits.up,
        "limit down": limits.down,
        "dns": rows::dns_servers(row),
    );
}

fn ppp(text: &mut String, row: &PppRow) {
    let networks =
        |all: &[Prefix]| Vec::from_iter(all.iter().filter_map(|prefix| Some((prefix.ip()?, prefix.length))));
    show!(text,
        "link": rows::open_link(row),
        "addresses": networks(&row.addresses),
        "routes": networks(&row.routes),
        "service": row.service,
        "mppe": mppe::checkpoint(row).map(|keys| [keys.send, keys.receive].map(|chain| hex::encode(chain.to_bytes()))),
        "online after 1000 s": row.lasted(1_000_000),
    );
}
