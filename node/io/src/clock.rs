//! The clocks. Deadlines and last-seen times use `CLOCK_BOOTTIME`, which never jumps and keeps counting while the host
//! is suspended. Event timestamps use the wall clock.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// Time since the host booted.
pub fn since_boot() -> Duration {
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("every Linux since 2.6.39 has CLOCK_BOOTTIME");
    Duration::from(now)
}

/// Returns the wall-clock time since 1970, for event timestamps. It can jump.
pub fn unix() -> Duration {
    let now = clock_gettime(ClockId::CLOCK_REALTIME).expect("every Linux has CLOCK_REALTIME");
    Duration::from(now)
}

#[cfg(test)]
mod tests {
    #[test]
    fn boot_clock_is_monotonic() {
        let before = super::since_boot();
        assert!(super::since_boot() >= before && !before.is_zero());
    }
}
