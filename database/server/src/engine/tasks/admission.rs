//! Admits peers by the verdicts of the [guard](synod_database::guard).
//!
//! A link begins with a *greeting* from each side, from which the guard learns whether one of them
//! has lost data. After that, a member sends its peers its *progress* (its life and the length of
//! its log) and its *standing* (whether it has all its data) four times a second, if they have
//! changed. It also records theirs. This reveals a start on a copy of a directory that was taken
//! while its member ran, and the end of a recovery.
//!
//! A *sighting* is one record of a member's progress, with the id of its directory. A *roster* is
//! the list of members in a greeting. The guard also gets this member's *situation*: how far its
//! log reaches, what is committed, and whether it has a leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_database::codec::Codec;
use synod_database::guard::{Condition, Greeting, Standing, Verdict};
use synod_database::lives::{Mismatch, Sighting};
use synod_database::peers::Roster;
use synod_database::raft::EntryId;
use synod_datadir::MemberConfig;
use synod_machine::NodeId;
use synod_transport::Greeter;

use crate::engine::handle::MemberHandle;
use crate::engine::state::Shared;
use crate::engine::state::recovery::{self, NextStart};
use crate::engine::state::retries::Work;

/// The first byte of a frame with a [`Sighting`]. The node's messages begin with their version,
/// which is a small number.
const PROGRESS_FRAME: u8 = 0xff;
/// How often progress is sent to the peers and noted for the next start.
const NOTE_PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// The member's part in handshakes.
pub struct Admission {
    config: Arc<MemberConfig>,
    shared: Arc<Shared>,
}

impl Admission {
    pub fn new(config: Arc<MemberConfig>, shared: Arc<Shared>) -> Admission {
        Admission { config, shared }
    }

    /// Handles a frame if it reports a peer's progress. Returns whether it does.
    pub fn receive_progress(&self, peer: u64, frame: &Bytes) -> bool {
        if frame.first() != Some(&PROGRESS_FRAME) {
            return false;
        }
        let peer = NodeId(peer);
        let mut bytes = frame.slice(1..);
        if let Some(sighting) = Sighting::decode(&mut bytes) {
            // Versions that cannot recover send no standing.
            let standing = Standing::decode(&mut bytes);
            self.shared.lives.record().guard.advance(peer, sighting, standing.as_ref());
            self.shared.recovery.hear(peer, standing);
        }
        true
    }

    /// Handles a peer's claim that it knows this member with another data directory. Only a peer of
    /// an older version, which has no greetings, reports it in this way.
    pub fn disowned_by(&self, peer: u64) {
        let situation = self.shared.situation();
        let verdict = {
            let guard = &mut self.shared.lives.record().guard;
            // The claim is news only if this member is sound and has never recovered, which is
            // incarnation 0. Such a peer knows nothing of recoveries, so it refuses a recovered
            // member until it has been upgraded.
            let standing = guard.standing(&situation);
            let is_news = standing.condition == Condition::Sound && standing.incarnation.0 == 0;
            if !is_news {
                return;
            }
            let pair = (NodeId(self.config.member_id), NodeId(peer));
            guard.accused(pair, Mismatch::OtherDirectory, &situation)
        };
        let _ = self.follow(NodeId(peer), verdict);
    }

    /// Notes a peer that the member list lacks, unless this member is sound and has a leader. Such
    /// a member gets the cluster's list from its leader.
    fn note_if_unlisted(&self, peer: NodeId, roster: &Roster) {
        let shared = &self.shared;
        let is_sound = shared.lives.record().guard.condition == Condition::Sound;
        if is_sound && shared.raft_status().leader.is_some() {
            return;
        }
        let is_listed = shared.members.state().all(&self.config).iter().any(|member| member.id == peer.0);
        if !is_listed && let Some(urls) = roster.urls_of(peer) {
            shared.note_unlisted(peer, urls.to_vec());
        }
    }

    /// Does what a verdict demands. The error is the reason for refusing the peer.
    fn follow(&self, peer: NodeId, verdict: Verdict) -> Result<(), String> {
        let name = || self.shared.members.state().describe(&self.config, peer.0);
        match verdict {
            Verdict::Admit => {
                save_life_of(&self.shared, peer);
                Ok(())
            }
            Verdict::Recover(loss) | Verdict::SetAside(loss) => {
                let reason = describe_loss(&name(), loss);
                let next_start = match verdict {
                    Verdict::SetAside(_) => NextStart::InNewDirectory,
                    _ => NextStart::InSameDirectory,
                };
                recovery::begin(&self.shared, &self.config.data_dir, &reason, next_start);
                Err(reason)
            }
            Verdict::PeerHasLost(loss) => {
                let found = match loss {
                    Mismatch::OtherDirectory => "another data directory",
                    _ => "an older copy of its directory",
                };
                Err(format!(
                    "{} runs on {found}, and lacks votes and entries that it once had. It is admitted when it has started \
                     again without a vote",
                    name()
                ))
            }
            Verdict::Foreign => Err(format!(
                "{} knows this member with another data directory, so one of the two is left over from an earlier \
                 cluster with the same id. It may have the only copy of its writes: stop that one, and keep its data \
                 directory until you are sure. `synod status` shows both if you give it all endpoints",
                name()
            )),
            _ => Err(format!(
                "{} or this member has lost data, and cannot follow before it has restarted and the others have a leader",
                name()
            )),
        }
    }
}

fn describe_loss(peer: &str, loss: Mismatch) -> String {
    match loss {
        Mismatch::OlderCopy(seen) => format!(
            "member {peer} has seen this member go on (start number {}, {} records in its log) beyond what its data \
             directory has: that is an older copy, without the votes and entries since",
            seen.life.number, seen.records
        ),
        _ => format!(
            "member {peer} knows this member with another data directory (is its disk mounted?): this one lacks its votes \
             and entries"
        ),
    }
}

/// Saves the life in which a peer was last seen, by which an older copy of it is recognized.
fn save_life_of(shared: &Shared, peer: NodeId) {
    if let Err(error) = shared.lives.save_life_of(peer) {
        tracing::warn!(%error, "cannot save the lives of the members: after a crash an older copy of one may be admitted");
    }
}

impl Greeter for Admission {
    fn greet(&self, peer: u64) -> Bytes {
        let peer = NodeId(peer);
        let situation = self.shared.situation();
        let (published_directory, roster) =
            self.shared.members.with_peers(|peers| (peers.directory(peer), peers.roster()));
        self.shared.lives.record().guard.greet(peer, published_directory, roster, &situation).to_bytes()
    }

    fn judge(&self, id: u64, mut greeting: Bytes) -> Result<(), String> {
        let peer = NodeId(id);
        let Shared { members, lives, recovery, .. } = &*self.shared;
        let greeting = Greeting::decode(&mut greeting).ok_or("its greeting is of an unknown version")?;
        // A peer that is unknown here may bring a newer roster that includes it. `learn` adopts a
        // roster only if it is newer, and returns whether it has.
        let is_member = members.with_peers(|peers| peers.members().contains_key(&peer));
        if !is_member && !members.learn(greeting.roster.clone()) {
            // The peer stays unknown, so the guard has nothing to judge. `Ok` does not admit it:
            // the transport checks next whether it knows the peer, and refuses it.
            return Ok(());
        }

        let published_directory = members.with_peers(|peers| peers.directory(peer));
        let situation = self.shared.situation();
        let pair = (NodeId(self.config.member_id), peer);
        let verdict = lives.record().guard.meet(pair, published_directory, &greeting, &situation);
        if verdict != Verdict::Foreign {
            recovery.hear(peer, greeting.standing);
            // This comes first, because the verdict may end the member.
            self.note_if_unlisted(peer, &greeting.roster);
        }
        self.follow(peer, verdict)?;
        // The roster of a known peer is adopted only here, once the guard has admitted that peer.
        // For an unknown peer this repeats the call above, and changes nothing.
        members.learn(greeting.roster);
        if is_member {
            Ok(())
        } else {
            Err("its roster makes it a member, so it must connect again".to_owned())
        }
    }
}

/// Sends this member's progress to the peers, and saves theirs with its own, until the member
/// stops.
pub async fn note_progress(handle: MemberHandle) {
    let shared = &handle.shared;
    let mut last_frame = Bytes::new();
    let mut saver = Saver::default();
    loop {
        crate::ticks::next(NOTE_PROGRESS_EVERY).await;
        let status = shared.raft_status();
        let situation = shared.situation();
        let (own_sighting, standing, sightings) = {
            let mut record = shared.lives.record();
            record.committed = record.committed.max(status.last_committed);
            record.note_log(status.log_note);
            let guard = &record.guard;
            (
                guard.lives.present(situation.records),
                guard.standing(&situation),
                guard.lives.sightings().clone(),
            )
        };

        let frame = (PROGRESS_FRAME, (own_sighting, standing)).to_bytes();
        if frame != last_frame {
            send_to_greeted_peers(&handle, &frame);
            last_frame = frame;
        }

        saver.check_finished_save().await;
        let progress =
            Progress { committed: status.last_committed, durable_records: status.durable_records, sightings };
        saver.begin_save_if_due(shared, progress);
    }
}

/// The numbers whose change makes another save due.
#[derive(PartialEq)]
struct Progress {
    committed: EntryId,
    durable_records: u64,
    /// The furthest state in which each peer was seen.
    sightings: BTreeMap<NodeId, Sighting>,
}

/// Saves the progress for the next start, one save at a time. The files are written on another
/// thread, so that a slow disk delays no frame.
#[derive(Default)]
struct Saver {
    /// The save whose result has not been checked yet.
    running: Option<tokio::task::JoinHandle<std::io::Result<()>>>,
    /// The progress that was last given to the disk. A failure resets it to `None`, so that the
    /// save is repeated.
    last_progress: Option<Progress>,
    /// Whether a failure has been logged. Only the first one is.
    has_warned: bool,
}

impl Saver {
    /// Takes the result of the running save, if that has ended. It does not wait for the disk.
    async fn check_finished_save(&mut self) {
        let Some(finished) = self.running.take_if(|save| save.is_finished()) else { return };
        let Ok(Err(error)) = finished.await else { return };
        self.last_progress = None;
        if !self.has_warned {
            self.has_warned = true;
            tracing::warn!(%error, "cannot note the commit index: after a crash clients may have to wait for a leader");
        }
    }

    /// Begins a save if none is running, and the progress or the first outcomes of entries have
    /// changed.
    fn begin_save_if_due(&mut self, shared: &Arc<Shared>, progress: Progress) {
        if self.running.is_some() {
            return;
        }
        let is_due = self.last_progress.as_ref() != Some(&progress) || shared.outcomes.is_unsaved();
        if !is_due {
            return;
        }

        let peers: Vec<NodeId> = progress.sightings.keys().copied().collect();
        self.last_progress = Some(progress);
        let shared = Arc::clone(shared);
        self.running = Some(tokio::task::spawn_blocking(move || {
            // A peer that has recovered is in a life that no greeting has recorded.
            for peer in peers {
                save_life_of(&shared, peer);
            }
            let result = shared.lives.save_recent().and(shared.outcomes.save());
            shared.retries.note(Work::Progress, &result, Instant::now());
            result
        }));
    }
}

fn send_to_greeted_peers(handle: &MemberHandle, frame: &Bytes) {
    let Some(transport) = handle.transport.upgrade() else { return };
    let peers = handle.shared.members.with_peers(|peers| peers.members());
    for peer in peers.keys().filter(|peer| transport.is_greeted(peer.0)) {
        // The next greeting makes up for a frame that is lost.
        let _ = transport.send(peer.0, frame.clone());
    }
}
