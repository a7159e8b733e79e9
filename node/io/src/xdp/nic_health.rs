//! Decides from the results of the ARP probes whether the fast path may send through a NIC. This module does
//! no I/O.

use std::net::Ipv4Addr;

/// Consecutive unanswered probes after which the fast path stops sending through a NIC.
const UNANSWERED_PROBES_MAX: u32 = 4;

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// A next hop has answered.
    Answered,
    /// No next hop has answered. The address is the first one that was probed.
    Silent(Ipv4Addr),
    /// There is no IPv4 next hop, or the host has no IPv4 address.
    NoNextHop,
    /// The node is starting, and will probe at the next poll.
    NotYet,
    /// The probe could not be sent, for this reason.
    Refused(String),
}

/// The ARP probe history of one NIC.
#[derive(Debug, Default)]
pub(crate) struct NicHealth {
    /// Unanswered probes since the last answer; `None` before the first answer.
    silent: Option<u32>,
}

impl NicHealth {
    /// Creates the state of a NIC that the previous process was already using.
    pub(crate) fn already_verified() -> Self {
        Self { silent: Some(0) }
    }

    /// Records a probe result and decides whether the NIC may be used. If it cannot be probed, the last
    /// answer decides, or else `sends`, the driver's flag for transmitting redirected frames.
    ///
    /// # Errors
    /// The reason why the NIC must not be used.
    pub(crate) fn record_probe(&mut self, result: &ProbeResult, sends: Option<bool>) -> Result<(), String> {
        self.silent = match result {
            ProbeResult::Answered => Some(0),
            ProbeResult::Silent(_) => self.silent.map(|silent| silent.saturating_add(1)),
            ProbeResult::NoNextHop | ProbeResult::NotYet | ProbeResult::Refused(_) => self.silent,
        };
        match result {
            _ if self.silent.is_some_and(|silent| silent < UNANSWERED_PROBES_MAX) => Ok(()),
            ProbeResult::Answered => Ok(()),
            ProbeResult::Silent(first) => {
                Err(format!("{first} has not answered the ARP probe sent through XDP"))
            }
            ProbeResult::NotYet => Err("the interface has not been tested yet".to_owned()),
            _ if sends == Some(true) => Ok(()),
            ProbeResult::NoNextHop => {
                Err("cannot test the interface: it has no IPv4 next hop to probe".to_owned())
            }
            ProbeResult::Refused(why) => Err(format!("cannot test the interface: {why}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nic_is_usable_from_the_first_reply_until_repeated_failures() {
        let mut trial = NicHealth::default();
        let mut is_open = |is_answered| {
            let result = match is_answered {
                1 => ProbeResult::Answered,
                _ => ProbeResult::Silent(Ipv4Addr::new(10, 0, 0, 1)),
            };
            // The driver's flag does not override a failed probe.
            u8::from(trial.record_probe(&result, Some(true)).is_ok())
        };
        assert_eq!([0, 0, 1, 0, 0, 0, 0, 0, 1].map(&mut is_open), [0, 0, 1, 1, 1, 1, 0, 0, 1]);
    }

    #[test]
    fn only_previously_verified_nics_are_usable_before_the_first_probe() {
        let passes = |mut trial: NicHealth| trial.record_probe(&ProbeResult::NotYet, Some(true)).is_ok();
        assert_eq!([NicHealth::already_verified(), NicHealth::default()].map(passes), [true, false]);
    }

    #[test]
    fn unprobeable_nic_is_usable_if_verified_before_or_driver_supported() {
        for result in [ProbeResult::NoNextHop, ProbeResult::Refused("no".to_owned())] {
            let passes = |sends| NicHealth::default().record_probe(&result, sends).is_ok();
            assert_eq!([Some(true), Some(false), None].map(passes), [true, false, false]);
            let mut passed = NicHealth::already_verified();
            assert!((0..=UNANSWERED_PROBES_MAX).all(|_| passed.record_probe(&result, None).is_ok()));
        }
    }
}
