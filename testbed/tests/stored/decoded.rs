//! Renders a session table as text, with the values that the daemon decodes from it. The expected texts for
//! table version 11 were generated with the decoders of commit 05707f7.

use std::path::Path;
use std::time::Duration;

use holdfast_cluster::log::DiskLog;
use holdfast_cluster::records::{PppRow, Prefix, SessionRow, TunnelRow};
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
    format!("version {}, digest {:016x}\n{}", table.version(), table.digest(), rows(table))
}

pub(crate) fn rows(table: &Table) -> String {
    let mut text = String::new();
    for (address, length) in table.shared_networks().iter() {
        text += &format!("shared network {address}/{length}\n");
    }
    show!(text, "blackholes": Vec::from_iter(table.blackholes().iter()), "intercepts": Vec::from_iter(table.intercepts().values()));
    for (id, found) in table.tunnels() {
        text += &format!("\ntunnel {id} {}\n", found.row().profile);
        tunnel(&mut text, found.row());
        show!(text, "NAS": found.row().notes.nas);
        for (session_id, row) in found.sessions() {
            text += &format!(
                "session {session_id} {:?}\n",
                String::from_utf8_lossy(row.user().unwrap_or_default())
            );
            session(&mut text, row);
            let grant = &row.grant;
            show!(text, "quota": grant.quota, "expiry": grant.expires_unix_s, "vrf": grant.vrf);
            show!(text, "multi-line": grant.multi_line, "silence": row.marks.silent_since_unix_s);
            show!(text, "NAS": row.nas, "sources": grant.sources, "intercept": grant.intercept);
            row.ppp.iter().for_each(|link| ppp(&mut text, link, row));
        }
    }
    text += "\naccounting\n";
    for record in table.outbox() {
        show!(text, "record": (record.kind, record.tunnel, &record.session.acct_session_id));
        show!(text, "NAS": record.nas, "vrf": record.session.grant.vrf);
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
        "ethernet": row.ethernet,
        "line rates": Vec::from_iter(LineRatePolicy::of(&row.grant).into_iter().filter(LineRatePolicy::is_set)),
        "limit up": limits.up,
        "limit down": limits.down,
        "dns": rows::dns_servers(row),
    );
}

fn ppp(text: &mut String, row: &PppRow, SessionRow { grant, .. }: &SessionRow) {
    let networks =
        |all: &[Prefix]| Vec::from_iter(all.iter().filter_map(|prefix| Some((prefix.ip()?, prefix.length))));
    show!(text,
        "link": rows::open_link(row),
        "addresses": networks(&grant.addresses),
        "routes": networks(&Vec::from_iter(grant.routes.iter().map(|route| route.network.clone()))),
        "route tags": Some(Vec::from_iter(grant.routes.iter().map(|route| route.tag))).filter(|tags| tags.iter().any(|tag| *tag != 0)),
        "wide netmask": grant.routes.iter().position(|route| route.is_wide_netmask),
        "service": Some(&grant.service).filter(|service| **service != Default::default()),
        "mppe": mppe::checkpoint(row).map(|keys| [keys.send, keys.receive].map(|chain| hex::encode(chain.to_bytes()))),
        "online after 1000 s": row.lasted(1_000_000),
    );
}
