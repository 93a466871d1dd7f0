//! When the replicas are compared, and a member's hashes for a comparison.
//!
//! A comparison begins with an entry of the log. Each member then hashes its keys as of that entry,
//! and proposes the result (`cluster.rs`). The leader begins *regular* comparisons at an interval.
//! Events that can make replicas differ cause one *out of turn*: the start of a member that has
//! keys, a change of the members, and the end of the moves of shards.
//!
//! A member's own part has three steps. It gives its driver a `HashJob`, keeps the result as
//! *unreported*, and proposes that until it is in the log. Its `Facts` are what it knows of the
//! cluster's replicated state.

use std::time::Duration;

use synod_machine::Mono;
use synod_raft::{Configuration, Index};
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Revision, View};

use super::{Action, Facts, Maintenance, MaintenanceFlaw, Purpose, Usage, propose};
use crate::auth::Caller;
use crate::change::Change;
use crate::node::Command;
use crate::shard_map::ShardComparison;
use crate::{Comparison, Level, MemberChange, held_keys_of};

/// How often replicas are compared by default.
pub const COMPARE_EVERY: Duration = Duration::from_secs(600);
/// The first comparison raises the cluster's format level. After that no member can go back to an
/// older version, so there is a day to do so after an upgrade.
const FIRST_COMPARISON_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The hashing of a member's keys as of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashJob {
    /// The entry that has requested the comparison, with the newest and the compacted revision at
    /// that entry.
    at: Index,
    revision: Revision,
    compacted: Revision,
    /// A known bug, switched on by tests.
    ignores_compaction: bool,
}

/// The result of a [`HashJob`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hashes {
    at: Index,
    /// The proposal that reports the hashes.
    command: Command,
}

/// A member's part in the comparisons.
#[derive(Debug)]
pub(super) struct Comparisons {
    /// When the last regular comparison was due.
    compared_at: Mono,
    /// Since when this member has wanted one out of turn.
    wanted_since: Option<Mono>,
    /// Whether the store had keys at the start; `None` once the member has caught up.
    had_keys: Option<bool>,
    /// The facts as of the last step.
    seen: Seen,
    /// The last comparison for which a job was begun.
    hashed: Option<Index>,
    /// When the job that is under way has begun.
    hashing_since: Option<Mono>,
    /// How long the last job has taken.
    hashing_time: Duration,
    /// The hashes that are not in the log yet.
    unreported: Option<Hashes>,
    /// The comparison whose hashes were sent last.
    sent: Option<Index>,
}

/// The facts whose changes decide about a comparison out of turn.
#[derive(Debug)]
struct Seen {
    /// The entry of the newest comparison.
    comparison: Option<Index>,
    configuration: Configuration,
    /// Whether some shard is on its way to other members.
    is_moving: bool,
}

impl HashJob {
    /// Hashes the keys of a view in which the comparison's entry is applied. `None` if history was
    /// compacted since, or the store cannot be read.
    pub fn run<S: Reader>(self, view: &View<S>) -> Option<Hashes> {
        let HashJob { at, revision, compacted, ignores_compaction } = self;
        if view.compacted() != compacted && !ignores_compaction {
            return None;
        }
        let Some(held) = held_keys_of(view).ok()? else {
            let hash = view.hash_kv(revision).ok()?.hash;
            return Some(Hashes { at, command: propose(MemberChange::Compared { at, hash }) });
        };

        // The keyspace is divided. The member hashes each shard that it holds with all the history
        // that is compared.
        let comparison = ShardComparison::of(view, at).ok()??;
        let has_history = |span: &Span| view.oldest_revision(span).is_ok_and(|oldest| oldest <= compacted);
        let own = comparison.spans().filter(|(_, span)| held.covers(span) && has_history(span));
        let (ranks, spans): (Vec<u32>, Vec<Span>) = own.map(|(rank, span)| (rank, span.clone())).unzip();
        let sums = view.span_sums(&spans, compacted, revision).unwrap_or_default();
        let sums = ranks.into_iter().zip(sums).collect();
        Some(Hashes { at, command: Command::Propose(Change::Compared { caller: Caller::Member, at, sums }) })
    }
}

impl Comparisons {
    pub fn new(now: Mono, facts: &Facts, usage: Usage) -> Comparisons {
        Comparisons {
            compared_at: now,
            wanted_since: None,
            // An empty store has revision 1.
            had_keys: Some(usage.revision > 1),
            seen: Seen::of(facts),
            hashed: None,
            hashing_since: None,
            hashing_time: Duration::ZERO,
            unreported: None,
            sent: None,
        }
    }

    /// Notes that the hashes that were sent last are in the log. Those of a newer job stay
    /// unreported.
    pub fn reported(&mut self) {
        if self.unreported.as_ref().is_some_and(|hashes| Some(hashes.at) == self.sent) {
            self.unreported = None;
        }
    }
}

impl Maintenance {
    /// The job of [`Action::Hash`] has ended with this result.
    pub fn hashed(&mut self, now: Mono, hashes: Option<Hashes>) {
        let comparisons = &mut self.comparisons;
        let since = comparisons.hashing_since.take().expect("a job was begun");
        comparisons.hashing_time = now.since(since);
        comparisons.unreported = hashes;
    }

    /// Takes part in the present comparison, and requests the next one when it is due.
    pub(super) fn review_comparisons(&mut self, facts: &Facts, usage: Usage, leads: bool) {
        self.note_reasons(facts, usage, leads);
        if let Some(comparison) = &facts.cluster.comparison {
            self.take_part(facts, comparison);
        }
        self.request_comparison_if_due(facts, leads);
    }

    /// Proposes a regular comparison or one out of turn, and sets the time to check again.
    fn request_comparison_if_due(&mut self, facts: &Facts, leads: bool) {
        let Maintenance { config, requests, comparisons, .. } = self;
        let default = if raises_level(facts) { FIRST_COMPARISON_AFTER } else { COMPARE_EVERY };
        let every = config.compare_every.unwrap_or(default);
        if every.is_zero() || facts.is_alone() {
            return;
        }

        let now = requests.now;
        // Hashing may take only a share of the member's time, so slow hashes stretch the interval.
        let every = every.max(comparisons.hashing_time * config.comparing_share);
        let is_regular = now.since(comparisons.compared_at) >= every;
        if is_regular {
            comparisons.compared_at = now;
        }
        // The request is repeated until a comparison begins, because it is refused while some
        // member has not told its format level.
        let is_wanted =
            comparisons.wanted_since.is_some_and(|since| now.since(since) >= config.compare_soon_after);
        if is_wanted {
            comparisons.wanted_since = Some(now);
        }
        if is_wanted || (is_regular && leads) {
            requests.send(Purpose::Compare, propose(MemberChange::Compare));
        }

        // The wait is capped at a day, because a huge interval could overflow the clock.
        let until_regular = every - now.since(comparisons.compared_at);
        requests.wake_at(now + until_regular.min(FIRST_COMPARISON_AFTER));
        if let Some(since) = comparisons.wanted_since {
            requests.wake_at(since + config.compare_soon_after);
        }
    }

    /// Notes whether something has happened that needs a comparison out of turn.
    fn note_reasons(&mut self, facts: &Facts, usage: Usage, leads: bool) {
        let does_start_count = self.judge_start(facts, usage);
        let comparisons = &mut self.comparisons;
        let before = std::mem::replace(&mut comparisons.seen, Seen::of(facts));
        // A new comparison serves all earlier reasons.
        if before.comparison != comparisons.seen.comparison {
            comparisons.wanted_since = None;
        }

        // A change of the members counts when consensus has reached the configuration of the list.
        let has_new_members = before.configuration != facts.configuration
            && facts.list.as_ref().is_none_or(|list| list.configuration() == facts.configuration);
        let has_moved = before.is_moving && !comparisons.seen.is_moving;
        if does_start_count || (leads && (has_new_members || has_moved)) {
            comparisons.wanted_since = Some(self.requests.now);
        }
    }

    /// Returns whether this member's start needs a comparison. The start is judged once, when the
    /// member has caught up. All other calls return `false`.
    fn judge_start(&mut self, facts: &Facts, usage: Usage) -> bool {
        if !self.has_caught_up {
            return false;
        }
        let Some(had_keys) = self.comparisons.had_keys.take() else { return false };
        // The start of an upgraded member must not cause the cluster's first comparison, after
        // which it could not go back to its older version.
        if self.config.is_upgraded && raises_level(facts) {
            return false;
        }
        // A member that has joined later, so that there is a list of members, has copied its keys.
        // A founder that started empty may have applied the first writes of clients by now, but
        // these need no comparison.
        let has_copied_keys = facts.list.is_some() && usage.revision > 1;
        had_keys || has_copied_keys
    }

    /// Hashes this member's keys for a comparison, and reports the result.
    fn take_part(&mut self, facts: &Facts, comparison: &Comparison) {
        let Maintenance { requests, comparisons, .. } = self;
        let &Comparison { at, revision, compacted, .. } = comparison;
        if comparison.hashes.contains_key(&facts.me) {
            return;
        }
        if comparisons.hashed != Some(at) && comparisons.hashing_since.is_none() {
            comparisons.hashed = Some(at);
            comparisons.hashing_since = Some(requests.now);
            let ignores_compaction = facts.has(MaintenanceFlaw::HashIgnoresCompaction);
            requests.actions.push(Action::Hash(HashJob { at, revision, compacted, ignores_compaction }));
        }
        if let Some(hashes) = comparisons.unreported.as_ref().filter(|hashes| hashes.at == at)
            && requests.send(Purpose::ReportHashes, hashes.command.clone())
        {
            comparisons.sent = Some(at);
        }
    }
}

/// Whether a comparison would raise the cluster's format level. Comparisons have the level of
/// alarms.
fn raises_level(facts: &Facts) -> bool {
    facts.cluster.level < Level::ALARMS
}

impl Seen {
    fn of(facts: &Facts) -> Seen {
        Seen {
            comparison: facts.cluster.comparison.as_ref().map(|comparison| comparison.at),
            configuration: facts.configuration.clone(),
            is_moving: facts.map.shards.iter().any(|shard| shard.replicas != shard.target),
        }
    }
}
