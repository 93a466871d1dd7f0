//! Gives the core commands, and waits for its replies. Each change of a client takes this path.

use synod_database::auth::Caller;
use synod_database::change::Change;
use synod_database::maintenance;
use synod_database::node::{Command, Refusal, Reply};
use synod_machine::RequestId;
use synod_storage::mvcc::Operation;
use tokio::sync::oneshot;

use super::calls::Call;
use super::{MemberHandle, unexpected_reply};
use crate::engine::state::clients::{ClientResponse, Waiter};
use crate::engine::state::inputs::{ClientCommand, CoreInput};
use crate::member_api::{Applied, RequestError};
use crate::metrics::Metrics;

impl MemberHandle {
    /// Sends a command to the core and waits for its reply.
    pub(crate) async fn command(&self, command: Command) -> Result<Reply, RequestError> {
        self.reply_of(self.ask(command).await)
    }

    /// Turns the refusals among the core's responses into errors. `None` means that the member has
    /// stopped.
    pub(crate) fn reply_of(&self, response: Option<ClientResponse>) -> Result<Reply, RequestError> {
        match response {
            Some(ClientResponse::Reply(Reply::Refused(Refusal::Outdated(member)))) => {
                Err(RequestError::Outdated(self.shared.members.state().describe(&self.config, member.0)))
            }
            Some(ClientResponse::Reply(Reply::Refused(refusal))) => Err(self.error_for(refusal)),
            Some(ClientResponse::Reply(Reply::Denied(error))) => Err(error.into()),
            Some(ClientResponse::Reply(Reply::ShardError(error))) => Err(error.into()),
            Some(ClientResponse::Reply(reply)) => Ok(reply),
            Some(ClientResponse::ReadAllowed) => Err(unexpected_reply()),
            None => Err(RequestError::Stopped),
        }
    }

    /// Sends a command and returns the bare response; `None` when the member stops first.
    pub(crate) async fn ask(&self, command: Command) -> Option<ClientResponse> {
        self.ask_with_id(command).await.map(|(_, response)| response)
    }

    /// As [`MemberHandle::ask`], and also returns the id that the core gave the request.
    async fn ask_with_id(&self, command: Command) -> Option<(RequestId, ClientResponse)> {
        let (waiter, response) = oneshot::channel();
        let command = ClientCommand { command, waiter: Some(Waiter::Once(waiter)) };
        // While a connection collects a batch, the batcher keeps the input, which is then submitted
        // with that batch.
        if let Some(input) = self.shared.batcher.add(CoreInput::Client(command))
            && !self.shared.submit([input])
        {
            return None;
        }
        response.await.ok()
    }

    /// Gives the core commands in one batch. The replies are in the same order, each `None` if the
    /// member stops first.
    pub(super) async fn ask_all(&self, commands: Vec<Command>) -> Vec<Option<Reply>> {
        let mut inputs = Vec::new();
        let mut responses = Vec::new();
        for command in commands {
            let (waiter, response) = oneshot::channel();
            inputs.push(CoreInput::Client(ClientCommand { command, waiter: Some(Waiter::Once(waiter)) }));
            responses.push(response);
        }
        self.shared.submit(inputs);

        let mut replies = Vec::new();
        for response in responses {
            match response.await {
                Ok((_, ClientResponse::Reply(reply))) => replies.push(Some(reply)),
                _ => replies.push(None),
            }
        }
        replies
    }

    /// The command for a change by this handle's caller.
    fn proposal(&self, operation: Operation) -> Command {
        // A change without a caller is checked too when it is applied, as that of an anonymous
        // client.
        if self.caller == Caller::Nobody || !self.shared.auth.is_guarded() {
            Command::Propose(Change::Store(operation))
        } else {
            Command::Propose(Change::Guarded(self.caller.clone(), operation))
        }
    }

    /// Proposes a change in this cluster, unless the quota, the disk or an alarm forbids it, and
    /// waits until it is applied.
    pub(super) async fn propose_here(&self, operation: Operation) -> Result<Applied, RequestError> {
        let fits = maintenance::fits(&operation, self.shared.store.size_bytes(), self.config.quota_bytes);
        if !fits || self.shared.store.space.is_full() || self.shared.alarms.is_any_raised() {
            // Boxed, so that the rare case does not enlarge the future of every put.
            Box::pin(self.check_alarms_and_space(&operation)).await?;
        }

        let metrics = &self.shared.metrics;
        let _pending = PendingProposal::new(metrics);
        // The `Call` only measures and records the request.
        let mut call = self.begin_call(&*self.shared, |shared| Call::change(shared, &operation));
        let response = self.ask_with_id(self.proposal(operation)).await.map(|(id, response)| {
            call.answered_as(id);
            response
        });

        let result = match self.reply_of(response) {
            Ok(Reply::Applied { revision, outcome }) => {
                outcome.map(|outcome| Applied { revision, outcome }).map_err(RequestError::from)
            }
            Ok(_) => Err(unexpected_reply()),
            Err(error) => {
                metrics.proposals_failed.inc();
                Err(error)
            }
        };
        call.end_change(&result);
        result
    }
}

/// Counts a proposal as pending until it is dropped.
struct PendingProposal<'m>(&'m Metrics);

impl<'m> PendingProposal<'m> {
    fn new(metrics: &'m Metrics) -> Self {
        metrics.proposals_pending.inc();
        PendingProposal(metrics)
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.0.proposals_pending.dec();
    }
}
