//! Stateless packet filters: decides which packets a subscriber may send and receive, and how denied packets
//! are answered.
//!
//! ```text
//!   packet --> flow: addresses, protocol, ports --> rules of each filter, in order --> permitted
//!                                               \-> denied --> reply: ICMP, HTTP redirect or none
//! ```
//!
//! A session may have several filters, and all of them must permit a packet. Denied upstream packets can get
//! a reply. Denied downstream packets are dropped silently, so that outside hosts cannot discover which
//! addresses are in use.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::icmp::{self, MAX_ERROR};
use super::ip::IpHeaderView;

pub use packet_fields::PacketFields;
pub use rule::{Action, Direction, Rule};

pub mod packet_fields;
mod parser;
pub mod portal;
pub mod rule;
pub mod walled_garden;

/// Maximum length in bytes of the reply to a denied packet.
pub const MAX_ANSWER: usize = MAX_ERROR;

/// A named list of rules.
#[derive(Debug)]
pub struct Filter {
    name: String,
    rules: Vec<Rule>,
    answer: DenyReply,
    /// Preserved across configuration reloads.
    counts: Arc<FilterCounters>,
}

/// The reply to the sender of a denied packet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum DenyReply {
    /// ICMP "administratively prohibited".
    #[default]
    Prohibited,
    /// An HTTP redirect for TCP port 80, and ICMP "administratively prohibited" for everything else.
    Portal(portal::Redirect),
    /// No reply.
    Silence,
}

/// Packets that a filter has denied, on all packet threads since the process started.
#[derive(Debug, Default)]
pub struct FilterCounters {
    /// Denied upstream packets, whether answered or not.
    pub denied_up: AtomicU64,
    /// Denied downstream packets.
    pub denied_down: AtomicU64,
    /// HTTP requests redirected to the portal.
    pub redirected: AtomicU64,
}

impl Filter {
    /// Creates a filter that continues the existing `counts`.
    pub fn new(name: &str, rules: Vec<Rule>, answer: DenyReply, counts: Arc<FilterCounters>) -> Self {
        Self { name: name.to_owned(), rules, answer, counts }
    }

    /// Returns the configured name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the rules in evaluation order.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    pub(crate) fn answer(&self) -> &DenyReply {
        &self.answer
    }

    /// Returns whether the filter redirects the HTTP requests that it denies.
    pub fn has_portal(&self) -> bool {
        matches!(self.answer, DenyReply::Portal(_))
    }

    /// Returns the counters of denied packets.
    pub fn counts(&self) -> &Arc<FilterCounters> {
        &self.counts
    }

    /// Returns whether the filter permits a packet. The first matching rule decides. If no rule matches, the
    /// opposite of the last rule's action applies (RFC 6733 §4.3.1): a permit list denies everything else,
    /// and vice versa.
    pub fn passes(&self, direction: Direction, flow: &PacketFields) -> bool {
        let decided = self.rules.iter().find(|rule| rule.fits(direction, flow));
        match (decided, self.rules.last()) {
            (Some(rule), _) => rule.action == Action::Permit,
            (None, Some(last)) => last.action == Action::Deny,
            (None, None) => true,
        }
    }
}

/// The resolved filters of a session, as the packet threads use them.
#[derive(Debug)]
pub enum FilterSet {
    /// The filters in evaluation order.
    Filters(Vec<Arc<Filter>>),
    /// Denies everything, because the session refers to a filter that is not configured on this node.
    Closed,
}

/// Identifies the filter that denied a packet.
#[derive(Clone, Copy, Debug)]
pub struct DenyingFilter<'a>(Option<&'a Filter>);

impl FilterSet {
    /// Whether all filters permit a packet. Counts nothing.
    pub(crate) fn permits(&self, direction: Direction, view: &IpHeaderView, packet: &[u8]) -> bool {
        match (self, PacketFields::of(view, packet)) {
            (Self::Filters(filters), Some(flow)) => {
                filters.iter().all(|filter| filter.passes(direction, &flow))
            }
            _ => false,
        }
    }

    /// Applies all filters to a packet.
    ///
    /// # Errors
    /// The filter that denied the packet. Its counter has been increased by `packets`.
    pub fn judge(
        &self,
        direction: Direction,
        view: &IpHeaderView,
        packet: &[u8],
        packets: usize,
    ) -> Result<(), DenyingFilter<'_>> {
        let Self::Filters(filters) = self else {
            return Err(DenyingFilter(None));
        };
        let flow = PacketFields::of(view, packet);
        let passes = |filter: &Filter| flow.as_ref().is_some_and(|flow| filter.passes(direction, flow));
        let Some(filter) = filters.iter().find(|filter| !passes(filter)) else {
            return Ok(());
        };
        let counter = match direction {
            Direction::In => &filter.counts.denied_up,
            Direction::Out => &filter.counts.denied_down,
        };
        counter.fetch_add(packets as u64, Relaxed);
        Err(DenyingFilter(Some(filter)))
    }
}

impl DenyingFilter<'_> {
    /// Writes the reply to a denied upstream packet and returns its length. An ICMP error comes from the
    /// local address `own` (see [`icmp::error`]). A redirect comes from the packet's destination.
    pub fn answer(
        &self,
        view: &IpHeaderView,
        packet: &[u8],
        own: Option<IpAddr>,
        out: &mut [u8; MAX_ANSWER],
    ) -> Option<usize> {
        let filter = self.0?;
        let segment = match &filter.answer {
            DenyReply::Silence => return None,
            DenyReply::Prohibited => None,
            DenyReply::Portal(redirect) => {
                portal::Segment::of(view, packet).map(|segment| (redirect, segment))
            }
        };
        let Some((redirect, segment)) = segment else {
            return icmp::error(packet, view, icmp::IcmpErrorKind::Prohibited, own, out);
        };
        let answer = redirect.answer(&segment, out)?;
        filter.counts.redirected.fetch_add(answer.redirects.into(), Relaxed);
        Some(answer.length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::builder::ip_packet;
    use crate::samples::filters::{filter, udp};

    fn is_permitted(set: &FilterSet, direction: Direction, packet: &[u8]) -> bool {
        let view = IpHeaderView::parse(packet).expect("well formed");
        set.judge(direction, &view, packet, 3).is_ok()
    }

    #[test]
    fn first_match_wins_and_default_is_the_opposite_of_the_last_rule() {
        let packet = udp([100, 64, 0, 9], [192, 0, 2, 1], 53);
        for (rules, passes) in [
            (&[][..], true),
            (&["permit in udp from any to any 53"], true),
            (&["permit in udp from any to any 54"], false),
            (&["deny in udp from any to any 53"], false),
            (&["deny in udp from any to any 54"], true),
            (&["deny in udp from any to any 54", "permit in tcp from any to any"], false),
            (&["permit in udp from any to any 53", "deny in ip from any to any"], true),
            (&["deny in ip from any to any", "permit in udp from any to any 53"], false),
        ] {
            let set = FilterSet::Filters(vec![filter(rules, DenyReply::Silence)]);
            assert_eq!(is_permitted(&set, Direction::In, &packet), passes, "{rules:?}");
        }
    }

    #[test]
    fn all_filters_must_permit_and_the_first_denial_is_counted() {
        let (dns, no_smtp) = (
            filter(&["permit both udp from any to any 53"], DenyReply::Silence),
            filter(&["deny in udp from any to any 25"], DenyReply::Silence),
        );
        let set = FilterSet::Filters(vec![no_smtp.clone(), dns.clone()]);
        let to = |port| udp([100, 64, 0, 9], [192, 0, 2, 1], port);
        let passes = [53, 25, 80].map(|port| is_permitted(&set, Direction::In, &to(port)));
        assert_eq!(passes, [true, false, false]);
        assert!(!is_permitted(&set, Direction::Out, &to(80)));
        let counts = |filter: &Filter| {
            let counts = filter.counts();
            (counts.denied_up.load(Relaxed), counts.denied_down.load(Relaxed))
        };
        assert_eq!((counts(&no_smtp), counts(&dns)), ((3, 0), (3, 3)));
        assert!(!is_permitted(&FilterSet::Closed, Direction::In, &to(53)));
    }

    #[test]
    fn packet_with_truncated_ports_is_denied() {
        let mut packet = udp([100, 64, 0, 9], [192, 0, 2, 1], 53);
        packet.truncate(22);
        packet[3] = 22;
        let set = FilterSet::Filters(vec![filter(&["deny in tcp from any to any"], DenyReply::Silence)]);
        assert!(!is_permitted(&set, Direction::In, &packet));
    }

    #[test]
    fn denied_upstream_packet_gets_the_configured_reply() {
        let redirect = DenyReply::Portal(portal::Redirect::new("http://192.0.2.80/"));
        let connect = ip_packet([100, 64, 0, 9], [192, 0, 2, 1], 64).syn(80);
        let datagram = udp([100, 64, 0, 9], [192, 0, 2, 1], 80);
        let protocol = |answer: &DenyReply, packet: &[u8]| {
            let set = FilterSet::Filters(vec![filter(&["deny in ip from any to any"], answer.clone())]);
            let view = IpHeaderView::parse(packet).expect("well formed");
            let denied = set.judge(Direction::In, &view, packet, 1).expect_err("it is denied");
            let mut out = [0; MAX_ANSWER];
            let own = IpAddr::from([100, 64, 0, 1]);
            let length = denied.answer(&view, packet, Some(own), &mut out)?;
            let answer = IpHeaderView::parse(&out[..length]).expect("well formed");
            let from = if answer.protocol == 1 { own } else { view.destination };
            assert_eq!((answer.source, answer.destination), (from, view.source));
            // ICMP type and code.
            (answer.protocol == 1).then(|| assert_eq!(out[20..22], [3, 13]));
            Some(answer.protocol)
        };
        for (answer, expected) in [
            (DenyReply::Silence, [None, None]),
            (DenyReply::Prohibited, [Some(1), Some(1)]),
            (redirect, [Some(6), Some(1)]),
        ] {
            let answered = [&connect, &datagram].map(|packet| protocol(&answer, packet));
            assert_eq!(answered, expected, "{answer:?}");
        }
        let view = IpHeaderView::parse(&datagram).expect("well formed");
        let closed = FilterSet::Closed.judge(Direction::In, &view, &datagram, 1).expect_err("closed");
        assert_eq!(closed.answer(&view, &datagram, None, &mut [0; MAX_ANSWER]), None);
    }
}
