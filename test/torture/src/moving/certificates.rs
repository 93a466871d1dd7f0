//! Certificates for mutual TLS, which `openssl` makes.

use std::path::Path;
use std::sync::Arc;

use synod_test_cluster::command::{output, words};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// Writes a `.crt` and a `.key` for `ca`, `server`, `root` and `nobody`, which is no user's name.
/// They hold for 127.0.0.1 and `hosts`. Returns the configuration of a client with the last one.
pub fn make(directory: &Path, hosts: &[String]) -> anyhow::Result<Arc<ClientConfig>> {
    const NEW: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    const SIGNED: &str = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
        -addext extendedKeyUsage=serverAuth,clientAuth -addext subjectAltName=IP:127.0.0.1";
    let signed = &*hosts.iter().fold(SIGNED.to_owned(), |flags, host| format!("{flags},IP:{host}"));
    for (name, flags) in [("ca", ""), ("server", signed), ("root", signed), ("nobody", signed)] {
        let line = format!("{NEW} -subj /CN={name} -keyout {name}.key -out {name}.crt {flags}");
        output(words(&line).current_dir(directory))?;
    }
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(directory.join("ca.crt"))?)?;
    #[expect(deprecated, reason = "a test client needs no post-quantum key exchange")]
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let mut config =
        builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_client_auth_cert(
            vec![CertificateDer::from_pem_file(directory.join("nobody.crt"))?],
            PrivateKeyDer::from_pem_file(directory.join("nobody.key"))?,
        )?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Flags with these names for the authority, and for the certificate and the key of `owner`.
pub fn flags(directory: &Path, [authority, certificate, key]: [&str; 3], owner: &str) -> [String; 3] {
    [(authority, "ca", "crt"), (certificate, owner, "crt"), (key, owner, "key")]
        .map(|(flag, name, ending)| format!("--{flag}={}/{name}.{ending}", directory.display()))
}
