//! Parses the script of `synod txn`. It has three sections, each ended by an empty line: the
//! comparisons, the requests if all of them hold, and the requests otherwise.

use std::io::BufRead;

use clap::{Parser, Subcommand};
use synod_api::etcdserverpb::request_op::Request;
use synod_api::etcdserverpb::{RequestOp, TxnRequest};
use synod_cli_support::Failure;

use super::{compare, words};
use crate::commands::{del, get, put};

/// The largest script, in bytes: more than any server accepts by default.
const SCRIPT_BYTES_MAX: u64 = 64 << 20;

/// Reads a script. `begin` is called with a prompt before each section, and `at` turns times into
/// revisions. Errors name the line.
pub fn read(
    input: impl BufRead,
    mut begin: impl FnMut(&str),
    at: get::LookUp<'_>,
) -> Result<TxnRequest, String> {
    let mut lines = Lines { input: input.take(SCRIPT_BYTES_MAX), number: 0 };
    begin("compares:");
    let compare = lines.section("the comparisons", |line| compare::parse(line, at))?;
    begin("success requests (get, put, del):");
    let success = lines.section("the success requests", |line| parse_request(line, at))?;
    begin("failure requests (get, put, del):");
    let failure = lines.section("the failure requests", |line| parse_request(line, at))?;
    Ok(TxnRequest { compare, success, failure })
}

struct Lines<R> {
    input: std::io::Take<R>,
    /// The number of the last line that was read, from 1.
    number: usize,
}

impl<R: BufRead> Lines<R> {
    /// Reads lines up to an empty one.
    fn section<T>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut items = Vec::new();
        loop {
            self.number += 1;
            let number = self.number;
            let mut line = String::new();
            self.input.read_line(&mut line).map_err(|error| format!("line {number}: {error}"))?;
            // The input has ended, or the limit on its size has cut it off.
            if !line.ends_with('\n') {
                return Err(match self.input.limit() {
                    0 => format!("the script is larger than {SCRIPT_BYTES_MAX} bytes"),
                    _ => {
                        format!("line {number}: the script ends early: an empty line must follow {name}")
                    }
                });
            }
            // Files from Windows may begin with a byte order mark.
            match line.trim_start_matches('\u{feff}').trim() {
                "" => return Ok(items),
                line => items.push(parse(line).map_err(|problem| format!("line {number}: {problem}"))?),
            }
        }
    }
}

/// A request, without the program's name.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct RequestLine {
    #[command(subcommand)]
    request: RequestCommand,
}

#[derive(Debug, Subcommand)]
#[command(disable_help_flag = true)]
enum RequestCommand {
    Get(get::Arguments),
    Put(put::Arguments),
    Del(del::Arguments),
}

fn parse_request(line: &str, at: get::LookUp<'_>) -> Result<RequestOp, String> {
    let malformed = |problem: &str| format!("invalid txn request: {line} ({problem})");
    let words = words::split(line).map_err(|problem| malformed(&problem))?;
    let parsed: RequestLine = crate::cli::parse_script_line(words).map_err(|error| {
        let text = error.render().to_string();
        malformed(text.lines().next().unwrap_or_default().trim_start_matches("error: "))
    })?;
    // Standard input has the script, so a put cannot read its value from there.
    let no_value = || Err(Failure::usage("put needs a value here"));
    let request = match parsed.request {
        RequestCommand::Get(arguments) => arguments.request(at).map(Request::RequestRange),
        RequestCommand::Put(arguments) => arguments.request(no_value).map(Request::RequestPut),
        RequestCommand::Del(arguments) => arguments.request().map(Request::RequestDeleteRange),
    };
    let request = request.map_err(|failure| malformed(&failure.message.unwrap_or_default()))?;
    Ok(RequestOp { request: Some(request) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use synod_api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

    use super::*;

    fn script(text: &str) -> Result<TxnRequest, String> {
        read(text.as_bytes(), |_| {}, &|_, _| Ok(77))
    }

    #[test]
    fn reads_three_sections() {
        let script = script(
            "mod(\"key1\") > \"0\"\nvalue(\"k\") = \"a b\"\n\nput key1 \"over wrote\" --prev-kv=true\nget --prefix 'k'\n\ndel a c\n\n",
        )
        .expect("valid");
        assert_eq!(script.compare.len(), 2);
        assert_eq!(script.compare[0].result(), CompareResult::Greater);
        assert_eq!(script.compare[0].target(), CompareTarget::Mod);
        assert_eq!(script.compare[1].target_union, Some(TargetUnion::Value("a b".into())));
        let Some(Request::RequestPut(put)) = &script.success[0].request else { panic!("a put") };
        assert_eq!((&put.value[..], put.prev_kv), (&b"over wrote"[..], true));
        let Some(Request::RequestRange(get)) = &script.success[1].request else { panic!("a get") };
        assert_eq!((&get.key[..], &get.range_end[..]), (&b"k"[..], &b"l"[..]));
        let Some(Request::RequestDeleteRange(del)) = &script.failure[0].request else { panic!("a del") };
        assert_eq!((&del.key[..], &del.range_end[..]), (&b"a"[..], &b"c"[..]));
    }

    #[test]
    fn a_get_takes_a_time() {
        let request = script("\nget a --rev \"5 min ago\"\n\n\n").unwrap().success.remove(0).request;
        assert!(matches!(request, Some(Request::RequestRange(range)) if range.revision == 77));
    }

    #[test]
    fn sections_may_be_empty_but_not_missing() {
        assert_eq!(script("\n\n\n"), Ok(TxnRequest::default()));
        assert_eq!(script("\u{feff}\r\n\r\n\r\n"), Ok(TxnRequest::default()));
        for text in ["", "\n", "\n\n", "\n\nput a b", "\nput a b\n", "\n\nput a b\n"] {
            let error = script(text).expect_err(text);
            assert!(error.contains("ends early"), "{text:?}: {error}");
        }
    }

    #[test]
    fn errors_name_the_line() {
        let table = [
            ("x\n", "line 1: malformed comparison: x"),
            ("\nfrobnicate a\n", "line 2: invalid txn request: frobnicate a"),
            ("\nput a\n", "put needs a value here"),
            ("\nget a --limit=x\n", "line 2: invalid txn request"),
            ("\nget \"a\n", "line 2: invalid txn request"),
            ("\nget a b --prefix\n", "too many arguments"),
        ];
        for (text, part) in table {
            let error = script(text).expect_err(part);
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }

    #[test]
    fn each_section_is_announced() {
        let mut announced = Vec::new();
        read(&b"\n\n\n"[..], |section| announced.push(section.to_owned()), &|_, _| Ok(0)).expect("valid");
        assert_eq!(
            announced,
            ["compares:", "success requests (get, put, del):", "failure requests (get, put, del):"]
        );
    }

    proptest! {
        #[test]
        fn never_panics(text in "(put|get|del|mod\\(\"a\"\\)|\n)?[\\PC\n]{0,48}") {
            let _ = script(&text);
        }
    }
}
