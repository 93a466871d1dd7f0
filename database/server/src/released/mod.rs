//! The interface of the releases up to 0.1.2, as an adapter over [`member_api`](crate::member_api).
//!
//! Its error type cannot grow, so it reports the errors of shards as those of authentication.
//! Programs that were written for it keep working, so nothing here may change. Nothing else in this
//! project uses it: it is deprecated, and the compiler's warnings are errors in CI.

#![allow(deprecated)]

pub mod api;
pub mod backend;
mod conversions;
pub mod member;
pub mod renamed;
