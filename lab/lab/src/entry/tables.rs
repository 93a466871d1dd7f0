//! Short forms for the tables of an entry. A doc comment becomes the sentence of the row below it.

use std::time::Duration;

/// A list of [`Parameter`](super::Parameter)s, or constants for those that entries share. A row is
/// a constructor without its last argument, or the name of a constant.
macro_rules! parameters {
    (@row $(#[doc = $line:literal])+ $kind:ident($($argument:expr),+)) => {
        $crate::entry::Parameter::$kind($($argument),+, concat!($($line),+).trim_ascii_start())
    };
    (@row $($constant:ident)::+) => { $($constant)::+ };
    ($($(#[doc = $line:literal])+ $visibility:vis const $name:ident = $kind:ident $arguments:tt;)+) => {$(
        $visibility const $name: $crate::entry::Parameter =
            $crate::entry::parameters![$(#[doc = $line])+ $kind $arguments][0];
    )+};
    ($($(#[doc = $line:literal])* $($path:ident)::+ $(($($argument:expr),+ $(,)?))?),+ $(,)?) => {
        &[$($crate::entry::parameters!(@row $(#[doc = $line])* $($path)::+ $(($($argument),+))?)),+]
    };
}

/// A list of [`Property`](super::Property)s, or constants for those that entries share. A row is
/// `new(name, source)`, or the name of a constant.
macro_rules! properties {
    (@row $(#[doc = $line:literal])+ new($name:expr, $source:expr)) => {
        $crate::entry::Property::new($name, concat!($($line),+).trim_ascii_start(), $source)
    };
    (@row $($constant:ident)::+) => { $($constant)::+ };
    ($($(#[doc = $line:literal])+ $visibility:vis const $name:ident = new $arguments:tt;)+) => {$(
        $visibility const $name: $crate::entry::Property =
            $crate::entry::properties![$(#[doc = $line])+ new $arguments][0];
    )+};
    ($($(#[doc = $line:literal])* $($path:ident)::+ $(($($argument:expr),+ $(,)?))?),+ $(,)?) => {
        &[$($crate::entry::properties!(@row $(#[doc = $line])* $($path)::+ $(($($argument),+))?)),+]
    };
}

/// A list of [`Weakness`](super::Weakness)es or [`Exploration`](super::Exploration)s. A row is a
/// chain of calls without `sentence`, or the name of a constant.
macro_rules! explained {
    (@row $(#[doc = $line:literal])+ $first:ident $($rest:tt)*) => {
        $first $($rest)*.sentence(concat!($($line),+).trim_ascii_start())
    };
    (@row $($constant:tt)+) => { $($constant)+ };
    ($(
        $(#[doc = $line:literal])*
        $($path:ident)::+ $(($($argument:tt)*))? $(.$method:ident($($value:tt)*))*
    ),+ $(,)?) => {
        &[$($crate::entry::explained!(
            @row $(#[doc = $line])* $($path)::+ $(($($argument)*))? $(.$method($($value)*))*
        )),+]
    };
}

/// A [`Figure`](super::Figure): its name, and the path of its script below `scripts/`.
macro_rules! figure {
    ($name:literal, $script:literal) => {
        $crate::entry::Figure {
            name: $name,
            script: include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/", $script)),
        }
    };
}

pub(crate) use {explained, figure, parameters, properties};

/// A duration in microseconds.
pub(crate) const fn micros(count: u64) -> Duration {
    Duration::from_micros(count)
}

/// A duration in milliseconds.
pub(crate) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A duration in seconds.
pub(crate) const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}
