//! Injects a panic into the session table, for tests with real processes.
//!
//! A test build panics when a user's session row is written, if `HOLDFAST_TEST_TABLE_PANIC` is `apply:USER`
//! or `derive:USER`. A process without the variable simulates a binary with the bug fixed. Other builds never
//! read the variable.

/// The environment variable. The package build checks that its binary does not contain this name.
pub const VARIABLE: &str = "HOLDFAST_TEST_TABLE_PANIC";

/// Panics if [`VARIABLE`] names this `location` (`apply` or `derive`) and one of the `users`.
#[cfg(feature = "enabled")]
pub fn strike<'a>(location: &str, users: impl IntoIterator<Item = &'a [u8]>) {
    static FAULT: std::sync::LazyLock<Option<String>> =
        std::sync::LazyLock::new(|| std::env::var(VARIABLE).ok());
    if let Some((at, name)) = FAULT.as_deref().and_then(|fault| fault.split_once(':')) {
        let is_hit = at == location && users.into_iter().any(|user| user == name.as_bytes());
        assert!(!is_hit, "test fault in {location}");
    }
}

/// Does nothing in this build.
#[cfg(not(feature = "enabled"))]
#[inline]
pub fn strike<'a>(_location: &str, _users: impl IntoIterator<Item = &'a [u8]>) {}
