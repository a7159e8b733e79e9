//! Tells the fast path at once of the host's VLANs and of its routes that drop packets.
//!
//! The XDP program finds a subscriber without the kernel's routes. It looks them up as well only while the host has a route
//! that could drop the packet, because that lookup is not free.

use std::sync::Weak;
use std::time::Duration;

use super::program::{FastPathError, load_error};
use super::{FastPathInner, spawn};
use crate::netlink::{Change, Netlink};
use crate::tasks::Task;

/// How soon the thread ends after the fast path.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// A listing makes the kernel scan all its routes, so a stream of changes causes one per this time.
const LISTING_PAUSE: Duration = Duration::from_millis(500);

/// Call it once the program is loaded, and before it forwards.
pub(super) fn start(shared: &FastPathInner, seen: Weak<FastPathInner>) -> Result<(), FastPathError> {
    let notifications = Netlink::watch_links_and_drop_routes().map_err(load_error)?;
    list_drop_routes(shared);
    spawn("fast-path-routes", move || {
        Task::essential("fast-path-routes").run(|| watch(&seen, &notifications))
    })
}

fn watch(seen: &Weak<FastPathInner>, notifications: &Netlink) {
    loop {
        let changes = notifications.changes(WAIT_MAX);
        let Some(shared) = seen.upgrade() else { return };
        let has = |is_wanted: fn(&Change) -> bool| {
            changes.iter().any(|it| matches!(it, Change::Missed) || is_wanted(it))
        };
        if has(|change| matches!(change, Change::Link(link) if link.vlan.is_some())) {
            shared.wake();
        }
        if has(|change| matches!(change, Change::Route(_))) {
            set_drop_routes(&shared, [true; 2]);
            list_drop_routes(&shared);
            drop(shared);
            std::thread::sleep(LISTING_PAUSE);
        }
    }
}

fn list_drop_routes(shared: &FastPathInner) {
    let found = Netlink::open().and_then(|mut netlink| netlink.has_drop_routes());
    set_drop_routes(shared, found.unwrap_or([true; 2]));
}

fn set_drop_routes(shared: &FastPathInner, families: [bool; 2]) {
    if let Some(mut state) = shared.state() {
        state.kernel.set_drop_routes(families);
    }
}
