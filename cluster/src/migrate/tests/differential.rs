//! Compares this release with release 0.4.0 on random logs in the old encoding, valid and damaged.
//!
//! `release-0.4.0.txt` has a checksum for each seed: of whether 50d8bc7 accepted each command, and of its
//! `Table::digest` after each entry. A change to the generator needs new checksums. The test then fails and saves the
//! logs; apply them with that commit's `Table::apply_extended`, and sum the results as [`check_seed`] does.

use std::net::{Ipv4Addr, SocketAddr};

use holdfast_protocol::TunnelId;
use prost::Message;

use super::{clear, entry, set};
use crate::commands::command::Kind;
use crate::commands::{
    Acknowledge, Command, CommandBatch, FinalTraffic, Finalize, Raise, RemoveSession, RemoveTunnel,
    SessionKey, StopTime, Tick,
};
use crate::migrate::extensions::{MULTI_LINE, NAS, QUOTA, VRF};
use crate::migrate::v17::session_change::Change;
use crate::migrate::v17::{self, ExtensionChange};
use crate::records::{Identity, LineAttribute, MultiLine, NasAttributes, Prefix, Quota, Service, Vrf};
use crate::table::Table;
use crate::testing::{first_generation, take, through_snapshot};

const SEEDS: u64 = 400;
const ENTRIES: u64 = 120;

struct Generator {
    state: u64,
    table: Table,
    /// Whether the log may have values that no release writes.
    has_damage: bool,
}

impl Generator {
    /// SplitMix64.
    fn below(&mut self, limit: u32) -> u32 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let value = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((value ^ (value >> 31)) % u64::from(limit)) as u32
    }

    fn one_in(&mut self, count: u32) -> bool {
        self.below(count) == 0
    }

    fn damage(&mut self, count: u32) -> bool {
        self.has_damage && self.one_in(count)
    }

    fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u32) as usize].clone()
    }

    fn some<T>(&mut self, most: u32, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(most + 1)).map(|_| make(self)).collect()
    }

    fn address(&mut self) -> Prefix {
        Prefix::host(Ipv4Addr::new(100, 64, 0, self.below(5) as u8).into())
    }

    fn command(&mut self) -> Command {
        let tunnel_id = 1 + self.below(3);
        let stored =
            TunnelId::new(tunnel_id as u16).and_then(|id| self.table.tunnel(id)).map(|it| it.row().clone());
        let (generation, sequence) = (first_generation(1), u64::from(self.below(20)));
        let mut extensions_v17 = Vec::new();
        let kind = match (self.below(24), stored) {
            (0, _) => {
                let now_ms = self.table.now_ms() + u64::from(self.below(9_000));
                return Tick { now_ms, unix_s: now_ms / 900, missed_ms: 500 }.into();
            }
            (1, _) if self.one_in(3) => {
                return Raise { version: (self.table.version() + self.below(4)).min(17) }.into();
            }
            (1, _) => return Acknowledge { sequences: vec![sequence] }.into(),
            (2, _) => {
                let records = vec![FinalTraffic { sequence, traffic: Some(Default::default()) }];
                let times = self.some(1, |_| StopTime { sequence, elapsed_ms: 3 });
                return Finalize { records }.with_stop_times(times);
            }
            (3, _) => return RemoveTunnel { tunnel_id, generation }.into(),
            (4, _) | (_, None) => {
                Kind::CreateTunnelV17(v17::CreateTunnel { generation, row: Some(self.tunnel(tunnel_id)) })
            }
            (_, Some(row)) => {
                let revision = row.revision + self.pick(&[1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0, 2]);
                let update = self.one_in(if row.state == 0 { 2 } else { 40 }).then(|| self.update(row.state));
                let sessions = self.some(3, |it| it.session_change(&mut extensions_v17));
                let change = v17::ChangeTunnel {
                    tunnel_id,
                    generation,
                    revision,
                    update,
                    sessions,
                    ..Default::default()
                };
                Kind::ChangeTunnelV17(change)
            }
        };
        while self.one_in(if self.table.version() < 12 { 20 } else { 3 }) {
            let session_id = if self.damage(50) { 1 << 16 } else { self.below(6) };
            extensions_v17.push(self.extension(session_id));
        }
        Command { kind: Some(kind), extensions_v17 }
    }

    fn tunnel(&mut self, tunnel_id: u32) -> v17::TunnelRow {
        let dialled = self.one_in(3);
        v17::TunnelRow {
            tunnel_id,
            dialled,
            local: Some(SocketAddr::from(([192, 0, 2, 1], 1701)).into()),
            peer: Some(SocketAddr::from(([198, 51, 100, 1], 1701)).into()),
            peer_tunnel_id: if dialled { 0 } else { tunnel_id },
            protocol_version: 0x100 | if self.damage(5) { self.below(16) } else { self.below(3) } << 16,
            peer_window: 4,
            sccrq_hash: if self.damage(8) {
                vec![0xff]
            } else {
                self.pick(&[b"lns:1701", b"far:1701"]).to_vec()
            },
            control: if self.damage(5) {
                vec![0xff]
            } else {
                self.pick(&[&[][..], &[], &[8, 3, 0x18, 7]]).to_vec()
            },
            vendor_name: vec![0; if self.damage(8) { 16_300 + self.below(60) as usize } else { 3 }],
            ..Default::default()
        }
    }

    fn update(&mut self, state: i32) -> v17::TunnelUpdate {
        let answer = v17::TunnelAnswer {
            host_name: b"far".to_vec(),
            control: self.pick(&[None, Some(vec![8, 3, 0x18, 9])]),
        };
        v17::TunnelUpdate {
            state: Some(state + self.pick(&[1, 1, 1, 0, 2])),
            peer_window: self.pick(&[None, Some(16), Some(0x06a6_0010)]),
            peer_tunnel_id: self.pick(&[None, Some(9)]),
            host_name: self.pick(&[None, Some(b"far".to_vec()), Some(answer.encode_to_vec())]),
            ..Default::default()
        }
    }

    fn session_change(&mut self, extensions: &mut Vec<ExtensionChange>) -> v17::SessionChange {
        let session_id = 1 + self.below(5);
        if self.one_in(12) {
            return v17::SessionChange {
                change: Some(Change::Remove(RemoveSession { session_id, terminate_cause: 1, reason: None })),
            };
        }
        if self.table.version() >= 12 {
            extensions.extend(self.some(2, |it| it.extension(session_id)));
        }
        let line = |it: &mut Self| match it.damage(4) {
            true => LineAttribute { number: 0x1_0000 + it.below(4), value: vec![0xff] },
            false => LineAttribute {
                number: it.pick(&[1, 129, 0x1_0000, 0x1_0001, 0x1_0002]),
                value: vec![0x12, 2, 8, 90],
            },
        };
        let row = v17::SessionRow {
            session_id,
            state: i32::from(!self.one_in(10)),
            acct_session_id: format!("{session_id}-{}", self.one_in(8)),
            calling_number: vec![0; if self.damage(30) { 16_200 + self.below(200) as usize } else { 3 }],
            line: self.some(2, line),
            ppp: (!self.one_in(4)).then(|| self.ppp()),
            ..Default::default()
        };
        let replaces = self.one_in(8).then(|| SessionKey {
            tunnel_id: 1 + self.below(3),
            session_id: 1 + self.below(5),
            any_user: self.one_in(2),
        });
        v17::SessionChange { change: Some(Change::Put(v17::PutSession { row: Some(row), replaces })) }
    }

    fn ppp(&mut self) -> v17::PppRow {
        let ncp = |it: &mut Self| {
            let protocol =
                if it.damage(10) { 7 } else { it.pick(&[0x8021, 0x8021, 0x8057, 0, 0x8031, 0x80fd, 0xc021]) };
            let open = !it.one_in(4);
            let request_hash = vec![1; if open { 8 } else { 0 }];
            v17::NcpRow {
                protocol,
                open,
                request_hash,
                request_id: it.below(3),
                local: vec![1; 4],
                peer: vec![2; 4],
                ..Default::default()
            }
        };
        let routes = self.some(2, |it| Prefix { address: vec![100, 64, 0, 0], length: it.pick(&[24, 29]) });
        let opened_ms = self.pick(&[0, 1, 2, self.table.now_ms()]);
        v17::PppRow {
            user: vec![b'a' + self.below(2) as u8],
            ncps: self.some(3, ncp),
            addresses: self.some(1, Self::address),
            route_metrics: if self.one_in(6) {
                Vec::new()
            } else {
                routes.iter().map(|_| self.below(2)).collect()
            },
            routes,
            opened_ms,
            opened_elapsed_ms: self.pick(&[0, opened_ms, opened_ms + 5]),
            session_timeout: self.below(2),
            service: self
                .pick(&[None, None, Some(0), Some(8)])
                .map(|rate_up| Service { rate_up, ..Default::default() }),
            identity: self
                .one_in(2)
                .then(|| Identity { server_group: "default".into(), ..Default::default() }),
            ..Default::default()
        }
    }

    fn extension(&mut self, session_id: u32) -> ExtensionChange {
        let new = match self.below(16) {
            0 => return clear(session_id, self.pick(&[1, 2, 3, 4, 4, 5, 9, 9_000])),
            // An invalid NAS entry is left out: a pending record does not keep it, and no release writes one.
            1 if self.has_damage => {
                let size = self.pick(&[1, 1, 1, 9_000]);
                Some(entry(self.pick(&[0, 2, 3, 4, 7, 8, 9_000]), self.one_in(2), &vec![0xff; size]))
            }
            2 if self.table.version() >= 15 || self.one_in(8) => {
                VRF.entry(Some(&Vrf { id: self.pick(&[1, 1, 1, 1, 2, 0]), name: "red".into() }))
            }
            3 => QUOTA.entry(Some(&Quota { total: self.below(3).into(), ..Default::default() })),
            4 => NAS.entry(Some(&NasAttributes {
                identifier: self.pick(&["a", "b"]).into(),
                ..Default::default()
            })),
            5 => Some(entry(8, false, &[0x0a, 1, self.below(2) as u8])),
            6 => Some(entry(self.pick(&[1, 5, 11]), false, &[8, 7])),
            7 => Some(entry(self.pick(&[2, 13]), true, &[8, 7])),
            8 => Some(entry(self.pick(&[6, 10, 12]), false, &[])),
            _ => {
                let shared = (0..8).map(|_| self.address()).collect();
                MULTI_LINE.entry(Some(&MultiLine { is_named: self.one_in(6), shared, ..Default::default() }))
            }
        };
        set(session_id, new.expect("it has a value"))
    }
}

#[derive(Default)]
struct Run {
    checksum: u64,
    /// The entries, each with its length in front.
    log: Vec<u8>,
    accepted: usize,
    sessions: usize,
}

fn check_seed(seed: u64) -> Run {
    let mut generator = Generator { state: seed, table: Table::new(), has_damage: seed.is_multiple_of(3) };
    let version = generator.pick(&[1, 3, 5, 9, 11, 12, 14, 15, 16, 17, 17, 17, 17, 17]);
    let (mut run, mut restored) = (Run::default(), Table::new());
    for index in 1..=ENTRIES {
        let commands = match index {
            1 => vec![take([0], 1, 1).into(), Raise { version }.into()],
            _ => vec![generator.command()],
        };
        let batch = CommandBatch { origin: 1, commands, ..CommandBatch::default() };
        run.log.extend(batch.encode_length_delimited_to_vec());
        restored.apply(index, batch.clone(), &mut Vec::new());
        let results = generator.table.apply(index, batch, &mut Vec::new());
        let is_accepted = results.iter().all(|result| result.is_accepted());
        run.accepted += usize::from(is_accepted);
        run.checksum = run.checksum.rotate_left(5) ^ generator.table.digest() ^ u64::from(is_accepted);
        if index.is_multiple_of(25) {
            restored = through_snapshot(&restored);
        }
    }
    run.sessions = generator.table.session_count();
    // Members must agree after the finalization too, whether they had the log or snapshots.
    let digests = [generator.table, restored].map(|mut table| {
        let batch = CommandBatch { commands: vec![Raise { version: 18 }.into()], ..CommandBatch::default() };
        table.apply(ENTRIES + 1, batch, &mut Vec::new());
        [table.digest(), through_snapshot(&table).digest()]
    });
    assert!(
        digests.as_flattened().iter().all(|digest| *digest == digests[0][0]),
        "seed {seed}: {digests:x?}"
    );
    run
}

#[test]
fn old_logs_give_the_same_results_and_snapshots_as_in_release_0_4_0() {
    let runs = Vec::from_iter((0..SEEDS).map(check_seed));
    assert!(runs.iter().map(|run| run.accepted).sum::<usize>() > (SEEDS * ENTRIES / 3) as usize);
    assert!(runs.iter().map(|run| run.sessions).sum::<usize>() > 3 * SEEDS as usize);
    let mut expected = include_str!("release-0.4.0.txt").split_whitespace();
    if let Some(seed) = runs.iter().position(|run| expected.next() != Some(&format!("{:016x}", run.checksum)))
    {
        let directory = tempfile::tempdir().expect("a temporary directory").keep();
        for (seed, run) in runs.iter().enumerate() {
            std::fs::write(directory.join(format!("{seed:03}")), &run.log)
                .expect("the directory is writable");
        }
        panic!("seed {seed} differs from release 0.4.0; the logs are in {directory:?}");
    }
}
