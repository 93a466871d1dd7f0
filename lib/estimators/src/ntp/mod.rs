//! The offset of another node's clock, as NTP measures it (RFC 5905, sections 8 and 10).
//!
//! An [`Exchange`] of four timestamps gives an offset and a delay. The [`ClockFilter`] selects the
//! best of the last samples.

mod config;
mod exchange;
mod filter;
mod oscillator;
mod time;

#[doc(hidden)]
pub use config::Flaws;
pub use config::{Config, power_of_two};
pub use exchange::Exchange;
pub use filter::{ClockFilter, DISPERSION_MAX, Filtered, STAGES, Sample};
pub use oscillator::Oscillator;
pub use time::{Offset, Timestamp};
