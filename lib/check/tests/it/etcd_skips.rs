//! Histories of a keyspace that is divided into shards, whose revisions skip numbers.

use synod_check::etcd::{Change, StoreHistory, revisions_skip_only_after};
use synod_check::judge::Worst;
use synod_check::linearizability::check;
use synod_check::specification::key_value::{Answer, KeyValue, KeyValueHistory, Pair, Request};

use crate::support::{PUT, found, in_turn, is, pair};

type Row = (Request, Option<Answer>);

fn put(value: &str, revision: u64) -> Row {
    (Request::put("k", value), Some(Answer { revision, reply: PUT }))
}

fn unanswered(request: Request) -> Row {
    (request, None)
}

fn get(revision: u64, pairs: &[Pair]) -> Row {
    (Request::get("k"), Some(Answer { revision, reply: found(pairs.to_vec()) }))
}

fn history(rows: &[Row]) -> KeyValueHistory {
    in_turn((0..).zip(rows.iter().cloned()).map(|(client, (request, answer))| (client, request, answer)))
}

fn is_possible(skips_after: u64, rows: &[Row]) -> bool {
    let history = history(rows);
    check(&KeyValue::for_history(&history).with_skips_after(skips_after), &history).is_linearizable()
}

#[test]
fn revisions_may_be_skipped_only_after_the_division() {
    let rows = [put("a", 2), put("b", 5), get(7, &[pair("k", "b", 2, 5, 2)]), put("c", 8)];
    assert!(is_possible(0, &rows) && is_possible(2, &rows));
    assert!(!is_possible(3, &rows));
    let changes = StoreHistory::new(vec![Change::put(2, "k", "a"), Change::put(5, "k", "b")]);
    assert!(revisions_skip_only_after(&changes, 2).is_ok());
    assert!(revisions_skip_only_after(&changes, 3).is_err());
}

#[test]
fn revisions_that_skip_keep_their_order_and_are_used_once() {
    let a = [pair("k", "a", 3, 3, 1)];
    assert!(!is_possible(0, &[put("a", 3), put("b", 3)]), "two changes share a revision");
    assert!(!is_possible(0, &[put("a", 3), get(6, &a), put("b", 6)]), "a change takes a read's revision");
    assert!(!is_possible(0, &[put("a", 3), get(6, &a), get(5, &a)]), "a read goes back");
    assert!(!is_possible(0, &[put("a", 3), put("b", 5), get(6, &a)]), "a read is stale");
    let back = StoreHistory::new(vec![Change::put(5, "k", "a"), Change::put(4, "k", "b")]);
    assert!(revisions_skip_only_after(&back, 0).is_err());
}

#[test]
fn a_change_without_a_response_needs_a_revision_of_its_own() {
    let (a, delete) = ([pair("k", "a", 3, 3, 1)], || unanswered(Request::delete("k")));
    assert!(is_possible(0, &[put("a", 3), delete(), get(6, &a), get(7, &[])]));
    assert!(!is_possible(0, &[put("a", 3), delete(), get(6, &a), get(6, &[])]));
    let lost = || unanswered(Request::put("k", "a"));
    assert!(is_possible(0, &[lost(), put("b", 9), get(9, &[pair("k", "b", 5, 9, 2)])]));
    assert!(is_possible(0, &[lost(), lost(), lost(), get(9, &[pair("k", "a", 3, 8, 3)])]));
}

#[test]
fn the_history_of_the_store_leaves_no_revision_for_other_changes() {
    let history = history(&[put("a", 3), unanswered(Request::delete("k")), get(6, &[]), put("b", 9)]);
    let mut model = KeyValue::for_history(&history).with_skips_after(0);
    assert!(check(&model, &history).is_linearizable());
    StoreHistory::new(vec![Change::put(3, "k", "a"), Change::put(9, "k", "b")]).add_to(&mut model.evidence);
    assert!(check(&model, &history).is_violation());
}

#[test]
fn the_header_of_a_file_allows_skipped_revisions() {
    let file = |initial: &str| {
        format!(
            r#"{{"synod_history":1,"spec":"etcd","initial":{initial}}}
{{"t":1000,"client":1,"type":"invoke","f":"put","value":{{"key":"k","value":"a"}}}}
{{"t":2000,"client":1,"type":"ok","value":{{"revision":4}}}}
"#
        )
    };
    is(&file(r#"{"revision":1,"skips_after":1}"#), Worst::Kept);
    is(&file(r#"{"revision":1}"#), Worst::Broken);
}
