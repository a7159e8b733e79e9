//! Tells apart the realms that a RADIUS proxy may forward to different home servers.

/// One of 256 classes of realms. Subscribers can invent any number of realms, but not of classes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RealmHash(u8);

impl RealmHash {
    /// Takes the realm from `user@realm`, `realm/user` or `realm\user`.
    pub(crate) fn of(name: &[u8]) -> Self {
        let suffix = name.iter().rposition(|byte| *byte == b'@').map(|at| &name[at + 1..]);
        let prefix = || name.iter().position(|byte| b"/\\".contains(byte)).map(|at| &name[..at]);
        let realm = suffix.or_else(prefix).unwrap_or_default();
        Self(
            realm
                .iter()
                .fold(0, |hash: u8, byte| hash.wrapping_mul(37).wrapping_add(byte.to_ascii_lowercase())),
        )
    }
}
