//! The cryptography of `ring`, to which this crate adds further keys and signatures.

use rustls::crypto::CryptoProvider;

/// The algorithms of `ring` alone.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but it builds in seconds")]
pub(crate) fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
