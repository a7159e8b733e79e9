//! Encodes and schedules Router Advertisements (RFC 4861 §4.2, §6.2; RFC 8106; RFC 8781).
//!
//! ```text
//!  | 134 | 0 | Checksum | Hop limit 64 | M O flags | Router lifetime | Reachable time 0 | Retransmission time 0 |
//!  | 3, 4 | /64 | L A | valid | preferred | 0 | prefix |        for each /64 of the link
//!  | 5, 1 | 0 | MTU |
//!  | 25, 1 + 2n | 0 | lifetime | n addresses |                 DNS servers
//!  | 38, 2 | lifetime, length code | 96 bits |                the NAT64 prefix
//! ```
//!
//! Advertisements are multicast, and the subscriber is the only listener on the link.

use std::net::Ipv6Addr;
use std::time::Duration;

use ipnet::Ipv6Net;

use super::super::entropy::SeededRng;
use super::MIN_MTU;
use super::cpe_options::Nat64Prefix;

/// Number of unsolicited advertisements after the link opens. Several are sent in case one is lost.
const INITIAL_ADVERTISEMENTS: u8 = 3;
/// Delay before the first advertisement, which gives the subscriber time to set up its interface.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// Maximum interval between the initial advertisements.
const INITIAL_INTERVAL: Duration = Duration::from_secs(16);
/// Bounds of the random interval between later advertisements.
const MIN_INTERVAL: Duration = Duration::from_secs(200);
const MAX_INTERVAL: Duration = Duration::from_secs(600);
/// A solicitation is answered within `MAX_DELAY`, but advertisements are at least `MIN_DELAY_BETWEEN` apart.
const MAX_DELAY: Duration = Duration::from_millis(500);
const MIN_DELAY_BETWEEN: Duration = Duration::from_secs(3);

/// The maximum router lifetime in seconds (RFC 4861 §6.2.1). It lets a subscriber keep its default route
/// during a cluster outage, when no advertisements are sent for the session.
const ROUTER_LIFETIME_S: u16 = 9000;
/// The valid lifetime of a prefix in seconds. It is longer than any outage that sessions survive. It is
/// shorter than the RFC's default of a month, because the prefix may go to another subscriber after a
/// reconnect.
pub(crate) const VALID_LIFETIME_S: u32 = 86_400;
/// The preferred lifetime of a prefix in seconds, chosen for the same reasons as [`VALID_LIFETIME_S`].
pub(crate) const PREFERRED_LIFETIME_S: u32 = 14_400;

const ROUTER_ADVERTISEMENT: u8 = 134;
const HOP_LIMIT: u8 = 64;
const MANAGED_FLAG: u8 = 0x80;
const OTHER_CONFIG_FLAG: u8 = 0x40;
const PREFIX_INFORMATION: u8 = 3;
const ON_LINK_AUTONOMOUS: u8 = 0xc0;
const MTU: u8 = 5;
const RDNSS: u8 = 25;
const PREF64: u8 = 38;

/// The contents of a Router Advertisement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Advertisement {
    /// The /64 prefixes for SLAAC.
    pub prefixes: Vec<Ipv6Net>,
    pub nat64_prefix: Option<Nat64Prefix>,
    /// The link MTU in bytes. It is omitted if it is below the IPv6 minimum.
    pub mtu: u32,
    /// DNS servers. At most 127 fit in the option.
    pub dns: Vec<Ipv6Addr>,
    /// The M flag: DHCPv6 has an address or a prefix to lease. Without it, systemd-networkd asks for neither.
    pub managed: bool,
    /// The O flag: more configuration is available through DHCPv6.
    pub other: bool,
}

impl Advertisement {
    /// Encodes the ICMPv6 message, with a zero checksum.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let flags = (u8::from(self.managed) * MANAGED_FLAG) | (u8::from(self.other) * OTHER_CONFIG_FLAG);
        let mut message = vec![ROUTER_ADVERTISEMENT, 0, 0, 0, HOP_LIMIT, flags];
        message.extend_from_slice(&ROUTER_LIFETIME_S.to_be_bytes());
        message.extend_from_slice(&[0; 8]);
        for prefix in &self.prefixes {
            message.extend_from_slice(&[PREFIX_INFORMATION, 4, prefix.prefix_len(), ON_LINK_AUTONOMOUS]);
            for word in [VALID_LIFETIME_S, PREFERRED_LIFETIME_S, 0] {
                message.extend_from_slice(&word.to_be_bytes());
            }
            message.extend_from_slice(&prefix.network().octets());
        }
        if self.mtu >= u32::from(MIN_MTU) {
            message.extend_from_slice(&[MTU, 1, 0, 0]);
            message.extend_from_slice(&self.mtu.to_be_bytes());
        }
        let dns = &self.dns[..self.dns.len().min(127)];
        if !dns.is_empty() {
            message.extend_from_slice(&[RDNSS, 1 + 2 * dns.len() as u8, 0, 0]);
            message.extend_from_slice(&u32::from(ROUTER_LIFETIME_S).to_be_bytes());
            dns.iter().for_each(|address| message.extend_from_slice(&address.octets()));
        }
        if let Some(Nat64Prefix { net, length_code }) = self.nat64_prefix {
            // The upper 13 bits count units of 8 seconds.
            let lifetime = ROUTER_LIFETIME_S.next_multiple_of(8);
            message.extend_from_slice(&[PREF64, 2]);
            message.extend_from_slice(&(lifetime | length_code).to_be_bytes());
            message.extend_from_slice(&net.network().octets()[..12]);
        }
        message
    }
}

/// The timer for a link's Router Advertisements.
#[derive(Debug)]
pub(crate) struct AdvertisementTimer {
    next: Duration,
    last: Option<Duration>,
    /// Number of initial advertisements still to send.
    left: u8,
    entropy: SeededRng,
}

impl AdvertisementTimer {
    /// Starts the schedule for a link that has just opened.
    pub(crate) fn begin(now: Duration, entropy: SeededRng) -> Self {
        Self { next: now + FIRST_DELAY, last: None, left: INITIAL_ADVERTISEMENTS, entropy }
    }

    /// Resumes the schedule for a link that was already open. The first advertisement is at a random time
    /// within the maximum interval, to avoid a burst after a failover.
    pub(crate) fn go_on(now: Duration, entropy: SeededRng) -> Self {
        let mut schedule = Self { left: 0, ..Self::begin(now, entropy) };
        schedule.next = now + schedule.random_between(Duration::ZERO, MAX_INTERVAL);
        schedule
    }

    /// Returns when the next advertisement is due.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Schedules the reply to a Router Solicitation.
    pub(crate) fn solicited(&mut self, now: Duration) {
        let delay = self.random_between(Duration::ZERO, MAX_DELAY);
        let earliest = self.last.map_or(now, |last| last + MIN_DELAY_BETWEEN);
        self.next = self.next.min((now + delay).max(earliest));
    }

    /// Returns whether an advertisement is due, and if so schedules the next one.
    pub(crate) fn handle_timeout(&mut self, now: Duration) -> bool {
        if now < self.next {
            return false;
        }
        self.last = Some(now);
        self.left = self.left.saturating_sub(1);
        let interval = self.random_between(MIN_INTERVAL, MAX_INTERVAL);
        self.next = now
            + match self.left {
                0 => interval,
                _ => interval.min(INITIAL_INTERVAL),
            };
        true
    }

    fn random_between(&mut self, least: Duration, most: Duration) -> Duration {
        let range = (most - least).as_millis() as u64;
        least + Duration::from_millis(self.entropy.next_u64() % (range + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    /// Returns the times of the unsolicited advertisements until `end`.
    fn times(mut schedule: AdvertisementTimer, end: Duration) -> Vec<Duration> {
        let mut times = Vec::new();
        while schedule.next() <= end {
            let now = schedule.next();
            assert!(schedule.handle_timeout(now) && !schedule.handle_timeout(now));
            times.push(now);
        }
        times
    }

    #[test]
    fn advertisement_wire_format() {
        let advertisement = Advertisement {
            prefixes: vec!["2001:db8:1::/64".parse().expect("a prefix")],
            nat64_prefix: "2001:db8:64::/48".parse().ok(),
            managed: true,
            mtu: 1492,
            dns: vec!["2001:db8::53".parse().expect("an address")],
            other: true,
        };
        let expected = [
            &[134, 0, 0, 0, 64, 0xc0, 0x23, 0x28, 0, 0, 0, 0, 0, 0, 0, 0][..],
            &[3, 4, 64, 0xc0, 0, 1, 0x51, 0x80, 0, 0, 0x38, 0x40, 0, 0, 0, 0],
            &[0x20, 1, 0x0d, 0xb8, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0],
            &[5, 1, 0, 0, 0, 0, 0x05, 0xd4],
            &[25, 3, 0, 0, 0, 0, 0x23, 0x28],
            &[0x20, 1, 0x0d, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x53],
            &[38, 2, 0x23, 0x2b, 0x20, 1, 0x0d, 0xb8, 0, 0x64, 0, 0, 0, 0, 0, 0],
        ];
        assert_eq!(advertisement.encode(), expected.concat());
    }

    #[test]
    fn options_without_a_usable_value_are_omitted() {
        let nothing = Advertisement { mtu: 1279, ..Advertisement::default() };
        assert_eq!(nothing.encode(), [134, 0, 0, 0, 64, 0, 0x23, 0x28, 0, 0, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn three_initial_advertisements_then_one_every_200_to_600_seconds() {
        for seed in 0..50 {
            let times = times(AdvertisementTimer::begin(seconds(100), SeededRng::new(seed)), seconds(7300));
            assert_eq!(times[..3], [seconds(101), seconds(117), seconds(133)]);
            for pair in times[2..].windows(2) {
                let gap = pair[1] - pair[0];
                assert!((MIN_INTERVAL..=MAX_INTERVAL).contains(&gap), "{gap:?}");
            }
        }
    }

    #[test]
    fn advertisements_are_spread_out_after_a_failover() {
        let first = |seed| AdvertisementTimer::go_on(seconds(100), SeededRng::new(seed)).next();
        let mut firsts: Vec<_> = (0..1000).map(first).collect();
        assert!(firsts.iter().all(|at| *at <= seconds(100) + MAX_INTERVAL));
        firsts.sort();
        let in_one_second = firsts.windows(20).any(|pair| pair[19] - pair[0] < seconds(1));
        assert!(!in_one_second);
    }

    #[test]
    fn solicitations_are_answered_promptly_but_rate_limited() {
        let mut schedule = AdvertisementTimer::go_on(seconds(100), SeededRng::new(1));
        schedule.solicited(seconds(101));
        assert!(schedule.next() <= seconds(101) + MAX_DELAY);
        let mut sent = Vec::new();
        for millis in (101_000..131_000).step_by(10) {
            let now = Duration::from_millis(millis);
            schedule.solicited(now);
            if schedule.handle_timeout(now) {
                sent.push(now);
            }
        }
        assert!((9..=11).contains(&sent.len()), "{sent:?}");
        assert!(sent.windows(2).all(|pair| pair[1] - pair[0] >= MIN_DELAY_BETWEEN));
    }
}
