//! Lines that the cluster dials itself, as the daemon does (`actors/sites.rs`).

use std::sync::Arc;

use holdfast::lns::kind::SessionKind;
use holdfast::lns::patience::Patience;
use holdfast::lns::profile::{Assignment, Profile};
use holdfast::lns::session::Grant;
use holdfast::lns::terminate_cause;
use holdfast_cluster::records::{Site, TunnelState};
use holdfast_ppp::{Calling, LinkConfig, Login, Secret};
use holdfast_protocol::avp::ResultCode;
use holdfast_protocol::{Group, SessionIds, TunnelId};

use super::process::Process;
use crate::sim::far;

/// Ticks from one look to the next.
const LOOK: u64 = 20;

/// What a process remembers of each line.
pub(super) type Lines = Vec<Patience>;

fn name(line: usize) -> String {
    format!("line{line}")
}

/// What a tunnel that we have opened is for.
pub(super) fn call_of(profile: &str) -> Option<Site> {
    profile.starts_with("line").then(|| Site {
        name: profile.to_owned(),
        ..Site::default()
    })
}

/// How PPP is spoken with a far end.
pub(super) fn link_config(common: &LinkConfig) -> Arc<LinkConfig> {
    Arc::new(LinkConfig {
        auth: Vec::new(),
        calling: Some(Calling {
            login: Login::new(*b"we", Secret::new("line")).expect("short"),
            address: None,
            peer: b"line".to_vec(),
        }),
        ..common.clone()
    })
}

impl Process {
    pub(super) fn look_at_lines(&mut self) {
        if !self.ticks.is_multiple_of(LOOK) {
            return;
        }
        for line in 0..self.lines.len() {
            let tunnels = self.tunnels_of_line(line);
            let home = Group::new((line * 85 + 7) as u8);
            if tunnels.is_empty() && self.owns(home) {
                self.dial(line);
            }
            let open = tunnels.iter().find(|(_, is_open)| *is_open);
            let chosen = open.or(tunnels.first()).map(|(tunnel, _)| *tunnel);
            if open.is_some() {
                self.lines[line].note_up(self.now);
            }
            for (tunnel, _) in tunnels.iter().filter(|(tunnel, _)| Some(*tunnel) != chosen) {
                let cause = terminate_cause::ADMIN_RESET;
                self.at_tunnel(*tunnel, |core, now| core.close(now, ResultCode::new(1), cause));
            }
        }
    }

    /// Those that are up or may be, the lowest first, and whether the line is open.
    fn tunnels_of_line(&self, line: usize) -> Vec<(TunnelId, bool)> {
        let name = name(line);
        let of_line = self.replica.table().tunnels().filter(|(_, found)| {
            let live = matches!(
                found.row().state(),
                TunnelState::HalfOpen | TunnelState::Established
            );
            live && found.row().profile == name
        });
        of_line
            .map(|(id, found)| (id, found.sessions().any(|(_, row)| row.is_open())))
            .collect()
    }

    fn dial(&mut self, line: usize) {
        let random = self.dice.below(1 << 16) as u16;
        if self.lines[line].dials(self.now, random) {
            self.open_tunnel(&name(line), far::address(line));
        }
    }

    /// What a line is granted; `false`: it is none.
    pub(super) fn grant_line(&mut self, key: SessionIds, serial: u32) -> bool {
        let is_line = self
            .sessions
            .get(&key)
            .is_some_and(|core| SessionKind::of(core.row()).site().is_some());
        if is_line {
            let wishes = Profile {
                ipv4: Some(Assignment::Pool(None)),
                ..Profile::default()
            };
            self.at_session(key.0, key.1, |core, now| {
                core.handle_grant(now, serial, Grant::elsewhere(wishes));
            });
        }
        is_line
    }
}
