//! Describes what changed profiles and secrets do to open tunnels.

use std::collections::BTreeMap;

use holdfast_api::frontend::human;
use holdfast_cluster::Initiator;
use holdfast_cluster::records::TunnelState;
use holdfast_config::{Config, LacConfig, Secret};
use holdfast_dataplane::ipsec::Protection;
use holdfast_lns::rows::ethernet;
use holdfast_table::indexes::directory::TunnelIndexEntry;

use super::plan::Finding::{self, Conflict, Effect};
use crate::NodeBackend;

/// The most tunnels that one sentence names.
const TUNNELS_SHOWN: usize = 20;

/// A section's `secret` and `previous_secret`.
type Secrets<'c> = [&'c Option<Secret>; 2];

pub(super) fn find(backend: &NodeBackend, old: &Config, new: &Config) -> Vec<Finding> {
    if (&old.lacs, &old.sites, &old.forwards) == (&new.lacs, &new.sites, &new.forwards) {
        return Vec::new();
    }
    let (directory, mut found) = (&backend.shared.directory, BTreeMap::<_, Vec<_>>::new());
    let (ipsec, all) = ([old, new].map(Config::ipsec_rules), directory.all_tunnels());
    let tunnels = all.into_iter().filter_map(|id| Some((id, directory.tunnel(id)?)));
    for (id, tunnel) in tunnels.filter(|(_, it)| it.state == TunnelState::Established) {
        let name = tunnel.profile_in(old);
        let is_blocked = ipsec
            .each_ref()
            .map(|it| matches!(it.protection(tunnel.ipsec, tunnel.local, tunnel.peer), Protection::Conflict));
        let findings = match tunnel.initiator {
            Initiator::Local => of_outbound(&tunnel, old, new),
            Initiator::Peer if is_blocked == [false, true] => {
                vec![Effect(
                    "all packets are dropped and the sessions end, because the IPsec mode changes".to_owned(),
                )]
            }
            Initiator::Peer => of_inbound(
                &tunnel,
                old,
                new,
                backend.process.reloads.predates_secret(name, tunnel.created_ms),
            ),
        };
        for finding in findings {
            found
                .entry((name.to_owned(), finding))
                .or_default()
                .push(format!("{id} with {}", tunnel.peer.ip()));
        }
    }
    found.into_iter().map(|((name, finding), tunnels)| sentence(&name, finding, &tunnels)).collect()
}

fn sentence(profile: &str, mut finding: Finding, tunnels: &[String]) -> Finding {
    let (Conflict(text) | Effect(text)) = &mut finding;
    let shown = tunnels[..tunnels.len().min(TUNNELS_SHOWN)].join(", ");
    let more = if tunnels.len() > TUNNELS_SHOWN { " and more" } else { "" };
    *text =
        format!("{profile}, {} ({shown}{more}): {text}", human::count(tunnels.len() as u64, "open tunnel"));
    finding
}

fn has_digests(tunnel: &TunnelIndexEntry) -> bool {
    tunnel.control.as_ref().is_some_and(|control| control.digest.is_some())
}

fn secrets(lac: &LacConfig) -> Secrets<'_> {
    [&lac.secret, &lac.previous_secret]
}

fn of_outbound(tunnel: &TunnelIndexEntry, old: &Config, new: &Config) -> Vec<Finding> {
    let both = [old, new].map(|config| match tunnel.profile.strip_prefix(ethernet::PREFIX) {
        Some(lac) => config.lac_named(lac).map(secrets),
        None => {
            config.site(&tunnel.profile).map(|site| [&site.secret, &site.previous_secret]).or_else(|| {
                config.forwards.iter().find(|it| it.name == *tunnel.profile).map(|it| [&it.secret, &None])
            })
        }
    });
    match both {
        [Some(before), Some(after)] if has_digests(tunnel) => {
            Vec::from_iter(lost_secret(tunnel, before, after, true))
        }
        [Some([before @ Some(_), _]), Some([after, _])] if before != after => {
            vec![Effect("hidden AVPs from the peer fail while it uses the old secret".to_owned())]
        }
        _ => Vec::new(),
    }
}

fn lost_secret(
    tunnel: &TunnelIndexEntry,
    before: Secrets<'_>,
    after: Secrets<'_>,
    may_use_previous: bool,
) -> Option<Finding> {
    let harm = if has_digests(tunnel) { "control messages fail" } else { "calls with hidden AVPs fail" };
    match before.map(|secret| secret.is_some() && !after.contains(&secret)) {
        [true, _] => Some(Conflict(format!(
            "{harm} while the peer uses the old secret; keep that secret as previous_secret, or disconnect these \
             tunnels first"
        ))),
        _ if has_digests(tunnel) && tunnel.is_authenticated && before[0].is_none() && after[0].is_some() => {
            Some(Effect(format!("{harm} until the peer has the secret too")))
        }
        [_, true] if may_use_previous => {
            Some(Effect(format!("{harm} if the peer still uses the previous secret there")))
        }
        _ => None,
    }
}

fn of_inbound(tunnel: &TunnelIndexEntry, old: &Config, new: &Config, predates_secret: bool) -> Vec<Finding> {
    let name = tunnel.profile_in(old);
    let disconnect = format!("run \"holdfast disconnect --lac {name}\"");
    let conflict = |why: &str| {
        vec![Conflict(format!(
            "{why}; keep a section named \"{}\" for this LAC, or {disconnect} first",
            tunnel.admitted_by
        ))]
    };
    match [old, new].map(|config| tunnel.lac(config)) {
        [None, None] => Vec::new(),
        [Some(before), None] if has_digests(tunnel) && before.secret.is_some() => {
            conflict("every control message needs the secret")
        }
        [Some(_), None] => {
            vec![Effect(format!(
                "new calls are refused; online sessions stay, without the section's settings, until you {disconnect}"
            ))]
        }
        [before, Some(after)]
            if (after.allowed || has_digests(tunnel)) && !may_inherit(tunnel, before, after) =>
        {
            conflict(&format!("[[lac]] \"{}\" would apply, whose secret the LAC has not proved", after.name))
        }
        [None, Some(after)] => vec![Effect(format!("[[lac]] \"{}\" applies from now on", after.name))],
        [Some(before), Some(after)] => {
            // Only the challenge keeps a LAC from opening new tunnels with the previous secret.
            let may_use_previous = predates_secret || has_digests(tunnel) || !before.require_challenge;
            let effects = [
                (after.name != name)
                    .then(|| format!("[[lac]] \"{}\" applies instead", after.name))
                    .map(Effect),
                lost_secret(tunnel, secrets(before), secrets(after), may_use_previous),
                admission(after, new.lac(&tunnel.host_name, tunnel.peer.ip())).map(Effect),
            ];
            let is_plain = effects.iter().all(Option::is_none) && before != after;
            effects
                .into_iter()
                .flatten()
                .chain(is_plain.then(|| Effect("the change applies to new calls".to_owned())))
                .collect()
        }
    }
}

/// Whether `after` is still meant for this LAC, or for one with the same secret.
fn may_inherit(tunnel: &TunnelIndexEntry, before: Option<&LacConfig>, after: &LacConfig) -> bool {
    let has_same_name = before.map_or(&*tunnel.admitted_by, |lac| &lac.name) == after.name;
    let has_same_secret = |lac: &LacConfig| {
        lac.secret == after.secret || (lac.secret.is_some() && lac.secret == after.previous_secret)
    };
    (has_same_name && after.matches(&tunnel.host_name, tunnel.peer.ip()))
        || before.is_some_and(has_same_secret)
}

/// `matching` is the section that a new tunnel of the LAC would get.
fn admission(own: &LacConfig, matching: Option<&LacConfig>) -> Option<String> {
    match matching.filter(|lac| lac.allowed && own.allowed) {
        None => Some("new calls are refused, and online sessions stay".to_owned()),
        Some(lac) if lac.name == own.name => None,
        Some(lac) => {
            Some(format!("this section still applies, and [[lac]] \"{}\" only to new tunnels", lac.name))
        }
    }
}
