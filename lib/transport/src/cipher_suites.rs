//! The TLS versions and cipher suites of this process.
//!
//! As in etcd they hold for clients and peers alike, so a program chooses them once, before it
//! reads certificates. A version is offered if it has a suite.

use std::sync::{Arc, OnceLock};

use rustls::crypto::CryptoProvider;
use rustls::version::TLS13;
use rustls::{CipherSuite, SupportedCipherSuite};

use crate::ecdsa::verification_algorithms;
use crate::keys::Keys;
use crate::ring_provider::ring_provider;

static CHOSEN: OnceLock<CipherSuites> = OnceLock::new();

/// Go's older name of a suite, and the standard's.
const ALIASES: [(&str, &str); 2] = [
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
];

/// The cryptography of all TLS connections. It is not the process's default provider, which another
/// crate may have set.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = CryptoProvider {
        signature_verification_algorithms: verification_algorithms(),
        key_provider: &Keys,
        ..ring_provider()
    };
    if let Some(CipherSuites { chosen, .. }) = CHOSEN.get() {
        provider.cipher_suites.retain(|suite| chosen.contains(&suite.suite()));
    }
    Arc::new(provider)
}

/// A choice of cipher suites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CipherSuites {
    chosen: Vec<CipherSuite>,
    has_tls12: bool,
    /// Names of suites that are known and not supported, because they are considered weak.
    pub left_out: Vec<String>,
}

impl CipherSuites {
    /// The suites with these names, as Go and etcd write them; all if there is no name. As in Go,
    /// names choose among the suites of TLS 1.2 only.
    ///
    /// # Errors
    /// When a name is unknown, or none of the requested versions has a suite left.
    pub fn choose(names: &[String], has_tls12: bool, has_tls13: bool) -> Result<CipherSuites, String> {
        let all = ring_provider().cipher_suites;
        let mut wished = Vec::new();
        let mut left_out = Vec::new();
        for name in names {
            let alias = ALIASES.iter().find(|(alias, _)| alias == name);
            let standard = alias.map_or(name.as_str(), |(_, standard)| standard);
            let of_tls13 = standard.replacen("TLS_", "TLS13_", 1);
            let found = all.iter().find(|suite| [standard, &of_tls13].contains(&&*name_of(suite)));
            match found {
                Some(suite) => wished.push(*suite),
                None if is_weak(standard) => left_out.push(name.clone()),
                None => return Err(format!("{name:?} is not a known cipher suite")),
            }
        }
        let is_chosen = |suite: &SupportedCipherSuite| {
            if suite.version() == &TLS13 {
                has_tls13
            } else {
                has_tls12 && (names.is_empty() || wished.contains(suite))
            }
        };
        let chosen: Vec<_> = all.into_iter().filter(is_chosen).collect();
        let has_tls12 = chosen.iter().any(|suite| suite.version() != &TLS13);
        if chosen.is_empty() {
            return Err("none of these cipher suites is supported".to_owned());
        }
        let chosen = chosen.iter().map(SupportedCipherSuite::suite).collect();
        Ok(CipherSuites { chosen, has_tls12, left_out })
    }

    /// Whether TLS 1.2 is offered.
    pub fn has_tls12(&self) -> bool {
        self.has_tls12
    }

    /// Uses them for all certificates that are read from now on. Only the first choice counts.
    pub fn use_everywhere(self) {
        // An error means that there was a choice before.
        let _ = CHOSEN.set(self);
    }
}

fn name_of(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite())
}

/// Whether Go knows such a suite: without forward secrecy, or with ciphers that have known flaws.
fn is_weak(name: &str) -> bool {
    let is_known = name.starts_with("TLS_RSA_WITH_") || name.starts_with("TLS_ECDHE_");
    let kinds = ["_CBC_SHA", "_RC4_128_SHA", "_GCM_SHA256", "_GCM_SHA384"];
    is_known && kinds.iter().any(|kind| name.contains(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(names: &[&str], has_tls12: bool, has_tls13: bool) -> Result<(Vec<String>, usize), String> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let suites = CipherSuites::choose(&names, has_tls12, has_tls13)?;
        Ok((suites.chosen.iter().map(|suite| format!("{suite:?}")).collect(), suites.left_out.len()))
    }

    #[test]
    fn suites_are_chosen_by_gos_names() {
        let all = choose(&[], true, true).unwrap().0;
        assert_eq!(all.len(), ring_provider().cipher_suites.len());
        let names = [
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
            "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
            "TLS_RSA_WITH_AES_256_GCM_SHA384",
        ];
        let (mut chosen, left_out) = choose(&names, true, false).unwrap();
        chosen.sort_unstable();
        assert_eq!(chosen, ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", names[0]]);
        assert_eq!(left_out, 2);
    }

    #[test]
    fn a_version_without_suites_is_not_offered() {
        let only_13 = choose(&["TLS_AES_128_GCM_SHA256"], true, true).unwrap().0;
        assert!(only_13.iter().all(|name| name.starts_with("TLS13_")) && only_13.len() == 3, "{only_13:?}");
        assert_eq!(choose(&[], false, true).unwrap().0, only_13);
        assert!(
            choose(&["TLS_RSA_WITH_AES_128_CBC_SHA"], true, false).unwrap_err().contains("none of these")
        );
        for unknown in ["TLS_NULL", "", "ECDHE-RSA-AES128-GCM-SHA256"] {
            assert!(
                choose(&[unknown], true, true).unwrap_err().contains("is not a known cipher suite"),
                "{unknown}"
            );
        }
    }
}
