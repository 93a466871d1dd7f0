//! Judges a window: whether what the clients saw was possible, and whether every guarantee was
//! kept.
//!
//! At the end of a window the cluster is healed, every client has stopped, and one last write was
//! acknowledged at revision R. The history from the window's first revision to R, as the members
//! report it, is taken as the truth once it is shown to be in order and equal on all members.
//! Everything that clients saw is compared with it. The replayed state at R is the base of the next
//! window, so a write that is lost later is noticed too.
//!
//! # Operations without an answer
//! They may still take effect in a later window, so they are carried over. The history settles most
//! of them: every value is written only once, so an operation whose value is missing has not taken
//! effect, and one whose value appears is done. Deletions and expiries stay open while they match a
//! deletion that no client was acknowledged for. Operations older than [`CARRIED_MAX`] are dropped:
//! members give up a request after seconds, so a later change is one that nobody requested, and is
//! reported. (An expiry happens when its lease ends, and is carried until then.)
//!
//! # Why windows end without load
//! The simulator can end a window under load (`synod_check::etcd::Windows`), because it sees when
//! each change is decided. With real members only their later history shows whether an unanswered
//! operation took effect. So the load stops and all members catch up; then nothing is open except
//! what is carried over. Memory does not grow with the length of the run.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_check::etcd::{
    AcknowledgedWrite, Change, LeaseRun, StoreHistory, acknowledged_writes, acknowledged_writes_survive,
    leased_keys_go_at_once, leases_never_expire_early, revisions_skip_only_after, watch_misses_nothing,
};
use synod_check::history::{History, Operation};
use synod_check::linearizability::{Limits, check_within};
use synod_check::specification::KeyValue;
use synod_check::specification::key_value::{Answer, Blob, Request};

use crate::journal::Window;
use crate::lease_holder::lease_of;
use crate::replay::{Replay, wrong_old_read, wrong_previous};
use crate::users;
use crate::watcher::Seen;

/// An operation on keys.
pub type KvOperation = Operation<Request, Answer>;

/// How much the members' clocks may differ over the life of a lease. They are all this machine's
/// clock.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(5);

/// How long an unanswered operation is carried at least. A member gives up after seconds, but may
/// have been paused for a whole window.
pub const CARRIED_MAX: Duration = Duration::from_secs(120);

/// The observations of a window.
#[derive(Debug)]
pub struct Observations {
    /// The state at its beginning.
    pub base: Replay,
    /// Its last revision.
    pub until: u64,
    /// Whether everything after that may be lost, with the majority.
    pub is_cut_short: bool,
    /// Whether revisions may skip numbers, as those of a divided keyspace do.
    pub may_skip: bool,
    /// The clients' records.
    pub window: Window,
    /// Unanswered operations of earlier windows.
    pub carried: Vec<KvOperation>,
    /// When it ended, since the beginning of the run.
    pub ended: Duration,
    /// The changes of the window as each member reports them, with the member's name.
    pub histories: Vec<(String, Vec<Change>)>,
    pub watchers: Vec<Seen>,
    /// The leases that ended.
    pub leases: Vec<LeaseRun>,
}

/// The result for a window.
#[derive(Debug)]
pub struct Verdict {
    /// Every violation, as a sentence.
    pub violations: Vec<String>,
    /// The state at the end.
    pub state: Replay,
    /// Unanswered operations that may still take effect.
    pub carried: Vec<KvOperation>,
    /// Number of operations that were judged.
    pub checked: usize,
}

pub fn judge(observations: Observations) -> Verdict {
    let Observations { base, until, is_cut_short, mut window, mut carried, ended, .. } = observations;
    let Observations { mut histories, watchers, leases, may_skip, .. } = observations;
    let dense_until = if may_skip { 0 } else { u64::MAX };
    if is_cut_short {
        window.operations = unanswered_after(until, window.operations);
        carried = unanswered_after(until, carried);
        window.old_reads.retain(|read| read.at_revision <= until);
    }
    let mut violations = std::mem::take(&mut window.findings);
    violations.extend(different_histories(&histories));
    let changes = histories.swap_remove(0).1;
    let history = StoreHistory { base_revision: base.revision, changes };
    let in_order = revisions_skip_only_after(&history, dense_until);
    violations.extend(in_order.err().map(|violation| violation.to_string()));

    let forbidden = Some(Blob::from(users::FORBIDDEN.as_bytes()));
    let forbidden = history.changes.iter().find(|change| change.value == forbidden);
    violations.extend(forbidden.map(|change| format!("A client without the permission has made {change}.")));

    let mut operations = carried;
    operations.append(&mut window.operations);
    let all = History::from_operations(operations).expect("what one observer saw is a history");
    let acknowledged = acknowledged_writes(&all);
    let survive = acknowledged_writes_survive(&history, &acknowledged);
    violations.extend(survive.err().map(|violation| violation.to_string()));

    let (candidates, mut carried) = settle(&all, &history, &acknowledged);
    carried.retain(|operations| may_come(operations, ended));
    let checked = candidates.len();
    violations.extend(not_linearizable(&base, candidates, &history, dense_until));
    for Seen { mut run, mut previous } in watchers {
        cut(&mut run.responses, until);
        run.complete_until = until;
        violations.extend(watch_misses_nothing(&history, &run).err().map(|violation| violation.to_string()));
        previous.retain(|(revision, ..)| *revision <= until);
        let wrong = wrong_previous(&base, &history.changes, &previous);
        violations.extend(wrong.map(|message| format!("Watch {}: {message}", run.name)));
    }
    let early = leases_never_expire_early(&leases, CLOCK_TOLERANCE);
    violations.extend(early.err().map(|violation| violation.to_string()));
    let at_once = leased_keys_go_at_once(&history, &leases);
    violations.extend(at_once.err().map(|violation| violation.to_string()));
    violations.extend(wrong_old_read(&base, &history.changes, &mut window.old_reads));

    let mut state = base;
    history.changes.iter().for_each(|change| state.apply(change));
    Verdict { violations, state, carried, checked }
}

/// Drops the answers after a revision. Such a write may be lost, or come back from the survivor's
/// log, just like a write without an answer.
fn unanswered_after(last: u64, operations: Vec<KvOperation>) -> Vec<KvOperation> {
    let known = |operation: KvOperation| match operation.output() {
        Some(answer) if answer.revision > last => {
            let KvOperation { client, invoked, input, .. } = operation;
            input.may_change().then(|| Operation::open(client, invoked, input))
        }
        _ => Some(operation),
    };
    operations.into_iter().filter_map(known).collect()
}

/// Describes the first difference between the members' histories.
fn different_histories(histories: &[(String, Vec<Change>)]) -> Option<String> {
    let ((first, expected), others) = histories.split_first()?;
    others.iter().find_map(|(name, found)| {
        let at = (0..expected.len().max(found.len())).find(|&at| expected.get(at) != found.get(at))?;
        let say = |change: Option<&Change>| change.map_or("nothing more".to_owned(), ToString::to_string);
        Some(format!(
            "The members have different histories: where {first} has {}, {name} has {}.",
            say(expected.get(at)),
            say(found.get(at))
        ))
    })
}

/// Splits the operations into those that may have taken effect in this window, and those that may
/// still do so later.
fn settle(
    all: &History<Request, Answer>,
    history: &StoreHistory,
    acknowledged: &[AcknowledgedWrite],
) -> (Vec<KvOperation>, Vec<KvOperation>) {
    let values: BTreeSet<&Blob> = history.changes.iter().filter_map(|change| change.value.as_ref()).collect();
    let owned: BTreeSet<u64> = acknowledged.iter().map(|write| write.revision).collect();
    let unowned: Vec<&Change> = history
        .changes
        .iter()
        .filter(|change| change.value.is_none() && !owned.contains(&change.revision))
        .collect();
    let (mut candidates, mut carried) = (Vec::new(), Vec::new());
    for operation in all.operations() {
        if operation.output().is_some() {
            candidates.push(operation.clone());
            continue;
        }
        if !operation.input.may_change() {
            continue;
        }
        let fate = fate(&operation.input, &values, &unowned);
        if fate != Fate::NotYet {
            candidates.push(operation.clone());
        }
        if fate != Fate::Done {
            carried.push(operation.clone());
        }
    }
    (candidates, carried)
}

/// Whether an unanswered operation may still take effect after a window that ended at `ended`.
fn may_come(operations: &KvOperation, ended: Duration) -> bool {
    operations.invoked + CARRIED_MAX > ended || matches!(operations.input, Request::Revoke { .. })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// It has taken effect, and cannot do so again.
    Done,
    /// It may have taken effect.
    Possible,
    /// It has not taken effect in this window.
    NotYet,
}

fn fate(request: &Request, values: &BTreeSet<&Blob>, unowned_deletions: &[&Change]) -> Fate {
    match request {
        Request::Put { value, .. } if values.contains(value) => Fate::Done,
        Request::Txn { success, failure, .. } => {
            let done = |request| fate(request, values, &[]) == Fate::Done;
            if success.iter().chain(failure).any(done) { Fate::Done } else { Fate::NotYet }
        }
        Request::Delete { span, .. } if unowned_deletions.iter().any(|change| span.contains(&change.key)) => {
            Fate::Possible
        }
        Request::Revoke { lease } => {
            // A lease ends once, with all of its keys.
            let gone = unowned_deletions.iter().any(|change| lease_of(&change.key) == Some(*lease));
            if gone { Fate::Done } else { Fate::NotYet }
        }
        Request::Put { .. } | Request::Delete { .. } | Request::Range { .. } => Fate::NotYet,
    }
}

fn not_linearizable(
    base: &Replay,
    operations: Vec<KvOperation>,
    history: &StoreHistory,
    dense_until: u64,
) -> Option<String> {
    let operations = History::from_operations(operations).expect("a part of a history is one");
    let mut specification = KeyValue::for_history(&operations).with_skips_after(dense_until);
    specification.initial = base.to_store();
    history.add_to(&mut specification.evidence);
    let verdict = check_within(&specification, &operations, Limits::default());
    (!verdict.is_linearizable()).then(|| verdict.to_string())
}

/// Removes events from after the end of the window.
fn cut(responses: &mut Vec<synod_check::etcd::WatchResponse>, until: u64) {
    responses.retain_mut(|response| {
        let was_progress = response.events.is_empty();
        response.events.retain(|event| event.revision <= until);
        if was_progress {
            // Everything up to this revision was sent, so everything up to `until` was too.
            response.revision = response.revision.min(until);
        }
        was_progress || !response.events.is_empty()
    });
}

#[cfg(test)]
mod tests {
    use synod_check::etcd::WatchResponse;
    use synod_check::history::Client;
    use synod_check::specification::key_value::{Reply, Span};

    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    fn put(client: u64, at: u64, key: &str, value: &str, revision: u64) -> KvOperation {
        let answer = Answer { revision, reply: Reply::Put { previous: None } };
        Operation::returned(Client(client), ms(at), ms(at + 1), Request::put(key, value), answer)
    }

    fn observations(operations: Vec<KvOperation>, changes: &[Change]) -> Observations {
        let until = changes.last().map_or(1, |change| change.revision);
        Observations {
            base: Replay::default(),
            until,
            is_cut_short: false,
            may_skip: false,
            window: Window { operations, ..Window::default() },
            carried: Vec::new(),
            ended: ms(1_000),
            histories: vec![("m1".to_owned(), changes.to_vec()), ("m2".to_owned(), changes.to_vec())],
            watchers: Vec::new(),
            leases: Vec::new(),
        }
    }

    #[test]
    fn a_window_without_fault_is_acquitted_and_hands_on_its_state() {
        let operations = vec![put(1, 0, "a", "1", 2), put(1, 2, "b", "2", 3)];
        let verdict = judge(observations(operations, &[Change::put(2, "a", "1"), Change::put(3, "b", "2")]));
        assert_eq!(verdict.violations, Vec::<String>::new());
        assert_eq!((verdict.state.revision, verdict.checked), (3, 2));
        assert_eq!(verdict.state.get(b"b").unwrap().mod_revision, 3);
    }

    #[test]
    fn a_lost_write_and_parted_members_are_found() {
        let operations = vec![put(1, 0, "a", "1", 2), put(1, 2, "b", "2", 3)];
        let mut lost = observations(operations, &[Change::put(2, "a", "1")]);
        lost.histories[1].1.push(Change::put(3, "b", "other"));
        let violations = judge(lost).violations.join("\n");
        assert!(violations.contains("acknowledged writes are never lost"), "{violations}");
        assert!(
            violations.contains("where m1 has nothing more, m2 has the put of b = other"),
            "{violations}"
        );
    }

    #[test]
    fn with_the_majority_only_what_the_last_member_had_not_applied_may_be_lost() {
        let operations = || vec![put(1, 0, "a", "1", 2), put(1, 2, "b", "2", 3), put(1, 4, "c", "3", 4)];
        let cut = |until, changes: &[Change]| Observations {
            is_cut_short: true,
            until,
            ..observations(operations(), changes)
        };
        let (a, b, c) = (Change::put(2, "a", "1"), Change::put(3, "b", "2"), Change::put(4, "c", "3"));
        let kept = judge(cut(3, &[a.clone(), b.clone()]));
        assert_eq!((kept.violations, kept.carried.len()), (Vec::new(), 1));
        let mut back = observations(Vec::new(), &[c]);
        (back.base, back.carried) = (kept.state, kept.carried);
        assert_eq!(judge(back).violations, Vec::<String>::new(), "it may come back from the log");
        let lost = judge(cut(3, &[a])).violations.join("\n");
        assert!(lost.contains("acknowledged writes are never lost"), "{lost}");
    }

    #[test]
    fn only_a_divided_keyspace_may_skip_revisions() {
        let changes = [Change::put(2, "a", "1"), Change::put(5, "b", "2")];
        let window = || observations(vec![put(1, 0, "a", "1", 2), put(1, 2, "b", "2", 5)], &changes);
        assert!(judge(window()).violations[0].contains("skips revision 3"));
        assert_eq!(judge(Observations { may_skip: true, ..window() }).violations, Vec::<String>::new());
    }

    #[test]
    fn a_stale_read_is_found() {
        let stale = Answer { revision: 2, reply: Reply::Range { pairs: Vec::new(), count: 0 } };
        let read = Operation::returned(Client(2), ms(5), ms(6), Request::get("b"), stale);
        let operations = vec![put(1, 0, "a", "1", 2), put(1, 2, "b", "2", 3), read];
        let changes = [Change::put(2, "a", "1"), Change::put(3, "b", "2")];
        let violations = judge(observations(operations, &changes)).violations.join("\n");
        assert!(violations.contains("not linearizable"), "{violations}");
    }

    #[test]
    fn an_unanswered_write_is_carried_until_it_shows() {
        let open = Operation::open(Client(1), ms(0), Request::put("a", "1"));
        let first = judge(observations(vec![open], &[]));
        assert_eq!((first.violations.len(), first.carried.len(), first.checked), (0, 1, 0));

        let mut second = observations(Vec::new(), &[Change::put(2, "a", "1")]);
        second.carried = first.carried;
        let second = judge(second);
        assert_eq!((second.violations.len(), second.carried.len(), second.checked), (0, 0, 1));
        assert_eq!(second.state.revision, 2);
    }

    #[test]
    fn an_unanswered_write_that_comes_minutes_later_is_found() {
        let open = Operation::open(Client(1), ms(0), Request::put("a", "1"));
        let mut long = observations(vec![open], &[]);
        long.ended = CARRIED_MAX;
        let first = judge(long);
        assert_eq!((first.violations.len(), first.carried.len()), (0, 0));

        let seen = Answer { revision: 2, reply: Reply::Range { pairs: Vec::new(), count: 0 } };
        let read = Operation::returned(Client(2), ms(5), ms(6), Request::get("b"), seen);
        let second = judge(observations(vec![read], &[Change::put(2, "a", "1")]));
        assert_eq!(second.violations.len(), 1, "{:?}", second.violations);
    }

    #[test]
    fn an_unanswered_deletion_stays_in_question_only_where_a_deletion_has_no_owner() {
        let delete = Operation::open(Client(1), ms(4), Request::delete("a"));
        let operations = vec![put(1, 0, "a", "1", 2), delete.clone()];
        let still = judge(observations(operations.clone(), &[Change::put(2, "a", "1")]));
        assert_eq!((still.checked, still.carried.len()), (1, 1));
        let gone = judge(observations(operations, &[Change::put(2, "a", "1"), Change::delete(3, "a")]));
        assert_eq!((gone.checked, gone.carried.len()), (2, 1));
        assert_eq!(gone.violations, Vec::<String>::new());
    }

    #[test]
    fn a_change_that_nobody_operations_for_is_found_by_the_next_read() {
        let seen = Answer { revision: 3, reply: Reply::Range { pairs: Vec::new(), count: 0 } };
        let read = Operation::returned(Client(2), ms(5), ms(6), Request::get("a"), seen);
        let operations = vec![put(1, 0, "a", "1", 2), read];
        let violations =
            judge(observations(operations, &[Change::put(2, "a", "1"), Change::delete(3, "a")])).violations;
        assert_eq!(violations.len(), 1, "{violations:?}");
    }

    #[test]
    fn a_watcher_that_misses_an_event_is_found_and_later_events_are_no_matter() {
        let changes = [Change::put(2, "a", "1"), Change::put(3, "a", "2")];
        let operations = || vec![put(1, 0, "a", "1", 2), put(1, 2, "a", "2", 3)];
        let seen = |events: &[Change]| Seen {
            run: synod_check::etcd::WatchRun {
                name: "w".to_owned(),
                span: Span::everything(),
                start_revision: 2,
                fragmented: false,
                responses: events
                    .iter()
                    .map(|event| WatchResponse { revision: event.revision, events: vec![event.clone()] })
                    .collect(),
                complete_until: 0,
            },
            previous: Vec::new(),
        };
        let mut whole = observations(operations(), &changes);
        whole.watchers.push(seen(&[changes[0].clone(), changes[1].clone(), Change::put(4, "a", "3")]));
        assert_eq!(judge(whole).violations, Vec::<String>::new());
        let mut gap = observations(operations(), &changes);
        gap.watchers.push(seen(&changes[1..]));
        assert!(judge(gap).violations[0].contains("watchers see every event once"));
    }
}
