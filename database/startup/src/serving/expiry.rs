//! Tells when the member's certificates expire, in a metric and in the log.
//!
//! Open connections outlive their certificates, so nothing else shows an expiry before the next
//! restart. The files are read at each scrape and once a minute. Renewed files count only once they
//! can be used together, because connections use the old ones until then.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use synod_server::metrics::Metrics;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;
use x509_parser::time::ASN1Time;

use super::server_tls;
use crate::config::ServeConfig;
use crate::config::certificates::TlsFiles;

const CHECK_EVERY: Duration = Duration::from_secs(60);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Warnings begin this many days before an expiry. Tools usually renew 30 days before it, and so
/// cause none.
const WARNING_DAYS: i64 = 28;

/// Registers the metric, and logs warnings for as long as the metrics exist.
pub fn watch(config: &ServeConfig, metrics: &Metrics) {
    let expiries = Expiries::of(config);
    if expiries.refreshed_ports().is_empty() {
        return;
    }
    // The metrics own the ports. The task has only a weak reference, so it ends after them.
    let watched = Arc::downgrade(&expiries.0);
    let help = "When the first certificate in the file of this flag expires, in seconds since 1970";
    metrics.register("synod_certificate_expiry_timestamp_seconds", help, expiries);
    tokio::spawn(async move {
        while let Some(warnings) = watched.upgrade().map(|ports| Expiries(ports).warnings(ASN1Time::now())) {
            for warning in warnings {
                tracing::warn!("{warning}");
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    });
}

/// The metric, with the ports that have TLS.
#[derive(Clone, Debug)]
struct Expiries(Arc<Mutex<Vec<Port>>>);

/// The files for clients or for peers, which are renewed together.
#[derive(Debug)]
struct Port {
    tls: TlsFiles,
    files: Vec<File>,
}

/// A file with certificates, and the flag that names it.
#[derive(Debug)]
struct File {
    flag: &'static str,
    path: PathBuf,
    /// The certificate that expires first, in the last content that could be used.
    first: Option<Expiry>,
    /// The days that were left at the last warning about that certificate.
    warned: Option<i64>,
}

/// When a certificate expires. These are ordered by `time` first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Expiry {
    time: ASN1Time,
    subject: String,
}

impl Expiries {
    fn of(config: &ServeConfig) -> Expiries {
        let clients = config.served_client_tls().map(|tls| Port::new(tls, "cert-file", "trusted-ca-file"));
        let peers =
            config.peer_tls.as_ref().map(|tls| Port::new(tls, "peer-cert-file", "peer-trusted-ca-file"));
        Expiries(Arc::new(Mutex::new(clients.into_iter().chain(peers).collect())))
    }

    /// Locks the ports, and reads their files again.
    fn refreshed_ports(&self) -> MutexGuard<'_, Vec<Port>> {
        let mut ports = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ports.iter_mut().for_each(Port::refresh);
        ports
    }

    /// The warnings that are due: one a day for each file.
    fn warnings(&self, now: ASN1Time) -> Vec<String> {
        let mut warnings = Vec::new();
        for Port { tls, files } in self.refreshed_ports().iter_mut() {
            for file in files {
                warnings.extend(file.take_warning(tls, now));
            }
        }
        warnings
    }
}

impl EncodeMetric for Expiries {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for file in self.refreshed_ports().iter().flat_map(|port| &port.files) {
            if let Some(first) = &file.first {
                encoder.encode_family(&[("flag", file.flag)])?.encode_gauge(&first.time.timestamp())?;
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

impl Port {
    /// `own` and `authorities` are the flags that name the certificate and the trusted authorities.
    fn new(tls: &TlsFiles, own: &'static str, authorities: &'static str) -> Port {
        let paths = [
            (own, Some(&tls.certificate)),
            (authorities, tls.trusted_authorities.as_ref()),
            ("peer-client-cert-file", tls.client_pair.as_ref().map(|(certificate, _)| certificate)),
        ];
        let file = |(flag, path): (_, Option<&PathBuf>)| {
            Some(File { flag, path: path?.clone(), first: None, warned: None })
        };
        Port { tls: tls.clone(), files: paths.into_iter().filter_map(file).collect() }
    }

    /// Takes over the expiries in the files, if they have changed and the files can be used.
    fn refresh(&mut self) {
        let found: Vec<_> = self.files.iter().map(|file| first_expiry(&file.path)).collect();
        let is_unchanged = self.files.iter().map(|file| &file.first).eq(&found);
        if is_unchanged || !self.can_be_used() {
            return;
        }
        for (file, first) in self.files.iter_mut().zip(found) {
            if file.first != first {
                file.first = first;
                file.warned = None;
            }
        }
    }

    /// Whether all files can be read, and each certificate matches its key.
    fn can_be_used(&self) -> bool {
        // Each pair is tested by loading it as a server's, also the one for dialing.
        let dialing = self.tls.client_pair.clone();
        let dialing = dialing.map(|(certificate, private_key)| TlsFiles {
            certificate,
            private_key,
            ..TlsFiles::default()
        });
        let accepting = TlsFiles { require_certificate: false, ..self.tls.clone() };
        dialing.iter().chain([&accepting]).all(|files| server_tls(files).is_ok())
    }
}

impl File {
    /// The warning that is due for this file of `tls`, if any. It then counts as given.
    fn take_warning(&mut self, tls: &TlsFiles, now: ASN1Time) -> Option<String> {
        let Expiry { time, subject } = self.first.as_ref()?;
        let days_left = (time.timestamp() - now.timestamp()).div_euclid(DAY_SECONDS);
        if days_left >= WARNING_DAYS || self.warned == Some(days_left) {
            return None;
        }
        self.warned = Some(days_left);

        let state = if days_left < 0 { "has expired" } else { "expires soon" };
        let remedy = match tls.self_signed_years {
            Some(_) if self.path == tls.certificate => "Delete the file and restart, to get a new one",
            _ => "Renew it; the member reads the new file without a restart",
        };
        let flag = self.flag;
        let path = self.path.display();
        Some(format!(
            "a certificate {state}: {subject:?} in {path} (--{flag}) is valid until {time}. {remedy}"
        ))
    }
}

/// The certificate in a file that expires first. One that stands beside its own renewal, with the
/// same name and key, does not count.
fn first_expiry(path: &Path) -> Option<Expiry> {
    let pem = synod_transport::read_credentials(path).ok()?;
    // The latest expiry for each subject and public key.
    let mut latest = BTreeMap::new();
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let certificate = certificate.ok()?;
        let Ok((_, fields)) = X509Certificate::from_der(&certificate) else { continue };
        let owner = (fields.subject().to_string(), fields.public_key().raw.to_vec());
        let time = fields.validity().not_after;
        let known = latest.entry(owner).or_insert(time);
        *known = time.max(*known);
    }
    latest.into_iter().map(|((subject, _), time)| Expiry { time, subject }).min()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate that expires at the beginning of a year.
    fn certificate(name: &str, key: &KeyPair, year: i32) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_after = date_time_ymd(year, 1, 1);
        params.self_signed(key).unwrap().pem()
    }

    fn beginning_of(year: i32) -> i64 {
        date_time_ymd(year, 1, 1).unix_timestamp()
    }

    /// A member with TLS for clients, whose own certificate expires in 2030.
    fn member(directory: &Path, authorities: &str) -> ServeConfig {
        let key = KeyPair::generate().unwrap();
        let mut flags = vec!["--listen-metrics-urls=https://127.0.0.1:1".to_owned()];
        for (flag, text) in [
            ("cert-file", &*certificate("own", &key, 2030)),
            ("key-file", &key.serialize_pem()),
            ("trusted-ca-file", authorities),
        ] {
            std::fs::write(directory.join(flag), text).unwrap();
            flags.push(format!("--{flag}={}", directory.join(flag).display()));
        }
        crate::config::load_flags(&flags, []).unwrap().config
    }

    // Guarantee (tls): A metric tells when each certificate file expires, and follows a renewal
    // once the new files can be used.
    #[tokio::test]
    async fn the_metric_has_the_first_expiry_of_the_files_in_use() {
        let (directory, metrics) = (tempfile::tempdir().unwrap(), Metrics::new());
        let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let authorities = [("ca", &key, 2020), ("ca", &key, 2050), ("ca", &other, 2040)];
        let authorities = authorities.map(|(name, key, year)| certificate(name, key, year)).concat();
        watch(&member(directory.path(), &authorities), &metrics);
        let has = |flag: &str, year| {
            let line = format!("_expiry_timestamp_seconds{{flag=\"{flag}\"}} {}\n", beginning_of(year));
            metrics.expose().contains(&line)
        };
        assert!(has("cert-file", 2030) && has("trusted-ca-file", 2040), "{}", metrics.expose());
        std::fs::write(directory.path().join("cert-file"), certificate("own", &key, 2031)).unwrap();
        assert!(has("cert-file", 2030), "the key does not match yet");
        std::fs::write(directory.path().join("key-file"), key.serialize_pem()).unwrap();
        assert!(has("cert-file", 2031));
    }

    #[test]
    fn a_warning_comes_once_a_day_from_four_weeks_ahead() {
        let directory = tempfile::tempdir().unwrap();
        let authority = certificate("ca", &KeyPair::generate().unwrap(), 2040);
        let expiries = Expiries::of(&member(directory.path(), &authority));
        let at = |year, hours: i64| {
            expiries.warnings(ASN1Time::from_timestamp(beginning_of(year) + hours * 3600).unwrap()).join("\n")
        };
        assert_eq!(at(2030, -28 * 24), "");
        assert!(at(2030, -28 * 24 + 1).starts_with("a certificate expires soon: \"CN=own\" in "));
        assert_eq!(at(2030, -27 * 24), "");
        assert!(at(2030, -27 * 24 + 1).contains("(--cert-file) is valid until Jan  1 00:00:00 2030"));
        let late = at(2040, -1);
        assert!(
            late.contains("has expired: \"CN=own\"") && late.contains("expires soon: \"CN=ca\""),
            "{late}"
        );
    }
}
