//! Checks whether this host has IPsec policies, which may require forwarded packets to be encrypted.

use std::io;

use super::lookup::{attribute, word};
use super::{Netlink, Request};

/// xfrm.h, where libc has none of them.
const GET_POLICY_COUNTS: u16 = 0x25;
const COUNTS: u16 = 1;

impl Netlink {
    /// How many policies there are for what leaves or is forwarded. To be asked of `NETLINK_XFRM`.
    ///
    /// # Errors
    /// EPERM without CAP_NET_ADMIN.
    pub(in crate::io) fn ipsec_policies(&mut self) -> io::Result<u32> {
        let mut question = Request::new(GET_POLICY_COUNTS, 0);
        question.octets(&0u32.to_ne_bytes());
        let mut policies = 0;
        self.ask_for(question, |_, message| {
            // Flags, then struct xfrmu_spdinfo: policies in, out, forward.
            let counts = message
                .get(4..)
                .and_then(|attributes| attribute(attributes, COUNTS));
            let count = |at: usize| counts.and_then(|counts| word(counts.get(at..at + 4)?));
            policies = count(4).unwrap_or_default() + count(8).unwrap_or_default();
        })?;
        Ok(policies)
    }
}
