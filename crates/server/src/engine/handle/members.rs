//! Describes the cluster's members, and changes them as clients request.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::change::Change;
use synod_database::node::{Command, Reply};
use synod_database::raft::Term;
use synod_database::{MembershipAction, MembershipChange, Observed, Survivor};
use synod_datadir::membership::{KnownMember, Membership};
use synod_datadir::peer_url;
use synod_machine::NodeId;

use super::{MemberHandle, unexpected_reply};
use crate::engine::state::members::Members;
use crate::member_api::{Consistency, Member, RequestError};

/// How long a change of the members waits for consensus to have them, too.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

impl MemberHandle {
    /// See [`MemberApi::change_members`](crate::member_api::MemberApi::change_members).
    pub(crate) async fn change_list(&self, action: MembershipAction) -> Result<Vec<Member>, RequestError> {
        self.check_urls(&action)?;
        // While a member of an older version is left, the change is applied without its caller. So
        // the caller is checked here as well, with the present users.
        self.wait_for(Consistency::Linearizable).await?;
        self.shared.auth.state().rights(&self.caller)?.all()?;
        // A member that is added may be needed for the majority before it is started.
        let waits = !matches!(action, MembershipAction::Add(..));
        let has_list = self.shared.members.state().list.is_some();
        let founders = if has_list { BTreeMap::new() } else { self.config.listed() };
        let change = MembershipChange { founders, observed: Observed::default(), action };
        match self.command(Command::Propose(Change::Membership(Some(self.caller.clone()), change))).await? {
            Reply::Membership(changed) => changed?,
            _ => return Err(unexpected_reply()),
        }
        if waits {
            let mut changes = self.shared.members.state.subscribe();
            let settled = changes.wait_for(|state| state.is_settled());
            // The list decides, and consensus follows it in any case.
            let _ = tokio::time::timeout(SETTLE_TIMEOUT, settled).await;
        }
        Ok(self.shared.members.state().all(&self.config))
    }

    /// Members without certificates can reach another one only at a URL without TLS. A member that
    /// is alone may announce any URL for its next start.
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
        let raft = self.shared.raft_status();
        let view = self.shared.view().ok();
        let survivor =
            view.and_then(|view| Survivor::of(&view, Term(raft.term), raft.last_committed).ok()?);
        self.describe_members().to_text(raft.leader.is_some(), survivor.as_ref())
    }
}
