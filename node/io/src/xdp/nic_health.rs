//! Decides from the results of the ARP probes whether the fast path may send through a NIC. This module does
//! no I/O.

use std::net::Ipv4Addr;

/// Consecutive unanswered probes after which a NIC is closed.
const SILENT_MAX: u32 = 4;

/// The result of one probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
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
pub struct Trial {
    /// Unanswered probes since the last answer; `None` before the first answer.
    silent: Option<u32>,
}

impl Trial {
    /// Creates the state of a NIC that the previous process was already using.
    pub fn passed() -> Self {
        Self { silent: Some(0) }
    }

    /// Records a probe result and decides whether the NIC may be used. If it cannot be probed, the last
    /// answer decides, or else `sends`, the driver's flag for transmitting redirected frames.
    ///
    /// # Errors
    /// The reason why the NIC must not be used.
    pub fn judge(&mut self, asked: &Asked, sends: Option<bool>) -> Result<(), String> {
        self.silent = match asked {
            Asked::Answered => Some(0),
            Asked::Silent(_) => self.silent.map(|silent| silent.saturating_add(1)),
            Asked::NoNextHop | Asked::NotYet | Asked::Refused(_) => self.silent,
        };
        match asked {
            _ if self.silent.is_some_and(|silent| silent < SILENT_MAX) => Ok(()),
            Asked::Answered => Ok(()),
            Asked::Silent(first) => Err(format!("{first} has not answered the ARP probe sent through XDP")),
            Asked::NotYet => Err("the interface has not been tested yet".to_owned()),
            _ if sends == Some(true) => Ok(()),
            Asked::NoNextHop => Err("cannot test the interface: it has no IPv4 next hop to probe".to_owned()),
            Asked::Refused(why) => Err(format!("cannot test the interface: {why}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nic_is_open_from_the_first_answer_until_several_probes_in_a_row_get_none() {
        let mut trial = Trial::default();
        let mut is_open = |is_answered| {
            let asked = match is_answered {
                1 => Asked::Answered,
                _ => Asked::Silent(Ipv4Addr::new(10, 0, 0, 1)),
            };
            // The driver's flag does not override a failed probe.
            u8::from(trial.judge(&asked, Some(true)).is_ok())
        };
        assert_eq!(
            [0, 0, 1, 0, 0, 0, 0, 0, 1].map(&mut is_open),
            [0, 0, 1, 1, 1, 1, 0, 0, 1]
        );
    }

    #[test]
    fn a_restart_opens_only_the_nics_that_were_open() {
        let judge = |mut trial: Trial| trial.judge(&Asked::NotYet, Some(true)).is_ok();
        assert_eq!([Trial::passed(), Trial::default()].map(judge), [true, false]);
    }

    #[test]
    fn without_a_probe_the_last_answer_or_the_driver_decides() {
        for asked in [Asked::NoNextHop, Asked::Refused("no".to_owned())] {
            let judge = |sends| Trial::default().judge(&asked, sends).is_ok();
            assert_eq!([Some(true), Some(false), None].map(judge), [true, false, false]);
            let mut passed = Trial::passed();
            assert!((0..=SILENT_MAX).all(|_| passed.judge(&asked, None).is_ok()));
        }
    }
}
