//! The settings of TLS: certificates, whom they admit, and cipher suites.
//!
//! Clients and peers have parallel sets of flags ([`TlsFiles`] for each), which the same code
//! reads. The *other side* is the client or the peer at the far end of a connection.

use std::path::{Path, PathBuf};

use synod_transport::CipherSuites;

use super::reader::Reader;
use super::settings::ConfigError;
use super::urls::Url;

/// A certificate with its key, and the trusted authorities for the other side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate chain (PEM).
    pub certificate: PathBuf,
    /// The private key (PEM).
    pub private_key: PathBuf,
    /// The validity of the certificate in years, if the member generates it and its key. `None` if
    /// they were given.
    pub self_signed_years: Option<u32>,
    /// The authorities of the other side's certificate (PEM).
    pub trusted_authorities: Option<PathBuf>,
    /// Whether the other side must have a certificate. Requires trusted authorities.
    pub require_certificate: bool,
    /// The certificate chain and the private key for dialing the other side, if they are separate
    /// ones.
    pub client_pair: Option<(PathBuf, PathBuf)>,
    /// Revoked certificates of the other side.
    pub revocation_list: Option<PathBuf>,
    /// Unless empty, the other side's certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    /// Unless empty, the other side's certificate must be valid for one of these hosts.
    pub allowed_host_names: Vec<String>,
}

/// The name of a flag with listen URLs, and those URLs.
type Listeners<'a> = (&'static str, &'a [Url]);

/// The files of a member's own certificate.
struct KeyPair {
    certificate: PathBuf,
    private_key: PathBuf,
    /// `None` if the files were given.
    self_signed_years: Option<u32>,
}

/// How a member checks the other side's certificate.
struct Verification {
    trusted_authorities: Option<PathBuf>,
    require_certificate: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TlsVersion {
    V1_2,
    V1_3,
}

/// The names of the flags for one kind of listener.
struct Names {
    is_for_peers: bool,
    certificate: &'static str,
    private_key: &'static str,
    authorities: &'static str,
    authentication: &'static str,
    automatic: &'static str,
    /// Where the member keeps a certificate that it makes, as in etcd.
    folder: &'static str,
    revocation_list: &'static str,
    /// A certificate and its key for dialing. Only peers have these flags.
    client_pair: Option<[&'static str; 2]>,
    common_names: &'static str,
    host_names: &'static str,
}

const CLIENTS: Names = Names {
    is_for_peers: false,
    certificate: "cert-file",
    private_key: "key-file",
    authorities: "trusted-ca-file",
    authentication: "client-cert-auth",
    automatic: "auto-tls",
    folder: "fixtures/client",
    revocation_list: "client-crl-file",
    client_pair: None,
    common_names: "client-cert-allowed-cn",
    host_names: "client-cert-allowed-hostname",
};

const PEERS: Names = Names {
    is_for_peers: true,
    certificate: "peer-cert-file",
    private_key: "peer-key-file",
    authorities: "peer-trusted-ca-file",
    authentication: "peer-client-cert-auth",
    automatic: "peer-auto-tls",
    folder: "fixtures/peer",
    revocation_list: "peer-crl-file",
    client_pair: Some(["peer-client-cert-file", "peer-client-key-file"]),
    common_names: "peer-cert-allowed-cn",
    host_names: "peer-cert-allowed-hostname",
};

impl Reader<'_> {
    /// The certificates for serving clients at these URLs.
    pub fn client_tls(
        &mut self,
        data_dir: &Path,
        listeners: &[Listeners<'_>],
    ) -> Result<Option<TlsFiles>, ConfigError> {
        self.tls(&CLIENTS, data_dir, listeners)
    }

    /// The certificates for other members.
    pub fn peer_tls(&mut self, data_dir: &Path, urls: &[Url]) -> Result<Option<TlsFiles>, ConfigError> {
        self.tls(&PEERS, data_dir, &[("listen-peer-urls", urls)])
    }

    /// Reads the flags in `names`; `None` if they give this member no certificate.
    fn tls(
        &mut self,
        names: &'static Names,
        data_dir: &Path,
        listeners: &[Listeners<'_>],
    ) -> Result<Option<TlsFiles>, ConfigError> {
        let Names { certificate, authorities, authentication, .. } = names;
        // The first flag that has a URL with TLS.
        let https_flag =
            listeners.iter().find(|(_, urls)| urls.iter().any(|url| url.is_tls)).map(|(flag, _)| *flag);
        let has_https = https_flag.is_some();

        // Unlike the certificate for peers, that for clients has no use without an https URL. So
        // half of a pair is no error then.
        let has_half_pair = self.path(certificate).is_some() != self.path(names.private_key).is_some();
        if has_half_pair && !has_https && !names.is_for_peers {
            self.notes.push(format!(
                "--{certificate} and --{} need each other. The one that is given is ignored, since no URL is https",
                names.private_key
            ));
            return Ok(None);
        }

        let requested = self.requested_verification(names)?;
        let Some(own) = self.own_pair(names, data_dir, https_flag)? else {
            if requested.require_certificate {
                self.notes.push(format!(
                    "--{authorities} and --{authentication} have no effect without --{certificate}"
                ));
            }
            return Ok(None);
        };

        let is_self_signed = own.self_signed_years.is_some();
        let Verification { trusted_authorities, require_certificate } =
            if is_self_signed { self.self_signed_verification(names, requested) } else { requested };
        if require_certificate && trusted_authorities.is_none() && has_https {
            return Err(self.setting(authentication).refused(format_args!(
                "needs --{authorities}, the CA certificates for verifying the other side"
            )));
        }
        if !has_https && !is_self_signed {
            let (listen_flag, _) = listeners[0];
            self.notes.push(note_without_https(names, listen_flag));
        }

        let client_pair = match names.client_pair {
            Some(pair) => self.given_pair(pair)?,
            None => None,
        };
        let revocation_list = self.path(names.revocation_list);
        let allowed_common_names = self.list(names.common_names);
        let allowed_host_names = self.list(names.host_names);
        let is_restricted =
            revocation_list.is_some() || !allowed_common_names.is_empty() || !allowed_host_names.is_empty();
        if is_restricted && !require_certificate {
            return Err(self.setting(authentication).refused(format_args!(
                "must be true, and --{authorities} must be set, to restrict or revoke certificates"
            )));
        }
        Ok(Some(TlsFiles {
            certificate: own.certificate,
            private_key: own.private_key,
            self_signed_years: own.self_signed_years,
            trusted_authorities,
            require_certificate,
            client_pair,
            revocation_list,
            allowed_common_names,
            allowed_host_names,
        }))
    }

    /// The checks that the flags ask for. Trusted authorities alone make a certificate required.
    fn requested_verification(&self, names: &Names) -> Result<Verification, ConfigError> {
        let trusted_authorities = self.path(names.authorities);
        let require_certificate = self.switch(names.authentication)? || trusted_authorities.is_some();
        Ok(Verification { trusted_authorities, require_certificate })
    }

    /// The checks of a member that makes its own certificate. No authority has signed such
    /// certificates, so peers are never checked, and clients only if authorities are given.
    fn self_signed_verification(&mut self, names: &Names, requested: Verification) -> Verification {
        let can_check = !names.is_for_peers && requested.trusted_authorities.is_some();
        if can_check || !requested.require_certificate {
            return requested;
        }
        self.notes.push(format!(
            "--{} has no effect with --{}, as in etcd: certificates are not checked",
            names.authentication, names.automatic
        ));
        Verification { trusted_authorities: None, require_certificate: false }
    }

    /// A certificate and its key, which need each other.
    fn given_pair(&self, names: [&'static str; 2]) -> Result<Option<(PathBuf, PathBuf)>, ConfigError> {
        match names.map(|name| self.path(name)) {
            [Some(certificate), Some(private_key)] => Ok(Some((certificate, private_key))),
            [None, None] => Ok(None),
            [Some(_), None] => Err(self.setting(names[0]).refused(format_args!("needs --{} too", names[1]))),
            [None, Some(_)] => Err(self.setting(names[1]).refused(format_args!("needs --{} too", names[0]))),
        }
    }

    /// The given files, or those that the member generates; `None` if there are neither. If there
    /// is a flag with an https URL, `https_flag` names it, and a certificate is required.
    fn own_pair(
        &self,
        names: &'static Names,
        data_dir: &Path,
        https_flag: Option<&'static str>,
    ) -> Result<Option<KeyPair>, ConfigError> {
        let Names { certificate, private_key, .. } = names;
        if let Some((certificate, private_key)) = self.given_pair([certificate, private_key])? {
            return Ok(Some(KeyPair { certificate, private_key, self_signed_years: None }));
        }
        // A member without an https URL needs a certificate to dial the members that have one.
        if (https_flag.is_some() || names.is_for_peers) && self.switch(names.automatic)? {
            let years = self.number_or_default("self-signed-cert-validity", "a number of years")?;
            let folder = data_dir.join(names.folder);
            return Ok(Some(KeyPair {
                certificate: folder.join("cert.pem"),
                private_key: folder.join("key.pem"),
                self_signed_years: Some(years),
            }));
        }
        match https_flag {
            None => Ok(None),
            // etcd's tests wait for this text.
            Some(listen @ "listen-metrics-urls") => Err(self.setting(listen).refused(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
            )),
            Some(listen) => Err(self.setting(listen).refused(format_args!(
                "https needs a certificate: give --{certificate} and --{private_key}"
            ))),
        }
    }

    /// The cipher suites for clients and members.
    pub fn cipher_suites(&mut self) -> Result<CipherSuites, ConfigError> {
        let has_tls12 = self.tls_version("tls-min-version")? != Some(TlsVersion::V1_3);
        let has_tls13 = self.tls_version("tls-max-version")? != Some(TlsVersion::V1_2);
        if !has_tls12 && !has_tls13 {
            return Err(self.setting("tls-max-version").expected("at least --tls-min-version"));
        }
        let setting = self.setting("cipher-suites");
        let suites = CipherSuites::choose(&self.list("cipher-suites"), has_tls12, has_tls13);
        let suites = suites.map_err(|problem| setting.refused(problem))?;
        let name = setting.origin_name();
        if !suites.left_out.is_empty() {
            let left_out = suites.left_out.join(", ");
            self.notes.push(format!("{name}: these weak cipher suites are disabled: {left_out}"));
        }
        if has_tls12 && !suites.has_tls12() {
            self.notes.push(format!("{name}: no TLS 1.2 cipher suite is left, so only TLS 1.3 is available"));
        }
        Ok(suites)
    }

    /// `None` if there is no such bound.
    fn tls_version(&self, name: &'static str) -> Result<Option<TlsVersion>, ConfigError> {
        let setting = self.setting(name);
        match setting.value.as_str() {
            "" => Ok(None),
            "TLS1.2" => Ok(Some(TlsVersion::V1_2)),
            "TLS1.3" => Ok(Some(TlsVersion::V1_3)),
            _ => Err(setting.expected("TLS1.2 or TLS1.3")),
        }
    }
}

/// The note for a given certificate although `listen_flag` has no https URL.
fn note_without_https(names: &Names, listen_flag: &str) -> String {
    let certificate = names.certificate;
    if names.is_for_peers {
        // A member also sends its peer certificate on outgoing connections.
        format!("--{certificate} is used only for outgoing connections: --{listen_flag} has no https URL")
    } else {
        format!("--{certificate} is not used: --{listen_flag} has no https URL")
    }
}
