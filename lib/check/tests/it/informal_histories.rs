//! Histories as people write them without Jepsen: with other names, terse results, or lines out of
//! order. Each gets the correct verdict, or is rejected with what was expected.

use synod_check::format::{Object, read};
use synod_check::judge::{Answer, Models, Worst, judge};

use crate::support::{assert_contains, edn, is, question};

fn judged(text: &[u8]) -> Result<Answer, String> {
    let log = read(text, |_| {}).map_err(|error| error.to_string())?;
    judge(&log, &question(Models::Usual)).map_err(|error| error.to_string())
}

#[track_caller]
fn is_refused(text: &str, expected: &[&str]) {
    let error = judged(text.as_bytes()).expect_err("expected a refusal");
    assert!(expected.iter().all(|part| error.contains(part)), "expected {expected:?}, found:\n{error}");
}

/// Lines of JSON: `{"a":1}` from `a:1`.
fn lines(text: &str) -> String {
    let line = |line: &str| {
        let members: Vec<String> = line
            .split_whitespace()
            .map(|member| {
                let (name, value) = member.split_once(':').expect("a name and a value");
                let is_plain = value.starts_with(['"', '[', '{', '-'])
                    || value.starts_with(|first: char| first.is_ascii_digit())
                    || matches!(value, "null" | "true" | "false");
                if is_plain { format!("\"{name}\":{value}") } else { format!("\"{name}\":\"{value}\"") }
            })
            .collect();
        format!("{{{}}}\n", members.join(","))
    };
    text.lines().map(str::trim).filter(|text| !text.is_empty()).map(line).collect()
}

/// A write of 1, then a write of 2, then a read of `read`: 2 is correct.
const NAMES: &[(&str, &str)] = &[
    ("as Jepsen writes it", "process:P type:invoke f:F value:V|process:P type:ok f:F value:A"),
    ("client", "client:P type:invoke f:F value:V|client:P type:ok f:F value:A"),
    ("short names", "p:P type:invoke f:F v:V|p:P type:ok f:F v:A"),
    ("pid and op", "pid:P type:invoke op:F value:V|pid:P type:ok op:F value:A"),
    (
        "thread and function",
        "thread:t-P type:call function:F arg:V|thread:t-P type:return function:F result:A",
    ),
    ("node", "node:nP event:invoke op:F value:V|node:nP event:ok op:F value:A"),
    ("in capitals", "ClientId:P Type:INVOKE Op:F Value:V|ClientId:P Type:OK Op:F Value:A"),
    ("an id each", "id:# type:invoke f:F value:V|id:# type:ok f:F value:A"),
    ("an id and nothing else", "request_id:# type:request op:F arg:V|request_id:# type:response result:A"),
    ("a status", "client:P event:request op:F value:V|client:P event:response op:F value:A status:ok"),
    ("a map within", "worker:P type:invoke op:{\"name\":0,\"f\":\"F\",\"value\":V}|worker:P type:ok value:A"),
    ("no process", "type:invoke f:F value:V|type:ok f:F value:A"),
    (
        "one number for a question and its answer",
        "index:# type:invoke f:F value:V|index:# type:ok f:F value:A",
    ),
];

#[test]
fn other_names_say_the_same() {
    for (what, form) in NAMES {
        for (last, expected) in [(2, Worst::Kept), (1, Worst::Broken)] {
            let operations =
                [(0, "write", "1", "1"), (1, "write", "2", "2"), (2, "read", "null", &*last.to_string())];
            let mut text = String::new();
            for (number, (process, function, argument, result)) in operations.into_iter().enumerate() {
                let named = form.replace('P', &process.to_string()).replace('#', &number.to_string());
                let named =
                    named.replace(":F", &format!(":{function}")).replace("\"F\"", &format!("\"{function}\""));
                text += &named
                    .replace(":V", &format!(":{argument}"))
                    .replace(":A", &format!(":{result}"))
                    .replace('|', "\n");
                text.push('\n');
            }
            assert_eq!(is(&lines(&text), expected).object, Object::Register, "{what}");
        }
    }
}

// Guarantee (checkers): A response is matched to the invocation for the same key.
/// The responses come in a different order than the requests, and name only their key.
#[test]
fn an_answer_ends_the_question_about_its_key() {
    let text = |who: [&str; 4]| {
        lines(&format!(
            "type:invoke f:write key:p value:1 {0}
             type:ok f:write key:p value:1 {0}
             type:invoke f:write key:q value:2 {0}
             type:ok f:write key:q value:2 {0}
             type:invoke f:read key:p {0}
             type:invoke f:read key:q {1}
             type:ok f:read key:q value:2 {2}
             type:ok f:read key:p value:1 {3}",
            who[0], who[1], who[2], who[3]
        ))
    };
    for who in
        [["", "", "", ""], ["client:0", "client:1", "client:1", "client:0"], ["client:0", "client:1", "", ""]]
    {
        is(&text(who), Worst::Kept);
        is(
            &text(who).replacen(
                "\"value\":2}\n{\"type\":\"ok\",\"f\":\"read\"",
                "\"value\":3}\n{\"type\":\"ok\",\"f\":\"read\"",
                1,
            ),
            if who[2].is_empty() { Worst::Broken } else { Worst::Kept },
        );
    }
    // One that contradicts its own process is refused.
    is_refused(
        &lines("client:0 type:invoke f:read key:p\nclient:0 type:ok f:read key:q value:1"),
        &["line 2", "the end of the read of line 1"],
    );
}

// Guarantee (checkers): A history is rejected if a response matches two different invocations.
#[test]
fn an_answer_that_fits_two_questions_is_refused_with_their_lines() {
    is_refused(
        &lines("type:invoke f:write value:1\ntype:invoke f:write value:2\ntype:ok f:write"),
        &["line 3", "`process`", "write of line 1", "write of line 2"],
    );
    // The value tells them apart.
    is(&lines("type:invoke f:write value:1\ntype:invoke f:write value:2\ntype:ok f:write value:2\ntype:ok f:write value:1
               type:invoke f:read\ntype:ok f:read value:1"), Worst::Kept);
}

/// Two concurrent reads without a process: it matters only sometimes which of them was answered.
#[test]
fn questions_that_are_the_same_leave_open_when_they_were_asked() {
    let text = |between: &str, one: i32, other: i32| {
        lines(&format!(
            "type:invoke f:write value:1\ntype:ok f:write value:1\ntype:invoke f:read\n{between}
             type:invoke f:read\ntype:ok f:read value:{one}\ntype:ok f:read value:{other}"
        ))
    };
    is(&text("", 1, 1), Worst::Kept);
    is(&text("", 1, 3), Worst::Broken);
    let write = "type:invoke f:write value:2\ntype:ok f:write value:2";
    is(&text(write, 2, 2), Worst::Kept);
    // The read that was invoked first may have seen 1, but not both reads.
    let answer = is(&text(write, 1, 2), Worst::Unknown);
    let reason = format!("{:?}", answer.findings[0].judgement);
    assert!(reason.contains("line 3") && reason.contains("line 6"), "{reason}");
}

/// A client that invokes again got no response; a client with two responses had two requests.
#[test]
fn missing_answers_leave_operations_open() {
    is(
        &lines(
            "client:1 type:invoke f:write value:1\nclient:1 type:invoke f:read\nclient:1 type:ok f:read value:1",
        ),
        Worst::Kept,
    );
    let given_up = |last: i32| {
        lines(&format!(
            "client:1 type:invoke f:write value:1\nclient:1 type:ok f:write value:1\nclient:2 type:invoke f:read
             client:1 type:invoke f:write value:2\nclient:1 type:ok f:write value:2
             client:2 type:invoke f:read\nclient:2 type:ok f:read value:{last}"
        ))
    };
    is(&given_up(2), Worst::Kept);
    is(&given_up(1), Worst::Broken);
    let both = given_up(1) + &lines("client:2 type:ok f:read value:2");
    is(&both, Worst::Unknown);
    is(&both.replace("\"f\":\"read\",\"value\":1", "\"f\":\"read\",\"value\":2"), Worst::Kept);
}

/// Single writes, and a read of all of them.
#[test]
fn what_an_object_is_follows_from_all_its_operations() {
    let text = |read: &str| {
        format!(
            "{{:type :invoke, :f :write, :value 5, :process 0}} {{:type :ok, :f :write, :value 5, :process 0}}
             {{:type :invoke, :f :write, :value 6, :process 0}} {{:type :ok, :f :write, :value 6, :process 0}}
             {{:type :invoke, :f :read, :value nil, :process 1}} {{:type :ok, :f :read, :value {read}, :process 1}}"
        )
    };
    assert_eq!(is(&text("#{5 6}"), Worst::Kept).object, Object::Set);
    assert_eq!(is(&text("[6 5]"), Worst::Kept).object, Object::Set);
    is(&text("#{6}"), Worst::Broken);
    is(&text("6"), Worst::Kept);
    assert_eq!(
        is(&text("[5 6]").replace("5, :p", "[5 6], :p").replace("6, :p", "[5 6], :p"), Worst::Kept).object,
        Object::Register
    );
    let mixed =
        text("#{5 6}") + "{:type :invoke, :f :read, :process 1} {:type :ok, :f :read, :value 6, :process 1}";
    is_refused(&mixed, &["--spec", "line 3"]);
}

#[test]
fn values_may_be_texts_of_numbers_and_of_nothing() {
    let text = |first: &str, read: &str| {
        lines(&format!(
            "client:1 type:invoke f:read\nclient:1 type:ok f:read value:{first}
             client:1 type:invoke f:write value:5\nclient:1 type:ok f:write value:OK
             client:1 type:invoke f:read\nclient:1 type:ok f:read value:{read}"
        ))
    };
    for (first, read, expected) in [
        ("null", "5", Worst::Kept),
        ("null", "\"5\"", Worst::Kept),
        ("nil", "\"5\"", Worst::Kept),
        ("None", "5.0", Worst::Kept),
        ("null", "\"6\"", Worst::Broken),
        ("nil", "nil", Worst::Broken),
    ] {
        is(&text(first, read), expected);
    }
    // Both values were written.
    let both =
        text("null", "\"5\"") + &lines("client:1 type:invoke f:write value:\"5\"\nclient:1 type:ok f:write");
    is(&both, Worst::Broken);
}

#[test]
fn a_value_may_be_a_map_with_its_key() {
    let text = lines(
        "client:1 type:invoke f:write value:{\"key\":\"x\",\"value\":1}
         client:1 type:ok f:write value:{\"key\":\"x\",\"value\":1}
         client:1 type:invoke f:cas value:{\"key\":\"x\",\"old\":1,\"new\":2}
         client:1 type:ok f:cas value:true
         client:1 type:invoke f:read value:{\"key\":\"x\"}
         client:1 type:ok f:read value:{\"key\":\"x\",\"value\":2}",
    );
    is(&text, Worst::Kept);
    is(&text.replace("\"value\":2", "\"value\":1"), Worst::Broken);
    let swap = |answer: &str| {
        lines(&format!(
            "client:1 type:invoke op:cas old:0 new:1\nclient:1 type:ok op:cas {answer}
        client:1 type:invoke op:read\nclient:1 type:ok op:read value:0"
        ))
    };
    is(&swap("result:false"), Worst::Broken);
    is(&swap("result:true"), Worst::Broken);
}

#[test]
fn transactions_may_have_maps_for_parts() {
    let text = |read: i32| {
        format!(
            r#"{{"client":1,"type":"ok","txn":1,"f":"txn","value":[{{"op":"write","key":"x","value":1}},{{"op":"w","key":"y","value":1}}]}}
{{"client":2,"type":"ok","f":"txn","value":[{{"op":"read","key":"x","value":1}},{{"op":"r","key":"y","value":{read}}}]}}"#
        )
    };
    assert_eq!(is(&text(1), Worst::Kept).object, Object::ReadWrite);
    is(
        &text(1).replace("{\"op\":\"r\",\"key\":\"y\",\"value\":1}", "{\"op\":\"r\",\"key\":\"y\"}"),
        Worst::Broken,
    );
}

/// One line per operation, with both its times, in any order.
#[test]
fn a_whole_operation_may_stand_in_one_line() {
    let text = |read: i32, begin: &str, end: &str| {
        lines(&format!(
            "client:3 op:read result:{read} {begin}:40 {end}:50
             client:1 op:write value:1 {begin}:0 {end}:10
             client:2 op:write value:2 {begin}:20 {end}:30"
        ))
    };
    for (begin, end) in
        [("start", "end"), ("call", "return"), ("invoke_time", "complete_time"), ("startedAt", "finishedAt")]
    {
        is(&text(2, begin, end), Worst::Kept);
        is(&text(1, begin, end), Worst::Broken);
    }
    // The operation is concurrent with the second write, or has no response at all.
    is(&text(1, "start", "end").replace("40", "25"), Worst::Kept);
    is(
        &(text(7, "start", "end").replace("50", "null")
            + &lines("client:4 op:read result:2 start:60 end:70")),
        Worst::Kept,
    );
    is_refused(
        &lines(
            "client:1 op:write value:1 start:1 end:2000000000\nclient:1 op:read result:1 start:3 end:4000000000",
        ),
        &["one unit of time"],
    );
}

/// An end and a beginning at the same time may be in either order, except within one client.
#[test]
fn operations_that_touch_are_in_the_order_of_their_client_alone() {
    let text = |reader: i32| {
        lines(&format!(
            "client:1 op:write value:1 start:0 end:1\nclient:{reader} op:read result:null start:1 end:2
                        client:{reader} op:read result:1 start:3 end:4"
        ))
    };
    is(&text(2), Worst::Kept);
    is(&text(1), Worst::Broken);
}

// Guarantee (checkers): A verdict holds for every order of events that the file allows.
/// One client's log follows another's, so only the times give the order.
#[test]
fn times_tell_the_order_of_lines_that_stand_otherwise() {
    let text = |read: i32| {
        lines(&format!(
            "process:0 type:invoke f:write value:1 time:10
             process:0 type:ok f:write value:1 time:20
             process:0 type:invoke f:write value:2 time:50
             process:0 type:ok f:write value:2 time:60
             process:1 type:invoke f:read time:30
             process:1 type:ok f:read value:{read} time:40"
        ))
    };
    // The read is stale by the order of the lines, but not by their times.
    is(&text(1), Worst::Unknown);
    is(&text(3), Worst::Broken);
    // Indices settle the order.
    let mut number = 0;
    let numbered: String = text(1)
        .lines()
        .map(|line| {
            number += 1;
            format!("{},\"index\":{}}}\n", line.trim_end_matches('}'), [0, 1, 4, 5, 2, 3][number - 1])
        })
        .collect();
    let answer = is(&numbered, Worst::Kept);
    assert!(
        answer.assumptions.iter().any(|remark| remark.contains("indices counts")),
        "{:?}",
        answer.assumptions
    );
    // If the lines are reversed, as a database lists them, there is only one order.
    let backwards: Vec<&str> = numbered.lines().rev().collect();
    is(&backwards.join("\n"), Worst::Kept);
    let backwards: Vec<String> = text(1).lines().rev().map(str::to_owned).collect();
    is(&backwards.join("\n"), Worst::Kept);
}

#[test]
fn operations_that_overlap_only_by_their_times_are_not_passed_over() {
    let text = lines(
        "process:0 type:invoke f:write value:1 time:100
         process:0 type:ok f:write value:1 time:200
         process:1 type:invoke f:write value:2 time:110
         process:1 type:ok f:write value:2 time:190
         process:2 type:invoke f:read time:300
         process:2 type:ok f:read value:1 time:310",
    );
    is(&text, Worst::Unknown);
    // Where the lines decide, the report says so.
    let numbered =
        text.lines().zip(0..).map(|(line, index)| line.replace('}', &format!(",\"index\":{index}}}\n")));
    let concurrent = lines("process:7 type:invoke f:read time:1") + &text;
    let own = "{\"synod_history\":1}\n".to_owned() + &text.replace("process", "client").replace("time", "t");
    for text in [numbered.collect(), concurrent, own] {
        assert_contains(&is(&text, Worst::Broken).assumptions.join(" "), " times ");
    }
}

#[test]
fn a_swap_may_stand_beside_its_key() {
    for (expected, verdict) in [(1, Worst::Kept), (3, Worst::Broken)] {
        let swap = format!("[:a {expected} 2]");
        let text = edn(0, "write", "[:a 1]", "[:a 1]") + &edn(1, "cas", &swap, &swap);
        is(&(text + &edn(0, "read", "[:a nil]", "[:a 2]")), verdict);
    }
}

/// Clocks are read a moment before a line is written.
#[test]
fn times_that_go_back_a_little_contradict_nothing() {
    let text = lines(
        "process:0 type:invoke f:write value:1 time:10
         process:1 type:invoke f:read time:9
         process:0 type:ok f:write value:1 time:21
         process:1 type:ok f:read value:1 time:20",
    );
    assert_eq!(is(&text, Worst::Kept).assumptions, [] as [&str; 0]);
}

#[test]
fn files_are_read_however_they_were_saved() {
    let plain = lines(
        "client:1 type:invoke f:write value:1\nclient:1 type:ok f:write value:1
         client:2 type:invoke f:read\nclient:2 type:ok f:read value:2",
    );
    let array = format!("[{}]", plain.trim().replace('\n', ",\n"));
    for (what, text) in [
        ("lines", plain.clone()),
        ("an array", array.clone()),
        ("a comma too many", array.replace("}]", "},\n]")),
        ("commas within", plain.replace('}', ",}")),
        ("lines with commas", plain.replace('\n', ",\n")),
        ("lines of Windows", plain.replace('\n', "\r\n")),
        ("empty lines", plain.replace('\n', "\n\n")),
        ("a mark in front", format!("\u{feff}{plain}")),
    ] {
        for (text, expected) in
            [(text.clone(), Worst::Broken), (text.replace("\"value\":2", "\"value\":1"), Worst::Kept)]
        {
            let wide: Vec<u16> = text.trim_start_matches('\u{feff}').encode_utf16().collect();
            let marked = std::iter::once(0xfeff).chain(wide.iter().copied());
            let little: Vec<u8> = marked.clone().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.flat_map(u16::to_be_bytes).collect();
            let bare: Vec<u8> = wide.iter().copied().flat_map(u16::to_le_bytes).collect();
            for bytes in [text.into_bytes(), little, big, bare] {
                let answer = judged(&bytes).unwrap_or_else(|error| panic!("{what}: {error}"));
                assert_eq!(answer.worst(), expected, "{what}");
            }
        }
    }
}

#[test]
fn lines_that_stand_twice_count_once_if_they_say_when() {
    let text = |time: &str| {
        lines(&format!(
            "process:0 type:invoke f:write value:1 {time}1\nprocess:0 type:ok f:write value:1 {time}2
             process:0 type:invoke f:write value:2 {time}3\nprocess:0 type:ok f:write value:2 {time}4
             process:1 type:invoke f:read {time}5\nprocess:1 type:ok f:read value:1 {time}6"
        ))
    };
    for time in ["time:", "index:"] {
        let twice: String = text(time).lines().flat_map(|line| [line, "\n", line, "\n"]).collect();
        let answer = is(&twice, Worst::Broken);
        assert!(
            answer.assumptions.iter().any(|remark| remark.starts_with("Line 2 ")),
            "{:?}",
            answer.assumptions
        );
        is(&text(time).repeat(2), Worst::Broken);
    }
    let twice = lines("process:0 type:invoke f:write value:1\nprocess:0 type:invoke f:write value:1");
    is_refused(&twice, &["line 2", "line 1", "`time`"]);
}

#[test]
fn what_is_missing_is_named_with_what_is_there() {
    for (text, expected) in [
        ("client:1 type:invoke f:write what:1", "the argument of the write, as `value`"),
        (
            "client:1 type:invoke f:read\nclient:1 type:ok f:read found:1",
            "the result of the read, as `value`",
        ),
        ("client:1 f:write value:1", "an operation with a `:type`"),
        ("client:1 type:juggle f:write value:1", "`:type` to be :invoke"),
    ] {
        is_refused(&lines(text), &[expected, "line "]);
    }
}

// Guarantee (checkers): A history with almost no responses is not reported as consistent.
/// Nothing was answered, so nothing was found out.
#[test]
fn what_was_not_answered_is_not_kept() {
    let many = |function: &str, ending: &str, count: usize| -> String {
        (0..count)
            .map(|number| {
                lines(&format!(
                    "process:{number} type:invoke f:{function} value:{number}\nprocess:{number} type:{ending} f:{function} value:{number}"
                ))
            })
            .collect()
    };
    is(&many("write", "info", 50), Worst::Unknown);
    is(&many("write", "fail", 50), Worst::Unknown);
    is(&(many("write", "info", 50) + &many("write", "ok", 1)), Worst::Unknown);
    is(
        &(many("write", "ok", 50) + &lines("process:99 type:invoke f:read\nprocess:99 type:info f:read")),
        Worst::Unknown,
    );
    // Without reads the history is kept, which proves little.
    let answer = is(&many("write", "ok", 50), Worst::Kept);
    assert!(answer.assumptions[0].contains("Nothing was read"), "{:?}", answer.assumptions);
    is(&many("write", "info", 5).replace("\"info\"", "\"ok\""), Worst::Kept);
}
