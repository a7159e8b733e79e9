//! The rules by which the kernel picks a routing table: ip-rule(8).

use std::io;

use super::lookup::attribute;
use super::{Netlink, Request};

/// `struct fib_rule_hdr` in octets.
const RULE_HEADER: usize = 12;
/// fib_rules.h, where libc has none of them.
const INPUT_INTERFACE: u16 = 3;
const VRF: u16 = 19;

impl Netlink {
    /// Whether a packet's route may depend on the interface by which it came.
    ///
    /// # Errors
    /// The question could not be asked, or was not answered.
    pub fn routes_by_interface(&mut self) -> io::Result<bool> {
        let mut question = Request::new(libc::RTM_GETRULE, libc::NLM_F_DUMP);
        question.octets(&[0; RULE_HEADER]);
        let mut is_so = false;
        let asked = self.ask_for(question, |_, rule| {
            let has = |kind| attribute(rule.get(RULE_HEADER..).unwrap_or_default(), kind).is_some();
            is_so |= has(INPUT_INTERFACE) || has(VRF);
        });
        match asked {
            // A kernel without rules.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            asked => asked.map(|()| is_so),
        }
    }
}
