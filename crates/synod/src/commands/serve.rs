//! `synod serve`: runs one member of a cluster, with etcd's flags.

use synod_server::engine::Membership;

use crate::config::serve::ClusterState;
use crate::config::{self, ServeConfig};
use crate::failure::{Exit, Failure};
use crate::note;
use crate::serving::{self, Stop, notify, self_signed};

/// The arguments, which [`config`] parses.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true, before_help = "Example:\n  synod serve --data-dir /var/lib/synod\n")]
#[command(help_template = crate::cli::TEMPLATE)]
pub struct Arguments {
    /// etcd's flags; `synod serve --help` lists them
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
    use std::io::Write as _;
    let asks =
        |names: [&str; 2]| arguments.flags.iter().any(|flag| names.contains(&flag.trim_start_matches('-')));
    if asks(["help", "h"]) {
        std::io::stdout().write_all(config::help::text().as_bytes())?;
        return Ok(Exit::Fine);
    }
    if asks(["version", "version=true"]) {
        return super::version::run(&super::version::Arguments {});
    }
    let load = || {
        let loaded = config::load(&arguments.flags, std::env::vars_os());
        loaded.map_err(|error| Failure::usage(error.to_string()))
    };
    let mut loaded = load()?;
    loaded.config.cipher_suites.clone().use_everywhere();
    self_signed::create(&loaded.config)?;
    check_files(&loaded.config)?;
    serving::log::start(&loaded.config.log)?;
    if serving::take_over_etcd(&loaded.config)? {
        loaded = load()?;
    }
    if loaded.config.initial_cluster_state == ClusterState::Existing {
        serving::join(&loaded.config)?;
        loaded = load()?;
    } else if !loaded.config.data_dir.join("member").exists() {
        serving::check_founder(&loaded.config)?;
    }
    loaded.notes.extend(serving::force_new_cluster(&loaded.config)?.map(str::to_owned));
    for message in &loaded.notes {
        // Who reads JSON can read nothing else.
        match loaded.config.log.is_json {
            true => tracing::warn!("{message}"),
            false => note(format_args!("Note: {message}")),
        }
    }
    start(loaded.config)
}

/// Serves until the process is told to stop.
fn start(config: ServeConfig) -> Result<Exit, Failure> {
    let threads = serving::Threads::new(1, config.initial_cluster.len())?;
    serving::run(threads, async |shutdown| {
        let name = config.name.clone();
        let member = tokio::select! {
            started = serving::start(&config, threads) => started?,
            () = shutdown.requested() => return Ok(Exit::Fine),
        };
        let members = vec![(name.clone(), member)];
        let ready = async {
            // Supervisors wait for this line, so the member must answer requests, not only listen.
            serving::until_ready(&members).await;
            tracing::info!(
                name,
                urls = serving::client_urls([&config]),
                version = env!("CARGO_PKG_VERSION"),
                "ready to serve client requests"
            );
            notify::tell(notify::READY);
            std::future::pending().await
        };
        let stop = tokio::select! {
            stop = serving::until_stopped(&members, shutdown) => stop,
            never = ready => never,
        };
        match stop {
            Stop::Signal => {
                tracing::info!(name, "stopping");
                serving::stop(members).await;
                Ok(Exit::Fine)
            }
            Stop::Failed(name, reason) if is_removed(&config) => {
                // As with etcd: a supervisor that restarts what fails has nothing to restart.
                note(format_args!("Member {name} ends: {reason}"));
                Ok(Exit::Fine)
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
    let tls = config.client_tls.iter().chain(&config.peer_tls);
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
    fn damaged_data_of_etcd_is_refused_and_stays() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("member/snap/db");
        std::fs::create_dir_all(directory.path().join("member/snap")).expect("created");
        std::fs::write(&file, b"nonsense").expect("written");
        let flags = [format!("--data-dir={}", directory.path().display())];
        let loaded = config::load(&flags, []).expect("valid");
        let failure = serving::take_over_etcd(&loaded.config).expect_err("refused");
        assert_eq!(failure.exit, Exit::Usage);
        assert_eq!(std::fs::read(file).expect("it stays"), b"nonsense");
    }

    #[test]
    fn a_missing_certificate_is_named() {
        let flags = ["--cert-file=/nonexistent/c.pem", "--key-file=k"].map(String::from);
        let loaded = config::load(&flags, []).expect("valid");
        let failure = check_files(&loaded.config).expect_err("missing");
        assert!(failure.message.expect("said").starts_with("/nonexistent/c.pem: "));
    }
}
