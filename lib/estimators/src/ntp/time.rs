//! Timestamps, and the offsets between them.

use core::fmt;
use core::ops::{Add, Neg, Sub};
use core::time::Duration;

const NANOSECONDS_A_SECOND: f64 = 1e9;

/// A signed duration: how far one clock is ahead of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Offset {
    nanoseconds: i64,
}

impl Offset {
    /// No difference.
    pub const ZERO: Offset = Offset { nanoseconds: 0 };

    /// An offset in nanoseconds.
    pub const fn from_nanoseconds(nanoseconds: i64) -> Self {
        Offset { nanoseconds }
    }

    /// An offset in seconds, rounded to the nearest nanosecond.
    pub fn from_seconds(seconds: f64) -> Self {
        Offset { nanoseconds: libm::round(seconds * NANOSECONDS_A_SECOND) as i64 }
    }

    /// The offset in nanoseconds.
    pub const fn nanoseconds(self) -> i64 {
        self.nanoseconds
    }

    /// The offset in seconds.
    pub fn seconds(self) -> f64 {
        self.nanoseconds as f64 / NANOSECONDS_A_SECOND
    }

    /// The absolute value.
    pub const fn magnitude(self) -> Duration {
        Duration::from_nanos(self.nanoseconds.unsigned_abs())
    }

    /// Half of the offset.
    #[must_use]
    pub const fn half(self) -> Self {
        Offset { nanoseconds: self.nanoseconds / 2 }
    }
}

impl Add for Offset {
    type Output = Offset;
    fn add(self, other: Offset) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_add(other.nanoseconds) }
    }
}

impl Sub for Offset {
    type Output = Offset;
    fn sub(self, other: Offset) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_sub(other.nanoseconds) }
    }
}

impl Neg for Offset {
    type Output = Offset;
    fn neg(self) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_neg() }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:+.3} ms", self.nanoseconds as f64 / 1e6)
    }
}

/// The time of a clock since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Timestamp {
    nanoseconds: i64,
}

impl Timestamp {
    /// A time after the Unix epoch.
    pub fn since_epoch(since_epoch: Duration) -> Self {
        Timestamp { nanoseconds: i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX) }
    }

    /// The time since the Unix epoch in nanoseconds.
    pub const fn nanoseconds(self) -> i64 {
        self.nanoseconds
    }
}

impl Sub for Timestamp {
    type Output = Offset;
    fn sub(self, earlier: Timestamp) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_sub(earlier.nanoseconds) }
    }
}

impl Add<Offset> for Timestamp {
    type Output = Timestamp;
    fn add(self, offset: Offset) -> Timestamp {
        Timestamp { nanoseconds: self.nanoseconds.saturating_add(offset.nanoseconds) }
    }
}
