//! Takes the [surveys](crate::engine::survey) that complete the advice of a member without a
//! leader, and forgets its unlisted peers once its member list is up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_database::guard::Condition;
use synod_datadir::unlisted::PeerUrls;
use synod_machine::NodeId;
use synod_transport::TlsOptions;

use crate::engine::handle::MemberHandle;
use crate::engine::state::recovery::Findings;
use crate::engine::survey::Survey;

/// How often a member without a leader checks whether its advice needs a survey.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The pause after a survey, which opens a connection to every member.
const SURVEY_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The time for a linearizable read, after which the member checks again whether it has a leader.
const READ_TIME_MAX: Duration = Duration::from_secs(2);

/// Runs until the member stops.
pub async fn run(handle: MemberHandle, tls: TlsOptions) {
    let shared = &handle.shared;
    let mut leaders = shared.leader.subscribe();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if handle.needs_survey() {
            let findings = survey(&handle, &tls).await;
            shared.recovery.set_findings(Some(findings));
            tokio::time::sleep(SURVEY_AGAIN_AFTER).await;
            continue;
        }
        shared.recovery.set_findings(None);

        // A recovering member notes unlisted peers although it has a leader.
        if leaders.borrow().is_none() || shared.recovery.is_recovering() {
            continue;
        }
        let unlisted = shared.unlisted.peers();
        if unlisted.is_empty() {
            let _ = leaders.wait_for(Option::is_none).await;
        } else {
            forget_if_up_to_date(&handle, unlisted).await;
        }
    }
}

async fn survey(handle: &MemberHandle, tls: &TlsOptions) -> Findings {
    let me = NodeId(handle.config.member_id);
    let list = handle.describe_members();
    let listed_ids = BTreeSet::from_iter(list.members.iter().map(|member| NodeId(member.id)));
    let began = Instant::now();
    let survey = Survey::take(&handle.config, tls, &list, handle.own_data()).await;
    handle.forget_standings(&survey.silent(), began);

    let mut findings = Findings::default();
    let answers = survey.peers.iter().chain([(&me, &survey.own)]);
    findings.diverged = answers.filter(|(_, data)| data.is_diverged).map(|(id, _)| *id).collect();
    findings.incomparable.clone_from(&survey.incomparable);

    let mut to_note = PeerUrls::new();
    let mut names = BTreeMap::new();
    for (id, member) in survey.members.iter().filter(|(id, _)| !listed_ids.contains(id)) {
        let is_former = handle.shared.members.with_peers(|peers| peers.is_former(*id));
        match survey.peers.get(id) {
            Some(data) => {
                findings.unlisted.insert(*id, data.standing());
                if !is_former {
                    to_note.insert(*id, member.urls.clone());
                }
            }
            // A peer that is behind still lists it, and nobody should start it again.
            None if is_former => continue,
            None => {
                findings.silent.insert(*id);
            }
        }
        names.insert(*id, survey.name_of(*id));
    }
    findings.locations = survey.locate(names.keys().copied(), &handle.name_of(me));
    findings.names = names;

    // The members that have named them may be stopped before this one is forced.
    let shared = Arc::clone(&handle.shared);
    tokio::task::spawn_blocking(move || {
        for (id, urls) in to_note {
            shared.note_unlisted(id, urls);
        }
    });
    findings
}

/// Forgets these peers after a linearizable read. The member list has them by then, unless they are
/// no members of the cluster.
async fn forget_if_up_to_date(handle: &MemberHandle, unlisted: PeerUrls) {
    let has_read = tokio::time::timeout(READ_TIME_MAX, handle.ready()).await.is_ok();
    // One of these peers may just have shown that this member has lost data.
    let is_sound = handle.shared.lives.record().guard.condition == Condition::Sound;
    if !has_read || !is_sound || handle.shared.raft_status().leader.is_none() {
        return;
    }
    let shared = Arc::clone(&handle.shared);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || shared.unlisted.forget(&unlisted)).await {
        tracing::warn!(%error, "cannot save that the member list is up to date: the next start repeats that");
    }
}
