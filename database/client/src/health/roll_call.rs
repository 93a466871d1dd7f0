//! Asks every endpoint, and every member that any of them lists, and makes one report of that.
//!
//! The members' lists may differ. A member on an empty disk lacks the client URLs of the others,
//! and one that was forced lists only itself. So no single list decides who is asked.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use synod_api::etcdserverpb::Member;
use synod_api::observers::ListResponse;
use synod_cli_support::Failure;

use super::Report;
use crate::words::name;
use crate::{Client, Options, Repeat, Summary};

/// The answers to all questions.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    /// The list of the first endpoint that has answered.
    pub first: ListResponse,
    pub replies: Vec<Reply>,
}

/// The answer at an endpoint, or at the client URLs of a member.
#[derive(Debug)]
pub(super) struct Reply {
    pub urls: Vec<String>,
    /// The member that should answer there; `None` for an endpoint that the user has given.
    pub expected: Option<u64>,
    pub answer: Result<Summary, String>,
}

impl Report {
    /// Asks the endpoints and the members, all concurrently. The report knows nothing of shards
    /// yet.
    ///
    /// # Errors
    /// When no endpoint gives a list of members.
    pub async fn gather(options: &Options) -> Result<Report, Failure> {
        let client = Client::new(options)?;
        let first = client.call(Repeat::Allowed, Summary::ask_list).await?;
        let mut roll_call = RollCall { first, replies: Vec::new() };

        let of_endpoint = async |(name, one): (String, Client)| Reply::of(Ok(one), vec![name], None).await;
        let of_member = async |member: Member| {
            let client = Client::with_endpoints(options, &member.client_ur_ls);
            Reply::of(client, member.client_ur_ls, Some(member.id)).await
        };
        let (of_members, of_endpoints) = tokio::join!(
            join_all(roll_call.unasked().into_iter().map(of_member)),
            join_all(client.each().map(of_endpoint))
        );
        roll_call.replies.extend(of_members);
        roll_call.replies.extend(of_endpoints);

        // The answers may list members or client URLs that the first list lacks.
        let of_others = join_all(roll_call.unasked().into_iter().map(of_member)).await;
        roll_call.replies.extend(of_others);
        Ok(roll_call.report())
    }
}

impl Reply {
    async fn of(client: Result<Client, Failure>, urls: Vec<String>, expected: Option<u64>) -> Reply {
        let answer = async { client?.call(Repeat::Allowed, Summary::ask).await }.await;
        Reply { urls, expected, answer: answer.map_err(|failure| failure.message.unwrap_or_default()) }
    }

    /// The id of the member that has answered, which may not be the expected one. `None` if nobody
    /// has.
    fn author(&self) -> Option<u64> {
        let summary = self.answer.as_ref().ok()?;
        summary.status.header.as_ref().map(|header| header.member_id).or(self.expected)
    }
}

impl RollCall {
    /// The members of any list that have not answered, with client URLs that were not tried yet.
    pub fn unasked(&self) -> Vec<Member> {
        let mut unasked: Vec<Member> = Vec::new();
        for member in self.lists().flat_map(|list| &list.members) {
            let is_settled = |reply: &Reply| {
                reply.author() == Some(member.id)
                    || (reply.expected == Some(member.id) && reply.urls == member.client_ur_ls)
            };
            let is_chosen =
                |other: &Member| other.id == member.id && other.client_ur_ls == member.client_ur_ls;
            if !member.client_ur_ls.is_empty()
                && !self.replies.iter().any(is_settled)
                && !unasked.iter().any(is_chosen)
            {
                unasked.push(member.clone());
            }
        }
        unasked
    }

    /// The report on the members of the most reliable list, and on the others that have answered.
    pub fn report(&self) -> Report {
        let list = self.best_list();
        let mut members: Vec<Member> =
            list.members.iter().map(|member| self.completed(member.clone())).collect();
        members.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
        let mut seen: BTreeSet<u64> = members.iter().map(|member| member.id).collect();
        let answers = members.into_iter().map(|member| {
            let answer = self.answer_of(member.id);
            (member, answer)
        });
        let mut report = Report::of_summaries(answers, list.observers.clone());

        for reply in &self.replies {
            let (Some(id), Ok(summary)) = (reply.author(), &reply.answer) else { continue };
            report.views.add(summary);
            if seen.insert(id) {
                report.add_unlisted(self.completed(Member { id, ..Member::default() }), summary);
            }
        }

        // Silent endpoints are named only if all members answer. Otherwise the row of a silent
        // member probably says the same.
        if report.members.iter().all(|member| member.answer.is_ok()) {
            let silent =
                self.replies.iter().filter(|reply| reply.expected.is_none() && reply.answer.is_err());
            report.silent_endpoints = silent.flat_map(|reply| reply.urls.clone()).collect();
        }
        report
    }

    fn summaries(&self) -> impl Iterator<Item = &Summary> {
        self.replies.iter().filter_map(|reply| reply.answer.as_ref().ok())
    }

    fn lists(&self) -> impl Iterator<Item = &ListResponse> {
        [&self.first].into_iter().chain(self.summaries().filter_map(|summary| summary.list.as_ref().ok()))
    }

    /// The list of the leader, or else of the member that has applied most. Of several leaders, the
    /// one with the most members counts.
    fn best_list(&self) -> &ListResponse {
        let listing =
            self.summaries().filter_map(|summary| Some((&summary.status, summary.list.as_ref().ok()?)));
        let best = listing.max_by_key(|(status, list)| {
            let leads = status.header.as_ref().is_some_and(|header| header.member_id == status.leader);
            let led_members = if leads { list.members.len() } else { 0 };
            (led_members, status.raft_applied_index)
        });
        best.map_or(&self.first, |(_, list)| list)
    }

    /// Fills in a member's missing name and client URLs from the other lists. If the member has
    /// answered, it gets the URLs at which it did.
    fn completed(&self, mut member: Member) -> Member {
        for other in self.lists().flat_map(|list| &list.members) {
            if other.id == member.id && member.name.is_empty() {
                member.name.clone_from(&other.name);
            }
            if other.id == member.id && member.client_ur_ls.is_empty() {
                member.client_ur_ls.clone_from(&other.client_ur_ls);
            }
        }
        // Further questions must go where it has answered, if its own URLs do not reach it.
        if let Some(reply) = self.replies.iter().find(|reply| reply.author() == Some(member.id)) {
            member.client_ur_ls.clone_from(&reply.urls);
        }
        member
    }

    /// The member's own summary, or why it has none.
    fn answer_of(&self, id: u64) -> Result<Summary, String> {
        if let Some(own) = self.replies.iter().find(|reply| reply.author() == Some(id)) {
            return own.answer.clone();
        }
        let Some(reply) = self.replies.iter().find(|reply| reply.expected == Some(id)) else {
            // Nobody had a client URL for it. With a leader, that means that it has never started.
            // Without one, all that answer may have lost the entry with its client URLs.
            let is_known = self.summaries().any(|summary| summary.status.leader != 0);
            let reason =
                if is_known { "not started yet" } else { "no client URL is known; give its endpoint" };
            return Err(reason.to_owned());
        };
        if let Err(reason) = &reply.answer {
            return Err(reason.clone());
        }
        let other = self.completed(Member { id: reply.author().unwrap_or_default(), ..Member::default() });
        Err(format!("{} answers at its client URL", name(&other)))
    }
}
