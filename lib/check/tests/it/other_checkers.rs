//! The files of etcd's robustness tests and of isolation checkers, and tables in CSV.

use synod_check::format::{EtcdReport, Log, read};
use synod_check::judge::{Models, Worst, judge, report};
use synod_check::model::Model;

use crate::support::{assert_contains, boundary, is, judged, log, question};

fn refusal(text: &str) -> String {
    read(text.as_bytes(), |_| {}).expect_err(text).to_string()
}

/// An operation of etcd's robustness tests that takes five nanoseconds.
fn operation(client: u64, call: u64, input: &str, output: &str) -> String {
    let end = call + 5;
    format!(
        "{{\"ClientId\":{client},\"Input\":{{{input}}},\n\"Call\":{call},\"Output\":{{{output}}},\"Return\":{end}}}\n"
    )
}

fn put(value: &str) -> String {
    format!(r#"{{"Type":"put-operation","Put":{{"Key":"k","Value":{{"Value":"{value}"}},"LeaseID":7}}}}"#)
}

fn txn(conditions: &str, success: &str) -> String {
    format!(r#""Type":"txn","Txn":{{"Conditions":[{conditions}],"OperationsOnSuccess":[{success}]}}"#)
}

fn changed(revision: u64) -> String {
    format!(r#""Txn":{{"Failure":false,"Results":[{{"KVs":null}}]}},"Revision":{revision},"Error":"""#)
}

const GET: &str = r#""Type":"range","Range":{"Start":"k","End":"","Limit":0,"Revision":0},"Txn":null"#;

fn found(pair: &str, revision: u64) -> String {
    format!(r#""Range":{{"KVs":[{{"Key":"k",{pair}}}],"Count":1}},"Revision":{revision}"#)
}

/// The files of a writer and of a reader, whose read finds `pair` at `revision`.
fn clients(pair: &str, revision: u64) -> [String; 2] {
    let writer = [
        operation(1, 10, r#""Type":"leaseGrant","LeaseGrant":{"LeaseID":7}"#, r#""Revision":1"#),
        operation(1, 20, &txn("", &put("a")), &changed(2)),
        operation(1, 30, &txn("", &put("b")), r#""Error":"context deadline exceeded""#),
        operation(
            3,
            40,
            &txn(r#"{"Key":"k","ExpectedVersion":2}"#, &put("twenty bytes or more.")),
            &changed(4),
        ),
        operation(3, 70, r#""Type":"leaseRevoke","LeaseRevoke":{"LeaseID":7}"#, r#""Revision":5"#),
    ];
    let old = r#""Type":"range","Range":{"Start":"k","Revision":2}"#;
    let reader = [
        operation(2, 50, GET, &found(pair, revision)),
        operation(2, 60, old, &found(r#""Value":{"Value":"a"},"ModRevision":2"#, 4)),
        operation(2, 80, GET, r#""Range":{"KVs":[],"Count":0},"Revision":5"#),
    ];
    [writer.concat(), reader.concat()]
}

fn together(files: &[String]) -> Log {
    let mut all = EtcdReport::default();
    for (number, file) in files.iter().enumerate() {
        all.add(&format!("client-{number}"), file.as_bytes()).expect("it is an operations.json");
    }
    all.finish().expect("the clients agree")
}

/// The FNV-1a hash of the long value.
const LATEST: &str = r#""Value":{"Hash":529686589},"ModRevision":4"#;

#[test]
fn the_clients_of_a_robustness_test_are_judged_together() {
    let cases = [
        (LATEST.to_owned(), 4, Worst::Kept),
        (format!("{LATEST},\"Version\":3"), 4, Worst::Kept),
        (format!("{LATEST},\"Version\":2"), 4, Worst::Broken),
        (r#""Value":{"Hash":1},"ModRevision":4"#.to_owned(), 4, Worst::Broken),
        (r#""Value":{"Value":"a"},"ModRevision":2"#.to_owned(), 2, Worst::Broken),
    ];
    for (pair, revision, expected) in cases {
        let files = clients(&pair, revision);
        let log = together(&files);
        let answer = judge(&log, &question(Models::Usual)).expect("the requests are those of an etcd");
        let text = report(&log, &answer, 200);
        assert_eq!(answer.worst(), expected, "{text}");
        assert_contains(&text, "not judged: lease grants (1), reads at old revisions (1).");
        assert!(expected == Worst::Kept || text.contains("of process 2 in client-1 (line 1)"), "{text}");
        is(&files.concat(), expected);
    }
}

#[test]
fn one_client_of_several_proves_no_violation() {
    let [_, reader] = clients(LATEST, 4);
    let (answer, text) = judged(&reader, Models::Usual);
    assert_eq!(answer.worst(), Worst::Unknown);
    assert_contains(&text.replace('\n', " "), "operations.json of all clients");
    assert_contains(&refusal(r#"{"Request":{"Key":"k","WithPrefix":true},"Responses":[]}"#), "a watch.json");
    assert_contains(
        &refusal(&reader.replace("\"Call\":80", "\"Call\":\"x\"")),
        "line 5, column 1: expected \"Call\"",
    );
}

/// One write skew, with an aborted write that nobody reads, in each notation.
const SKEWS: [(&str, &str); 6] = [
    ("the text of Plume and PolySI", "r(1,0,0,0)\nr(2,0,1,1)\nw(2,1,0,0)\nw(1,9,1,-1)\nw(1, 1, 1, 1)\r\n"),
    ("AWDIT's text", "w 1 0\n-----\nr 1 0\nr 2 0\nw 2 1\n=====\nr 1 0\nr 2 0\nw 1 1"),
    ("dbcop's text", "// skew\n[x==? y:=1]\n---\n[x:=9]! [y==? x:=1]\n"),
    (
        "dbcop's JSON",
        r#"[[{"events":[{"Read":{"variable":0,"version":null}},{"Write":{"variable":1,"version":1}}],"committed":true}],
            [{"events":[["w",0,9]],"committed":false},{"events":[["r",1,null],["w",0,2]],"committed":true}]]"#,
    ),
    (
        "dbcop's JSON",
        r#"{"params":{"id":0},"info":"","data":[[{"events":[["r",0,0],["w",1,1]],"committed":true}],[{"events":[
            {"write":false,"variable":1,"value":0,"success":true},{"write":true,"variable":0,"value":2,"success":true}
            ],"success":true}]]}"#,
    ),
    ("CSV", "session,txn,op,key,value\n0,a,r,x,\n1,b,r,y,\n0,a,w,y,1\n1,b,w,x,1\n1,c,w,x,9\n1,c,abort,,\n"),
];

#[test]
fn a_write_skew_is_found_in_the_notation_of_each_isolation_checker() {
    for (notation, text) in SKEWS {
        let (answer, report) = judged(text, Models::All);
        assert_eq!(log(text).notation(), notation);
        assert_eq!(
            boundary(&answer),
            ["strong-session-snapshot-isolation", "serializable"],
            "{report}\n{text}"
        );
    }
}

#[test]
fn sessions_without_times_claim_no_order_in_real_time() {
    // By the order of the lines, the last read would be stale.
    let text = "[x:=1]\n---\n[y:=1] [y:=2] [x==?]\n";
    assert_eq!(boundary(&is(text, Worst::Kept)), ["strong-session-serializable", ""]);
    let strict = || Models::These(vec![Model::StrictSerializable]);
    assert_eq!(judged(text, strict()).0.worst(), Worst::Unknown);
    assert_eq!(boundary(&judged("[x:=1] [x==?]", strict()).0), ["", "strict-serializable"]);
    assert_contains(&judged("w(1,9,0,-1)\nr(1,9,1,0)\n", Models::Usual).1, "G1a");
}

#[test]
fn a_table_is_read_as_spreadsheets_save_it() {
    let tables = [
        "process,f,value,start,end\n0,write,1,0.5,1.5\n1,read,LAST,2,2.5\n2,write,7,2.25,\n",
        "\u{feff}sep=;\r\nMy test;;;;\r\n;;;;\r\nProcess;Op;Value;Start (s);End (s);\r\n0;Write;1;0,5;1,5;\r\n\r\n1;Read;LAST;2;2,5;",
        "\"client\"\t\"op\"\t\"arg\"\t\"result\"\t\"call\"\t\"return\"\n0\twrite\t1\t\t1\t2\n# a comment\n1\tread\t\t\"LAST\"\t3\t4\n",
        "process,type,f,value\r0,invoke,cas,\"[null, 1]\"\r0,ok,cas,TRUE\r1, invoke, read,\r1, ok, read, LAST\r",
    ];
    for table in tables {
        assert_eq!(log(table).notation(), "CSV");
        is(&table.replace("LAST", "1"), Worst::Kept);
        is(&table.replace("LAST", ""), Worst::Broken);
    }
}

#[test]
fn no_line_of_a_table_is_dropped_in_silence() {
    for (mark, end) in [('#', "\n"), ('`', "\r\n"), ('#', "\r")] {
        let rows =
            ["key,client,op,value,start,end", "* a note, in short", "*a,1,write,1,1,2", "*a,2,read,,3,4"];
        let remarks =
            is(&rows.join(end).replace('*', &mark.to_string()), Worst::Broken).assumptions.join(" ");
        if end != "\r" {
            assert_contains(&remarks, "Line 2 is skipped as a title or a comment.");
            assert_contains(&remarks, "Line 3 and 1 more begin like comments, but count as rows");
        }
    }
    let answer =
        is("1,write,2,0,1\nclient,op,value,start,end\n#N/A,write,1,1,4\n#N/A,read,1,2,3\n", Worst::Kept);
    assert_contains(&answer.assumptions.join(" "), "Line 1 is skipped");
}

#[test]
fn a_mistake_is_named_with_its_line_and_its_column() {
    let cases = [
        ("w(1,2,0,3)\nr(1,2,0)\n", "line 2, column 8: expected `r(key,value,session,transaction)`"),
        ("w 0 1\n=====\nx 0 1\n", "line 3, column 1: expected `r key value`"),
        ("[x:=1 y=2]\n", "line 1, column 8: expected `:=` for a write"),
        (
            "[[{\"events\":[],\"committed\":true},\n {\"events\":[{}],\"committed\":true}]]",
            "line 2, column 2: expected an event",
        ),
        ("process,type,f,value\n0,invoke,cas,[1,2]\n", "line 2, column 17: expected 4 cells"),
        (
            "process,f,value,start,end\n0,read,1,1.7E+18,2\n",
            "line 2, column 10: expected a time with all its digits",
        ),
        (
            "process,f,value,start,end\n0,read,\"1,1,2\n",
            "line 2, column 8: expected a cell with a closing quote",
        ),
        ("process,f,value\n0,read,1\n", "line 1, column 1: expected a column `type`"),
        (
            "process,f,value,start,end\n0,,1,1e-05,2\n",
            "line 2, column 3: expected a value in the column \"f\"",
        ),
        ("0,invoke,read,\n", "a CSV whose first row names its columns"),
    ];
    for (text, expected) in cases {
        assert_contains(&refusal(text), expected);
    }
}

#[test]
fn no_corruption_of_these_files_makes_the_reader_panic() {
    let robustness = clients(LATEST, 4)[1].clone();
    for text in SKEWS.map(|(_, text)| text).into_iter().chain([robustness.as_str()]) {
        for (position, instead) in (0..text.len()).zip(b"]\",\n\xff-".iter().cycle()) {
            let mut bytes = text.as_bytes().to_vec();
            bytes[position] = *instead;
            let errors = [&bytes[..], &bytes[..position]].map(|bytes| read(bytes, |_| {}).err());
            assert!(errors.iter().flatten().all(|error| error.fault().is_some()), "{errors:?}");
        }
    }
}
