//! A prefix in a bucket of an S3-compatible store, with the settings of the `AWS_` variables.

mod connector;

use std::env;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientConfigKey, ObjectStore, RetryConfig};
use synod_cli_support::Failure;
use synod_transport::read_credentials;

use self::connector::Connector;

/// A request is repeated for this long. Then its error is shown.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// The variables with which the library finds credentials, other than the machine's role.
const CREDENTIAL_VARIABLES: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_SKIP_SIGNATURE",
];
const PROFILE_VARIABLES: [&str; 2] = ["AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"];

pub struct Bucket {
    /// The client that sends no checksums with uploads, since some servers refuse them.
    plain: AmazonS3,
    /// The client that sends them, for a bucket with Object Lock, which needs them.
    checked: AmazonS3,
    prefix: Path,
    /// The host and the port of a server other than Amazon's.
    pub server: Option<String>,
}

impl Bucket {
    /// Makes no request yet.
    pub fn open(bucket: &str, prefix: &str) -> Result<Bucket, Failure> {
        refuse_profiles(|name| env::var_os(name).is_some_and(|value| !value.is_empty()))?;
        // An error means that the process has a default provider already.
        let _ = rustls::crypto::CryptoProvider::clone(&synod_transport::provider()).install_default();
        let mut builder = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { retry_timeout: RETRY_FOR, ..RetryConfig::default() })
            // An endpoint with `http://` says clearly enough that it has no TLS.
            .with_allow_http(true);
        if env::var_os("AWS_TIMEOUT").is_none() {
            // This limit is for a whole request. The connector notices a stalled one much sooner.
            builder = builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), "2h");
        }
        if env::var_os("AWS_DISABLE_BULK_DELETE").is_none() {
            // Every server can delete single objects, so that is the safe default.
            builder = builder.with_disable_bulk_delete(true);
        }

        let keys = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
        let endpoint = keys.iter().find_map(|key| builder.get_config_value(key));
        let server = endpoint.as_ref().and_then(|url| url.trim_end_matches('/').rsplit(['/', '@']).next());
        let uses_tls = endpoint.as_ref().is_none_or(|url| !url.starts_with("http://"));
        let builder = builder.with_http_connector(Connector { authorities: authorities()?, uses_tls });

        let checked = builder.clone().with_checksum_algorithm(Checksum::SHA256);
        Ok(Bucket {
            plain: builder.build().map_err(unusable)?,
            checked: checked.build().map_err(unusable)?,
            prefix: Path::parse(prefix).map_err(|error| Failure::usage(error.to_string()))?,
            server: server.map(str::to_owned),
        })
    }

    pub fn store(&self, sends_checksums: bool) -> Arc<dyn ObjectStore> {
        let store = if sends_checksums { &self.checked } else { &self.plain };
        Arc::new(PrefixStore::new(store.clone(), self.prefix.clone()))
    }

    /// The paths and sizes of the files of all lines. It asks for no other objects, because the
    /// library fails at a name such as `a//b`.
    pub async fn list(&self) -> object_store::Result<Vec<(String, u64)>> {
        let folder =
            if self.prefix.as_ref().is_empty() { String::new() } else { format!("{}/", self.prefix) };
        // Some stores and policies take only a prefix that ends with a slash.
        let is_refusal = |text: String| text.contains("400 Bad Request") || text.contains("403 Forbidden");
        match self.list_from(&folder, &format!("{folder}line-")).await {
            Err(error) if is_refusal(error.to_string()) => self.list_from(&folder, &folder).await,
            listed => listed,
        }
    }

    /// Lists the objects whose names have this `beginning`, with their paths relative to `folder`.
    async fn list_from(&self, folder: &str, beginning: &str) -> object_store::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
            let page = self.plain.list_paginated(Some(beginning), options).await?;
            for object in page.result.objects {
                if let Some(path) = object.location.as_ref().strip_prefix(folder) {
                    files.push((path.to_owned(), object.size));
                }
            }
            page_token = page.page_token;
            if page_token.is_none() {
                return Ok(files);
            }
        }
    }
}

/// The library reads no profiles, and would silently use the machine's role in their place.
fn refuse_profiles(is_set: impl Fn(&str) -> bool) -> Result<(), Failure> {
    match PROFILE_VARIABLES.into_iter().find(|name| is_set(name)) {
        Some(name) if !CREDENTIAL_VARIABLES.into_iter().any(is_set) => Err(Failure::usage(format!(
            "{name} is not supported: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or unset it to use \
             the machine's role"
        ))),
        _ => Ok(()),
    }
}

/// The certificate authorities in `AWS_CA_BUNDLE`; none if that is not set.
fn authorities() -> Result<Vec<Certificate>, Failure> {
    let Some(path) = env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Ok(Vec::new());
    };
    let invalid = |problem: &dyn std::fmt::Display| {
        let path = path.display();
        Failure::usage(format!("AWS_CA_BUNDLE={path}: {problem}; expected certificates in PEM format"))
    };
    let bytes = read_credentials(path.as_ref()).map_err(|error| invalid(&error))?;
    let found = Certificate::from_pem_bundle(&bytes).map_err(|error| invalid(&error))?;
    if found.is_empty() {
        return Err(invalid(&"the file has none"));
    }
    Ok(found)
}

fn unusable(error: object_store::Error) -> Failure {
    Failure::usage(explain(&error))
}

/// An error with all causes that it does not name already, with advice, and without passwords.
pub fn explain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    for cause in causes.map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    let mut text = Vec::from_iter(text.split_whitespace().map(without_password)).join(" ");
    if text.contains("No CA certificates") || text.contains("UnknownIssuer") {
        text += ". Install the package ca-certificates, or name the server's authority in AWS_CA_BUNDLE";
    } else if text.contains("/latest/api/token") {
        text += ". This machine has no role, and ~/.aws is not read: set AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY";
    }
    text
}

fn without_password(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
    let host = rest.rfind('@').map_or(0, |at| at + 1);
    // An `@` may also be a part of the path.
    let has_login = rest[..host].split('/').next().is_some_and(|start| start.contains([':', '@']));
    format!("{scheme}://{}", if has_login { &rest[host..] } else { rest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_refused_unless_there_are_other_credentials() {
        let refusal = refuse_profiles(|name| name == "AWS_PROFILE").unwrap_err();
        assert!(refusal.message.unwrap().starts_with("AWS_PROFILE is not supported"));
        assert_eq!(refuse_profiles(|name| ["AWS_PROFILE", "AWS_ACCESS_KEY_ID"].contains(&name)), Ok(()));
        assert_eq!(refuse_profiles(|_| false), Ok(()));
    }

    #[test]
    fn an_error_shows_no_password() {
        let error = std::io::Error::other("GET https://ann:secret@s3.test/b failed, and https://s3.test/a@b");
        assert_eq!(explain(&error), "GET https://s3.test/b failed, and https://s3.test/a@b");
    }
}
