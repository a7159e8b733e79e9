//! The extension list of a tunnel row or a session row, which holds all state that is added from table
//! version 12 on.
//!
//! The generated row types are public and exhaustive, so the list is stored beside the row. A command sets or
//! clears single entries ([`ExtensionChange`]) and never replaces the list, so an owner preserves the entries
//! that it does not know. `apply` decodes only the values that its table version defines, so members that know
//! different tags still hold the same table.
//!
//! To add an entry, append a message to `proto/records.proto`, and give it a tag in `known!`.

use std::sync::Arc;

use holdfast_protocol::SessionId;
use prost::Message;

use crate::commands::{ExtensionChange, extension_change::Action};
use crate::limits::{EXTENSION_OCTETS_MAX, EXTENSIONS_PER_ROW_MAX, SERVICE_SOURCES_FROM};
use crate::records::{
    AuditDue, Expiry, ExtensionEntry, GapCopies, MultiLine, NasAttributes, Quota, Reason, RouteTags,
    ServiceSource, ServiceSources, Silence, UnansweredCalls, UnequalDelays, Unverified, Vrf, Why,
};
use crate::table::Refusal;

/// The value of an entry.
pub trait Extension: Message + Default {
    /// Identifies the entry. Tunnels and sessions share one range of tags. A tag is not 0 and is never
    /// reused.
    const TAG: u32;
    /// Whether a node that cannot decode the entry must not serve the row. Use `true` if ignoring the entry
    /// would lift a restriction or send wrong packets.
    const MANDATORY: bool;
}

/// The entries of one row, sorted by tag. An empty list is a null pointer, and a clone shares the entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensions(Option<Arc<Vec<ExtensionEntry>>>);

/// Stored state that this release cannot decode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    /// A mandatory entry with this tag is unknown or invalid.
    #[error("mandatory extension {0}")]
    Mandatory(u32),
    /// An optional entry with this known tag is invalid. It is treated as absent.
    #[error("optional extension {0}")]
    Optional(u32),
    /// The named value in one of the [overloaded fields](crate::overloaded) is invalid.
    #[error("{0}")]
    Field(&'static str),
}

macro_rules! known {
    ($($tag:literal => $name:ident, mandatory: $mandatory:literal $(, from_login_since: $since:expr)?;)*) => {
        /// The tags of the optional entries that each login replaces, with the table version that can store them.
        pub const FROM_LOGIN: &[(u32, u32)] = &[$($(($tag, $since),)?)*];

        $(impl Extension for $name {
            const TAG: u32 = $tag;
            const MANDATORY: bool = $mandatory;
        })*

        /// Returns whether the entry's value can be decoded, or `None` if the tag is unknown.
        #[deny(unreachable_patterns, reason = "a tag must not be used twice")]
        fn is_valid(entry: &ExtensionEntry) -> Option<bool> {
            match entry.tag {
                $($tag => Some($name::decode(entry.value.as_slice()).is_ok()),)*
                _ => None,
            }
        }
    };
}

known! {
    1 => AuditDue, mandatory: false;
    2 => Expiry, mandatory: true;
    3 => Quota, mandatory: true;
    4 => MultiLine, mandatory: true;
    5 => Silence, mandatory: false;
    6 => UnequalDelays, mandatory: false;
    7 => Vrf, mandatory: true;
    8 => RouteTags, mandatory: false;
    9 => NasAttributes, mandatory: false;
    10 => ServiceSources, mandatory: false, from_login_since: SERVICE_SOURCES_FROM;
    11 => GapCopies, mandatory: false;
    12 => UnansweredCalls, mandatory: false;
    13 => Unverified, mandatory: true;
}

impl AuditDue {
    /// Creates the entry that marks a tunnel for an audit: a check for calls that ended unnoticed during a
    /// loss of the quorum. The arguments are the start times of that outage and of the audit, on the clock of
    /// [`crate::Table::elapsed_ms`].
    pub fn new(since_ms: u64, started_ms: u64) -> Self {
        Self { since_ms, begun_ms: started_ms }
    }
}

impl GapCopies {
    /// Creates the entry for a message whose first copy arrived at `first_ms` of [`crate::Table::elapsed_ms`].
    pub fn new(ns: u16, nr: u16, copies: u8, first_ms: u64) -> Self {
        Self { ns: ns.into(), nr: nr.into(), copies: copies.into(), first_ms }
    }
}

impl UnansweredCalls {
    /// It leaves room for the tunnel's other entries, and holds 11,500 IDs of L2TPv2, or at least 3,000 of L2TPv3.
    const BYTES_MAX: usize = EXTENSION_OCTETS_MAX * 3 / 4;

    /// Creates the entry with as many of the peer's session IDs as fit.
    pub fn new(mut ids: Vec<u32>) -> Self {
        ids.sort();
        let (mut last, mut bytes) = (0, 0);
        let steps = ids.into_iter().map(|id| id - std::mem::replace(&mut last, id)).take_while(|step| {
            bytes += prost::length_delimiter_len(*step as usize);
            bytes <= Self::BYTES_MAX
        });
        Self { steps: steps.collect() }
    }

    /// The peer's session IDs.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.steps.iter().scan(0_u32, |id, step| {
            *id = id.checked_add(*step)?;
            Some(*id)
        })
    }
}

impl Unverified {
    /// Creates the entry for a login that has failed for this reason.
    pub fn new(reason: &Reason) -> Self {
        Self { why: reason.why, detail: reason.detail.clone() }
    }

    /// Whether RADIUS was down. Otherwise the login was rejected.
    pub fn is_outage(&self) -> bool {
        self.why() == Why::RadiusSilent
    }

    /// `outage` or `rejected`.
    pub fn kind(&self) -> &'static str {
        if self.is_outage() { "outage" } else { "rejected" }
    }
}

impl Expiry {
    /// Creates the entry for a session that expires at this Unix time, in seconds.
    pub fn new(unix_s: u64) -> Self {
        Self { unix_s }
    }
}

// prost does not derive this for a message with a list of messages.
impl Eq for MultiLine {}

impl MultiLine {
    /// Whether both lines belong to the same customer.
    pub(crate) fn is_same_customer(&self, other: &Self) -> bool {
        (&self.group, self.is_named) == (&other.group, other.is_named)
    }

    /// Whether both lines may hold this address or prefix at the same time.
    pub fn may_share(&self, other: &Self, network: &crate::records::Prefix) -> bool {
        self.is_same_customer(other) && self.shared.contains(network) && other.shared.contains(network)
    }
}

impl ServiceSources {
    /// Creates the entry with these sources.
    pub fn new(sources: Vec<ServiceSource>) -> Self {
        Self { sources }
    }
}

impl ServiceSource {
    /// Creates the source of one setting.
    pub fn new(setting: u32, filter: String, origin: u32, policy: String) -> Self {
        Self { setting, filter, origin, policy }
    }
}

impl Silence {
    /// Creates the entry for a line that was found to be silent at this Unix time, in seconds.
    pub fn new(since_unix_s: u64) -> Self {
        Self { since_unix_s }
    }
}

impl Vrf {
    /// Creates the entry for a session in the VRF with this ID and name.
    pub fn new(id: u16, name: String) -> Self {
        Self { id: id.into(), name }
    }
}

impl RouteTags {
    /// Creates the entry with one tag for each route of the session's row.
    pub fn new(tags: Vec<u32>) -> Self {
        Self { tags }
    }
}

impl Undecodable {
    /// Whether the node must not serve the row.
    pub fn prevents_service(self) -> bool {
        !matches!(self, Self::Optional(_))
    }
}

impl Extensions {
    /// Decodes the entry of type `E`. Returns `None` if it is absent or invalid; [`Self::check`] reports
    /// invalid entries.
    pub fn get<E: Extension>(&self) -> Option<E> {
        E::decode(self.entry::<E>()?.value.as_slice()).ok()
    }

    /// Returns a list with only the entry of type `E`, or `None` if that is absent.
    pub(crate) fn only<E: Extension>(&self) -> Option<Self> {
        let entry = self.entry::<E>()?;
        Some(if self.entries().len() == 1 { self.clone() } else { Self(Some(Arc::new(vec![entry.clone()]))) })
    }

    fn entry<E: Extension>(&self) -> Option<&ExtensionEntry> {
        self.entries().iter().find(|entry| entry.tag == E::TAG)
    }

    /// All entries, including unknown ones.
    pub fn entries(&self) -> &[ExtensionEntry] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Whether the list has no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Fails if this release cannot decode an entry, reporting mandatory entries first. An unknown optional
    /// entry is not an error.
    pub fn check(&self) -> Result<(), Undecodable> {
        let mut result = Ok(());
        for entry in self.entries() {
            match (is_valid(entry), entry.mandatory) {
                (Some(true), _) | (None, false) => {}
                (Some(false) | None, true) => return Err(Undecodable::Mandatory(entry.tag)),
                (Some(false), false) => result = Err(Undecodable::Optional(entry.tag)),
            }
        }
        result
    }

    /// Returns the list that results from `change`, as `apply` computes it.
    pub fn after(&self, change: &ExtensionChange) -> Result<Self, Refusal> {
        let mut entries = self.entries().to_vec();
        match &change.action {
            Some(Action::Set(new)) => match entries.binary_search_by_key(&new.tag, |entry| entry.tag) {
                Ok(at) => entries[at] = new.clone(),
                Err(at) => entries.insert(at, new.clone()),
            },
            Some(Action::Clear(tag)) => entries.retain(|entry| entry.tag != *tag),
            None => return Err(Refusal::Malformed("unknown extension change")),
        }
        Self::from_entries(entries)
    }

    pub(crate) fn from_entries(mut entries: Vec<ExtensionEntry>) -> Result<Self, Refusal> {
        let Some(first) = entries.first() else {
            return Ok(Self(None));
        };
        if first.tag == 0 || !entries.is_sorted_by(|a, b| a.tag < b.tag) {
            return Err(Refusal::Malformed("invalid extension tag"));
        }
        let octets: usize = entries.iter().map(|entry| entry.value.len()).sum();
        if entries.len() > EXTENSIONS_PER_ROW_MAX || octets > EXTENSION_OCTETS_MAX {
            return Err(Refusal::Full("extensions of a row"));
        }
        entries.shrink_to_fit();
        Ok(Self(Some(Arc::new(entries))))
    }
}

impl ExtensionChange {
    /// Adds or replaces an entry of the command's tunnel.
    pub fn set<E: Extension>(value: &E) -> Self {
        Self::set_encoded(E::TAG, E::MANDATORY, value.encode_to_vec())
    }

    /// Like [`Self::set`], for a value that is already encoded.
    pub fn set_encoded(tag: u32, mandatory: bool, value: Vec<u8>) -> Self {
        Self { session_id: 0, action: Some(Action::Set(ExtensionEntry { tag, mandatory, value })) }
    }

    /// Removes the entry with this tag from the command's tunnel, if there is one.
    pub fn clear(tag: u32) -> Self {
        Self { session_id: 0, action: Some(Action::Clear(tag)) }
    }

    /// Makes the change apply to a session of the tunnel, instead of the tunnel itself.
    pub fn of_session(self, session: SessionId) -> Self {
        Self { session_id: session.get().into(), ..self }
    }

    pub(crate) fn tag(&self) -> Option<u32> {
        self.action.as_ref().map(|action| match action {
            Action::Set(entry) => entry.tag,
            Action::Clear(tag) => *tag,
        })
    }

    /// The session whose list changes; `None` for the tunnel's own list.
    pub fn session(&self) -> Option<SessionId> {
        crate::ids::session_id(self.session_id)
    }
}

/// Leaves out the value, which may be a key or personal data.
impl std::fmt::Debug for ExtensionEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExtensionEntry")
            .field("tag", &self.tag)
            .field("mandatory", &self.mandatory)
            .finish_non_exhaustive()
    }
}
