//! Counts the work of the stubs in one call, by the number of its arguments.

use bytes::Bytes;
use synod_machine::{Describe, NodeId};
use synod_protocols::rpc::call::ledger::Ledger;
use synod_protocols::rpc::call::*;
use synod_sim::manual::Cluster;

use crate::entry::{Experiment, Measured, Settings, Trial, parameters, secs};
use crate::mechanism::shorthand::{exact, row};

const XDR: &str = "RFC 4506: a tag of 4 bytes and 8 for each integer";
const PAPER: &str = "Birrell and Nelson 1984, section 3.2";

const VALUES: &str = "bytes of values marshalled";
const FIXED: &str = "other bytes marshalled";
const UNMARSHALLED: &str = "bytes unmarshalled";
const MESSAGES: &str = "messages";

/// The arguments and as many results.
fn value_bytes(settings: &Settings) -> f64 {
    2.0 * 12.0 * settings.integer("arguments") as f64
}

const EXPECTED: &[crate::entry::Expected] = &[
    exact(VALUES, XDR, value_bytes),
    exact(FIXED, "RFC 4506: the length of each list", |_| 8.0),
    exact(UNMARSHALLED, XDR, |settings| value_bytes(settings) + 8.0),
    exact(MESSAGES, PAPER, |_| 2.0),
];

pub(super) const EXPERIMENT: Experiment = Experiment {
    name: "rpc-marshalling",
    sentence: "The bytes that the stubs convert in a call that returns its integer arguments, and the call's messages. A null call has no value to \
               marshal, and needs the same messages. Bytes are counted, not time: Birrell and Nelson measured 1,097 µs for a null call, and 1,278 µs \
               with ten arguments and results, of which 108 µs were longer transmission.",
    parameters: parameters![
        /// The arguments of the call; 0 is a null call.
        integer("arguments", 0, 0..=1_000),
    ],
    runs: 1,
    rows: &[row(&[], EXPECTED), row(&[("arguments", "10")], EXPECTED), row(&[("arguments", "*")], EXPECTED)],
    run: measure,
};

/// A service whose procedures return their arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Echo;

impl Service for Echo {
    fn call(&mut self, _: u32, arguments: &[Value]) -> Option<Vec<Value>> {
        Some(arguments.to_vec())
    }

    fn save(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) {}
}

const CLIENT: NodeId = NodeId(3);

/// The bytes marshalled, the bytes unmarshalled, and the messages of one call.
fn call(cluster: &mut Cluster<Party<Echo>>, count: u64) -> Result<[f64; 3], String> {
    let (arguments, sent) =
        ((0..).take(count as usize).map(Value::Integer).collect::<Vec<_>>(), cluster.sent);
    cluster.notes.clear();
    let command =
        Command::Call { procedure: 1, arguments: arguments.clone(), semantics: Semantics::AtMostOnce };
    let request = cluster.command(CLIENT, command);
    cluster.run(secs(1), |_| {});
    if !matches!(cluster.reply(request), Some(Reply::Returned { results, .. }) if *results == arguments) {
        return Err(format!("expected the arguments as results, found {:?}", cluster.reply(request)));
    }
    let bytes = |stage: &str| -> u64 {
        cluster.notes.iter().filter(|(name, _)| name.ends_with(stage)).map(|(_, bytes)| bytes).sum()
    };
    Ok([bytes(".marshal_bytes"), bytes(".unmarshal_bytes"), cluster.sent - sent].map(|count| count as f64))
}

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let Setup { server, retry } = Party::<Ledger>::default_config(&[]);
    let ServerConfig { interface, binder, .. } = server;
    let mut cluster = Cluster::new();
    cluster.start(binder, Party::Binder(Binder::new()));
    cluster.start(Setup::SERVER, Party::Server(Server::new(Setup::SERVER, server, Echo)));
    cluster.start(CLIENT, Party::Client(Client::new(CLIENT, ClientConfig { interface, binder, retry })));
    // The first call also binds. As a null call, it shows the bytes that every call has.
    let [fixed, ..] = call(&mut cluster, 0)?;
    let [marshalled, unmarshalled, messages] = call(&mut cluster, trial.settings.integer("arguments"))?;
    Ok(vec![
        Measured::exact(VALUES, marshalled - fixed),
        Measured::exact(FIXED, fixed),
        Measured::exact(UNMARSHALLED, unmarshalled),
        Measured::exact(MESSAGES, messages),
    ])
}
