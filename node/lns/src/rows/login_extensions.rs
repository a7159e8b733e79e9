//! The values of a login that are only stored with the session, and restrict nothing.

use holdfast_cluster::commands::ExtensionChange;
use holdfast_cluster::extensions::{Extension, Extensions, FROM_LOGIN};

/// The encoded values, with their tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoginExtensions(Vec<(u32, Vec<u8>)>);

impl LoginExtensions {
    /// Adds or replaces a value, which [`FROM_LOGIN`] must list.
    pub fn set<E: Extension>(&mut self, value: &E) {
        const { assert!(!E::MANDATORY, "a mandatory extension must not be dropped during an upgrade") };
        assert!(FROM_LOGIN.iter().any(|(tag, _)| *tag == E::TAG), "the extension has from_login_since");
        self.0.retain(|(tag, _)| *tag != E::TAG);
        self.0.push((E::TAG, value.encode_to_vec()));
    }

    /// The changes that replace the values of the call's earlier login, which are in `stored`.
    pub(crate) fn into_changes(self, stored: &Extensions) -> impl Iterator<Item = ExtensionChange> {
        let earlier =
            stored.entries().iter().filter(|entry| FROM_LOGIN.iter().any(|(tag, _)| *tag == entry.tag));
        let new = self.0.into_iter().map(|(tag, value)| ExtensionChange::set_encoded(tag, false, value));
        earlier.map(|entry| ExtensionChange::clear(entry.tag)).chain(new)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::records::{Expiry, ServiceSources};

    use super::*;

    #[test]
    fn login_removes_only_values_of_logins() {
        let login = |stored: &Extensions, has_sources| {
            let mut values = LoginExtensions::default();
            if has_sources {
                values.set(&ServiceSources::default());
            }
            values
                .into_changes(stored)
                .fold(stored.clone(), |list, change| list.after(&change).expect("valid"))
        };
        let other = Extensions::default().after(&ExtensionChange::set(&Expiry::new(1))).expect("valid");
        let both = login(&other, true);
        assert!(both.get::<ServiceSources>().is_some());
        assert_eq!(login(&both, true), both);
        assert_eq!(login(&both, false), other);
    }
}
