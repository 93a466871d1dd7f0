//! Describes the cluster's members, and changes them as clients request.
//!
//! The *list* of the members is replicated state. Raft's own configuration follows it a moment
//! later, and the list is then *settled*.
//!
//! A damaged member sends no snapshot. If it is the only voter, a second voter would never catch
//! up, and every commit would wait for that one. So the only voter scrubs its store before it takes
//! a second one. The result of the scrub is kept for further attempts, until `forget_for_voter`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_database::change::Change;
use synod_database::guard::{Condition, Lineage, PeerData};
use synod_database::node::{Command, Reply};
use synod_database::raft::Term;
use synod_database::{MembershipAction, MembershipChange, MembershipRefusal, Observed, Survivor};
use synod_datadir::membership::{KnownMember, Membership};
use synod_datadir::peer_url;
use synod_machine::NodeId;

use super::{MemberHandle, unexpected_reply};
use crate::engine::state::members::Members;
use crate::member_api::{Consistency, Member, MemberApi as _, RequestError};
use crate::metrics::Metrics;

/// How long a change of the list waits for Raft's configuration to follow.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a member with a request to add another checks whether its links have come up.
const CHECK_LINKS_EVERY: Duration = Duration::from_millis(20);

impl MemberHandle {
    /// See [`MemberApi::change_members`](crate::member_api::MemberApi::change_members).
    pub(crate) async fn change_list(&self, action: MembershipAction) -> Result<Vec<Member>, RequestError> {
        if matches!(action, MembershipAction::Add(..)) {
            self.check_majority().await?;
            self.check_only_member_is_intact()?;
        }
        self.check_urls(&action)?;
        // While a member of an older version is left, the change is applied without its caller. So
        // the caller is checked here as well, with the present users.
        self.wait_for(Consistency::Linearizable).await?;
        self.shared.auth.state().rights(&self.caller)?.all()?;

        let me = NodeId(self.config.member_id);
        let adds_second_voter = self.adds_second_voter(&action);
        if adds_second_voter {
            self.scrub_for_second_voter().await?;
        }
        if action == MembershipAction::Remove(me) {
            // The others stop talking to a removed member, so it may never see its removal applied.
            tokio::select! {
                changed = self.carry_out(action) => changed?,
                () = self.removed() => {}
            }
            let mut members = self.shared.members.state().all(&self.config);
            members.retain(|member| member.id != me.0);
            return Ok(members);
        }
        self.carry_out(action).await?;
        // Only a successful change uses up the scrub. After a refusal the next attempt reuses it,
        // because clients repeat a promotion until the learner is in sync.
        if adds_second_voter {
            self.shared.scrubs.forget_for_voter();
        }
        Ok(self.shared.members.state().all(&self.config))
    }

    /// Whether this member is the only voter, and the action would make another member a voter.
    fn adds_second_voter(&self, action: &MembershipAction) -> bool {
        let state = self.shared.members.state();
        let adds_voter = match action {
            MembershipAction::Add(_, member) => !member.is_learner,
            MembershipAction::Promote(id) => {
                state.all(&self.config).iter().any(|member| member.id == id.0 && member.is_learner)
            }
            _ => false,
        };
        adds_voter && state.voters(&self.config).iter().eq([&NodeId(self.config.member_id)])
    }

    /// Fails if this is the only member, and it knows of damage in its store.
    fn check_only_member_is_intact(&self) -> Result<(), RequestError> {
        let damage = self.shared.damage.report().damage;
        let members = self.shared.members.state().all(&self.config);
        if damage.is_none() || members.len() > 1 {
            return Ok(());
        }
        // Once the damage is gone, the result of a scrub from before it must not refuse the next
        // attempt.
        self.shared.scrubs.forget_for_voter();
        Err(RequestError::Refused(
            "synod: the only member has damaged data, and cannot give a copy to a new one. Overwrite a lost \
             value, delete a lost range of keys as a whole with `synod del --escaped`, and compact the history, until \
             `synod status` shows no damage"
                .to_owned(),
        ))
    }

    /// Fails unless this member has links to a majority of the voters. Links that are just being
    /// made get one election timeout.
    async fn check_majority(&self) -> Result<(), RequestError> {
        let deadline = Instant::now() + self.config.election;
        loop {
            let links = self.transport.upgrade().ok_or(RequestError::Stopped)?.counts().peers;
            let voters = self.shared.members.state().voters(&self.config);
            let is_up = |id: u64| id == self.config.member_id || links.get(&id).is_some_and(|link| link.up);
            let reached = voters.iter().filter(|voter| is_up(voter.0)).count();
            if reached > voters.len() / 2 {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(RequestError::Unhealthy);
            }
            tokio::time::sleep(CHECK_LINKS_EVERY).await;
        }
    }

    /// Changes the list, and waits a while for consensus to follow.
    async fn carry_out(&self, action: MembershipAction) -> Result<(), RequestError> {
        let learners_max = self.shared.members.learners_max;
        if learners_max == 0 && matches!(&action, MembershipAction::Add(_, member) if member.is_learner) {
            return Err(MembershipRefusal::TooManyLearners.into());
        }

        // An addition does not wait, because the new member may be needed for the majority, and is
        // started only afterwards.
        let waits = !matches!(action, MembershipAction::Add(..));
        let has_list = self.shared.members.state().list.is_some();
        // A cluster has no list before its first change, which therefore names the founders.
        let founders = if has_list { BTreeMap::new() } else { self.config.listed() };
        let change = MembershipChange { founders, observed: Observed::default(), action };
        let caller = self.caller.clone();
        let mut reply =
            self.command(Command::Propose(Change::Membership(Some(caller.clone()), change.clone()))).await?;
        // A plain change allows one learner. Older members cannot read a change with a higher
        // limit, so that is proposed only after the plain one was refused.
        if learners_max > 1 && reply == Reply::Membership(Err(MembershipRefusal::TooManyLearners)) {
            reply = self
                .command(Command::Propose(Change::FurtherLearner { caller, change, learners_max }))
                .await?;
        }
        match reply {
            Reply::Membership(changed) => changed?,
            _ => return Err(unexpected_reply()),
        }

        if waits {
            let mut changes = self.shared.members.state.subscribe();
            let settled = changes.wait_for(|state| state.is_settled());
            // The list decides, and consensus follows it in any case.
            let _ = tokio::time::timeout(SETTLE_TIMEOUT, settled).await;
        }
        Ok(())
    }

    /// Resolves when a peer has reported that this member was removed.
    async fn removed(&self) {
        // This fails without a sender only, and `self` holds it.
        let _ = self.shared.members.removal_reported.subscribe().wait_for(|reported| *reported).await;
    }

    /// Updates the metrics that have a series for each member or alarm.
    pub(super) fn measure_members(&self, metrics: &Metrics) {
        let state = self.shared.members.state();
        let hex = |id: u64| format!("{id:x}");
        // The value of a series is 1 for a present member, and 0 for a former one.
        let present = state.all(&self.config).into_iter().map(|member| (member.id, 1));
        let removed = state.list.iter().flat_map(|list| list.removed.union(&list.lost)).map(|id| (id.0, 0));
        for (id, is_known) in present.chain(removed) {
            let link = [("Local", hex(self.config.member_id)), ("Remote", hex(id))];
            metrics.known_peers.get_or_create(&link).set(is_known);
        }
        metrics.alarms.clear();
        for alarm in self.alarms() {
            let labels = [("alarm_type", alarm.kind.to_string()), ("server_id", hex(alarm.member_id))];
            metrics.alarms.get_or_create(&labels).set(1);
        }
    }

    /// Fails if the other members could not reach a member at its new peer URLs: without
    /// certificates they need a URL without TLS. A member that is alone may announce any URL for
    /// its next start.
    fn check_urls(&self, action: &MembershipAction) -> Result<(), RequestError> {
        let urls = match action {
            MembershipAction::Add(_, member) => &member.peer_urls,
            MembershipAction::Update(_, urls) if self.shared.members.state().all(&self.config).len() > 1 => {
                urls
            }
            _ => return Ok(()),
        };
        if self.config.peer_tls.is_some() || urls.iter().any(|url| peer_url::is_plain(url)) {
            return Ok(());
        }
        Err(RequestError::Unsupported(
            "a peer URL with https and none with http, while members have no --peer-cert-file and --peer-trusted-ca-file,",
        ))
    }

    /// The members as a data directory saves them and as a joining node receives them.
    pub(crate) fn describe_members(&self) -> Membership {
        let Members { founders, .. } = &self.shared.members;
        let state = self.shared.members.state();
        let has_directory = |id| self.shared.members.with_peers(|peers| peers.directory(id).is_some());
        let known = |Member { id, name, peer_urls, .. }| {
            let has_started = !name.is_empty() || has_directory(NodeId(id));
            let name = if name.is_empty() { self.config.name_of(id) } else { name };
            KnownMember::new(id, name, peer_urls, has_started)
        };
        let mut membership = Membership::of(&self.config);
        membership.index = state.list.as_ref().map_or(0, |list| list.version.0);
        membership.members = state.all(&self.config).into_iter().map(known).collect();
        membership.founders.clone_from(founders);
        membership
    }

    /// The answer to a process that asks about the cluster on the peer port.
    pub(crate) fn introduction(&self) -> String {
        self.describe_members().to_text_with(&self.own_data())
    }

    /// What this member tells others about its data.
    pub(crate) fn own_data(&self) -> PeerData {
        let raft = self.shared.raft_status();
        let view = self.shared.view().ok();
        let survivor =
            view.and_then(|view| Survivor::of(&view, Term(raft.term), raft.last_committed).ok().flatten());
        let mut data = PeerData::default();
        data.has_leader = raft.leader.is_some();
        data.survivor = survivor;
        data.last = Some(raft.last);
        data.is_recovering = self.shared.recovery.is_recovering();
        data.is_diverged = self.shared.lives.record().guard.condition == Condition::Diverged;
        data.lineage = Some(Lineage::of(&self.shared.lives.record().guard));
        data.has_damage =
            self.shared.store.views.damage().is_some() || !self.shared.damage.report().damage.is_none();
        data.voters.clone_from(&self.shared.members.state().configuration.voters);
        data.listed = self.shared.members.with_peers(|peers| peers.members()).into_keys().collect();
        // A note stays until the next linearizable read, also if the applied list has caught up.
        let applied = self.shared.members.state().all(&self.config);
        data.unlisted = self.shared.unlisted.peers();
        data.unlisted.retain(|id, _| applied.iter().all(|member| member.id != id.0));
        data
    }

    /// The JSON that etcd has at a path of its peer port, where Patroni looks for the client URLs.
    /// The response must lack `X-Etcd-Cluster-ID`, by which a starting member recognizes an etcd.
    pub(crate) fn peer_document(&self, path: &str) -> Option<String> {
        let describe = |Member { id, name, peer_urls, client_urls, is_learner }| {
            serde_json::json!({
                "id": id, "name": name, "peerURLs": peer_urls, "clientURLs": client_urls, "isLearner": is_learner
            })
        };
        let members = || self.shared.members.state().all(&self.config).into_iter().map(describe);
        match path {
            "/members" => Some(serde_json::Value::from_iter(members()).to_string()),
            "/version" => Some(self.shared.etcd_version.document()),
            _ => None,
        }
    }
}
