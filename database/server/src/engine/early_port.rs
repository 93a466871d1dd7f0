//! The peer port of a member that does not run yet. It only tells other members about its data.
//!
//! A member that is about to be forced takes a silent peer for lost, and gives up the writes that
//! only this peer has (`force_inquiry.rs`). An answer on this port prevents that.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use synod_database::guard::PeerData;
use synod_datadir::membership::Membership;
use synod_datadir::{MemberConfig, StartError};
use synod_transport::{Introduction, ListenOptions, TlsOptions, Transport};
use tokio::runtime::{Builder, Handle};

/// The time after which a member answers during the opening of its directory. Most openings end
/// sooner. It is far below the time for which a forced member asks.
const SLOW_OPENING: Duration = Duration::from_secs(1);

/// Runs the opening of a data directory. If that is slow, as when a file cannot be read, the member
/// answers meanwhile that it waits, so that no other member is forced without its data.
pub(super) fn answer_during<T>(
    config: &MemberConfig,
    tls: &TlsOptions,
    sockets: &ListenOptions,
    open: impl FnOnce() -> T,
) -> T {
    if config.other_urls().next().is_none() {
        return open();
    }
    // Nothing is ever sent. `end` reports the drop of `opening`, which follows when `open` returns.
    let (opening, end) = mpsc::channel::<()>();
    let answer = move || {
        if end.recv_timeout(SLOW_OPENING) != Err(RecvTimeoutError::Timeout) {
            return None;
        }
        // The caller may block the only thread of its own runtime.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().ok()?;
        // The start itself reports a port that cannot be used.
        let port = listen(config, tls, sockets, runtime.handle(), waiting).ok()?;
        let _ = end.recv();
        runtime.block_on(port.shutdown());
        runtime.shutdown_background();
        Some(())
    };
    thread::scope(|scope| {
        let _opening = opening;
        let _ = thread::Builder::new().name("synod-early-port".to_owned()).spawn_scoped(scope, answer);
        open()
    })
}

/// What a member says about its data while it cannot open its directory.
pub(super) fn waiting() -> PeerData {
    let mut data = PeerData::default();
    data.is_waiting = true;
    data
}

/// Listens for peers, and answers each question with the result of `data`.
///
/// # Errors
/// When the member cannot listen.
pub(super) fn listen(
    config: &MemberConfig,
    tls: &TlsOptions,
    sockets: &ListenOptions,
    runtime: &Handle,
    data: impl Fn() -> PeerData + Send + Sync + 'static,
) -> Result<Transport, StartError> {
    let mut listening =
        synod_transport::Config::new(config.cluster_id, config.member_id, config.listen_peers.clone());
    listening.tls.clone_from(&config.peer_tls);
    listening.tls_options = tls.clone();
    let author = config.clone();
    listening.introduction =
        Introduction::new(move || Membership::text_before_start(&author, &data()).into()).without_links();
    Ok(Transport::start_listening(listening, sockets, None, |_| {}, runtime)?)
}
