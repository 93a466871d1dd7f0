//! Connects a member to the etcd that its cluster follows.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_cli_support::Failure;
use synod_cli_support::input::read_file;
use synod_client::{self as client, Endpoint, Options};
use synod_server::engine::{Dial, FollowOptions};
use tonic::transport::Channel;

use crate::config::follow::FollowConfig;

const PASSWORD_BYTES_MAX: u64 = 4_096;
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// Each connection reads the certificates again, because a move may outlast them.
#[derive(Debug)]
struct Member(Options);

impl Dial for Member {
    fn name(&self) -> &str {
        &self.0.endpoints[0]
    }

    fn connect(&self) -> BoxFuture<'_, Result<Channel, String>> {
        Box::pin(async {
            Endpoint::all(&self.0).map_err(|it| it.message.unwrap_or_default())?[0].connect().await
        })
    }

    fn metrics(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(client::fetch(&self.0, self.name(), "/metrics", METRICS_TIMEOUT).await?.body) })
    }
}

pub fn options(config: &FollowConfig) -> Result<FollowOptions, Failure> {
    let mut options = FollowOptions {
        compare_every: config.compare_every,
        is_standby: config.is_standby,
        ..FollowOptions::default()
    };
    for url in &config.urls {
        let mut member = Options::to([url.to_string()]);
        member.authorities.clone_from(&config.authorities);
        (member.certificate, member.private_key) = config.certificate.clone().unzip();
        Endpoint::all(&member).map_err(|failure| failure.within("the certificates for --follow"))?;
        options.members.push(Arc::new(Member(member)));
    }
    if let Some((user, path)) = config.login.as_ref().filter(|_| !config.urls.is_empty()) {
        let read = read_file(path, "a password", PASSWORD_BYTES_MAX);
        let text = read.and_then(|bytes| String::from_utf8(bytes).map_err(std::io::Error::other));
        let text = text
            .map_err(|error| Failure::usage(format!("--follow-password-file {}: {error}", path.display())))?;
        let password = text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default();
        options.login = Some((user.clone(), password.to_owned()));
    }
    Ok(options)
}
