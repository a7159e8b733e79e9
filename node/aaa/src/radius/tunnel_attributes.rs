//! Parses the next LNSs for tunnel switching from the tunnel attributes of RFC 2868 and Cisco's `vpdn:`
//! pairs.
//!
//! Attributes with the same tag describe one tunnel. Untagged attributes are defaults for all tags (§3.1).

use std::collections::BTreeMap;

use holdfast_config::radius_attributes::dictionary::vendor::{CISCO, cisco};
use holdfast_config::radius_attributes::dictionary::{
    TUNNEL_MEDIUM_IPV4, TUNNEL_MEDIUM_IPV6, TUNNEL_TYPE_L2TP, attribute,
};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::subscriber_profile::{LnsPriority, NextLns};
use holdfast_protocol::Secret;

use super::attributes::Attribute;
use super::classification::split_pair;

/// The keys of Cisco's `vpdn:` pairs that [`read`] understands.
pub(crate) const VPDN_KEYS: &[&str] = &[
    "tunnel-type",
    "tunnel-medium-type",
    "ip-addresses",
    "ip-address",
    "l2tp-tunnel-password",
    "tunnel-id",
    "tunnel-assignment-id",
    "vpdn-group",
    "tunnel-preference",
];

/// Maximum LNSs per reply. The least preferred ones beyond this limit are ignored.
const LNS_MAX: usize = 32;
/// The tag of attributes that have none.
const UNTAGGED: u8 = 0;

const NOT_L2TP: &str = "must be L2TP, the only tunnel type that sessions can be switched to";
const NOT_IP: &str = "must be IPv4 or IPv6, the only media that sessions can be switched over";
const NOT_AN_ENDPOINT: &str = "must list addresses or DNS names of LNSs, each with an optional port";
const UNREADABLE_PASSWORD: &str = "must be encrypted with the RADIUS secret (RFC 2868 §3.5) and not be empty";

/// An unusable attribute: its index, and a description of the expected value.
pub(crate) type InvalidAttribute = (usize, &'static str);

/// What the tunnel attributes of a reply say.
pub(super) struct NamedTunnels {
    /// The usable LNSs in order of preference.
    pub next: Vec<NextLns>,
    pub wrong: Vec<InvalidAttribute>,
    /// All valid endpoints, also those of unusable tunnels.
    pub endpoints: Vec<LnsAddressOrHostname>,
    /// The index of the last attribute that lists endpoints, whether they are valid or not.
    pub last_endpoints: Option<usize>,
}

pub(super) fn read<'a>(attributes: impl Iterator<Item = Attribute<'a>>) -> NamedTunnels {
    let mut reply = TunnelCollector::default();
    for (position, a) in attributes.enumerate() {
        reply.index = position;
        match a.vendor {
            None => reply.add_standard(&a),
            Some(_) => reply.add_scoped(&a),
        }
    }
    reply.finish()
}

/// The tag, the key in lower case and the value of a Cisco-AVPair `vpdn:KEY=VALUE`. A `*` instead of `=`
/// marks a pair as optional.
fn vpdn_pair<'a>(a: &Attribute<'a>) -> Option<(u8, String, &'a [u8])> {
    if (a.vendor, a.kind) != (Some(CISCO), cisco::AV_PAIR) {
        return None;
    }
    let (tag, pair) = a.tagged_octets();
    let (prefix, rest) = pair.trim_ascii_start().split_at_checked("vpdn:".len())?;
    let (key, value) = split_pair(rest);
    let key = String::from_utf8_lossy(key.trim_ascii()).to_ascii_lowercase();
    let end = value.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    prefix.eq_ignore_ascii_case(b"vpdn:").then(|| (tag, key, &value[..end]))
}

/// All instances of one attribute under one tag; `None` is an instance that makes its tunnel unusable.
type ValuesOfOneTag<T> = Vec<Option<T>>;

/// The attributes of one tag.
#[derive(Default)]
struct TaggedTunnelAttributes {
    types: ValuesOfOneTag<()>,
    media: ValuesOfOneTag<()>,
    /// One list for each attribute, with the priority group of each endpoint.
    endpoints: Vec<Vec<(u8, LnsAddressOrHostname)>>,
    secrets: ValuesOfOneTag<Secret>,
    host_names: ValuesOfOneTag<String>,
    assignments: ValuesOfOneTag<String>,
    preferences: Vec<u32>,
}

#[derive(Default)]
struct TunnelCollector {
    tags: BTreeMap<u8, TaggedTunnelAttributes>,
    invalid: Vec<InvalidAttribute>,
    /// The index of the attribute that is being read, and of the last one with endpoints.
    index: usize,
    last_endpoints: Option<usize>,
}

impl TunnelCollector {
    fn add_standard(&mut self, a: &Attribute<'_>) {
        let (tag, bytes) = a.tagged_octets();
        let number = a.tagged_u24().ok().map(|(_, number)| number);
        match a.kind {
            attribute::TUNNEL_TYPE => self.add_type(tag, number == Some(TUNNEL_TYPE_L2TP)),
            attribute::TUNNEL_MEDIUM_TYPE => {
                let is_ip = matches!(number, Some(TUNNEL_MEDIUM_IPV4 | TUNNEL_MEDIUM_IPV6));
                self.add_medium(tag, is_ip);
            }
            attribute::TUNNEL_SERVER_ENDPOINT => self.add_endpoints(tag, bytes),
            attribute::TUNNEL_PASSWORD => {
                // Decrypted in place when the reply was verified: tag, two zeros, length, password.
                let length = usize::from(a.value.get(3).copied().unwrap_or_default());
                self.add_secret(tag, a.value.get(4..4 + length), UNREADABLE_PASSWORD);
            }
            attribute::TUNNEL_CLIENT_AUTH_ID => self.add_host_name(tag, bytes),
            attribute::TUNNEL_ASSIGNMENT_ID => self.add_assignment(tag, bytes),
            attribute::TUNNEL_PREFERENCE => self.add_preference(tag, number),
            _ => {}
        }
    }

    fn add_scoped(&mut self, a: &Attribute<'_>) {
        let Some((tag, key, value)) = vpdn_pair(a) else {
            return;
        };
        let word = text(value).unwrap_or_default().to_ascii_lowercase();
        match key.as_str() {
            "tunnel-type" => self.add_type(tag, word == "l2tp"),
            "tunnel-medium-type" => self.add_medium(tag, matches!(&*word, "ip" | "ipv4" | "ipv6")),
            "ip-addresses" | "ip-address" => self.add_endpoints(tag, value),
            "l2tp-tunnel-password" => self.add_secret(tag, Some(value), "must have a tunnel password"),
            "tunnel-id" => self.add_host_name(tag, value),
            "tunnel-assignment-id" | "vpdn-group" => self.add_assignment(tag, value),
            "tunnel-preference" => self.add_preference(tag, word.parse().ok()),
            _ => {}
        }
    }

    fn add_type(&mut self, tag: u8, is_l2tp: bool) {
        let checked = self.check(is_l2tp.then_some(()), NOT_L2TP);
        self.tag_group(tag).types.push(checked);
    }

    fn add_medium(&mut self, tag: u8, is_ip: bool) {
        let checked = self.check(is_ip.then_some(()), NOT_IP);
        self.tag_group(tag).media.push(checked);
    }

    /// Parses an endpoint list as a Cisco LAC does: commas and spaces separate LNSs that share the load, and
    /// `/` starts a group of backups.
    fn add_endpoints(&mut self, tag: u8, bytes: &[u8]) {
        let list = self.check(text(bytes), NOT_AN_ENDPOINT).unwrap_or_default();
        let mut endpoints = Vec::new();
        for (group, members) in (0..=u8::MAX).zip(list.split('/')) {
            for member in members.split([',', ';', ' ']).filter(|member| !member.is_empty()) {
                let endpoint = self.check(member.parse().ok(), NOT_AN_ENDPOINT);
                endpoints.extend(endpoint.map(|endpoint| (group, endpoint)));
            }
        }
        self.last_endpoints = Some(self.index);
        self.tag_group(tag).endpoints.push(endpoints);
    }

    fn add_secret(&mut self, tag: u8, secret: Option<&[u8]>, expected: &'static str) {
        let secret = secret.filter(|secret| !secret.is_empty()).map(Secret::new);
        let checked = self.check(secret, expected);
        self.tag_group(tag).secrets.push(checked);
    }

    fn add_host_name(&mut self, tag: u8, bytes: &[u8]) {
        let checked = self.check(text(bytes).map(str::to_owned), "must be text");
        self.tag_group(tag).host_names.push(checked);
    }

    fn add_assignment(&mut self, tag: u8, bytes: &[u8]) {
        // RFC 2868 §3.7 allows any bytes, and only equality matters.
        let name = text(bytes).map_or_else(|| bytes.escape_ascii().to_string(), str::to_owned);
        let checked = self.check(Some(name).filter(|name| !name.is_empty()), "must not be empty");
        self.tag_group(tag).assignments.extend(checked.map(Some));
    }

    fn add_preference(&mut self, tag: u8, preference: Option<u32>) {
        let checked = self.check(preference, "must be a number");
        self.tag_group(tag).preferences.extend(checked);
    }

    fn tag_group(&mut self, tag: u8) -> &mut TaggedTunnelAttributes {
        self.tags.entry(tag).or_default()
    }

    /// Returns `value`, and records the current attribute as invalid if it is `None`.
    fn check<T>(&mut self, value: Option<T>, expected: &'static str) -> Option<T> {
        let wrong = (self.index, expected);
        if value.is_none() && !self.invalid.contains(&wrong) {
            self.invalid.push(wrong);
        }
        value
    }

    fn finish(mut self) -> NamedTunnels {
        let lists = self.tags.values().flat_map(|tagged| &tagged.endpoints);
        let endpoints = lists.flatten().map(|(_, endpoint)| endpoint.clone()).collect();
        let defaults = self.tags.remove(&UNTAGGED).unwrap_or_default();
        // Untagged endpoints are separate tunnels, unless a tag without endpoints supplies their settings.
        let takes_endpoints =
            |tagged: &TaggedTunnelAttributes| tagged.endpoints.is_empty() && !tagged.types.contains(&None);
        let untagged = (!self.tags.values().any(takes_endpoints)).then_some(&defaults);
        let tunnels = self.tags.values().chain(untagged);
        let mut all: Vec<NextLns> = tunnels.flat_map(|tagged| tagged.lns_candidates(&defaults)).collect();
        all.sort_by_key(|next| next.priority);
        let mut found: Vec<NextLns> = Vec::new();
        for next in all {
            if found.len() == LNS_MAX {
                self.invalid.push((
                    self.last_endpoints.expect("an attribute has listed them"),
                    "names more than 32 LNSs; the least preferred ones are not used",
                ));
                break;
            }
            if !found.iter().any(|known| known.is_same_tunnel(&next)) {
                found.push(next);
            }
        }
        NamedTunnels { next: found, wrong: self.invalid, endpoints, last_endpoints: self.last_endpoints }
    }
}

impl TaggedTunnelAttributes {
    fn lns_candidates(&self, defaults: &Self) -> Vec<NextLns> {
        let lists = own_or(&self.endpoints, &defaults.endpoints);
        let of_list = |(index, list): (usize, &Vec<(u8, LnsAddressOrHostname)>)| {
            let position = (index, lists.len());
            usable(own_or(&self.types, &defaults.types), position)?;
            usable(own_or(&self.media, &defaults.media), position)?;
            let secret = usable(own_or(&self.secrets, &defaults.secrets), position)?;
            let host_name = usable(own_or(&self.host_names, &defaults.host_names), position)?;
            let assignment = usable(own_or(&self.assignments, &defaults.assignments), position)?;
            let preference = instance(own_or(&self.preferences, &defaults.preferences), position);
            let lnss = list.iter().map(|(group, endpoint)| NextLns {
                endpoint: endpoint.clone(),
                priority: LnsPriority { preference: preference.copied().unwrap_or(u32::MAX), group: *group },
                secret: secret.clone(),
                assignment: assignment.clone().unwrap_or_default(),
                host_name: host_name.clone(),
            });
            Some(lnss.collect::<Vec<_>>())
        };
        lists.iter().enumerate().filter_map(of_list).flatten().collect()
    }
}

fn own_or<'a, T>(own: &'a [T], defaults: &'a [T]) -> &'a [T] {
    if own.is_empty() { defaults } else { own }
}

/// Returns the instance that belongs to endpoint attribute `index` of `count`. Servers that send no tags
/// repeat all attributes for each LNS, so `count` instances are matched by position. Otherwise the first
/// instance applies to all endpoints.
fn instance<T>(instances: &[T], (index, count): (usize, usize)) -> Option<&T> {
    instances.get(if instances.len() == count { index } else { 0 })
}

/// Like [`instance`], but returns `None` if the instance is unusable and `Some(None)` if it is absent.
fn usable<T: Clone>(instances: &[Option<T>], position: (usize, usize)) -> Option<Option<T>> {
    instance(instances, position).map_or(Some(None), |found| found.clone().map(Some))
}

/// Decodes text, without the NULs and white space that some servers and databases append.
fn text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?.trim_end_matches('\0').trim();
    Some(text).filter(|text| !text.is_empty() && !text.chars().any(char::is_control))
}

#[cfg(test)]
mod tests;
