//! The list of encoded values that table versions 12 to 17 store beside each row.

use std::marker::PhantomData;

use prost::Message;

use super::rules::BYTES_MAX;
use super::v17::extension_change::Action;
use super::v17::{Date, ExtensionChange, ExtensionEntry, RouteTags, ServiceSources};
use crate::Undecodable;
use crate::records::{
    AuditDue, GapCopies, MultiLine, NasAttributes, Quota, UnansweredCalls, Unverified, Vrf,
};
use crate::table::Refusal;

pub(super) const ENTRIES_MAX: usize = 32;

/// One kind of entry, whose value is an `M`.
pub(super) struct Kind<M> {
    pub(super) tag: u32,
    is_mandatory: bool,
    value: PhantomData<M>,
}

macro_rules! kinds {
    ($($tag:literal => $name:ident: $value:ty, mandatory: $is_mandatory:literal;)*) => {
        $(pub(super) const $name: Kind<$value> = Kind { tag: $tag, is_mandatory: $is_mandatory, value: PhantomData };)*

        fn is_valid(entry: &ExtensionEntry) -> bool {
            match entry.tag {
                $($tag => <$value>::decode(entry.value.as_slice()).is_ok(),)*
                _ => false,
            }
        }
    };
}

kinds! {
    1 => AUDIT_DUE: AuditDue, mandatory: false;
    2 => EXPIRY: Date, mandatory: true;
    3 => QUOTA: Quota, mandatory: true;
    4 => MULTI_LINE: MultiLine, mandatory: true;
    5 => SILENCE: Date, mandatory: false;
    6 => UNEQUAL_DELAYS: (), mandatory: false;
    7 => VRF: Vrf, mandatory: true;
    8 => ROUTE_TAGS: RouteTags, mandatory: false;
    9 => NAS: NasAttributes, mandatory: false;
    10 => SOURCES: ServiceSources, mandatory: false;
    11 => GAP_COPIES: GapCopies, mandatory: false;
    12 => UNANSWERED_CALLS: UnansweredCalls, mandatory: false;
    13 => UNVERIFIED: Unverified, mandatory: true;
}

impl<M: Message> Kind<M> {
    pub(super) fn entry(&self, value: Option<&M>) -> Option<ExtensionEntry> {
        Some(ExtensionEntry { tag: self.tag, mandatory: self.is_mandatory, value: value?.encode_to_vec() })
    }
}

/// The entries of one row, sorted by tag.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Extensions(pub(super) Vec<ExtensionEntry>);

impl Extensions {
    pub(super) fn checked(entries: Vec<ExtensionEntry>) -> Result<Self, Refusal> {
        if entries.first().is_some_and(|first| first.tag == 0) || !entries.is_sorted_by(|a, b| a.tag < b.tag)
        {
            return Err(Refusal::Malformed("invalid extension tag"));
        }
        let bytes: usize = entries.iter().map(|entry| entry.value.len()).sum();
        if entries.len() > ENTRIES_MAX || bytes > BYTES_MAX {
            return Err(Refusal::Full("extensions of a row"));
        }
        Ok(Self(entries))
    }

    pub(super) fn of<const N: usize>(entries: [Option<ExtensionEntry>; N]) -> Self {
        Self(entries.into_iter().flatten().collect())
    }

    /// An invalid entry counts as absent; [`Self::check`] reports it if that matters.
    pub(super) fn get<M: Message + Default>(&self, kind: Kind<M>) -> Option<M> {
        M::decode(self.0.iter().find(|entry| entry.tag == kind.tag)?.value.as_slice()).ok()
    }

    pub(super) fn check(&self) -> Result<(), Undecodable> {
        let invalid = self.0.iter().find(|entry| entry.mandatory && !is_valid(entry));
        invalid.map_or(Ok(()), |entry| Err(Undecodable::Extension(entry.tag)))
    }

    pub(super) fn after(mut self, change: &ExtensionChange) -> Result<Self, Refusal> {
        match &change.action {
            Some(Action::Set(new)) => match self.0.binary_search_by_key(&new.tag, |entry| entry.tag) {
                Ok(at) => self.0[at] = new.clone(),
                Err(at) => self.0.insert(at, new.clone()),
            },
            Some(Action::Clear(tag)) => self.0.retain(|entry| entry.tag != *tag),
            None => return Err(Refusal::Malformed("unknown extension change")),
        }
        Self::checked(self.0)
    }

    /// The entries that the row in a pending accounting record keeps.
    pub(super) fn of_record(&self, has_extensions: bool) -> Self {
        Self::of([VRF.entry(self.get(VRF).filter(|_| has_extensions).as_ref())])
    }

    /// The changes that set these entries, and first clear the others with one of `tags`. They do not depend on the
    /// stored list, which earlier commands may still change.
    pub(super) fn into_changes(self, session_id: u32, tags: &[u32]) -> impl Iterator<Item = ExtensionChange> {
        let absent = Vec::from_iter(tags.iter().filter(|tag| self.0.iter().all(|entry| entry.tag != **tag)));
        let actions =
            absent.into_iter().map(|tag| Action::Clear(*tag)).chain(self.0.into_iter().map(Action::Set));
        actions.map(move |action| ExtensionChange { session_id, action: Some(action) })
    }
}

impl ExtensionChange {
    pub(super) fn tag(&self) -> Option<u32> {
        self.action.as_ref().map(|action| match action {
            Action::Set(entry) => entry.tag,
            Action::Clear(tag) => *tag,
        })
    }
}
