//! The settings of the pages: `--web-listen`, `--web-write`, `--web-hosts`.

use std::net::IpAddr;

use super::certificates::TlsFiles;
use super::reader::Reader;
use super::settings::ConfigError;
use super::urls::Url;

/// Where the pages are served, and what they may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebConfig {
    /// The URL to listen on. It has an IP address, which is a loopback address unless it has TLS.
    pub url: Url,
    /// Whether the pages may change keys.
    pub may_write: bool,
    /// Lower-case names of this server, besides loopback and the names in its certificate.
    pub hosts: Vec<String>,
}

impl Reader<'_> {
    /// The settings of the pages at `urls`, for a member that serves clients at `clients` with the
    /// certificates `tls`; `None` if `urls` is empty.
    pub fn web(
        &mut self,
        urls: &[Url],
        clients: &[Url],
        tls: Option<&TlsFiles>,
    ) -> Result<Option<WebConfig>, ConfigError> {
        let may_write = self.switch("web-write")?;
        let hosts = self.web_hosts()?;
        let listen = self.setting("web-listen");
        let url = match urls {
            [] => {
                if may_write || !hosts.is_empty() {
                    self.notes.push("--web-write and --web-hosts have no effect without --web-listen".into());
                }
                return Ok(None);
            }
            [url] if !url.is_file => url.clone(),
            _ => return Err(listen.expected("one URL, such as http://127.0.0.1:2378")),
        };
        if !url.is_tls && !url.address().is_some_and(|address| address.is_loopback()) {
            return Err(listen.expected(format_args!(
                "https, or a loopback address such as http://127.0.0.1:{}, because passwords and values \
                 would cross the network without encryption",
                url.port
            )));
        }
        let all_need_certificates = tls.is_some_and(|tls| tls.require_certificate)
            && clients.iter().all(|client| client.is_tls || client.is_file)
            && clients.iter().any(|client| client.is_tls);
        if !url.is_tls && all_need_certificates {
            return Err(listen.expected(
                "https, because this member requires a certificate from its clients, and pages without \
                 TLS would admit every user of this machine",
            ));
        }
        Ok(Some(WebConfig { url, may_write, hosts }))
    }

    fn web_hosts(&self) -> Result<Vec<String>, ConfigError> {
        let is_name = |host: &str| host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let host = |written: String| {
            let host = written.trim_matches(['[', ']']).to_ascii_lowercase();
            if is_name(&host) || host.parse::<IpAddr>().is_ok() {
                return Ok(host);
            }
            let expected = "host names without a scheme, a port or a wildcard, such as synod.example.com";
            Err(self.setting("web-hosts").expected(expected))
        };
        self.list("web-hosts").into_iter().map(host).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Loaded, load_flags};

    const TLS: &str = "--cert-file=c --key-file=k --listen-client-urls=https://0.0.0.0:2379 \
                       --advertise-client-urls=https://n1:2379";

    fn load(line: &str) -> Result<Loaded, String> {
        let flags: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        load_flags(&flags, []).map_err(|error| error.to_string())
    }

    #[test]
    fn the_pages_are_off_and_read_only_by_default() {
        assert_eq!(load("").expect("valid").config.web, None);
        assert!(load("--web-write").expect("valid").notes[0].contains("no effect without --web-listen"));
        assert!(!load("--web-listen=http://[::1]:1").expect("valid").config.web.expect("on").may_write);
    }

    // Guarantee (pages): Pages without TLS listen only on loopback, and never bypass client
    // certificates.
    #[test]
    fn unsafe_addresses_are_refused() {
        for (line, part) in [
            ("--web-listen=http://0.0.0.0:1".to_owned(), "https, or a loopback address"),
            ("--web-listen=http://10.0.0.1:1".to_owned(), "https, or a loopback address"),
            ("--web-listen=https://0.0.0.0:1".to_owned(), "--cert-file"),
            ("--web-listen=unix://pages".to_owned(), "one URL"),
            ("--web-listen=http://127.0.0.1:1,http://127.0.0.1:2".to_owned(), "one URL"),
            ("--web-hosts=*".to_owned(), "host names without"),
            ("--web-hosts=n1:2378".to_owned(), "host names without"),
            (format!("{TLS} --trusted-ca-file=a --web-listen=http://127.0.0.1:1"), "requires a certificate"),
        ] {
            let error = load(&line).expect_err(&line);
            assert!(error.contains(part), "{line}: {error}");
        }
        for line in ["--web-listen=http://127.0.0.1:1", "--trusted-ca-file=a --web-listen=https://0.0.0.0:1"]
        {
            assert!(load(&format!("{TLS} {line}")).is_ok(), "{line}");
        }
    }
}
