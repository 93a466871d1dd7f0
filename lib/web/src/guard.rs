//! Keeps other web sites away from the pages: checks the host and origin of each request, sets the
//! security headers, and keeps the visitor's token in a cookie.

use http::header::{COOKIE, HOST, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use synod_transport::host::{Host, is_own_origin};

use crate::Error;

/// Pages load only this server's files, and no text can become markup or a script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// The rules of one listener.
pub(crate) struct Guard {
    pub hosts: Vec<String>,
    pub is_tls: bool,
    /// Browsers share cookies between the ports of a host, so each port has its own name.
    pub cookie: String,
}

impl Guard {
    /// Refuses a request that another site may have caused.
    pub(crate) fn check(&self, request: &Parts) -> Result<(), Error> {
        let header = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok());
        let authority = header(HOST.as_str()).unwrap_or_default();
        let host = Host::of(authority);
        if !host.is_literal() && !self.hosts.iter().any(|name| host.matches(name)) {
            let advice = "open the pages by the server's IP address, or add the name to --web-hosts";
            return Err(Error::new(421, format!("`{authority}` is no name of this server: {advice}")));
        }
        let is_own = |origin| is_own_origin(origin, authority, self.is_tls);
        let only_reads = [Method::GET, Method::HEAD].contains(&request.method);
        let is_foreign =
            header("sec-fetch-site").is_some_and(|site| !["same-origin", "none"].contains(&site));
        // A link from another site may open a page, but it may not call the API.
        let is_allowed = header(ORIGIN.as_str()).map_or(only_reads, is_own)
            && !(is_foreign && request.uri.path().starts_with("/api/"));
        if !is_allowed {
            let found = header(ORIGIN.as_str()).unwrap_or("none");
            let expected = format!("http{}://{authority}", if self.is_tls { "s" } else { "" });
            return Err(Error::new(
                403,
                format!("expected a request with the origin {expected}, found {found}"),
            ));
        }
        Ok(())
    }

    /// The token in the visitor's cookie.
    pub(crate) fn token(&self, headers: &HeaderMap) -> Option<String> {
        let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        let (_, value) = pairs.find(|(name, value)| *name == self.cookie && !value.is_empty())?;
        Some(percent_decode_str(value).decode_utf8().ok()?.into_owned())
    }

    /// The `Set-Cookie` header that stores or removes a token.
    pub(crate) fn set_cookie(&self, token: Option<&str>) -> HeaderValue {
        let value = utf8_percent_encode(token.unwrap_or_default(), NON_ALPHANUMERIC);
        let expiry = if token.is_none() { "; Max-Age=0" } else { "" };
        let secure = if self.is_tls { "; Secure" } else { "" };
        let line = format!("{}={value}; Path=/api; HttpOnly; SameSite=Strict{secure}{expiry}", self.cookie);
        HeaderValue::try_from(line).expect("the token is encoded")
    }
}

/// Adds the headers that every response has.
pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        // With `no-referrer`, some browsers send the origin `null` with a page's own requests.
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry("cache-control").or_insert(HeaderValue::from_static("no-store"));
}
