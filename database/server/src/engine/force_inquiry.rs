//! Asks the other members before a forced start, and answers those that are being forced too.
//!
//! [`check_force`] has the rules. If all members get the flag at once, none of them runs, and each
//! would take the others for lost. So a member first listens on its peer port, and only then asks.
//! Of two members whose inquiries overlap, at least one therefore hears the other. A member that
//! has decided says that it has a leader, which refuses every later one.
//!
//! A *rival* is another member that is being forced at the same time.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_database::guard::{Objection, PeerData, as_known_to, check_force};
use synod_datadir::membership::Membership;
use synod_datadir::{COPY_READABLE_SECTORS, MemberConfig, StartError, unlisted};
use synod_machine::NodeId;
use synod_transport::{ListenOptions, TlsOptions, Transport};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::early_port;
use super::survey::Survey;

/// How long a silent member is asked before it counts as lost. It may be starting too.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How long another member that is being forced may take to read its log and to decide.
const RIVAL_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a member that cannot go ahead still answers its rivals. That is as long as they wait
/// for a silent member.
const WARNING_TIME: Duration = SILENCE_MAX;
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The inquiry of a member that is about to be forced. It answers on the peer port until it is
/// closed.
pub struct ForceInquiry {
    config: MemberConfig,
    tls: TlsOptions,
    /// What this member answers about its own data.
    own: Arc<Mutex<PeerData>>,
    transport: Transport,
}

impl ForceInquiry {
    /// Whether a member knows of any other, which may have data.
    pub fn is_needed(config: &MemberConfig) -> bool {
        let lists_others = config.members.iter().any(|other| other.id != config.member_id);
        lists_others || !unlisted::read(&config.data_dir).is_empty()
    }

    /// Begins to listen. `runtime` must run while the caller reads and changes the data directory.
    ///
    /// # Errors
    /// When the member cannot listen for peers.
    pub fn open(
        config: MemberConfig,
        tls: TlsOptions,
        sockets: &ListenOptions,
        runtime: &Handle,
    ) -> Result<ForceInquiry, StartError> {
        let mut own = PeerData::default();
        own.is_forcing = true;
        let own = Arc::new(Mutex::new(own));
        let answer = Arc::clone(&own);
        let transport = early_port::listen(&config, &tls, sockets, runtime, move || lock(&answer).clone())?;
        Ok(ForceInquiry { config, tls, own, transport })
    }

    /// Decides whether the member may be forced with the data `own`. It asks the others in rounds,
    /// until there is an objection, or all have answered and none is a rival, or the time is up.
    /// Returns what may be lost by that, in words.
    ///
    /// # Errors
    /// The reason for the refusal, with what the operator can do.
    pub async fn decide(&self, mut own: PeerData) -> Result<String, String> {
        own.is_forcing = true;
        *lock(&self.own) = own.clone();
        let mut list = Membership::of(&self.config);
        // Without the file, the list counts as the oldest, so that no member is left out.
        if let Ok(Some(saved)) = Membership::read(&self.config.data_dir) {
            list.index = saved.index;
        }
        let began = Instant::now();
        loop {
            // Only a round that begins after the wait shows that a member has stayed silent.
            let waited = began.elapsed();
            let survey = Survey::take(&self.config, &self.tls, &list, own.clone()).await;
            let rival = survey.peers.iter().find(|(_, peer)| peer.is_forcing).map(|(id, _)| *id);
            let patience = if rival.is_some() { RIVAL_TIME_MAX } else { SILENCE_MAX };
            let is_last_round = waited >= patience;
            let verdict = check_force(NodeId(self.config.member_id), &survey.own, &survey.peers);
            match (verdict, rival) {
                // A rival does not tell the end of its log until it has read that.
                (Err(Objection::Untold(_)), Some(_)) if !is_last_round => {}
                (Err(objection), _) => {
                    if is_evidence_for_rivals(objection, &survey) {
                        tokio::time::sleep(WARNING_TIME).await;
                    }
                    return Err(self.explain(objection, &survey) + &self.locate_unlisted(&survey));
                }
                // A rival that has not heard this member may still go ahead.
                (Ok(()), Some(rival)) if is_last_round => {
                    return Err(self.explain(Objection::Preferred(rival), &survey));
                }
                (Ok(()), None) if is_last_round || survey.silent().is_empty() => {
                    // From here on, this answer refuses every rival.
                    lock(&self.own).has_leader = true;
                    return Ok(Self::describe_stakes(&survey) + &self.locate_unlisted(&survey));
                }
                // A member is still silent, or a rival has yet to give up.
                (Ok(()), _) => {}
            }
            // A rival that has named an unlisted peer may have exited before the next round.
            for (id, urls) in survey.peers.values().flat_map(|peer| &peer.unlisted) {
                if !self.is_listed(*id) {
                    own.unlisted.insert(*id, urls.clone());
                }
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    }

    /// Tells the members that are being forced too that this one cannot read all its data. They
    /// would otherwise take it for lost when it has exited.
    pub async fn warn_rivals(&self) {
        *lock(&self.own) = early_port::waiting();
        tokio::time::sleep(WARNING_TIME).await;
    }

    /// The refusal for a member that cannot read its own log, with what the operator can do.
    #[doc(hidden)]
    pub fn unreadable_log(config: &MemberConfig) -> String {
        format!(
            "a segment in {} cannot be read, and may have acknowledged writes. The warning above names it. \
             Nothing was changed. Try again when the disk works. To give up all writes from its first unreadable \
             sector on, {COPY_READABLE_SECTORS}",
            config.data_dir.join("member/wal").display()
        )
    }

    /// Frees the peer port.
    pub async fn close(self) {
        self.transport.shutdown().await;
    }

    /// The text of a refusal, with what the operator can do.
    fn explain(&self, objection: Objection, survey: &Survey) -> String {
        let Survey { own, peers, .. } = survey;
        let is_in_doubt = |peer: NodeId| peers[&peer].is_forcing || survey.incomparable.contains(&peer);
        match objection {
            Objection::Leader(peer) => format!(
                "the member at {} still has a leader, so this would create a second cluster. Remove the flag, or \
                 stop all other members first if you want to keep only this member's data. Its log ends at \
                 {}, and that of {} at {}",
                url_of(survey, peer),
                describe_end(own),
                survey.name_of(peer),
                describe_end(&peers[&peer])
            ),
            Objection::MajorityRuns => {
                "most voters run, so they will elect a leader. Remove the flag, or stop all other members first if \
                 you want to keep only this member's data"
                    .to_owned()
            }
            Objection::UnnoticedLoss(peer) => format!(
                "this member or {0} has gone on from an empty disk or an older copy, so their logs cannot be \
                 compared. Start both without the flag, and give it to the member that `synod status` names then. \
                 To give up the data of {0} instead, stop it first",
                survey.name_of(peer)
            ),
            Objection::OtherHistory(peer) => format!(
                "this member or {0} may have gone on together with a member that had lost data, so their logs cannot \
                 be compared. Start all members without the flag, and follow the advice of `synod status`. To give \
                 up the data of {0} instead, stop it first",
                survey.name_of(peer)
            ),
            Objection::Empty => format!(
                "{} contains no data, so the cluster would be empty. Is its disk mounted? Remove the flag here, \
                 and give it to the member that `synod status` names. If no member has any data, restore a backup",
                self.config.data_dir.display()
            ),
            // That peer may be refused itself.
            Objection::Newer(peer) if own.is_diverged && is_in_doubt(peer) => {
                "this member has only gone on from an empty disk or an older copy, and others may have the cluster's \
                 data. Start all members without the flag, and follow the advice of `synod status`"
                    .to_owned()
            }
            Objection::Newer(peer) if own.is_diverged && !peers[&peer].is_diverged => format!(
                "{0} has the cluster's data, and this member has only gone on from an empty disk or an older \
                 copy. Remove the flag here, and give it to {0}. To give up the data of {0} instead, stop it first",
                survey.name_of(peer)
            ),
            Objection::Newer(peer) => format!(
                "{0} has newer data: its log ends at {1}, and this member's at {2}. Remove the flag here, and give \
                 it to {0}. To give up the writes that only {0} has, stop it first",
                survey.name_of(peer),
                describe_end(&peers[&peer]),
                describe_end(own)
            ),
            Objection::Preferred(peer) => format!(
                "{} was started with this flag too, and only one member may have it. Remove the flag here",
                survey.name_of(peer)
            ),
            Objection::Untold(peer) => format!(
                "{0} runs, but does not say how far its log reaches, and may have newer data. Start this member \
                 without the flag, and compare the indexes in `synod endpoint status`. If this member's is the \
                 highest, stop {0}, and try again",
                survey.name_of(peer)
            ),
            Objection::Waiting(peer) => format!(
                "{0} runs, but has not opened its data directory, which may have newer data. Its log says why. \
                 Once it serves, perhaps no flag is needed. To give up the writes that only {0} has, stop it first",
                survey.name_of(peer)
            ),
            Objection::UnreadableLog => Self::unreadable_log(&self.config),
            other => format!("{other:?}"),
        }
    }

    /// Says where the cluster goes on from, and which writes may be lost by that.
    fn describe_stakes(survey: &Survey) -> String {
        let own = &survey.own;
        let peers = as_known_to(own, &survey.peers);
        let mut text =
            format!("the cluster goes on from this member's log, which ends at {}", describe_end(own));
        if own.is_recovering {
            text += ". This member has lost data before, so it may lack acknowledged writes";
        }
        let mut unknown = survey.silent();
        unknown.extend(peers.iter().filter(|(_, peer)| peer.last.is_none()).map(|(id, _)| *id));
        if !unknown.is_empty() {
            text += &format!(
                ". Nothing is known about the logs of {}: any writes that only they have are given up",
                names_of(survey, unknown)
            );
        }
        let diverged = Vec::from_iter(peers.iter().filter(|(_, peer)| peer.is_diverged).map(|(id, _)| *id));
        if !diverged.is_empty() {
            text += &format!(
                ". The writes that {} accepted after a loss of data are given up",
                names_of(survey, diverged)
            );
        }
        text
    }

    /// Sentences that say where the members are that this one does not list.
    fn locate_unlisted(&self, survey: &Survey) -> String {
        let unlisted = survey.members.keys().copied().filter(|id| !self.is_listed(*id));
        survey.locate(unlisted, &self.config.name_or_id(self.config.member_id))
    }

    fn is_listed(&self, id: NodeId) -> bool {
        self.config.members.iter().any(|member| member.id == id.0)
    }
}

/// Whether a refused member should go on answering for a while, because a rival could go ahead
/// wrongly if it took this member for silent.
fn is_evidence_for_rivals(objection: Objection, survey: &Survey) -> bool {
    let has_rival = survey.peers.values().any(|peer| peer.is_forcing);
    let may_be_mutual = matches!(objection, Objection::UnnoticedLoss(_) | Objection::OtherHistory(_));
    // The answer of a diverged member shows who has gone on with it, also to a rival that starts a
    // moment later.
    (has_rival && may_be_mutual) || survey.own.is_diverged
}

fn names_of(survey: &Survey, ids: Vec<NodeId>) -> String {
    let mut names = Vec::from_iter(ids.into_iter().map(|id| survey.name_of(id)));
    names.sort();
    names.join(", ")
}

fn url_of(survey: &Survey, id: NodeId) -> &str {
    let url = survey.members.get(&id).and_then(|member| member.urls.first());
    url.map_or("a former member's URL", String::as_str)
}

fn describe_end(data: &PeerData) -> String {
    match data.last {
        Some(last) => format!("entry {} of term {}", last.index.0, last.term.0),
        None => "an unknown entry".to_owned(),
    }
}

fn lock(data: &Mutex<PeerData>) -> MutexGuard<'_, PeerData> {
    data.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    const PEER: NodeId = NodeId(2);

    #[test]
    fn a_refused_member_goes_on_answering_only_if_a_rival_may_need_its_answer() {
        let mut survey = Survey {
            own: PeerData::default(),
            peers: BTreeMap::from([(PEER, PeerData::default())]),
            incomparable: BTreeSet::new(),
            members: BTreeMap::new(),
        };
        let mutual = [Objection::UnnoticedLoss(PEER), Objection::OtherHistory(PEER)];
        assert!(!mutual.iter().any(|objection| is_evidence_for_rivals(*objection, &survey)));

        survey.peers.get_mut(&PEER).unwrap().is_forcing = true;
        assert!(mutual.iter().all(|objection| is_evidence_for_rivals(*objection, &survey)));
        assert!(!is_evidence_for_rivals(Objection::Newer(PEER), &survey), "that rival may go ahead");

        survey.peers.clear();
        survey.own.is_diverged = true;
        assert!(is_evidence_for_rivals(Objection::Empty, &survey), "a rival may start a moment later");
    }
}
