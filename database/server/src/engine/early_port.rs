//! The peer port of a member that does not run yet. It only tells other members about its data.

use synod_database::guard::PeerData;
use synod_datadir::membership::Membership;
use synod_datadir::{MemberConfig, StartError};
use synod_transport::{Introduction, ListenOptions, TlsOptions, Transport};
use tokio::runtime::Handle;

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
        Introduction::new(move || Membership::text_before_start(&author, &data()).into());
    // It has no peers, so it admits no link, and nothing is delivered.
    Ok(Transport::start_listening(listening, sockets, None, |_| {}, runtime)?)
}
