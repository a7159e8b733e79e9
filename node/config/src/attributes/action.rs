//! The actions that Holdfast can take for a RADIUS attribute. [`Action`] says where each group of actions
//! applies.

/// The decision for one kind of attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Applies to every session, terminated here or switched.
    Session(Session),
    /// Addresses and routes of a session that is terminated here. A CoA-Request cannot change them.
    Network(Network),
    /// Rate limits and filters of a session that is terminated here. A CoA-Request can change them.
    Service(Service),
    /// MPPE for a session that is terminated here.
    Mppe(Mppe),
    /// Asks for tunnel switching. `is_read` is false for a detail that Holdfast does not follow.
    Tunnel {
        /// Whether the value has an effect.
        is_read: bool,
    },
    /// A restriction that Holdfast cannot apply, so the login is rejected.
    Unsupported(Unsupported),
    /// Has no effect, and is reported.
    Ignore,
    /// Like [`Self::Ignore`], but it can never restrict a subscriber, so a CoA-Request may carry it beside a change.
    Harmless,
}

/// Attributes about the session as a whole.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Session {
    /// Belongs to the RADIUS exchange, and was checked with the packet's signature.
    Envelope,
    ServiceType,
    FramedProtocol,
    UserName,
    Class,
    State,
    ChargeableUser,
    ReplyMessage,
    TerminationAction,
    MsChapSuccess,
    SessionTimeout,
    Expiry,
    IdleTimeout,
    InterimInterval,
}

/// Attributes about MPPE (RFC 2548 §2.4).
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mppe {
    Policy,
    Types,
    Key(Direction),
    /// Cisco's `ppp encrypt mppe`.
    Command,
}

/// Attributes about addresses, routes and DNS servers.
#[allow(missing_docs)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    Address,
    Netmask,
    /// A vendor's pool name yields to Framed-Pool.
    Pool {
        is_standard: bool,
    },
    Route,
    Route6,
    Address6,
    InterfaceId,
    LinkPrefix,
    LinkPool,
    StatefulPool,
    DelegatedPrefix,
    DelegatedPool,
    Dns {
        is_primary: bool,
    },
    DnsList,
    Dns6 {
        is_primary: bool,
    },
    Mtu,
}

/// Attributes about rate limits and filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// A name, or a pair of rates.
    FilterId,
    /// A name that applies in both directions.
    Filter,
    /// A name that applies if the configuration has it.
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
    /// An integer, and the bit/s that 1 stands for.
    Rate(Direction, u64),
    /// A rate in bit/s that applies if no other attribute limits the direction.
    PeakRate(Direction),
    /// Ascend-Data-Rate, whose direction depends on the attributes beside it.
    AscendDataRate,
    /// A rate in kbit/s, which some billing systems send in bit/s.
    ZteRate(Direction),
    /// One rule of mpd5's `mpd-limit`.
    MpdLimit,
    /// `UP/DOWN`.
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
pub enum Unsupported {
    /// Another routing table than the main one.
    Vrf,
    /// A filter in a format that Holdfast does not read.
    Filter,
    /// A redirect or policy route.
    Redirect,
    /// A rate limit in a format that Holdfast does not read.
    Rate,
    /// A limit on the bytes of a session.
    Quota,
    /// A time limit in a format that Holdfast does not read.
    Time,
    /// A flag that blocks the subscriber.
    Block,
    /// Cisco-Control-Info, whose first letter says what it is.
    ControlInfo,
    /// A vendor's `KEY=VALUE` text, which restricts the subscriber only with some keys.
    Setting,
    /// Content that cannot be taken apart, from a vendor whose attributes can restrict a subscriber.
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
