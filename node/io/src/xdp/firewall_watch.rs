//! Ends the fast path's lease when the kernel reports a firewall rule that the program would bypass. The NIC monitor
//! finds such rules too, but only at its next poll.

use std::sync::Weak;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::program::FastPathError;
use super::{FastPathInner, bypass_checks, spawn};
use crate::netlink::Netlink;
use crate::tasks::Task;

/// The rules of iptables-legacy send no notification when they go, so a firewall is looked for again after this time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// While the lease is ended anyway, a program that keeps changing the rules causes one listing per this time.
const PAUSE_WHILE_ENDED: Duration = Duration::from_secs(1);

/// Starts the thread, unless the kernel has no nftables. Holdfast's own rules for the interface `tun` are ignored.
pub(super) fn start(seen: Weak<FastPathInner>, tun: String) -> Result<(), FastPathError> {
    let Ok(notifications) = Netlink::watch_firewall(RECHECK_INTERVAL) else { return Ok(()) };
    spawn("fast-path-rules", move || {
        Task::essential("fast-path-rules").run(|| watch(&seen, &notifications, &tun))
    })
}

fn watch(seen: &Weak<FastPathInner>, notifications: &Netlink, tun: &str) {
    loop {
        let has_changed = notifications.wait_for_change();
        let Some(shared) = seen.upgrade() else { return };
        if !has_changed && !shared.bypasses_firewall.load(Relaxed) {
            continue;
        }
        // A change that interrupts the listing sends another notification.
        let Ok(has_rules) = bypass_checks::firewall(tun).map(|firewall| firewall.is_some()) else { continue };
        if shared.bypasses_firewall.swap(has_rules, Relaxed) != has_rules {
            shared.renew();
            shared.wake();
        }
        drop(shared);
        if has_rules {
            std::thread::sleep(PAUSE_WHILE_ENDED);
        }
    }
}
