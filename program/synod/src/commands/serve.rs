//! `synod serve`: runs one member of a cluster, with etcd's flags.

use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use synod_cli_support::{Exit, Failure, log, note};
use synod_cluster_pages::Port;
use synod_server::engine::{Membership, StartError};
use synod_server::http::Listener;
use synod_startup::config::cluster::ClusterState;
use synod_startup::config::flags::{self, Question};
use synod_startup::config::settings::ConfigError;
use synod_startup::config::{self, Given, ServeConfig};
use synod_startup::serving::local::LocalMembers;
use synod_startup::serving::{self, Stop, notify, recovery, self_signed};

use super::version;

/// The arguments, which [`config`] parses.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true, before_help = "Example:\n  synod serve --data-dir /var/lib/synod\n")]
pub struct Arguments {
    /// The same flags as etcd has; `synod serve --help` lists them
    #[arg(allow_hyphen_values = true, trailing_var_arg = true, value_name = "FLAGS")]
    flags: Vec<String>,
}

impl Arguments {
    #[cfg(test)]
    pub fn flags(&self) -> &[String] {
        &self.flags
    }
}

pub fn run(arguments: Arguments) -> Result<Exit, Failure> {
    let is_etcd = std::env::args_os().next().is_some_and(|program| Path::new(&program).ends_with("etcd"));
    match flags::question(&arguments.flags) {
        Some(Question::Help) => {
            std::io::stdout().write_all(config::help::text().as_bytes())?;
            return Ok(Exit::Fine);
        }
        Some(Question::Version) if is_etcd => return version::run_as_etcd(),
        Some(Question::Version) => return version::run(&version::Arguments {}),
        None => {}
    }
    let given = read(&arguments.flags, is_etcd)?;
    let load = || given.load().map_err(failure);
    let mut loaded = load()?;
    log::start(&loaded.config.log)?;
    if recovery::set_diverged_aside(&loaded.config)? {
        loaded = load()?;
    }
    if is_removed(&loaded.config) {
        // Start scripts wait for these words of etcd.
        tracing::error!("the member has been permanently removed from the cluster");
        return Ok(end_removed(&loaded.config));
    }
    loaded.config.cipher_suites.clone().use_everywhere();
    self_signed::create(&loaded.config)?;
    check_files(&loaded.config)?;
    let is_taken_over = serving::take_over_etcd(&loaded.config)?;
    if is_taken_over {
        loaded = load()?;
    }
    serving::check_forced(&loaded.config)?;
    if loaded.config.initial_cluster_state == ClusterState::Existing {
        serving::join(&loaded.config)?;
        loaded = load()?;
    } else if !loaded.config.data_dir.join("member").exists() && recovery::rejoin(&loaded.config)? {
        loaded = load()?;
    }
    // A take-over has acted on the flag itself.
    if !is_taken_over {
        // The other members cannot be taken back, so whatever can refuse the start comes first.
        serving::check_forced_start(&loaded.config, || web_port(&loaded.config))?;
        loaded.notes.extend(serving::force_new_cluster(&loaded.config)?.map(str::to_owned));
    }
    for message in &loaded.notes {
        if loaded.config.log.is_json {
            tracing::warn!("{message}");
        } else {
            note!("Note: {message}");
        }
    }
    start(loaded.config)
}

/// Reads the settings. If they select a log in JSON, all further messages are in JSON.
fn read(flags: &[String], is_etcd: bool) -> Result<Given, Failure> {
    let mut given = Given::read(flags, std::env::vars_os());
    if is_etcd && let Ok(given) = &mut given {
        given.prefer_json();
    }
    let asks_for_json = || flags.join("=").contains("log-format=json");
    if given.as_ref().map_or_else(|_| asks_for_json(), Given::logs_json) {
        log::use_json();
    }
    given.map_err(failure)
}

fn failure(error: ConfigError) -> Failure {
    if error.is_transient {
        Failure::unreachable(error.to_string())
    } else {
        Failure::usage(error.to_string())
    }
}

/// Ends a removed member as etcd does, so that a service manager does not start it again.
fn end_removed(config: &ServeConfig) -> Exit {
    let reason = StartError::Removed { path: config.data_dir.clone() };
    note!("Member {} exits: {reason}", config.name);
    // systemd counts an end before this message as a failure, whatever the exit code.
    notify::tell(notify::READY);
    Exit::Fine
}

/// Binds the port of the web pages, if the member has one.
fn web_port(config: &ServeConfig) -> Result<Option<Port>, Failure> {
    config.web.as_ref().map(|web| Port::of_member(config, web)).transpose()
}

/// Serves until the process receives a signal to stop.
fn start(config: ServeConfig) -> Result<Exit, Failure> {
    let threads = serving::Threads::new(1, config.initial_cluster.len());
    serving::run(threads, async |shutdown| {
        let name = config.name.clone();
        let port = web_port(&config)?;
        let (listener, own) = port.is_some().then(Listener::in_process).unzip();
        let member = tokio::select! {
            started = serving::start_or_replace(&config, threads, listener) => started?.ok_or_else(recovery::restart)?,
            () = shutdown.requested() => return Ok(Exit::Fine),
        };
        // The pages do not wait for a leader: they are needed most when there is none.
        let (local, mut pages) = (Arc::new(LocalMembers::default()), None);
        if let Some((port, own)) = port.zip(own) {
            local.add(&config, &member)?;
            tracing::info!(address = port.url, "serving the web pages");
            pages = Some(port.serve_member(&config, Arc::clone(&local), own));
        }
        let members = vec![(name.clone(), member)];
        let ready = async {
            // Supervisors wait for this line, so the member must answer requests, not only listen.
            serving::until_ready(&members).await;
            tracing::info!(
                name,
                urls = config::urls::join(&config.advertise_client_urls),
                version = env!("CARGO_PKG_VERSION"),
                "ready to serve client requests"
            );
            for url in &config.listen_client_urls {
                let manner = if url.is_tls { "securely" } else { "insecurely" };
                tracing::info!(address = %url, "serving client traffic {manner}");
            }
            notify::tell(notify::READY);
            std::future::pending().await
        };
        let stop = tokio::select! {
            stop = serving::until_stopped(&members, shutdown) => stop,
            never = ready => never,
        };
        drop(pages);
        local.clear();
        match stop {
            Stop::Signal => {
                tracing::info!(name, "stopping");
                serving::stop(members).await;
                Ok(Exit::Fine)
            }
            Stop::LostData if shutdown.is_requested() => Ok(Exit::Fine),
            Stop::LostData => Err(recovery::restart()),
            Stop::Failed(..) if is_removed(&config) => {
                // Clients retry after "server stopped", but not all do after a broken connection.
                serving::stop(members).await;
                Ok(end_removed(&config))
            }
            Stop::Failed(name, reason) => {
                Err(Failure::internal(format!("member {name} has failed and stops: {reason}")))
            }
        }
    })
}

fn is_removed(config: &ServeConfig) -> bool {
    Membership::read(&config.data_dir).is_ok_and(|known| known.is_some_and(|known| known.is_removed()))
}

/// Checks files that the member would otherwise miss only later.
fn check_files(config: &ServeConfig) -> Result<(), Failure> {
    let tls = config.served_client_tls().into_iter().chain(&config.peer_tls);
    let files = tls.flat_map(|tls| {
        let others = [tls.trusted_authorities.as_ref(), tls.revocation_list.as_ref()];
        let pair = tls.client_pair.iter().flat_map(|(certificate, key)| [Some(certificate), Some(key)]);
        [Some(&tls.certificate), Some(&tls.private_key)].into_iter().chain(others).chain(pair)
    });
    for path in files.flatten() {
        std::fs::File::open(path).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_certificate_is_named() {
        let flags =
            ["--cert-file=/nonexistent/c.pem", "--key-file=k", "--listen-metrics-urls=https://[::1]:1"];
        let flags = flags.map(String::from);
        let unused = config::load_flags(&flags[..2], []).expect("valid");
        assert_eq!(check_files(&unused.config), Ok(()), "no URL has TLS");
        let loaded = config::load_flags(&flags, []).expect("valid");
        let failure = check_files(&loaded.config).expect_err("missing");
        assert!(failure.message.expect("said").starts_with("/nonexistent/c.pem: "));
    }
}
