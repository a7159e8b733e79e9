//! Checks whether the policy routing rules (ip-rule(8)) depend on the input interface, the user ID or the packet mark.

use std::io;

use super::route_lookup::{attribute, parse_u32};
use super::{Netlink, NetlinkRequest};

/// Size of `struct fib_rule_hdr` in bytes.
const RULE_HEADER: usize = 12;
/// Constants from fib_rules.h that libc lacks.
const INPUT_INTERFACE: u16 = 3;
const MARK: u16 = 10;
const MARK_MASK: u16 = 16;
const VRF: u16 = 19;
const UID_RANGE: u16 = 20;

impl Netlink {
    /// Returns whether a packet's route may depend on its input interface.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn routes_by_interface(&mut self) -> io::Result<bool> {
        self.any_rule(|rule| {
            [INPUT_INTERFACE, VRF]
                .iter()
                .any(|kind| attribute(rule, *kind).is_some())
        })
    }

    /// Returns whether the packets that `user` sends may be routed differently from root's.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn routes_by_user(&mut self, user: u32) -> io::Result<bool> {
        let range = |rule: &[u8]| {
            let (first, last) = attribute(rule, UID_RANGE)?.split_at_checked(4)?;
            Some(parse_u32(first)?..=parse_u32(last)?)
        };
        self.any_rule(|rule| range(rule).is_some_and(|range| range.contains(&user) != range.contains(&0)))
    }

    /// Returns the lowest packet mark that a rule treats differently from no mark.
    ///
    /// # Errors
    /// The netlink request failed or timed out.
    pub fn lowest_routed_mark(&mut self) -> io::Result<Option<u32>> {
        let mut marks = Vec::new();
        self.any_rule(|rule| {
            let [value, mask] =
                [MARK, MARK_MASK].map(|kind| attribute(rule, kind).and_then(parse_u32).unwrap_or(0));
            marks.extend(match value & mask {
                0 => 1u32.checked_shl(mask.trailing_zeros()),
                mark => Some(mark),
            });
            false
        })?;
        Ok(marks.into_iter().min())
    }

    /// Whether the attributes of any rule satisfy `matches`.
    fn any_rule(&mut self, mut matches: impl FnMut(&[u8]) -> bool) -> io::Result<bool> {
        let mut question = NetlinkRequest::new(libc::RTM_GETRULE, libc::NLM_F_DUMP);
        question.push_bytes(&[0; RULE_HEADER]);
        let mut found = false;
        let result = self.request_dump(question, |_, rule| {
            found |= matches(rule.get(RULE_HEADER..).unwrap_or_default());
        });
        match result {
            // The kernel does not support policy routing.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
            result => result.map(|()| found),
        }
    }
}
