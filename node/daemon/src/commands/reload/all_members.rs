//! Reloads several members in two steps: each validates its own file, and then each applies exactly that file.

use std::collections::BTreeMap;

use holdfast_api::{
    ApiError, ClusterReloadReport, ErrorCode, MemberReload, ReloadOptions, ReloadReport, ReloadResult,
};
use holdfast_cluster::NodeId;
use holdfast_config::Config;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::Plan;
use crate::NodeBackend;
use crate::cluster::frozen_queries;
use crate::cluster::member_rpc::MemberRequest;

/// Digests of a file. They cover secrets, so only members see them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The settings that must be equal on all members, by section and key.
    shared: BTreeMap<String, BTreeMap<String, u64>>,
    /// The reported changes, which include the node's own settings.
    changes: u64,
}

type Validated = (MemberReload, Option<Fingerprint>);

impl Fingerprint {
    pub(super) fn of(file: &Config, report: &ReloadReport) -> Self {
        let (mut contexts, mut changes) = (BTreeMap::new(), Context::new(&SHA256));
        let mut add = |section: &'static str, key: &'static str, value: &[u8]| {
            let context = contexts.entry((section, key)).or_insert_with(|| Context::new(&SHA256));
            context.update(&(value.len() as u64).to_be_bytes());
            context.update(value);
        };
        file.visit_shared(&mut add);
        for (id, member) in BTreeMap::from_iter(file.members.iter().map(|member| (member.id, member))) {
            add(
                "[[member]]",
                Config::ENTRIES,
                format!("{id} {} {}", member.address, member.witness).as_bytes(),
            );
        }
        report.applied.iter().chain(&report.needs_restart).for_each(|text| changes.update(text.as_bytes()));
        let finish = |context: Context| {
            u64::from_be_bytes(*context.finish().as_ref().first_chunk().expect("32 bytes"))
        };
        let mut shared = BTreeMap::<String, BTreeMap<_, _>>::new();
        for ((section, key), context) in contexts {
            shared.entry(section.to_owned()).or_default().insert(key.to_owned(), finish(context));
        }
        Self { shared, changes: finish(changes) }
    }

    /// Compares what both have: a witness uses fewer sections, and another release may know other keys.
    fn differences(&self, other: &Self) -> Vec<String> {
        let of_section = |(section, own): (&String, &BTreeMap<String, u64>)| {
            let theirs = other.shared.get(section)?;
            let keys = own.iter().filter(|(key, digest)| theirs.get(*key).is_some_and(|it| it != *digest));
            match Vec::from_iter(keys.map(|(key, _)| key.as_str())).as_slice() {
                [] => None,
                [Config::ENTRIES, ..] => Some(section.clone()),
                keys => Some(format!("{section} ({})", keys.join(", "))),
            }
        };
        self.shared.iter().filter_map(of_section).collect()
    }
}

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fingerprint").finish_non_exhaustive()
    }
}

/// The first step, on this node.
pub(crate) async fn validate(backend: &NodeBackend) -> Result<Validated, ApiError> {
    frozen_queries::refuse_if_frozen(&backend.shared)?;
    let mut plan = Plan::of_own_file(backend, true)
        .await
        .map_err(|text| ApiError::new(ErrorCode::Configuration, text))?;
    let fingerprint = plan.fingerprint.take();
    Ok((plan.summary(), fingerprint))
}

/// Runs both steps. A refused file is part of the report, and no error.
pub async fn reload_members(
    backend: &NodeBackend,
    options: ReloadOptions,
) -> Result<ClusterReloadReport, ApiError> {
    let (rpc, me) = (backend.member_rpc()?, backend.shared.config.load().node.id);
    let nodes = rpc.all_members().into_iter().filter(|node| options.all || *node == me);
    let (mut members, mut files) = (BTreeMap::new(), BTreeMap::new());
    for (node, answer) in
        rpc.ask_each::<Validated>(nodes.map(|node| (node, MemberRequest::ValidateFile))).await
    {
        let (member, file) =
            answer.unwrap_or_else(|error| (failure(node, error, ReloadResult::Absent), None));
        members.insert(node, member);
        files.extend(file.map(|file| (node, file)));
    }
    let differences = differences(&files);
    let obstacle = |member: &MemberReload| match member.result {
        ReloadResult::Refused => Some(format!("node {} refuses its file", member.node)),
        ReloadResult::Absent if !options.force => {
            Some(format!("node {} is absent (--force reloads the others)", member.node))
        }
        _ => None,
    };
    let mut obstacles = Vec::from_iter(members.values().filter_map(obstacle));
    if !differences.is_empty() && !options.force {
        obstacles.push("the files differ (copy the change to all members, or use --force)".to_owned());
    }
    if obstacles.is_empty() && !options.dry_run {
        let requests = files.into_iter().map(|(node, file)| (node, MemberRequest::ApplyFile(file)));
        for (node, answer) in rpc.ask_each(requests).await {
            let applied = |changes| MemberReload {
                node: node.get(),
                result: ReloadResult::Applied,
                errors: Vec::new(),
                changes,
            };
            members.insert(
                node,
                answer.map_or_else(|error| failure(node, error, ReloadResult::Unconfirmed), applied),
            );
        }
    }
    Ok(ClusterReloadReport { obstacles, differences, members: members.into_values().collect() })
}

fn failure(node: NodeId, error: ApiError, if_silent: ReloadResult) -> MemberReload {
    let (result, text) = match error.code {
        ErrorCode::Configuration => (ReloadResult::Refused, error.message),
        ErrorCode::Internal => (
            if_silent,
            format!("{}; if it runs an older release, run \"holdfast reload\" there", error.message),
        ),
        _ => (if_silent, error.message),
    };
    let errors = text.lines().map(str::to_owned).collect();
    MemberReload { node: node.get(), result, errors, changes: ReloadReport::default() }
}

/// Compares each file with the one that most others agree with.
fn differences(files: &BTreeMap<NodeId, Fingerprint>) -> Vec<String> {
    let agreeing =
        |file: &Fingerprint| files.values().filter(|other| file.differences(other).is_empty()).count();
    let Some((first, usual)) = files.iter().rev().max_by_key(|(_, file)| (file.shared.len(), agreeing(file)))
    else {
        return Vec::new();
    };
    let different =
        files.iter().map(|(node, file)| (node, usual.differences(file))).filter(|(_, it)| !it.is_empty());
    different
        .map(|(node, it)| {
            format!("the file of node {node} differs from that of node {first} in {}", it.join(", "))
        })
        .collect()
}
