//! `synod check` as a process: verdicts, exit codes and written files.

use crate::machine::{Machine, Outcome};

/// A register whose last read returns an overwritten value. The read in line 5 is irrelevant.
const STALE: &str = "\
{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process 1, :type :invoke, :f :write, :value 2}
{:process 1, :type :ok, :f :write, :value 2}
{:process 2, :type :invoke, :f :read, :value nil}
{:process 2, :type :ok, :f :read, :value 2}
{:process 0, :type :invoke, :f :read, :value nil}
{:process 0, :type :ok, :f :read, :value 1}
";

/// Lists: two transactions that each read the other's write.
const CYCLE: &str = "\
[{:process 0, :type :ok, :value [[:append :x 1] [:r :y [7]]]}
 {:process 1, :type :ok, :value [[:append :y 7] [:r :x [1]]]}]
";

/// A correct queue.
const QUEUE: &str = "\
{\"synod_history\":1,\"spec\":\"queue\"}
{\"t\":1,\"client\":1,\"type\":\"invoke\",\"f\":\"enqueue\",\"value\":5}
{\"t\":2,\"client\":1,\"type\":\"ok\"}
{\"t\":3,\"client\":2,\"type\":\"invoke\",\"f\":\"dequeue\"}
{\"t\":4,\"client\":2,\"type\":\"ok\",\"value\":5}
";

/// A machine with the history in the file `history`.
fn with(history: &str) -> Machine {
    let machine = Machine::new();
    std::fs::write(machine.path("history"), history).expect("a file");
    machine
}

fn check(history: &str, flags: &str) -> Outcome {
    with(history).run(&format!("synod check - {flags} <history"))
}

/// The report of a check that must end with this code. Every report fits into 80 columns.
fn report(history: &str, flags: &str, expected: i32) -> String {
    let (code, output, errors) = check(history, flags);
    assert_eq!(code, expected, "{output}{errors}");
    assert!(output.lines().all(|line| line.chars().count() <= 80), "{output}");
    output
}

#[test]
fn what_is_kept_is_0() {
    let (code, output, note) = check(QUEUE, "");
    assert_eq!((code, output.as_str()), (0, "Kept: linearizability.\n"));
    assert!(note.starts_with("(queue, 2 operations of 2 processes, JSON lines; "), "{note}");
}

#[test]
fn what_is_broken_is_1_and_explained() {
    assert_eq!(
        report(STALE, "", 1),
        "\
Broken: linearizability. `read → 1` of process 0 (lines 7-8) cannot have taken
effect at any moment between its invocation and its return.

These 3 operations are impossible already, whether the other one took effect at
any time after its invocation or never:
  lines 1-2  process 0  write 1
  lines 3-4  process 1  write 2
  lines 7-8  process 0  read → 1  <- cannot be placed

It fails in every state that was possible when it returned:
- Where the state was 2, it would have read 2.

Everything before it can be explained, for example in this order: write 1 (line
1), write 2 (line 3), read → 2 (line 5).
"
    );
}

#[test]
fn what_nobody_can_tell_is_2() {
    let output = report(QUEUE, "--model serializable", 2);
    assert!(output.starts_with("Unknown: serializability, because "), "{output}");
}

/// Without answers nothing is known about the store, which is not a success.
#[test]
fn what_was_never_answered_is_2() {
    let output = report(&STALE.replace(":ok", ":info"), "", 2).replace('\n', " ");
    let expected = "Unknown: linearizability, because of 4 operations none was answered";
    assert!(output.starts_with(expected), "{output}");
}

/// Assumptions are printed below the verdict and do not change the exit code.
#[test]
fn what_was_taken_for_granted_is_said() {
    let output = report(&STALE.split_inclusive('\n').take(4).collect::<String>(), "", 0);
    assert!(output.contains("\nNothing was read"), "{output}");
}

#[test]
fn what_is_no_history_is_64() {
    for (history, arguments, expected) in [
        (STALE, "- --model strong", "no consistency model is called \"strong\""),
        (STALE, "- --spec stack", "invalid value 'stack'"),
        (STALE, "- --spec queue", "line 1, column 1: expected enqueue or dequeue"),
        ("{:process 0, :type :begin}", "-", "line 1, column 1: expected `:type` to be :invoke"),
        ("once upon a time", "-", "expected a history"),
        ("", "-", "an empty file"),
        ("", "no-such-file.edn", "cannot read no-such-file.edn"),
    ] {
        with(history).fails(&format!("synod check {arguments} <history"), 64, expected);
    }
}

#[test]
fn all_models_are_summed_up() {
    let said = report(STALE, "--model all", 1);
    assert!(
        said.starts_with("Strongest kept: sequential consistency.\nWeakest broken: linearizability.\n"),
        "{said}"
    );
    assert!(said.contains("PRAM (FIFO) consistency  kept\n"), "{said}");
    assert!(said.contains("<- cannot be placed"), "{said}");
}

#[test]
fn anomalies_of_transactions_have_names_and_witnesses() {
    report(CYCLE, "", 1);
    let said = report(CYCLE, "--model all", 1);
    for expected in [
        "Weakest broken: read committed.",
        "Broken: read committed. G1c: information flowed in a cycle (T0, T1).",
        "T0  line 1  process 0  append x 1, r y [7]",
        "So T0 would come before itself.",
    ] {
        assert!(said.contains(expected), "expected {expected:?} in:\n{said}");
    }
}

#[test]
fn json_is_one_document() {
    let (code, output, _) = check(STALE, "--json");
    assert_eq!(code, 1);
    let document: serde_json::Value = serde_json::from_str(&output).expect("a document");
    assert_eq!(document["schema"], "synod-check/1");
    assert_eq!(document["verdict"], "broken");
    assert_eq!(document["spec"], "register");
    assert_eq!(document["operations"], 4);
    let found = &document["models"][0];
    assert_eq!((&found["model"], &found["verdict"]), (&"linearizable".into(), &"broken".into()));
    assert_eq!(found["core"]["operations"][2]["operation"], "read → 1");
    assert_eq!(found["core"]["operations"][2]["line"], 7);
}

#[test]
fn pages_and_pictures_need_nothing_else() {
    let machine = with(STALE);
    assert_eq!(machine.run("synod check history --html page --svg picture").0, 1);
    let [page, picture] = ["cat page", "cat picture"].map(|script| machine.ok(script));
    assert!(!page.contains("http:") && !page.contains("https:") && !page.contains("{{"), "{page}");
    assert!(page.contains("cannot be placed") && picture.contains("class=\"bar problem core\""));
    assert_eq!(picture.matches("http").count(), 1, "the name of SVG and no other address");
    machine.fails("synod check history --html no/such/x.html", 70, "cannot write no/such/x.html");
}

#[test]
fn the_shell_knows_the_command() {
    let script = Machine::new().ok("synod completions bash");
    assert!(script.contains("synod__subcmd__check") && script.contains("causal-memory"), "no word of check");
}

#[test]
fn a_report_of_etcds_robustness_tests_is_read_from_its_folder_or_its_files() {
    let put = r#"{"ClientId":1,"Call":1,"Return":2,"Output":{"Txn":{"Results":[{}]},"Revision":2},"Input":{"Type":"txn",
        "Txn":{"OperationsOnSuccess":[{"Type":"put-operation","Put":{"Key":"k","Value":{"Value":"v"}}}]}}}"#;
    let stale = r#"{"ClientId":2,"Call":3,"Return":4,"Output":{"Range":{"KVs":[]},"Revision":1},
        "Input":{"Type":"range","Range":{"Start":"k"},"Txn":null}}"#;
    let machine = with(STALE);
    for (client, text) in [("client-1", put), ("client-2", stale)] {
        let folder = machine.path("report").join(client);
        std::fs::create_dir_all(&folder).expect("a folder");
        std::fs::write(folder.join("operations.json"), text).expect("a file");
    }
    for files in ["report", "report/client-1/operations.json report/client-2"] {
        let (code, output, errors) = machine.run(&format!("synod check {files}"));
        assert!(code == 1 && output.contains("process 2 in client-2"), "{output}{errors}");
    }
    for (files, part) in [(".", "client-*/operations.json"), ("history report", "can be checked together")] {
        let (code, _, errors) = machine.run(&format!("synod check {files}"));
        assert!(code == 64 && errors.contains(part), "{errors}");
    }
}
