//! Admits peers by their lives, and ends this member when its peers know that it has lost data.
//!
//! A greeting has the sender's [`Credentials`] and its [`Roster`]. Afterwards a member sends its
//! peers the length of its log four times a second, if it has grown, and records theirs: this shows
//! a copy that was taken while a member ran.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use synod_database::codec::Codec;
use synod_database::lives::{Credentials, Estrangement, Mismatch, REPLACE, Sighting};
use synod_database::peers::Roster;
use synod_machine::NodeId;
use synod_transport::Greeter;

use super::config::MemberConfig;
use super::requests::MemberBackend;
use super::shared::Shared;

/// The first byte of a frame with a [`Sighting`]. Those of the database begin with their version.
const PROGRESS_FRAME: u8 = 0xff;
/// How often progress is sent to the peers and noted for the next start.
const NOTE_PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// The member's part in handshakes.
pub struct Admission {
    config: Arc<MemberConfig>,
    shared: Arc<Shared>,
    /// The peers that refuse this member.
    refusing: Mutex<BTreeSet<NodeId>>,
}

impl Admission {
    pub fn new(config: Arc<MemberConfig>, shared: Arc<Shared>) -> Admission {
        Admission { config, shared, refusing: Mutex::default() }
    }

    /// Handles a frame if it reports a peer's progress. Returns whether it does.
    pub fn receive_progress(&self, peer: u64, frame: &Bytes) -> bool {
        if frame.first() != Some(&PROGRESS_FRAME) {
            return false;
        }
        if let Some(sighting) = Sighting::decode(&mut frame.slice(1..)) {
            self.shared.lives.record().lives.advance(NodeId(peer), sighting);
        }
        true
    }

    /// Handles a peer's report that this member has lost data, and returns the message for it.
    ///
    /// One report is enough at a start: the member must not vote with those that have seen less.
    /// But the peer may be left over from a cluster that was given up for a snapshot or for copies.
    /// So a restored member, and one that has had a leader, ends only when no majority is left for
    /// it.
    pub fn refused_by(&self, peer: u64, mismatch: Mismatch) -> String {
        let state = self.shared.members.state();
        let name = state.describe(&self.config, peer);
        let sentence = match mismatch {
            Mismatch::OlderCopy(seen) => format!(
                "member {name} has seen this member go on (start number {}, {} records in its log) beyond what its data \
                 directory has: that is an older copy, without the votes and entries since, and must not take the \
                 original's place. Start it with the original. If that is lost, {REPLACE}; the others go on without it. If \
                 most members were put back on purpose, stop {name} for good",
                seen.life.number, seen.records
            ),
            _ => format!(
                "member {name} knows this member with another data directory: this one lacks its votes and entries, and must \
                 not take its place. Start it with its own directory (is its disk mounted?). If that is lost, {REPLACE}; the \
                 others go on without it"
            ),
        };
        let mut refusing = self.refusing.lock().unwrap_or_else(PoisonError::into_inner);
        refusing.insert(NodeId(peer));
        let voters = &state.configuration.voters;
        let has_majority = voters.difference(&refusing).count() > voters.len() / 2;
        let is_restored = mismatch == Mismatch::OtherDirectory && self.shared.lives.record().is_restored;
        if !(has_majority && (is_restored || self.shared.freshness.was_confirmed())) {
            self.shared.fail(sentence.clone());
        }
        sentence
    }
}

impl Greeter for Admission {
    fn greet(&self, peer: u64) -> Bytes {
        let (peer, records) = (NodeId(peer), self.shared.raft_status().durable_records);
        let (published, roster) =
            self.shared.members.with_peers(|peers| (peers.directory(peer), peers.roster()));
        let credentials = self.shared.lives.record().lives.credentials(peer, published, records);
        (credentials, roster).to_bytes()
    }

    fn judge(&self, id: u64, mut greeting: Bytes) -> Result<(), String> {
        let (peer, Shared { members, lives, .. }) = (NodeId(id), &*self.shared);
        // Later versions may append more.
        let (credentials, roster): (Credentials, Roster) =
            Codec::decode(&mut greeting).ok_or("its greeting is of an unknown version")?;
        let (is_member, published) =
            members.with_peers(|peers| (peers.members().contains_key(&peer), peers.directory(peer)));
        if !is_member {
            // The transport refuses it as unknown, unless its roster makes it a member meanwhile.
            let retry = "its roster makes it a member, so it must connect again";
            return if members.learn(roster) { Err(retry.to_owned()) } else { Ok(()) };
        }
        let verdict = lives.record().lives.meet(peer, published, &credentials);
        let saved = match verdict {
            Err(Estrangement::Own(_)) => lives.save(),
            _ => lives.save_life_of(peer),
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot save the lives of the members: after a crash an older copy of one may be admitted");
        }
        match verdict {
            Ok(()) => {
                self.refusing.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer);
                members.learn(roster);
                Ok(())
            }
            Err(Estrangement::Own(mismatch)) => Err(self.refused_by(id, mismatch)),
            Err(Estrangement::Peer(mismatch)) => {
                let name = members.state().describe(&self.config, id);
                let found = match mismatch {
                    Mismatch::OtherDirectory => "another data directory",
                    _ => "an older copy of its directory",
                };
                Err(format!(
                    "{name} runs on {found}, and lacks votes and entries that it once had: {REPLACE}"
                ))
            }
        }
    }
}

/// Sends this member's progress to the peers, and saves theirs with the commit index, until the
/// member stops.
pub async fn note_progress(backend: MemberBackend) {
    let shared = &backend.shared;
    let (mut sent, mut noted, mut has_failed) = (0, None, false);
    let mut saving: Option<tokio::task::JoinHandle<std::io::Result<()>>> = None;
    loop {
        tokio::time::sleep(NOTE_PROGRESS_EVERY).await;
        let status = shared.raft_status();
        let (present, sightings) = {
            let mut record = shared.lives.record();
            record.committed = record.committed.max(status.last_committed);
            (record.lives.present(status.durable_records), record.lives.sightings().clone())
        };
        if std::mem::replace(&mut sent, present.records) != present.records
            && let Some(transport) = backend.transport.upgrade()
        {
            let frame = (PROGRESS_FRAME, present).to_bytes();
            for peer in sightings.keys().filter(|peer| transport.is_greeted(peer.0)) {
                // The next greeting makes up for a frame that is lost.
                let _ = transport.send(peer.0, frame.clone());
            }
        }
        if let Some(saved) = saving.take_if(|saving| saving.is_finished())
            && let Ok(Err(error)) = saved.await
        {
            noted = None;
            if !std::mem::replace(&mut has_failed, true) {
                tracing::warn!(%error, "cannot note the commit index: after a crash clients may have to wait for a leader");
            }
        }
        let progress = Some((status.last_committed, sightings));
        if saving.is_none() && noted != progress {
            noted = progress;
            let shared = Arc::clone(shared);
            saving = Some(tokio::task::spawn_blocking(move || shared.lives.save_recent()));
        }
    }
}
