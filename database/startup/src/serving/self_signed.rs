//! Certificates that a member makes itself, for `--auto-tls` and `--peer-auto-tls`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::time::{Duration, SystemTime};

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use synod_cli_support::Failure;

use crate::config::ServeConfig;
use crate::config::certificates::TlsFiles;
use crate::config::urls::Url;

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
const YEARS_MAX: u32 = 1_000;
/// A certificate is valid from this long ago, because the clocks of clients may be behind.
const BACKDATED: Duration = Duration::from_secs(60 * 60);

/// Creates the requested certificates unless they exist. They are kept, so that clients can trust
/// them.
pub fn create(config: &ServeConfig) -> Result<(), Failure> {
    let clients = config.listen_client_urls.iter().chain(&config.advertise_client_urls);
    let clients = clients.chain(config.web.as_ref().map(|web| &web.url));
    let peers = config.listen_peer_urls.iter().chain(&config.initial_advertise_peer_urls);
    if let Some(files) = &config.client_tls {
        create_one(files, clients)?;
    }
    if let Some(files) = &config.peer_tls {
        create_one(files, peers)?;
    }
    Ok(())
}

/// Creates one certificate for the hosts of these URLs, if it is requested and does not exist.
pub fn create_one<'u>(files: &TlsFiles, urls: impl Iterator<Item = &'u Url>) -> Result<(), Failure> {
    let Some(years) = files.self_signed_years else { return Ok(()) };
    // A crash or a full disk can leave a file empty.
    let is_written = |path| fs::metadata(path).is_ok_and(|file| file.len() > 0);
    if is_written(&files.certificate) && is_written(&files.private_key) {
        return Ok(());
    }
    let mut hosts: Vec<String> = urls.filter(|url| !url.is_file).map(|url| url.host.clone()).collect();
    hosts.sort_unstable();
    hosts.dedup();
    let failed = |error: &dyn std::fmt::Display| {
        Failure::internal(format!("cannot create the certificate {}: {error}", files.certificate.display()))
    };
    let (certificate, key) = make(hosts, years).map_err(|error| failed(&error))?;
    let write = || {
        fs::create_dir_all(files.certificate.parent().expect("it is in a folder"))?;
        // The key is emptied first and written last, because without it the next start makes both
        // anew.
        write_privately(&files.private_key, "")?;
        write_privately(&files.certificate, &certificate)?;
        write_privately(&files.private_key, &key)
    };
    write().map_err(|error: io::Error| failed(&error))
}

/// A certificate for these hosts and its key, in PEM.
fn make(hosts: Vec<String>, years: u32) -> Result<(String, String), rcgen::Error> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "synod");
    params.not_before = date_time_ymd(1970, 1, 1) + now.saturating_sub(BACKDATED);
    params.not_after = params.not_before + YEAR.saturating_mul(years.min(YEARS_MAX));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

fn write_privately(path: &std::path::Path, text: &str) -> io::Result<()> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let mut file: File = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_made_once_and_can_be_served_with() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let flags = [
            "--auto-tls".to_owned(),
            format!("--data-dir={}", directory.path().display()),
            "--listen-client-urls=https://127.0.0.1:2379".to_owned(),
            "--advertise-client-urls=https://n1.example:2379".to_owned(),
        ];
        let config = crate::config::load_flags(&flags, []).expect("valid").config;
        create(&config).expect("a certificate");
        let files = config.client_tls.clone().expect("TLS is wished");
        let made = fs::read(&files.certificate).expect("it is there");
        create(&config).expect("it is there");
        assert_eq!(fs::read(&files.certificate).expect("it is there"), made);
        super::super::server_tls(&files).expect("certificate and key fit together");

        fs::write(&files.private_key, "").expect("the key is emptied, as by a crash");
        create(&config).expect("a new certificate");
        super::super::server_tls(&files).expect("the new certificate and key fit together");
    }
}
