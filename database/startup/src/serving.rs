//! Runs members in this process until it receives a signal to stop.
//!
//! `synod serve` runs one member, and `synod dev` several. This file turns a [`ServeConfig`] into
//! the options of the server, and starts and stops the members. Several submodules are steps that
//! `synod serve` takes before the start, such as a take-over, a forced start or a rejoin.

mod audit;
mod etcd_peers;
mod expiry;
mod file_limit;
mod follow;
mod force;
pub mod local;
pub mod notify;
pub mod recovery;
mod restore;
pub mod self_signed;
mod shutdown;
mod sockets;
mod take_over;
mod wal_dir;

use std::error::Error as _;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::select_all;
use rustls::ServerConfig;
use rustls::pki_types::ServerName;
use synod_cli_support::{Exit, Failure, log};
use synod_server::engine::{
    AuthOptions, JoinError, Jwt, Kerberos, KerberosError, KnownMember, MemberConfig, MemberOptions,
    PeerMember, StartError, replace_damaged,
};
use synod_server::http::Listener;
use synod_server::metrics::Metrics;
use synod_server::serve::{Running, ServeError, ServeOptions};
use synod_server::tls::{ClientRestrictions, ServerFiles};
use synod_transport::{Address, Reloadable, TlsFiles as PeerTlsFiles, TlsOptions};
use tokio::runtime::Runtime;

use crate::config::certificates::TlsFiles;
use crate::config::serve::ServeConfig;
use crate::config::urls::Url;
use crate::memory;
use file_limit::Share;
pub use file_limit::raise_limit as raise_file_limit;
pub use force::{check_forced, force_new_cluster};
pub use restore::restore;
pub use shutdown::{Shutdown, exit_on_panic};
pub use take_over::take_over_etcd;

/// Why a process stops serving.
#[derive(Debug)]
pub enum Stop {
    /// It has received SIGINT or SIGTERM.
    Signal,
    /// A member has failed: its name, and the reason.
    Failed(String, String),
    /// A member has learned that it has lost data, and repairs itself at its next start.
    LostData,
}

/// Overrides the number of threads that serve connections. tokio reads this variable too.
const THREADS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// The number of threads that serve connections.
///
/// In a cluster a member has one thread for two cores, and leaves the others for consensus,
/// applying entries and the disk. A single member has less of that work, so it has a thread for
/// each core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threads {
    /// The threads of the runtime, which all members in this process share.
    runtime: NonZeroUsize,
    /// The threads for each member's connections. The runtime counts as one, and the member starts
    /// the others itself.
    member: NonZeroUsize,
    /// Members in this process.
    here: usize,
}

impl Threads {
    /// For `here` members in this process, of a cluster with `members`.
    pub fn new(here: usize, members: usize) -> Threads {
        let cores = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        Threads::of(here, members, cores, Threads::wanted())
    }

    /// The number in [`THREADS_VARIABLE`], if it is set and valid.
    fn wanted() -> Option<NonZeroUsize> {
        let text = std::env::var_os(THREADS_VARIABLE)?;
        let wanted = text.to_string_lossy().parse().ok();
        if wanted.is_none() {
            tracing::warn!("{THREADS_VARIABLE}={} is ignored: expected a positive number", text.display());
        }
        wanted
    }

    fn of(here: usize, members: usize, cores: NonZeroUsize, wanted: Option<NonZeroUsize>) -> Threads {
        let half_of_cores = NonZeroUsize::new(cores.get().div_ceil(2)).unwrap_or(NonZeroUsize::MIN);
        let all = wanted.unwrap_or(if members > 1 { half_of_cores } else { cores });
        // Several members in one process share the runtime's threads. A single one starts its own.
        match here {
            1 => Threads { runtime: NonZeroUsize::MIN, member: all, here },
            _ => Threads { runtime: all, member: NonZeroUsize::MIN, here },
        }
    }

    fn runtime(self) -> Result<Runtime, Failure> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(self.runtime.get()).enable_all().thread_name("synod-io").build();
        runtime.map_err(|error| Failure::internal(format!("cannot start the server's threads: {error}")))
    }
}

/// Runs `serve` until it returns or the process must exit.
pub fn run(
    threads: Threads,
    serve: impl AsyncFnOnce(&Shutdown) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let shutdown = Shutdown::watch_signals()?;
    let runtime = threads.runtime()?;
    let ended = runtime.block_on(serve(&shutdown));
    // Waiting for tasks that still run could take forever.
    runtime.shutdown_background();
    ended
}

/// Starts a member and serves its clients.
pub async fn start(config: &ServeConfig, threads: Threads) -> Result<Running, Failure> {
    try_start(config, threads, None).await?.map_err(|error| refusal(config, &error))
}

/// As [`start`], with a further listener for clients. A member of a cluster whose directory is
/// damaged waits until the others can do without it. Then this returns `None`, and the next start
/// is in a new directory.
pub async fn start_or_replace(
    config: &ServeConfig,
    threads: Threads,
    listener: Option<Listener>,
) -> Result<Option<Running>, Failure> {
    match try_start(config, threads, listener).await? {
        Err(ServeError::Start(damage)) if damage.is_damage() && config.initial_cluster.len() > 1 => {
            let member = member(config)?;
            let tls = peer_options(config)?;
            let replaced = replace_damaged(&member, &tls, &sockets::for_peers(config), &damage).await;
            replaced.map_err(|error| refusal(config, &error.into()))?;
            Ok(None)
        }
        started => started.map(Some).map_err(|error| refusal(config, &error)),
    }
}

/// The failure of a start. If the cause is damage, it has advice.
fn refusal(config: &ServeConfig, error: &ServeError) -> Failure {
    let advice = match error {
        ServeError::Start(error) if error.is_damage() => {
            let directory = config.data_dir.display();
            format!(". If the cluster has no shards, `synod salvage {directory}` saves what is sound")
        }
        ServeError::Start(error) if is_denied_by_directory(error) => {
            let user = rustix::process::geteuid().as_raw();
            let directories = std::iter::once(&config.data_dir).chain(&config.wal_dir);
            let paths = directories.map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
            let names = Vec::from_iter(paths.map(|path| path.display().to_string()));
            format!(". Give the user {user} read and write access to everything in {}", names.join(" and "))
        }
        _ => String::new(),
    };
    Failure::internal(format!("member {} does not start: {error}{advice}", config.name))
}

/// Whether the permissions of the data directory are the cause.
fn is_denied_by_directory(error: &StartError) -> bool {
    if !matches!(error, StartError::Directory { .. } | StartError::Log(_)) {
        return false;
    }
    let cause = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::PermissionDenied)
}

/// Starts a member. The outer error comes from [`prepare`]. The inner one is the server's, and is
/// kept apart so that the caller can recognize damage.
async fn try_start(
    config: &ServeConfig,
    threads: Threads,
    listener: Option<Listener>,
) -> Result<Result<Running, ServeError>, Failure> {
    let Prepared { options, member, mut listeners, metrics } = prepare(config, threads)?;
    listeners.extend(listener);
    expiry::watch(config, &metrics);
    let running = Running::start_with_options(options, member, listeners, metrics).await;
    if running.is_ok() {
        force::note_start(config);
    }
    Ok(running)
}

/// What the server needs to start a member.
struct Prepared {
    options: ServeOptions,
    member: MemberOptions,
    listeners: Vec<Listener>,
    metrics: Metrics,
}

/// With `--force-new-cluster`, this fails if the member's settings, files or client ports would
/// refuse its start, or if `bind_others` fails. It changes none of the member's data, and closes all
/// sockets again.
pub fn check_forced_start<T>(
    config: &ServeConfig,
    bind_others: impl FnOnce() -> Result<T, Failure>,
) -> Result<(), Failure> {
    if !config.force_new_cluster {
        return Ok(());
    }
    let threads = Threads::new(1, config.initial_cluster.len());
    // Sockets can only be bound within a runtime.
    let runtime = threads.runtime()?;
    let _entered = runtime.enter();
    // They are bound at the same time, as in a start, so that a port that is named twice is found.
    let _others = bind_others()?;
    let _prepared = prepare(config, threads)?;
    Ok(())
}

/// Finds the log, reads the files that the settings name, and binds the client ports.
fn prepare(config: &ServeConfig, threads: Threads) -> Result<Prepared, Failure> {
    if let Some(directory) = &config.wal_dir {
        wal_dir::link(&config.data_dir, directory)?;
    }
    let mut options = options(config)?;
    // The limit on open files may allow fewer connections and threads than are wanted.
    let wanted =
        Share { connections: options.edge.limits.connections_max, threads: threads.member, spare_files: 0 };
    let share = wanted.within(file_limit::raise_limit(), threads.here)?;
    options.edge.limits.connections_max = share.connections;
    options.edge.threads = share.threads;
    let metrics = Metrics::new();
    let help = "Lines of the log that were dropped, because an output was blocked or failed";
    metrics.register("synod_log_dropped_lines", help, log::dropped_lines());
    if config.has_extensive_metrics {
        metrics.measure_rpcs();
    }

    let member = member_options(config, threads, share.spare_files, &metrics)?;
    let listeners = sockets::for_clients(config)?;
    Ok(Prepared { options, member, listeners, metrics })
}

/// The member's options beside its `MemberConfig`. This opens the audit log. `spare_files` is the
/// number of files that connections and threads leave for the store.
fn member_options(
    config: &ServeConfig,
    threads: Threads,
    spare_files: usize,
    metrics: &Metrics,
) -> Result<MemberOptions, Failure> {
    let mut member = MemberOptions::default();
    member.peer_tls = peer_options(config)?;
    member.zone.clone_from(&config.zone);
    member.peer_sockets = sockets::for_peers(config);
    member.votes.replace_after = config.replace_voter_after;
    member.learners_max = Some(config.learners_max);
    member.store_format = config.store_format;
    member.scrub_bytes_per_second = Some(config.scrub_bytes_per_second);
    let (pinned_bytes, version_bytes) = memory::divide(config.cache_bytes, threads.here);
    member.pinned_bytes = Some(pinned_bytes);
    member.version_cache_bytes = Some(version_bytes);
    member.spare_files = spare_files;
    member.follow = follow::options(config)?;
    member.kerberos = kerberos(config)?;
    member.slow_request = Some(config.slow_request);
    member.slow_apply = Some(config.slow_apply);
    member.audit_log = audit::open(config, metrics)?;
    member.revision_times = config.revision_times;
    member.etcd_version = config.etcd_version;
    member.retained_entries_max = Some(config.retained_entries);
    Ok(member)
}

/// Starts several members at once. If one fails, the others are stopped.
pub async fn start_all(configs: &[ServeConfig], threads: Threads) -> Result<Vec<(String, Running)>, Failure> {
    let mut starting = tokio::task::JoinSet::new();
    for config in configs.iter().cloned() {
        starting.spawn(async move { start(&config, threads).await.map(|running| (config.name, running)) });
    }
    let mut members = Vec::new();
    let mut failure = None;
    for started in starting.join_all().await {
        match started {
            Ok(member) => members.push(member),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    if let Some(failure) = failure {
        stop(members).await;
        return Err(failure);
    }
    members.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(members)
}

/// Waits until all members answer linearizable reads; forever if one fails first.
pub async fn until_ready(members: &[(String, Running)]) {
    for (_, running) in members {
        running.handle().ready().await;
        if running.failure().now_or_never().is_some() {
            std::future::pending::<()>().await;
        }
    }
}

/// Waits until the process receives a signal to stop, or a member fails.
pub async fn until_stopped(members: &[(String, Running)], shutdown: &Shutdown) -> Stop {
    let failures = members.iter().map(|(name, running)| {
        shutdown.add_member(name, running);
        Box::pin(async move { (name.clone(), running.failure().await, running.handle()) })
    });
    // They are polled here, and not by tasks, because the runtime may be the part that has failed.
    let failed = async {
        // `select_all` panics on an empty list. The only member of a development cluster may be
        // down for a while.
        if members.is_empty() { std::future::pending().await } else { select_all(failures).await }
    };
    tokio::select! {
        () = shutdown.requested() => Stop::Signal,
        ((name, reason, backend), ..) = failed => {
            if backend.must_restart() {
                tracing::warn!(name, "{reason}");
                return Stop::LostData;
            }
            // Logged now, because stopping may take a while.
            tracing::error!(name, reason, "a member has failed");
            shutdown.fail(&name, &reason);
            Stop::Failed(name, reason)
        }
    }
}

/// A runtime on the calling thread, for asking the other members before this one starts.
fn runtime_to_ask() -> Result<Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| {
        Failure::internal(format!("cannot start a runtime to contact the other members: {error}"))
    })
}

/// Joins a running cluster with an empty directory. The configuration must be loaded again
/// afterwards.
pub fn join(config: &ServeConfig) -> Result<(), Failure> {
    let member = member(config)?;
    let others = member.members.iter().filter(|other| other.id != member.member_id);
    let others: Vec<String> = others.flat_map(|other| other.urls.clone()).collect();
    let tls = peer_options(config)?;
    let is_own = |known: &KnownMember| is_at_own_urls(config, known);
    tracing::info!(name = config.name, "joining a running cluster: requesting its member list");
    let joining = synod_server::engine::join(
        &config.data_dir,
        &others,
        member.peer_tls.as_ref().map(|files| (files, &tls)),
        is_own,
    );
    let runtime = runtime_to_ask()?;
    match runtime.block_on(joining) {
        Ok(()) => Ok(()),
        Err(error) => {
            // A member that the cluster has seen start has lost its data, so it rejoins instead.
            if matches!(error, JoinError::StartedBefore { .. }) && recovery::rejoin(config)? {
                return Ok(());
            }
            Err(runtime.block_on(explain_join(config, &others, &error)))
        }
    }
}

/// Adds advice to the error of a join. `others` are the peer URLs that were asked.
async fn explain_join(config: &ServeConfig, others: &[String], error: &JoinError) -> Failure {
    // The others may be starting too. A service manager tries again after the exit code of
    // `Failure::unreachable`.
    let is_transient = matches!(error, JoinError::Unreachable(_)) && !others.is_empty();
    if is_transient && let Some(url) = etcd_peers::find(config, others).await {
        return Failure::usage(format!(
            "{}: the member at {url} is an etcd, and etcd and Synod cannot be mixed in one cluster. If you \
             have added this member there, remove it with `etcdctl member remove`. Move all members at \
             once, with `etcdctl snapshot save` and `synod snapshot restore`: docs/operate/from-etcd.md has the steps",
            config.name
        ));
    }
    let failure: fn(String) -> Failure = if is_transient { Failure::unreachable } else { Failure::usage };
    failure(format!(
        "{}: {error}. If this member had data in {}, check that its disk is mounted. To create a \
         cluster, use --initial-cluster-state=new",
        config.name,
        config.data_dir.display()
    ))
}

/// Whether a member has the peer URLs that this one advertises.
fn is_at_own_urls(config: &ServeConfig, known: &KnownMember) -> bool {
    let own = &config.initial_advertise_peer_urls;
    let urls: Option<Vec<Url>> = known.peer_urls.iter().map(|url| Url::parse(url).ok()).collect();
    urls.is_some_and(|urls| {
        urls.len() == own.len() && urls.iter().all(|url| own.iter().any(|own| own.may_equal(url)))
    })
}

/// How the member identifies its clients.
pub(crate) fn auth_options(config: &ServeConfig) -> Result<AuthOptions, Failure> {
    let jwt = config.auth.jwt.as_ref().map(Jwt::load).transpose();
    let jwt = jwt.map_err(|error| Failure::usage(format!("--auth-token: {error}")))?;
    Ok(AuthOptions {
        jwt: jwt.map(Arc::new),
        token_ttl: config.auth.token_ttl,
        bcrypt_cost: config.auth.bcrypt_cost,
        certificate_users: config.auth.certificate_users,
    })
}

fn kerberos(config: &ServeConfig) -> Result<Option<Arc<Kerberos>>, Failure> {
    let Some(keytab) = &config.auth.keytab else { return Ok(None) };
    match Kerberos::load(keytab, &config.auth.principals) {
        Ok(kerberos) => Ok(Some(Arc::new(kerberos))),
        Err(error @ KerberosError::Rule(_)) => Err(Failure::usage(format!("--kerberos-users: {error}"))),
        Err(error) => Err(Failure::usage(format!("--kerberos-keytab {error}"))),
    }
}

fn options(config: &ServeConfig) -> Result<ServeOptions, Failure> {
    let mut edge = synod_server::http::Options {
        election_timeout: config.election_timeout,
        watch_progress_interval: config.watch_progress_notify_interval,
        ..synod_server::http::Options::default()
    };
    edge.auth = auth_options(config)?;
    edge.limits.request_bytes_max = config.request_bytes_max as usize;
    edge.limits.txn_operations_max = config.transaction_operations_max as usize;
    edge.limits.streams_max = config.streams_max.unwrap_or(edge.limits.streams_max);
    // The shortest lease outlasts an election timeout.
    edge.limits.lease_ttl_min = config.election_timeout * 3 / 2;
    Ok(ServeOptions {
        member: member(config)?,
        // The sockets for clients are bound by `sockets::for_clients`.
        clients: Vec::new(),
        edge,
        auto_compaction: config.auto_compaction,
    })
}

fn member(config: &ServeConfig) -> Result<MemberConfig, Failure> {
    let members = config.initial_cluster.iter().map(|member| PeerMember {
        id: member.id,
        name: member.name.clone(),
        urls: member.peer_urls.iter().map(Url::to_string).collect(),
        addresses: member.peer_urls.iter().map(address).collect(),
    });
    Ok(MemberConfig {
        cluster_id: config.cluster_id,
        member_id: config.member_id,
        data_dir: config.data_dir.clone(),
        client_urls: config.advertise_client_urls.iter().map(Url::to_string).collect(),
        listen_peers: sockets::peer_addresses(config).map(|(address, _)| address).collect(),
        peer_tls: peer_tls(config)?,
        members: members.collect(),
        heartbeat: config.heartbeat_interval,
        election: config.election_timeout,
        snapshot_entries: config.snapshot_entries,
        quota_bytes: config.quota_bytes.unwrap_or(0),
        cache_bytes: memory::BLOCK_CACHE_BYTES,
    })
}

fn address(url: &Url) -> Address {
    match url.host.as_str() {
        path if url.is_file => Address::of_file(path),
        // As in Go, an empty host is this machine.
        "" => Address { host: "localhost".to_owned(), port: url.port },
        host => Address { host: host.to_owned(), port: url.port },
    }
}

/// The certificates for peers, if the member needs them or may need them later.
fn peer_tls(config: &ServeConfig) -> Result<Option<PeerTlsFiles>, Failure> {
    let members = &config.initial_cluster;
    let Some(files) = &config.peer_tls else {
        // This member has no certificate, so it needs a URL without TLS for each other member.
        // While members change to TLS one by one, each has such a URL too.
        let mut others = members.iter().filter(|member| member.id != config.member_id);
        let needs_tls = others.any(|member| member.peer_urls.iter().all(|url| url.is_tls));
        let missing = "https peer URLs need --peer-cert-file and --peer-key-file";
        return if needs_tls { Err(Failure::usage(missing)) } else { Ok(None) };
    };
    let mut urls = members.iter().flat_map(|member| &member.peer_urls).chain(&config.listen_peer_urls);
    // If the files suffice for dialing, they are kept even without an https URL: a member that
    // requires TLS may join later.
    let can_dial = files.trusted_authorities.is_some() || files.self_signed_years.is_some();
    let is_needed = can_dial || urls.any(|url| url.is_tls);
    if !is_needed {
        return Ok(None);
    }
    peer_files(files, members.len() == 1).map(Some)
}

/// Reads the certificates for clients.
pub fn server_tls(files: &TlsFiles) -> Result<Arc<Reloadable<ServerConfig>>, Failure> {
    let mut restrictions = ClientRestrictions::default();
    restrictions.crl_file.clone_from(&files.revocation_list);
    restrictions.allowed_common_names.clone_from(&files.allowed_common_names);
    for name in &files.allowed_host_names {
        let expected =
            |_| Failure::usage(format!("--client-cert-allowed-hostname {name:?}: expected a host"));
        restrictions.allowed_host_names.push(ServerName::try_from(name.clone()).map_err(expected)?);
    }
    let server_files = ServerFiles {
        cert_file: files.certificate.clone(),
        key_file: files.private_key.clone(),
        trusted_ca_file: files.trusted_authorities.clone(),
        client_cert_auth: files.require_certificate,
    };
    server_files.load_with(&restrictions).map_err(|error| Failure::usage(error.to_string()))
}

/// The TLS settings that are not part of [`PeerTlsFiles`].
fn peer_options(config: &ServeConfig) -> Result<TlsOptions, Failure> {
    let mut options = TlsOptions::default();
    options.checks_dialer_host = !config.skips_dialer_host;
    if let Some(files) = &config.peer_tls {
        options.client_pair.clone_from(&files.client_pair);
        options.crl_file.clone_from(&files.revocation_list);
    }
    let plain = sockets::peer_addresses(config).filter(|(_, has_tls)| !has_tls);
    options.plain_listeners = plain.map(|(address, _)| address).collect();
    Ok(options)
}

/// The certificates for peers. Given ones need an authority, unless the member `is_alone` in its
/// cluster.
fn peer_files(files: &TlsFiles, is_alone: bool) -> Result<PeerTlsFiles, Failure> {
    let cert_file = files.certificate.clone();
    let key_file = files.private_key.clone();
    let trusted_ca_file = match (&files.trusted_authorities, files.self_signed_years) {
        (Some(authority), _) => authority.clone(),
        (None, Some(_)) => return Ok(PeerTlsFiles::self_signed(cert_file, key_file)),
        // There is no other member to admit, so its own certificate stands in for the authority.
        (None, None) if is_alone => cert_file.clone(),
        (None, None) => {
            return Err(Failure::usage(
                "https peer URLs need --peer-trusted-ca-file, the CA certificates for verifying other \
                 members",
            ));
        }
    };
    Ok(PeerTlsFiles {
        cert_file,
        key_file,
        trusted_ca_file,
        client_cert_auth: files.require_certificate,
        allowed_common_names: files.allowed_common_names.clone(),
        allowed_host_names: files.allowed_host_names.clone(),
    })
}

/// Stops all members concurrently.
pub async fn stop(members: Vec<(String, Running)>) {
    let mut stopping = tokio::task::JoinSet::new();
    for (_, running) in members {
        stopping.spawn(running.stop());
    }
    while stopping.join_next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hosts_of_dialers_are_checked_unless_a_flag_says_otherwise() {
        let checks = |flags: &[String]| {
            peer_options(&crate::config::load_flags(flags, []).unwrap().config).unwrap().checks_dialer_host
        };
        assert!(checks(&[]) && !checks(&["--peer-skip-client-san-verification".to_owned()]));
    }

    #[test]
    fn a_member_alone_reads_with_all_cores_and_others_with_half() {
        let count = |count| NonZeroUsize::new(count).unwrap();
        let serve = |members, cores| Threads::of(1, members, count(cores), None);
        assert_eq!([1, 2, 3, 8].map(|cores| serve(1, cores).member.get()), [1, 2, 3, 8]);
        assert_eq!([1, 2, 3, 8].map(|cores| serve(3, cores).member.get()), [1, 1, 2, 4]);
        assert_eq!(serve(1, 8).runtime.get(), 1, "the others have runtimes of their own");
        let together = Threads { runtime: count(4), member: count(1), here: 3 };
        assert_eq!(Threads::of(3, 3, count(8), None), together);
        assert_eq!(Threads::of(1, 3, count(8), Some(count(7))).member, count(7));
    }
}
