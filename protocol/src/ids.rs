//! Identifiers of tunnels and sessions (RFC 2661 §3.1).
//!
//! Each side of a tunnel assigns its own ids; a header carries the *recipient's*. Zero means "not known yet",
//! so a value of these types is never zero.

use std::fmt;
use std::num::NonZeroU16;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(NonZeroU16);

        impl $name {
            /// Creates an ID. Returns `None` for zero, which is reserved.
            pub const fn new(value: u16) -> Option<Self> {
                match NonZeroU16::new(value) {
                    Some(id) => Some(Self(id)),
                    None => None,
                }
            }

            /// Returns the wire value.
            pub const fn get(self) -> u16 {
                self.0.get()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({})", stringify!($name), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id! {
    /// Identifies a tunnel on the side that assigned the ID. Local IDs are `group << 8 | index`, and unique
    /// in the cluster.
    TunnelId
}

id! {
    /// Identifies a session within its tunnel, on the side that assigned the ID.
    SessionId
}

/// A tunnel group: all tunnels whose local IDs have the same high byte. It is the unit of ownership in a
/// cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Group(u8);

impl Group {
    /// The number of groups.
    pub const COUNT: usize = 256;

    /// Creates a group from its number.
    pub const fn new(number: u8) -> Self {
        Self(number)
    }

    /// Returns the group's number.
    pub const fn get(self) -> u8 {
        self.0
    }

    /// Returns the group's number as an array index.
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// Every group, in order.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> + Clone {
        (0..=u8::MAX).map(Self)
    }

    /// Converts a stored group number. Returns `None` if it is out of range.
    pub fn from_record(number: u32) -> Option<Self> {
        u8::try_from(number).ok().map(Self)
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The tunnel ID and session ID of a session, both assigned by the same side.
pub type SessionIds = (TunnelId, SessionId);

impl TunnelId {
    /// Returns the group of a local tunnel ID, which is its high byte.
    pub const fn group(self) -> Group {
        Group((self.get() >> 8) as u8)
    }

    /// Returns the shard (pair of worker threads) whose socket receives the packets for this local tunnel ID:
    /// `(high byte + low byte) % shards`.
    ///
    /// `get() % shards` would put the first tunnel of every group on shard 0.
    pub const fn shard(self, shards: usize) -> usize {
        ((self.get() >> 8) as usize + (self.get() & 0xff) as usize) % shards
    }
}
