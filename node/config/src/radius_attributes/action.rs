//! The actions that Holdfast can take for a RADIUS attribute. [`Action`] says where each group of actions
//! applies.

use super::StoredValue;

/// How Holdfast handles one kind of RADIUS attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Applies to every session, whether this LNS runs its PPP or switches it to another LNS.
    Session(SessionAttribute),
    /// Like [`Self::Session`], for a value that goes straight into a field of the session's grant.
    Stored(&'static StoredValue),
    /// Addresses and routes of a session whose PPP this LNS runs. A CoA-Request cannot change them.
    Network(AddressingAttribute),
    /// Rate limits and filters of a session whose PPP this LNS runs. A CoA-Request can change them.
    Service(RateOrFilterAttribute),
    /// The data volume of any session. A CoA-Request can change it.
    Quota(QuotaAttribute),
    /// Names the session's VRF.
    Vrf,
    /// MPPE encryption for a session whose PPP this LNS runs.
    Mppe(MppeAttribute),
    /// Requests tunnel switching.
    Tunnel(TunnelAttribute),
    /// A restriction that Holdfast cannot apply, so the login is rejected.
    Unsupported(UnsupportedRestriction),
    /// Has no effect, and is reported.
    Ignore,
    /// Like [`Self::Ignore`], but it can never restrict a subscriber, so a CoA-Request may carry it beside a change.
    Harmless,
}

/// Attributes about the session as a whole.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionAttribute {
    /// Part of the RADIUS protocol itself and not a session setting. It was checked with the packet's
    /// signature.
    Envelope,
    ServiceType,
    FramedProtocol,
    UserName,
    Class,
    State,
    ReplyMessage,
    TerminationAction,
    MsChapSuccess,
}

/// A CoA or Disconnect request cannot change these, but may carry them, because billing systems repeat the whole plan.
pub const REPEATABLE_IN_COA: &[SessionAttribute] = &[SessionAttribute::TerminationAction];

/// Attributes about the data volume. A limit without a direction is for the sum of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaAttribute {
    /// Bits 0 to 31 of a limit in bytes.
    Octets(Option<Direction>),
    /// Bits 32 to 63 of the same vendor's limit.
    Gigawords(Option<Direction>),
    /// pppd's Session-Octets-Limit.
    SessionOctets,
    /// pppd's Octets-Direction, which selects what Session-Octets-Limit counts.
    SessionDirection,
}

/// Attributes about MPPE (RFC 2548 §2.4).
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MppeAttribute {
    Policy,
    Types,
    Key(Direction),
    /// Cisco's `ppp encrypt mppe`.
    Command,
}

/// Attributes about addresses, routes and DNS servers.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressingAttribute {
    Address,
    Netmask,
    /// A pool name. Framed-Pool takes precedence over a vendor's attribute.
    Pool {
        is_standard: bool,
    },
    Route,
    Route6,
    LineGroup,
    Address6,
    InterfaceId,
    LinkPrefix,
    LinkPool,
    StatefulPool,
    DelegatedPrefix,
    DelegatedPool,
    AftrName,
    Dns {
        is_primary: bool,
    },
    DnsList,
    Dns6 {
        is_primary: bool,
    },
    Dns6List,
    Mtu,
    /// The largest TCP segment, which implies an MTU.
    Mss(Family),
}

impl AddressingAttribute {
    /// The address family that the attribute is about, unless it applies to both.
    pub const fn family(self) -> Option<Family> {
        match self {
            Self::Address
            | Self::Netmask
            | Self::Pool { .. }
            | Self::Route
            | Self::Dns { .. }
            | Self::DnsList => Some(Family::V4),
            Self::LineGroup | Self::Mtu | Self::Mss(_) => None,
            Self::Route6
            | Self::Address6
            | Self::InterfaceId
            | Self::LinkPrefix
            | Self::LinkPool
            | Self::StatefulPool
            | Self::DelegatedPrefix
            | Self::DelegatedPool
            | Self::AftrName
            | Self::Dns6 { .. }
            | Self::Dns6List => Some(Family::V6),
        }
    }
}

/// Attributes about rate limits and filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateOrFilterAttribute {
    /// Filter-Id: the name of a filter or policy, or a pair of rate limits.
    FilterId,
    /// The name of a filter or policy that applies in both directions.
    Filter,
    /// The name of a filter or policy. An unknown name is only reported.
    OptionalFilter,
    /// IPFilterRules (RFC 4849).
    FilterRules,
    /// The name of a Cisco access list, or one of its entries.
    Acl(Direction, Family),
    /// `NAME in` or `NAME out`.
    AccessGroup(Family),
    /// The name of a policy for one direction, or for both if it is the only one.
    Policy(Direction),
    /// `input NAME` or `output NAME`.
    ServicePolicy,
    /// A rate limit as an integer. The second field is its unit in bit/s.
    Rate(Direction, u64),
    /// A rate in bit/s that applies if no other attribute limits the direction.
    PeakRate(Direction),
    /// Ascend-Data-Rate, whose direction depends on the other attributes in the packet.
    AscendDataRate,
    /// A rate in kbit/s, which some billing systems send in bit/s.
    ZteRate(Direction),
    /// One rule of mpd5's `mpd-limit`.
    MpdLimit,
    /// Mikrotik-Rate-Limit, in the form `UP/DOWN`.
    MikrotikRate,
    /// The arguments of Cisco's `rate-limit`.
    RateLimit,
    /// The arguments of Cisco's `traffic-shape rate`.
    TrafficShape,
    /// Cisco's `add-class(...)`.
    QosClass(Direction),
    /// Cisco-Account-Info and Cisco-Service-Info.
    AccountInfo,
    /// The `throttle` pair of l2tpns.
    Throttle,
}

/// Kinds of restriction that Holdfast cannot apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnsupportedRestriction {
    /// A routing table other than the main one.
    Vrf,
    /// A filter in a format that Holdfast does not read.
    Filter,
    /// A redirect or policy route.
    Redirect,
    /// A rate limit in a format that Holdfast does not read.
    Rate,
    /// A data volume in a format that Holdfast does not read.
    Quota,
    /// A time limit in a format that Holdfast does not read.
    Time,
    /// A flag that blocks the subscriber.
    Block,
    /// Cisco-Control-Info, whose first letter gives the kind of restriction.
    ControlInfo,
    /// A vendor's `KEY=VALUE` text, which restricts the subscriber only with some keys.
    Setting,
    /// An unparsable attribute from a vendor whose attributes can restrict a subscriber.
    Malformed,
}

/// A direction of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    /// From the subscriber.
    Up,
    /// To the subscriber.
    Down,
}

/// An address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

/// What a tunnel attribute says about the next LNS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TunnelAttribute {
    /// Its address, or how to dial it.
    Read,
    /// A name for it that only another vendor's router can resolve.
    ForeignName,
    /// Nothing that Holdfast uses.
    Unused,
}
