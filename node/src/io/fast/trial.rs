//! Whether a card has stood its trial: somebody has answered what was sent there as forwarded packets leave. Pure.

use std::net::Ipv4Addr;

/// Looks without any answer after which a card is closed.
const SILENT_LOOKS: u32 = 4;

/// What came of asking at a look.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// Some neighbours, of whom this is the first.
    Somebody(Ipv4Addr),
    /// No neighbour there has IPv4.
    Nobody,
    /// The kernel sends no probes, and why.
    Refused(String),
}

/// See the module.
#[derive(Debug, Default)]
pub struct Trial {
    /// How many answers there have been.
    answers: u64,
    /// Looks since the last one; `None` before the first.
    silent: Option<u32>,
}

impl Trial {
    /// Of a card that has stood it with the process before.
    pub fn stood() -> Self {
        Self {
            answers: 0,
            silent: Some(0),
        }
    }

    /// At a look: `answers` since the card has the program. Who cannot be tried goes by what the kernel says: whether the card sends what a
    /// program redirects.
    ///
    /// # Errors
    /// Why packets must not leave there.
    pub fn judge(&mut self, answers: u64, asked: &Asked, sends: Option<bool>) -> Result<(), String> {
        if answers > self.answers {
            (self.answers, self.silent) = (answers, Some(0));
        } else {
            self.silent = self.silent.map(|silent| silent.saturating_add(1));
        }
        let has_answered = self.silent.is_some_and(|silent| silent < SILENT_LOOKS);
        match asked {
            _ if has_answered => Ok(()),
            Asked::Somebody(first) => Err(format!("{first} has not answered the ARP probe sent through XDP")),
            _ if sends == Some(true) => Ok(()),
            Asked::Nobody => Err("cannot test the interface: it has no IPv4 neighbour to probe".to_owned()),
            Asked::Refused(why) => Err(format!("cannot test the interface: {why}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ASKED: Asked = Asked::Somebody(Ipv4Addr::new(10, 0, 0, 1));

    #[test]
    fn a_card_is_open_from_the_first_answer_until_there_are_none_for_long() {
        let mut trial = Trial::default();
        // Even where the kernel says that it would work.
        let mut open = |answers| trial.judge(answers, &ASKED, Some(true)).is_ok();
        let counted = [0, 0, 1, 1, 1, 1, 1, 1, 2];
        let expected = [false, false, true, true, true, true, false, false, true];
        assert_eq!(counted.map(&mut open), expected);
    }

    #[test]
    fn who_cannot_be_tried_goes_by_what_the_kernel_says() {
        for asked in [Asked::Nobody, Asked::Refused("no".to_owned())] {
            let judge = |sends| Trial::default().judge(0, &asked, sends).is_ok();
            assert_eq!([Some(true), Some(false), None].map(judge), [true, false, false]);
        }
    }
}
