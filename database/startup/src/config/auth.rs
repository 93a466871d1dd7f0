//! The settings of authentication: tokens, passwords, certificates and Kerberos tickets.

use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::go_syntax::duration;
use synod_server::engine::JwtFiles;

/// How long a signed token is valid if `ttl` is not given, as in etcd.
const JWT_TTL: Duration = Duration::from_secs(5 * 60);
const EXPECTED: &str = "simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m";

/// The settings about users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// The keys of signed tokens; without them tokens are random.
    pub jwt: Option<JwtFiles>,
    /// How long an unused random token stays valid.
    pub token_ttl: Duration,
    pub bcrypt_cost: u32,
    /// Whether the common name in a client's certificate is its user.
    pub certificate_users: bool,
    /// The keys for logins with Kerberos tickets.
    pub keytab: Option<PathBuf>,
    /// The rules that map Kerberos principals to users (`--kerberos-users`).
    pub principals: Vec<String>,
}

/// Parses `--auth-token`, and returns `None` for simple tokens. As in etcd an empty option counts
/// as not given, and an unknown one is ignored: it is added to `notes`. The error says what was
/// expected.
pub fn parse_tokens(text: &str, notes: &mut Vec<String>) -> Result<Option<JwtFiles>, String> {
    let mut parts = text.split(',');
    let is_jwt = match parts.next() {
        Some("simple") => false,
        Some("jwt") => true,
        _ => return Err(EXPECTED.to_owned()),
    };
    let mut files = JwtFiles { ttl: JWT_TTL, ..JwtFiles::default() };
    let mut seen = Vec::new();
    for part in parts {
        let (name, value) = part.split_once('=').ok_or(EXPECTED)?;
        if seen.contains(&name) {
            return Err(format!("{name} only once"));
        }
        seen.push(name);
        match name {
            _ if value.is_empty() => {}
            "sign-method" if is_jwt => files.method = value.to_owned(),
            "priv-key" if is_jwt => files.private_key = Some(PathBuf::from(value)),
            "pub-key" if is_jwt => files.public_key = Some(PathBuf::from(value)),
            "ttl" if is_jwt => {
                files.ttl = duration::parse(value).map_err(|_| format!("ttl as {}", duration::EXPECTED))?;
            }
            _ => {
                notes.push(format!("--auth-token: {name} is not an option of this token type and is ignored"))
            }
        }
    }
    if is_jwt && files.method.is_empty() {
        return Err(format!("a sign-method too: {EXPECTED}"));
    }
    Ok(is_jwt.then_some(files))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_tokens(text: &str) -> Result<Option<JwtFiles>, String> {
        super::parse_tokens(text, &mut Vec::new())
    }

    #[test]
    fn empty_and_unknown_options_are_ignored() {
        let mut notes = Vec::new();
        assert_eq!(super::parse_tokens("simple,ttl=1m", &mut notes), Ok(None));
        let jwt = super::parse_tokens("jwt,sign-method=RS256,ttl=,pub-key=,private=x", &mut notes);
        assert_eq!(jwt, Ok(Some(JwtFiles { method: "RS256".into(), ttl: JWT_TTL, ..JwtFiles::default() })));
        assert!(
            notes.len() == 2 && notes[0].contains("ttl is not") && notes[1].contains("private is not"),
            "{notes:?}"
        );
    }

    #[test]
    fn tokens_are_described_as_for_etcd() {
        assert_eq!(parse_tokens("simple"), Ok(None));
        let all = parse_tokens("jwt,pub-key=a.pub,priv-key=a.key,sign-method=RS512,ttl=10m");
        let expected = JwtFiles {
            method: "RS512".into(),
            private_key: Some("a.key".into()),
            public_key: Some("a.pub".into()),
            ttl: Duration::from_secs(600),
        };
        assert_eq!(all, Ok(Some(expected)));
        let ttl = parse_tokens("jwt,sign-method=HS256,priv-key=k").unwrap().unwrap().ttl;
        assert_eq!(ttl, Duration::from_secs(300));
    }

    #[test]
    fn mistakes_are_named() {
        for (text, expected) in [
            ("jot", "simple, or jwt"),
            ("jwt", "a sign-method too"),
            ("jwt,sign-method", "simple, or jwt"),
            ("jwt,sign-method=RS256,sign-method=RS512", "sign-method only once"),
            ("jwt,sign-method=RS256,ttl=soon", "ttl as"),
        ] {
            let error = parse_tokens(text).unwrap_err();
            assert!(error.contains(expected), "{text}: expected {expected:?}, found {error:?}");
        }
    }
}
