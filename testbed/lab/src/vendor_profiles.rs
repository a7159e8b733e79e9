//! The default timers and habits of vendors' LACs, as data for the scripted LAC, the load generator and the simulation.
//!
//! These are models made from manuals, captures and source code. No device was tested. A value that no source gives
//! is that of RFC 2661.

use std::time::Duration;

/// How one make of LAC behaves with its default settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VendorProfile {
    pub name: &'static str,
    /// How often a control message is repeated before the LAC closes the tunnel.
    pub retransmissions: u8,
    /// The wait before the first retransmission. It doubles up to `longest_wait`.
    pub first_wait: Duration,
    pub longest_wait: Duration,
    /// In control messages.
    pub receive_window: u16,
    pub hello_interval: Duration,
    pub avps: AvpHabits,
    pub data_header: DataHeaderHabits,
    pub lockout: Lockout,
}

/// How a LAC's AVPs differ from the usual ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AvpHabits {
    /// The SCCRQ has no Receive Window Size, which then means 4.
    pub omits_receive_window: bool,
    /// The SCCRQ has Framing Capabilities of 0.
    pub no_framing_capabilities: bool,
    /// The ICCN has neither a Connect Speed nor a Framing Type.
    pub omits_speed_and_framing: bool,
    /// The vendor ID and type of each optional AVP without a value that the SCCRQ also has.
    pub optional_in_sccrq: &'static [(u16, u16)],
}

/// The optional parts of the header of a LAC's data messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataHeaderHabits {
    pub length: bool,
    /// An Offset Size of 0.
    pub empty_offset: bool,
    pub priority_on_lcp_echoes: bool,
}

/// What makes a LAC send no new calls to an LNS, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lockout {
    pub duration: Duration,
    pub after_failed_tunnel_setup: bool,
    pub after_tunnel_timeout: bool,
    /// Result codes of a CDN, each with its error code, or `None` for any error code.
    pub after_cdn: &'static [(u16, Option<u16>)],
}

impl VendorProfile {
    /// All profiles, beginning with the defaults of RFC 2661.
    pub const ALL: [Self; 8] = [
        Self::RFC_2661,
        Self::CISCO,
        Self::JUNIPER,
        Self::NOKIA,
        Self::HUAWEI,
        Self::MIKROTIK,
        Self::MPD5,
        Self::BNG_BLASTER,
    ];

    pub const RFC_2661: Self = Self {
        name: "rfc2661",
        retransmissions: 5,
        first_wait: Duration::from_secs(1),
        longest_wait: Duration::from_secs(8),
        receive_window: 4,
        hello_interval: Duration::from_secs(60),
        avps: AvpHabits {
            omits_receive_window: false,
            no_framing_capabilities: false,
            omits_speed_and_framing: false,
            optional_in_sccrq: &[],
        },
        data_header: DataHeaderHabits { length: false, empty_offset: false, priority_on_lcp_echoes: false },
        lockout: Lockout::NONE,
    };

    /// IOS and IOS XE. The retransmissions are those of an L2TPv3 class, and only some releases omit the speed.
    pub const CISCO: Self = Self {
        name: "cisco",
        retransmissions: 15,
        receive_window: 1024,
        avps: AvpHabits {
            omits_receive_window: false,
            no_framing_capabilities: true,
            omits_speed_and_framing: true,
            optional_in_sccrq: &[(0, 56), (0, 57), (9, 110), (9, 111)],
        },
        data_header: DataHeaderHabits { length: true, empty_offset: false, priority_on_lcp_echoes: true },
        lockout: Lockout {
            duration: Duration::from_secs(60),
            after_failed_tunnel_setup: true,
            after_tunnel_timeout: false,
            after_cdn: &[(4, None), (2, Some(4)), (2, Some(6)), (2, Some(7)), (2, Some(9))],
        },
        ..Self::RFC_2661
    };

    /// Junos, with the retransmission count, HELLO interval and lockout of JunosE.
    pub const JUNIPER: Self = Self {
        name: "juniper",
        longest_wait: Duration::from_secs(16),
        avps: AvpHabits { omits_receive_window: true, ..Self::RFC_2661.avps },
        lockout: Lockout { after_failed_tunnel_setup: true, ..Lockout::FIVE_MINUTES },
        ..Self::RFC_2661
    };

    /// SR OS.
    pub(crate) const NOKIA: Self = Self {
        name: "nokia",
        receive_window: 64,
        hello_interval: Duration::from_secs(300),
        lockout: Lockout { after_tunnel_timeout: true, ..Lockout::FIVE_MINUTES },
        ..Self::RFC_2661
    };

    /// VRP.
    pub(crate) const HUAWEI: Self = Self {
        name: "huawei",
        lockout: Lockout { after_failed_tunnel_setup: true, ..Lockout::FIVE_MINUTES },
        ..Self::RFC_2661
    };

    /// RouterOS. All known values equal those of the RFC.
    pub const MIKROTIK: Self = Self { name: "mikrotik", ..Self::RFC_2661 };

    pub(crate) const MPD5: Self =
        Self { name: "mpd5", retransmissions: 8, longest_wait: Duration::from_secs(10), ..Self::RFC_2661 };

    /// With its option for the offset bit.
    pub(crate) const BNG_BLASTER: Self = Self {
        name: "bngblaster",
        data_header: DataHeaderHabits { empty_offset: true, ..Self::RFC_2661.data_header },
        ..Self::RFC_2661
    };

    /// The wait after each copy of a control message. The LAC closes the tunnel when the last one ends.
    pub fn waits(&self) -> impl Iterator<Item = Duration> + use<> {
        let longest = self.longest_wait;
        std::iter::successors(Some(self.first_wait), move |&wait| Some((wait * 2).min(longest)))
            .take(usize::from(self.retransmissions) + 1)
    }
}

impl Lockout {
    const NONE: Self = Self {
        duration: Duration::ZERO,
        after_failed_tunnel_setup: false,
        after_tunnel_timeout: false,
        after_cdn: &[],
    };
    const FIVE_MINUTES: Self = Self { duration: Duration::from_secs(300), ..Self::NONE };

    /// Whether a CDN with these codes starts the lockout.
    pub fn follows_cdn(&self, result: u16, error: Option<u16>) -> bool {
        self.after_cdn.iter().any(|&listed| listed == (result, None) || listed == (result, error))
    }
}
