//! Kerberos: authentication by a trusted third party.

pub mod exchanges;
