//! Input that is too wide is refused early, and in few words.

use std::io::{BufReader, Read};

use synod_check::format::read;
use synod_check::judge::{Models, judge};

use crate::support::{assert_contains, edn, log, question};

/// A piece of text again and again.
struct Endless(std::iter::Cycle<std::str::Bytes<'static>>);

impl Read for Endless {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        buffer.iter_mut().zip(&mut self.0).for_each(|(slot, byte)| *slot = byte);
        Ok(buffer.len())
    }
}

#[test]
fn a_record_without_an_end_is_refused() {
    let record = "expected a record of at most 16 MiB";
    for (head, piece, expected) in [
        ("{:process 0 :type :invoke :f :write :value [", "[1000000000000 1000000000000] ", record),
        ("{\"synod_history\":1}\n{\"t\":0,\"value\":[", "100000000000000000,", record),
        ("process,type,f,value\n0,invoke,write,", "1,", "expected at most 16384 cells in a row"),
    ] {
        let text = head.as_bytes().chain(Endless(piece.bytes().cycle()).take(20 << 20));
        let error = read(BufReader::new(text), |_| {}).map(drop).expect_err(head);
        assert_contains(&error.to_string(), expected);
    }
}

#[test]
fn an_error_does_not_repeat_a_long_value() {
    let long = format!("\"{}\"", "x".repeat(100_000));
    for text in
        [edn(0, "cas", &long, "nil"), edn(0, "txn", "[[:w 1 1]]", "nil") + &edn(0, "write", &long, "nil")]
    {
        let error = judge(&log(&text), &question(Models::Usual)).expect_err("a misfit").to_string();
        assert!(error.len() < 1_000, "{} bytes", error.len());
    }
}
