//! Keeps a server's principals up to date.
//!
//! A watch brings the changes. But a watch that is silent may as well be broken, so the server also
//! asks for the revision of the last change, and loads everything anew if it does not get that far.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use synod_api::etcdserverpb::watch_request::RequestUnion;
use synod_api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use synod_api::mvccpb::event::EventType;
use synod_cli_support::Failure;
use synod_client::{failure_of, prefix_end};
use synod_kerberos::Update;
use synod_kerberos::wire::{Aes, Name};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use crate::store::{Record, Store};

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The first pause after a failure. It doubles up to the time between two checks.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// A lasting failure is logged so often.
const WARN_EVERY: Duration = Duration::from_secs(60);

pub struct Updates<'a> {
    pub store: &'a Store,
    /// How long the principals may be used without news.
    pub stale_after: Duration,
    pub apply: &'a dyn Fn(Update<Aes>),
}

/// How far a server has followed the store.
#[derive(Clone, Copy)]
pub struct Position {
    revision: i64,
    /// The revision of the last change that it has seen.
    changed: i64,
}

impl Updates<'_> {
    /// Loads all principals.
    pub async fn load(&self) -> Result<Position, Failure> {
        let snapshot = self.store.snapshot().await?;
        snapshot.damaged.iter().for_each(warn_of_damage);
        let accounts = snapshot.principals.into_iter().map(|(name, principal)| (name, principal.account()));
        (self.apply)(Update::All(accounts.collect()));
        (self.apply)(Update::Confirmed(self.stale_after));
        Ok(Position { revision: snapshot.revision, changed: snapshot.changed })
    }

    /// Follows the store from a position on, through all its failures.
    pub async fn follow(&self, position: Position) -> Infallible {
        let (mut loaded, mut pause, mut endpoint) = (Ok(position), PAUSE_MIN, 0);
        let (mut warned, mut owes_news) = (None::<Instant>, false);
        loop {
            let began = Instant::now();
            let Err(failure) = match loaded {
                Ok(position) => self.watch(position, &mut endpoint).await,
                Err(failure) => Err(failure),
            };
            if warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                let reason = failure.message.unwrap_or_default();
                warn!("cannot follow the store, so the principals may be out of date: {reason}");
                (warned, owes_news) = (Some(Instant::now()), true);
            }
            pause = if began.elapsed() > WARN_EVERY { PAUSE_MIN } else { (2 * pause).min(CHECK_EVERY) };
            sleep(pause).await;
            loaded = self.load().await;
            if loaded.is_ok() && std::mem::take(&mut owes_news) {
                info!("the principals are up to date again");
            }
        }
    }

    /// Watches at the first endpoint that answers, and moves `endpoint` behind it.
    async fn watch(&self, mut position: Position, endpoint: &mut usize) -> Result<Infallible, Failure> {
        let Store { client, prefix, .. } = self.store;
        let (index, channel) = client.connect(*endpoint).await?;
        *endpoint = (index + 1) % client.endpoints();
        let (key, range_end) = (prefix.clone().into(), prefix_end(prefix.as_bytes()));
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: position.revision + 1,
            ..Default::default()
        };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut service = synod_client::watch(channel);
        let opened =
            client.within_command_timeout(service.watch(stream::iter([request]).chain(stream::pending())));
        let mut responses = opened.await?.map_err(|status| failure_of(&status))?.into_inner();
        let (mut expected, mut check_at) = (position.changed, Instant::now() + CHECK_EVERY);
        loop {
            let response = tokio::select! {
                response = responses.message() => response.map_err(|status| failure_of(&status))?,
                () = sleep_until(check_at) => {
                    let last = self.store.last_change().await?;
                    // A lower revision belongs to a cluster that was restored.
                    if position.changed < expected || last < position.changed {
                        return Err(Failure::unreachable("the watch has missed a change"));
                    }
                    (self.apply)(Update::Confirmed(self.stale_after));
                    (expected, check_at) = (last, Instant::now() + CHECK_EVERY);
                    continue;
                }
            };
            let response = response.filter(|response| !response.canceled);
            for event in response.ok_or_else(|| Failure::unreachable("the watch has ended"))?.events {
                let (is_put, found) = (event.r#type() == EventType::Put, event.kv.unwrap_or_default());
                match self.store.record(&found) {
                    Record::Realm => position.changed = found.mod_revision,
                    Record::Principal(name, principal) => {
                        if is_put && principal.is_none() {
                            warn_of_damage(&name);
                        }
                        (self.apply)(Update::One(name, principal.map(|principal| principal.account())));
                    }
                    Record::Foreign => {}
                }
            }
        }
    }
}

fn warn_of_damage(name: &Name) {
    warn!("the record of {name} is damaged or has another master key, so that principal is unknown");
}
