//! From files to verdicts: every model and anomaly by name, with reasons in terms of the file.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_check::generate::{self, Random, Shape};
use synod_check::history::{Event, History};
use synod_check::judge::{Models, Question, Worst, judge, report};
use synod_check::linearizability::{Effort, TimeLimit, check};
use synod_check::model::Model;
use synod_check::page::Picture;
use synod_check::specification::{
    At, CasInput, CasOutput, CasRegister, Entry, EntryInput, EntryOutput, HistoryOf, Keyed, RegisterInput,
    RegisterOutput, Texts,
};

use crate::support::{assert_contains, boundary, edn, judged, log, question, summary};

type CasHistory = HistoryOf<CasRegister<u64>>;

/// Operations that follow one another, of one process each: `0 w 1` writes, `1 r 1` reads.
fn register(operations: &str) -> String {
    let mut text = String::new();
    for operation in operations.split(", ") {
        let [process, function, value] = operation.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{operation}")
        };
        let (function, argument) = if function == "w" { ("write", value) } else { ("read", "nil") };
        text += &edn(process.parse().expect("a process is a number"), function, argument, value);
    }
    text
}

#[test]
fn the_lattice_says_where_a_history_stands() {
    let cases = [
        ("0 w 1, 1 r 1", "linearizable", ""),
        // A stale read, by another client.
        ("0 w 1, 0 w 2, 1 r 1", "sequential", "linearizable"),
        // Two readers see two writers in different orders.
        ("0 w 1, 1 w 2, 2 r 1, 2 r 2, 3 r 2, 3 r 1", "causal-memory", "causal-convergence"),
        // A value that was read disappears again.
        (
            "0 w 1, 0 w 2, 1 r 2, 1 r 1",
            "read-your-writes monotonic-writes writes-follow-reads",
            "monotonic-reads",
        ),
    ];
    for (operations, kept, broken) in cases {
        let (answer, report) = judged(&register(operations), Models::All);
        assert_eq!(boundary(&answer), [kept, broken], "{operations}\n{report}");
    }
}

#[test]
fn the_order_that_worked_agrees_with_later_answers() {
    // Either write of 2 explains line 5. But the last read needs the one of process 1 after line
    // 10, so it was the other.
    let text = "\
        {:process 0, :type :invoke, :f :write, :value 0}\n\
        {:process 0, :type :ok, :f :write, :value 0}\n\
        {:process 1, :type :invoke, :f :write, :value 2}\n\
        {:process 2, :type :invoke, :f :write, :value 2}\n\
        {:process 0, :type :invoke, :f :read, :value nil}\n\
        {:process 0, :type :ok, :f :read, :value 2}\n\
        {:process 0, :type :invoke, :f :read, :value nil}\n\
        {:process 0, :type :ok, :f :read, :value 9}\n\
        {:process 2, :type :ok, :f :write, :value 2}\n\
        {:process 0, :type :invoke, :f :write, :value 5}\n\
        {:process 0, :type :ok, :f :write, :value 5}\n\
        {:process 0, :type :invoke, :f :read, :value nil}\n\
        {:process 0, :type :ok, :f :read, :value 5}\n\
        {:process 0, :type :invoke, :f :read, :value nil}\n\
        {:process 0, :type :ok, :f :read, :value 2}\n";
    let broken = |text: &str| {
        let (answer, report) = judged(text, Models::Usual);
        assert!(summary(&answer).weakest_broken == [Model::Linearizable], "{report}");
        answer.orders
    };
    assert_eq!(broken(text), [vec![0, 2, 3]]);
    // Where nothing explains what comes later either, the prefix is explained by itself.
    let wrong_later = text.replace("read, :value 5", "read, :value 8");
    assert_eq!(broken(&wrong_later), [vec![0, 1, 3]]);
}

#[test]
fn a_page_names_an_anomaly_as_the_verdict_does() {
    let text = "\
        {:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:r :y [1]]]}\n\
        {:process 1, :type :ok, :f :txn, :value [[:append :y 1] [:r :x [1]]]}\n";
    let (answer, report) = judged(text, Models::All);

    let problems = Picture::new(&log(text), &answer, "two transactions", &report).problems;
    assert_contains(&report, "G1c: ");
    assert!(problems.iter().any(|problem| problem.why.contains(" is broken: G1c: ")), "{problems:?}");
}

#[test]
fn a_reason_speaks_of_the_operations_of_the_file() {
    // The failed write is not judged, but it still counts.
    let failed =
        "{:process 7, :type :invoke, :f :write, :value 9}\n{:process 7, :type :fail, :f :write, :value 9}\n";
    let text = failed.to_owned() + &register("0 w 1, 0 w 2, 1 r 2, 1 r 1");
    let (_, report) = judged(&text, Models::These(vec![Model::MonotonicReads]));
    assert_contains(&report, "#4  lines 9-10  process 1  read → 1");
    assert_contains(&report, "- #1 is before #2 in the session of client 0.");
}

#[test]
fn objects_that_read_and_write_at_once_are_searched() {
    // Sequential, since the second process may lag behind; not linearizable.
    let text = edn(0, "enqueue", "1", "1") + &edn(1, "dequeue", "nil", "nil");
    let (answer, report) = judged(&text, Models::All);
    assert_eq!(boundary(&answer), ["sequential", "linearizable"], "{report}");
    assert_eq!(summary(&answer).unknown, [], "what sequential consistency implies is kept");
}

#[test]
fn weaker_models_of_objects_are_judged_and_argued_for() {
    // Two sessions took the same element of a queue: no single order explains that, but each
    // session has its own.
    let put = |process, value| edn(process, "enqueue", value, value);
    let take = |process, value| edn(process, "dequeue", "nil", value);
    let (answer, report) = judged(&(put(0, "1") + &take(0, "1") + &take(1, "1")), Models::All);
    assert_eq!(boundary(&answer), ["causal-convergence causal-memory", "sequential"], "{report}");
    assert_eq!(summary(&answer).unknown, [], "{report}");
    // One session's second element was taken first by another session.
    let text = put(0, "1") + &put(0, "2") + &take(1, "2");
    let (answer, report) = judged(&text, Models::These(vec![Model::Pram, Model::MonotonicWrites]));
    assert_eq!(answer.worst(), Worst::Broken, "{report}");
    assert_contains(&report, "it would have taken 1");
}

#[test]
fn models_of_the_other_family_are_unknown() {
    let transaction = "{:process 0, :type :ok, :value [[:append :x 1]]}".to_owned();
    for (text, models) in [
        (register("0 w 1"), vec![Model::Serializable, Model::Linearizable]),
        (transaction, vec![Model::Serializable, Model::Causal]),
    ] {
        let (answer, report) = judged(&text, Models::These(models));
        let unknown = answer.findings.iter().filter(|explained| explained.judgement.is_unknown());
        assert_eq!(unknown.count(), 1, "{report}");
        assert_eq!(answer.worst(), Worst::Unknown);
    }
}

/// Transactions in sequence, separated by semicolons: an outcome, then the micro-operations.
fn transactions(text: &str) -> String {
    let line = |(process, transaction): (usize, &str)| {
        let (outcome, parts) = transaction.split_once(' ').expect("an outcome");
        format!("{{:process {process}, :type :{outcome}, :f :txn, :value [{parts}]}}\n")
    };
    text.split("; ").enumerate().map(line).collect()
}

/// The anomalies themselves are covered by `transactions::golden`; this test covers the way from a
/// file to their names.
#[test]
fn anomalies_in_a_file_have_their_names() {
    for (expected, weakest_broken, text) in [
        ("G1a", "read-committed", "fail [:append :x 1]; ok [:r :x [1]]"),
        ("G1a", "read-committed", "fail [:w :x 1]; ok [:r :x 1]"),
        ("G1b", "read-committed", "ok [:w :x 1] [:w :x 2]; ok [:r :x 1]"),
        ("G1c", "read-committed", "ok [:w :x 1] [:r :y 1]; ok [:w :y 1] [:r :x 1]"),
        ("garbage read", "read-committed", "ok [:r :x 5]"),
        ("duplicate elements", "read-committed", "ok [:append :x 1]; ok [:r :x [1 1]]"),
        ("internal", "read-atomic", "ok [:append :x 1] [:r :x nil]"),
        (
            "G-single (fractured read)",
            "read-atomic",
            "ok [:append :x 1] [:append :y 1]; ok [:r :x [1]] [:r :y nil]",
        ),
        (
            "G-single (lost update)",
            "snapshot-isolation",
            "ok [:w :x 0]; ok [:r :x 0] [:w :x 1]; ok [:r :x 0] [:w :x 2]",
        ),
        (
            "G2-item (write skew)",
            "serializable",
            "ok [:r :x nil] [:append :y 1]; ok [:r :y nil] [:append :x 1]",
        ),
    ] {
        let (answer, report) = judged(&transactions(text), Models::All);
        let is_found = answer.anomalies.iter().any(|anomalous| anomalous.name.to_string() == expected);
        assert!(is_found, "expected {expected} in:\n{report}");
        assert_eq!(summary(&answer).weakest_broken[0].to_string(), weakest_broken, "{report}");
    }
}

#[test]
fn keys_and_values_that_are_no_numbers_keep_their_names() {
    let text = transactions(r#"fail [:append "one key" :red]; ok [:r "one key" [:red]]"#);
    let (_, report) = judged(&text, Models::Usual);
    assert_contains(&report, "G1a: T1 read :red in one key, which");
}

#[test]
fn neither_a_report_nor_a_picture_repeats_control_characters() {
    let part = "[[:r \"k\u{1b}]0;title\u{7}\u{9b}\u{202e}\u{ffff}\\nKept:\" [1]]]";
    let text = edn(0, "txn", part, part);
    let (answer, report) = judged(&text, Models::All);
    assert!(report.contains(r"k\u{1b}]0;title\u{7}\u{9b}\u{202e}"), "{report}");
    assert!(
        !report.contains(['\u{1b}', '\u{7}', '\u{9b}', '\u{202e}']) && !report.contains("\nKept:"),
        "{report}"
    );
    let picture = Picture::new(&log(&text), &answer, "title", &report);
    assert!(!synod_check::page::svg(&picture).contains(['\u{1b}', '\u{9b}', '\u{ffff}']));
}

#[test]
fn times_are_reported_only_if_the_file_has_them() {
    let cycle = |times: [u32; 4]| {
        let [a, b, c, d] = times;
        format!(
            "{{:process 0, :type :invoke, :f :txn, :value [[:append :x 1]], :time {a}}}
{{:process 0, :type :ok, :f :txn, :value [[:append :x 1]], :time {b}}}
{{:process 1, :type :invoke, :f :txn, :value [[:r :x nil]], :time {c}}}
{{:process 1, :type :ok, :f :txn, :value [[:r :x nil]], :time {d}}}"
        )
    };
    let (timed, report) = judged(&cycle([5, 6, 7, 8]), Models::Usual);
    assert_contains(&report, "T0 completed at 6ns before T1 was invoked at 7ns");
    // Without useful times the order of the file counts all the same.
    let (untimed, report) = judged(&cycle([0, 0, 0, 0]), Models::Usual);
    assert_contains(&report, "T0 completed before T1 was invoked");
    assert_eq!((timed.worst(), untimed.worst()), (Worst::Broken, Worst::Broken));
}

/// Appends and gets of one key that is only appended to.
const APPENDS: &str = r#"
{:process 0, :type :invoke, :f :append, :key "k", :value "a"}
{:process 1, :type :invoke, :f :append, :key "k", :value "b"}
{:process 0, :type :ok, :f :append, :key "k", :value "a"}
{:process 1, :type :ok, :f :append, :key "k", :value "b"}
{:process 2, :type :invoke, :f :get, :key "k", :value nil}
{:process 2, :type :ok, :f :get, :key "k", :value "ab"}
{:process 2, :type :invoke, :f :get, :key "k", :value nil}
{:process 2, :type :ok, :f :get, :key "k", :value "ba"}
{:process 0, :type :invoke, :f :append, :key "k", :value "c"}
{:process 0, :type :ok, :f :append, :key "k", :value "c"}
{:process 2, :type :invoke, :f :get, :key "k", :value nil}
{:process 2, :type :ok, :f :get, :key "k", :value "bac"}
"#;

#[test]
fn what_a_later_answer_proves_does_not_move_the_blame() {
    let (answer, report) = judged(APPENDS, Models::Usual);
    let problem = answer.problem().expect("there is no order");
    assert_eq!(problem, 3, "the get of lines 8-9 is the first that cannot be: {report}");
    assert_contains(&report, "Everything before it can be explained");
}

/// A history of appends and gets of one key. Some gets return two of their letters exchanged.
fn appended(seed: u64) -> HistoryOf<Keyed<Entry, u8>> {
    let shape = Shape { seed, clients: 4, operations: 1 + seed as usize % 12, lost_per_mille: 100 };
    let choose = |random: &mut Random, _: &String| {
        let letter = char::from(b'a' + random.below(26) as u8).to_string();
        let input = if random.below(3) == 0 { EntryInput::Get } else { EntryInput::Append(letter.into()) };
        At { key: 0, input }
    };
    generate::history(shape, String::new(), choose, |text, at| {
        if let EntryInput::Append(letter) = &at.input {
            return (format!("{text}{letter}"), EntryOutput::Done);
        }
        let mut seen: Vec<char> = text.chars().collect();
        if seen.len() == 2 + seed as usize % 5 {
            let last = seen.len() - 1;
            seen.swap(last, seed as usize % last);
        }
        (text.clone(), EntryOutput::Value((!seen.is_empty()).then(|| String::from_iter(seen).into())))
    })
}

#[test]
fn foresight_changes_no_verdict() {
    let mut broken = 0;
    for seed in 0..150 {
        let history = appended(seed);
        let plain = check(&Keyed::new(Entry::default()), &history);
        let foreseeing = check(&Texts::for_history(Entry::default(), &history), &history);
        assert_eq!(plain.is_linearizable(), foreseeing.is_linearizable(), "seed {seed}");
        assert_eq!(plain.is_violation(), foreseeing.is_violation(), "seed {seed}");
        broken += u32::from(plain.is_violation());
    }
    assert!((3..147).contains(&broken), "{broken} of 150 histories are broken");
}

#[test]
fn possible_values_are_reported_even_where_the_orders_are_too_many() {
    // Forty writes at once, none of them read: a search would keep each set of those that have
    // taken effect.
    let mut text = String::from("{\"synod_history\":1,\"spec\":\"register\"}\n");
    let mut at = 0;
    let mut event = |client: u64, rest: &str| {
        at += 1_000;
        text.push_str(&format!("{{\"t\":{at},\"client\":{client},{rest}}}\n"));
    };
    event(99, "\"type\":\"invoke\",\"f\":\"write\",\"value\":7");
    event(99, "\"type\":\"ok\"");
    for client in 0..40 {
        event(client, &format!("\"type\":\"invoke\",\"f\":\"write\",\"value\":{}", 100 + client));
    }
    for client in 0..40 {
        event(client, "\"type\":\"ok\"");
    }
    event(98, "\"type\":\"invoke\",\"f\":\"read\"");
    event(98, "\"type\":\"ok\",\"value\":7");
    let (answer, _) = judged(&text, Models::Usual);
    let breach = answer.findings[0].judgement.breach().expect("7 was overwritten");
    assert!(breach.steps.len() >= 8, "{breach:?}");
    assert!(breach.steps.iter().all(|step| step.text.contains("it would have read 1")), "{breach:?}");
}

/// A history of a register, as Jepsen would have written it.
fn as_edn(history: &CasHistory) -> String {
    let mut text = String::new();
    for event in history.events() {
        let operation = &history.operations()[event.operation()];
        let (function, argument) = match operation.input {
            CasInput::Read => ("read", "nil".to_owned()),
            CasInput::Write(value) => ("write", value.to_string()),
            CasInput::CompareAndSwap { expected, new } => ("cas", format!("[{expected} {new}]")),
        };
        let (ending, value) = match (event, operation.output()) {
            (Event::Invoked(_), _) => ("invoke", argument),
            (Event::Returned(_), Some(CasOutput::Value(value))) => ("ok", value.to_string()),
            (Event::Returned(_), Some(CasOutput::Swapped(false))) => ("fail", argument),
            (Event::Returned(_), _) => ("ok", argument),
        };
        let process = operation.client.0;
        text += &format!("{{:process {process}, :type :{ending}, :f :{function}, :value {value}}}\n");
    }
    text
}

/// Makes one read in the last tenth stale, with one of the candidates that `values` gives for it.
fn with_stale_read(history: &CasHistory, values: impl Fn(usize) -> Vec<u64>) -> CasHistory {
    let reads = (history.len() * 9 / 10..history.len())
        .filter(|&index| matches!(history.operations()[index].output(), Some(CasOutput::Value(_))));
    let stale = reads.flat_map(|read| values(read).into_iter().map(move |value| (read, value)));
    stale
        .map(|(read, value)| generate::with_output(history, read, CasOutput::Value(value)))
        .find(|changed| check(&CasRegister { initial: 0 }, changed).is_violation())
        .expect("some read is stale with some value")
}

/// The report names the impossible read, the expected value, and that the value it returned was
/// overwritten, and none of the other twenty thousand operations.
#[test]
#[ignore = "slow"]
fn the_core_of_a_stale_read_in_a_long_history_is_a_handful() {
    let shape = Shape { seed: 1, clients: 10, operations: 20_000, lost_per_mille: 0 };
    let few_values = |_| vec![1, 2, 3, 4, 5];
    let plain = as_swaps(&generate::register(shape, 5));
    let unique = as_swaps(&generate::register(shape, 0));
    let written = |index: usize| match unique.operations()[index].input {
        CasInput::Write(value) => Some(value),
        _ => None,
    };
    let swaps = generate::cas_register(shape, 5);
    for (history, lines_max) in [
        (with_stale_read(&plain, few_values), 4),
        (with_stale_read(&swaps, few_values), 16),
        (with_stale_read(&unique, |read| (0..read - 40).rev().find_map(written).into_iter().collect()), 4),
    ] {
        let (answer, report) = judged(&as_edn(&history), Models::Usual);
        let core = answer.findings[0].core.as_ref().expect("a core");
        assert!(core.is_minimal, "{report}");
        assert!((2..=lines_max).contains(&core.operations.len()), "{report}");
        let named = core.operations.len() + core.alike.iter().map(|(_, before)| before).sum::<usize>();
        assert!(named + core.before + core.others > 12_000, "{report}");
        assert!(report.lines().all(|line| line.chars().count() <= 80), "{report}");
        assert_contains(&report, "<- cannot be placed");
        assert_eq!(core.alike.is_empty(), !report.contains(" such before it"), "{report}");
    }
}

fn as_swaps(history: &History<RegisterInput<u64>, RegisterOutput<u64>>) -> CasHistory {
    let input = |input: &RegisterInput<u64>| match input {
        RegisterInput::Read => CasInput::Read,
        RegisterInput::Write(value) => CasInput::Write(*value),
    };
    let output = |output: &RegisterOutput<u64>| match output {
        RegisterOutput::Value(value) => CasOutput::Value(*value),
        RegisterOutput::Written => CasOutput::Written,
    };
    history.map(input, output)
}

/// A clock that advances by a millisecond with each reading.
#[test]
fn an_explanation_ends_with_the_time_and_says_that_it_was_cut_short() {
    let shape = Shape { seed: 1, clients: 5, operations: 400, lost_per_mille: 0 };
    let history = with_stale_read(&generate::cas_register(shape, 5), |_| vec![1, 2, 3, 4, 5]);
    let log = log(&as_edn(&history));
    let mut reports = Vec::new();
    for time_max in [2, 1_000_000] {
        let ticks = AtomicU64::new(0);
        let elapsed = || Duration::from_millis(ticks.fetch_add(1, Ordering::Relaxed));
        let time = Some(TimeLimit { time_max: Duration::from_millis(time_max), elapsed: &elapsed });
        let effort = Effort { time, ..Effort::default() };
        let question = Question { effort, ..question(Models::Usual) };
        let answer = judge(&log, &question).expect("a history of a register");
        assert_eq!(answer.worst(), Worst::Broken, "the verdict itself was in time");
        reports.push((report(&log, &answer, 80), ticks.into_inner()));
    }
    let [(hasty, ticks), (patient, _)] = &reports[..] else { panic!("two reports") };
    let hasty = hasty.replace('\n', " ");
    assert!(hasty.contains("(fewer may be; the search was cut short)"), "{hasty}");
    assert!(*ticks < 40, "the clock was read {ticks} times, and the time had long been over");
    assert!(!patient.contains("fewer may be"), "{patient}");
}

#[test]
fn a_read_of_the_transactions_own_later_write_breaks_read_committed() {
    let futures = [
        "[[:r :a [6]] [:append :a 6]]",
        "[[:r :a [6]] [:r :a []] [:append :a 6]]",
        "[[:append :a 5] [:r :a [5 6]] [:append :a 6]]",
        "[[:append :a 5] [:r :a [6 5]] [:append :a 6]]",
        "[[:r :a 6] [:w :a 6]]",
        "[[:w :a 5] [:r :a 6] [:w :a 6]]",
        "[[:r :a 6] [:w :a 6] [:w :a 7]]",
    ];
    for transaction in futures {
        let (answer, report) = judged(transaction, Models::All);
        assert_eq!(boundary(&answer), ["", "read-committed"], "{report}");
        assert!(answer.anomalies.iter().any(|it| it.name.special == Some("future read")), "{report}");
    }
    // A read of an own write that is past contradicts only the transaction itself.
    let (answer, report) = judged("[[:w :a 5] [:w :a 6] [:r :a 5]]", Models::All);
    assert_eq!(boundary(&answer), ["read-committed", "read-atomic"], "{report}");
}

#[test]
fn an_initial_value_is_suggested_only_if_it_explains_the_history() {
    let keyed =
        "{:process 0 :type :invoke :f :get :key 1}\n{:process 0 :type :ok :f :get :key 1 :value \"a b\"}";
    let cases = [
        (register("0 r 88, 0 w 3, 1 r 3"), Some("88")),
        (register("0 r 88, 0 w 88"), Some("88")),
        (edn(0, "cas", "[4 5]", "true"), Some("4")),
        (edn(0, "add", "2", "2") + &edn(0, "read", "nil", "12"), Some("10")),
        (edn(0, "txn", "[[:r :x nil]]", "[[:r :x 7]]"), Some("7")),
        (keyed.to_owned(), Some("'a b'")),
        (register("0 w 3, 0 r 88"), None),
        (register("0 r 88, 0 r 89"), None),
        (register("0 w 1, 0 w 2, 1 r 1"), None),
    ];
    for (text, value) in cases {
        let (answer, report) = judged(&text, Models::Usual);
        let suggested =
            answer.assumptions.iter().find_map(|it| it.split_once("--initial ")?.1.strip_suffix('.'));
        assert_eq!((answer.worst(), suggested), (Worst::Broken, value), "{report}");
        assert!(!report.replace('\n', " ").contains("order: ."), "{report}");
    }
}

/// Operations of a queue that follow one another: `+1` enqueues, `-1` dequeues, `-nil` finds it
/// empty.
fn queue(operations: &str) -> String {
    let operation = |word: &str| match word.split_at(1) {
        ("+", value) => edn(0, "enqueue", value, value),
        (_, value) => edn(1, "dequeue", "nil", value),
    };
    operations.split(' ').map(operation).collect()
}

#[test]
fn each_violation_of_a_queue_is_explained_by_a_few_operations() {
    let cases = [
        ("-9", &[6][..], "no client had begun to enqueue"),
        ("-8 -8", &[6], "no client had begun to enqueue"),
        ("+4 -4 -4", &[7, 8], "happened twice"),
        ("+4 +5 -5 -4", &[6, 7, 8], "`enqueue 4` returned before `enqueue 5` was invoked"),
        ("+4 -nil -4", &[6, 7], "The value of `enqueue 4` was in the queue"),
    ];
    for (end, core, reason) in cases {
        let (answer, report) = judged(&queue(&format!("+1 +2 -1 +3 -2 -3 {end}")), Models::Usual);
        assert_eq!(answer.findings[0].core.as_ref().map(|core| &core.operations[..]), Some(core), "{report}");
        assert_contains(&report.replace("\n  ", " "), reason);
        assert_contains(&report, "Everything before it can be explained");
    }
}

#[test]
fn dequeues_in_flight_are_counted_against_the_values_that_are_ahead() {
    let in_flight = "{:process 2 :type :invoke :f :dequeue}\n";
    let text =
        queue("+1 +2 -1 +3 -2 -3 +4 +5 +6") + in_flight + &queue("-6") + "{:process 2 :type :ok :value 5}";
    let report = judged(&text, Models::Usual).1.replace("\n  ", " ");
    assert_contains(&report, "2 values were ahead in the queue");
    assert_contains(&report, "can have removed only 1 of them");
}

#[test]
fn a_long_queue_of_many_clients_needs_no_search() {
    let history = generate::queue(Shape { seed: 1, clients: 10, operations: 10_000, lost_per_mille: 20 });
    let no_steps = synod_check::linearizability::Limits { steps_max: 0, configurations_max: 1 };
    let spec = synod_check::specification::Queue::default();
    assert!(synod_check::linearizability::check_within(&spec, &history, no_steps).is_linearizable());
}
