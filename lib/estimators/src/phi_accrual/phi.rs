//! The level of suspicion, as a number that can be compared and hashed.

/// A level of suspicion, in thousandths.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Phi(u32);

impl Phi {
    /// A level of so many thousandths.
    pub const fn thousandths(thousandths: u32) -> Self {
        Phi(thousandths)
    }

    /// The level in thousandths.
    pub const fn in_thousandths(self) -> u32 {
        self.0
    }

    /// The level as a number.
    pub fn value(self) -> f64 {
        f64::from(self.0) / 1_000.0
    }
}

synod_machine::words! {
    Phi { phi => "{}", phi.value(); }
}
