//! [`Flags`]: the flags of tickets, and the options of requests (RFC 4120).

use core::ops::{BitAnd, BitOr};

/// The flags of a ticket, or the options of a request. Both have the same bits (section 5.3, 5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flags(u32);

impl Flags {
    /// A ticket for another host may be issued from it.
    pub const FORWARDABLE: Flags = Flags::bit(1);
    /// It is such a ticket, or was issued from one.
    pub const FORWARDED: Flags = Flags::bit(2);
    /// A ticket for a proxy may be issued from it. This key distribution centre issues none.
    pub const PROXIABLE: Flags = Flags::bit(3);
    /// A postdated ticket may be issued from it. This key distribution centre issues none.
    pub const MAY_POSTDATE: Flags = Flags::bit(5);
    /// It must be validated before it is used.
    pub const INVALID: Flags = Flags::bit(7);
    /// It may be renewed.
    pub const RENEWABLE: Flags = Flags::bit(8);
    /// It comes from an AS exchange.
    pub const INITIAL: Flags = Flags::bit(9);
    /// The client has proved its key.
    pub const PRE_AUTHENTICATED: Flags = Flags::bit(10);
    /// The realms between client and server are trusted.
    pub const TRANSIT_CHECKED: Flags = Flags::bit(12);
    /// A renewable ticket will do, if the lifetime cannot be granted.
    pub const RENEWABLE_OK: Flags = Flags::bit(27);
    /// The ticket in the request is to be renewed.
    pub const RENEW: Flags = Flags::bit(30);
    /// What every login gets if it asks. Java rejects a reply that lacks one of them.
    pub(crate) const PERMISSIONS: Flags =
        Flags(Flags::FORWARDABLE.0 | Flags::PROXIABLE.0 | Flags::MAY_POSTDATE.0);
    /// Proxy, postdated, constrained delegation, anonymous, user-to-user and validate.
    pub(crate) const UNSUPPORTED: Flags = Flags(1 << 27 | 1 << 25 | 1 << 17 | 1 << 15 | 1 << 3 | 1);

    /// The flags whose first is the highest bit of `bits`.
    pub const fn from_bits(bits: u32) -> Flags {
        Flags(bits)
    }

    /// The inverse of [`Flags::from_bits`].
    pub const fn bits(self) -> u32 {
        self.0
    }

    /// Whether it has any of these.
    pub const fn has(self, flags: Flags) -> bool {
        self.0 & flags.0 != 0
    }

    pub(crate) const fn without(self, flags: Flags) -> Flags {
        Flags(self.0 & !flags.0)
    }

    const fn bit(number: u32) -> Flags {
        Flags(1 << (31 - number))
    }
}

impl BitOr for Flags {
    type Output = Flags;

    fn bitor(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }
}

impl BitAnd for Flags {
    type Output = Flags;

    fn bitand(self, other: Flags) -> Flags {
        Flags(self.0 & other.0)
    }
}
