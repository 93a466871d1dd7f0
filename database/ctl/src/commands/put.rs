//! `synod put`: writes a key. The value is an argument or standard input.

use std::ffi::OsString;
use std::io::{IsTerminal as _, Read};
use std::os::unix::ffi::OsStrExt as _;

use bytes::Bytes;
use synod_api::etcdserverpb::PutRequest;
use synod_cli_support::{Exit, Failure, note};
use synod_client::call;

use super::{Context, block_on};

const EXAMPLES: &str = "\
Examples:
  synod put greeting hello
  synod put greeting -- -5               a value that begins with -
  synod put motd < /etc/motd             read the value from standard input
  synod put session up --lease 694d81417acd4754
";

/// The largest value that is read from standard input, in bytes: more than any server accepts by
/// default, and less than a machine's memory.
const VALUE_BYTES_MAX: u64 = 512 << 20;

/// The arguments, also of a request in a transaction's script.
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Arguments {
    /// The key
    key: OsString,
    /// The value. If it is omitted, it is read from standard input
    value: Option<OsString>,
    /// Attach the key to the lease with this hexadecimal ID
    #[arg(long, value_parser = parse_lease, value_name = "ID", default_value = "0", hide_default_value = true)]
    lease: i64,
    /// Print the previous value of the key
    #[arg(long)]
    prev_kv: bool,
    /// Keep the current value of the key
    #[arg(long)]
    ignore_value: bool,
    /// Keep the current lease of the key
    #[arg(long)]
    ignore_lease: bool,
}

/// Parses a lease's id, which is always hexadecimal.
pub(crate) fn parse_lease(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text, 16).map_err(|_| "expecting ID in Hex, such as 694d81417acd4754".into())
}

/// Writes the key in one request, and prints the answer.
pub fn run(context: &Context, arguments: &Arguments) -> Result<Exit, Failure> {
    let printer = context.printer_without_table()?;
    let client = context.client()?;
    let request = arguments.request(|| {
        let input = std::io::stdin();
        if input.is_terminal() {
            note!("Type the value, then press Ctrl-D.");
        }
        read_value(input)
    })?;
    // `Forbidden`: if the answer is lost, a second attempt could take effect twice.
    let answer = block_on(call!(client, Forbidden, kv.put(request)))?;
    printer.finish(&answer)
}

/// Reads a value from standard input. Empty input is an error: it is usually a script's mistake,
/// and would erase the old value.
fn read_value(input: impl Read) -> Result<Bytes, Failure> {
    let mut value = Vec::new();
    let read = input.take(VALUE_BYTES_MAX + 1).read_to_end(&mut value);
    read.map_err(|error| Failure::usage(format!("cannot read the value from standard input: {error}")))?;
    if value.is_empty() {
        return Err(Failure::usage(
            "put command needs 1 argument and input from stdin or 2 arguments: standard input is empty; \
             to write an empty value, pass \"\" as the argument",
        ));
    }
    if value.len() as u64 > VALUE_BYTES_MAX {
        return Err(Failure::usage(format!("the value has more than {VALUE_BYTES_MAX} bytes")));
    }
    Ok(value.into())
}

impl Arguments {
    /// The request for these arguments. `read_value` is called if there is no value among them.
    pub fn request(
        &self,
        read_value: impl FnOnce() -> Result<Bytes, Failure>,
    ) -> Result<PutRequest, Failure> {
        let value = match &self.value {
            Some(_) if self.ignore_value => {
                return Err(Failure::usage("put command needs only 1 argument when 'ignore-value' is set"));
            }
            Some(value) => Bytes::copy_from_slice(value.as_bytes()),
            None if self.ignore_value => Bytes::new(),
            None => read_value()?,
        };
        Ok(PutRequest {
            key: Bytes::copy_from_slice(self.key.as_bytes()),
            value,
            lease: self.lease,
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (api): An empty standard input never overwrites a key.
    #[test]
    fn a_value_is_read_as_it_is_and_not_from_nothing() {
        assert_eq!(read_value(&b"a\r\n"[..]), Ok(Bytes::from_static(b"a\r\n")));
        let failure = read_value(&b""[..]).expect_err("nothing");
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.expect("said").contains("standard input is empty"));
    }
}
