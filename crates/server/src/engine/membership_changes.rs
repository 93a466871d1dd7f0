//! Changes of the cluster's members, as clients request them.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::change::Change;
use synod_database::node::{Command, Reply};
use synod_database::{MembershipAction, MembershipChange, Observed};
use synod_datadir::peer_url;

use super::requests::{MemberBackend, unexpected_reply};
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
    fn check_urls(&self, action: &MembershipAction) -> Result<(), BackendError> {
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
        Err(BackendError::Unsupported(
            "a peer URL with https and none with http, while members have no --peer-cert-file and --peer-trusted-ca-file,",
        ))
    }
}
