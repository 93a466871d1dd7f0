//! Changes of the cluster's members, as clients ask for them.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::auth::AuthChange;
use synod_database::{Command, ListedMember, MembershipAction, MembershipChange, Observed, Refusal, Reply};
use synod_machine::NodeId;

use super::clients::ClientResponse;
use super::config::PeerMember;
use super::peer_url;
use super::requests::{MemberBackend, refused, unexpected_reply};
use crate::backend::{BackendError, Consistency, Member};

/// How long a change of the members waits for consensus to have them, too.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);

impl MemberBackend {
    /// See [`Backend::change_members`](crate::backend::Backend::change_members).
    pub(super) async fn change_list(&self, action: MembershipAction) -> Result<Vec<Member>, BackendError> {
        self.check_urls(&action)?;
        // While a member of an older version is left, the change is applied without its caller. So
        // the caller is checked here as well, with the present users.
        self.wait_for(Consistency::Linearizable).await?;
        self.shared.auth.state().rights(&self.caller)?.all()?;
        // A member that is added may be needed for the majority before anybody starts it.
        let waits = !matches!(action, MembershipAction::Add(..));
        let founder = |member: &PeerMember| {
            let listed = ListedMember { peer_urls: member.urls.clone(), is_learner: false };
            (NodeId(member.id), listed)
        };
        let founders = match self.shared.members.state().list {
            None => self.config.members.iter().map(founder).collect(),
            Some(_) => BTreeMap::new(),
        };
        let change = MembershipChange { founders, observed: Observed::default(), action };
        match self.ask(Command::Auth(self.caller.clone(), AuthChange::Membership(change))).await {
            Some(ClientResponse::Reply(Reply::Denied(error))) => return Err(error.into()),
            Some(ClientResponse::Reply(Reply::Membership(changed))) => changed?,
            Some(ClientResponse::Reply(Reply::Refused(Refusal::Outdated(member)))) => {
                return Err(self.outdated(member.0));
            }
            Some(ClientResponse::Reply(Reply::Refused(refusal))) => return Err(refused(refusal)),
            Some(_) => return Err(unexpected_reply()),
            None => return Err(BackendError::Stopped),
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
    fn check_urls(&self, action: &MembershipAction) -> Result<(), BackendError> {
        let urls = match action {
            MembershipAction::Add(_, member) => &member.peer_urls,
            MembershipAction::Update(_, urls) if self.shared.members.state().all(&self.config).len() > 1 => {
                urls
            }
            _ => return Ok(()),
        };
        match self.config.peer_tls.is_none() && !urls.iter().any(|url| peer_url::is_plain(url)) {
            true => Err(BackendError::Unsupported(
                "a peer URL with https and none with http, while members have no --peer-cert-file and --peer-trusted-ca-file,",
            )),
            false => Ok(()),
        }
    }

    /// Names the member that keeps the members from being changed.
    fn outdated(&self, id: u64) -> BackendError {
        BackendError::Outdated(self.shared.members.state().describe(&self.config, id))
    }
}
