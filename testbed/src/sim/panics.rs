//! Distinguishes injected panics from real ones. The daemon's code catches both, so only the panic hook can
//! detect a real one.

use std::cell::Cell;
use std::sync::Once;

use crate::invariants::Violation;

thread_local! {
    static REAL: Cell<Option<String>> = const { Cell::new(None) };
}

/// Installs a panic hook that records real panics per thread and does not print injected ones.
pub(crate) fn install_hook() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let text = panic.payload_as_str().unwrap_or_default();
            if !text.starts_with("injected into ") {
                REAL.set(Some(text.to_owned()));
                print(panic);
            }
        }));
    });
    REAL.take();
}

/// # Errors
/// A real panic has happened on this thread since the last call.
pub(super) fn check() -> Result<(), Violation> {
    let invariant = "no-panic";
    REAL.take().map_or(Ok(()), |what| Err(Violation { invariant, what }))
}
