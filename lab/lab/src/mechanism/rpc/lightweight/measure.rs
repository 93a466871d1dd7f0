//! Counts the copies of a call with each transport.

use synod_machine::NodeId;
use synod_protocols::rpc::lightweight::{Command, Domain, Event, KERNEL, Reply, SERVER};
use synod_sim::manual::Cluster;

use super::{BYTES, IMMUTABLE, TRANSPORT};
use crate::entry::*;
use crate::mechanism::shorthand::*;

const TABLE: &str = "Bershad et al. 1990, table III";
const CALL: &str = "copies of the arguments";
const RETURN: &str = "copies of the results";
const COPIED: &str = "bytes copied";

macro_rules! copies {
    ($call:literal, $return:literal) => {
        &[
            exact(CALL, TABLE, |_| $call),
            exact(RETURN, TABLE, |_| $return),
            exact(COPIED, TABLE, |settings| ($call + $return) * settings.integer("bytes") as f64),
        ]
    };
}

pub(super) const COPIES: Experiment = Experiment {
    name: "lrpc-copies",
    sentence: "How often one call copies its arguments and its results, which have the same size. Only the domains run, without the simulator.",
    parameters: &[TRANSPORT, IMMUTABLE, BYTES],
    runs: 1,
    rows: &[
        row(&[("bytes", "*")], copies!(2.0, 1.0)),
        row(&[("immutable", "false"), ("bytes", "*")], copies!(1.0, 1.0)),
        row(&[("transport", "messages"), ANY], copies!(4.0, 3.0)),
        row(&[("transport", "restricted"), ANY], copies!(3.0, 2.0)),
    ],
    run: measure,
};

fn measure(trial: &Trial<'_>) -> Result<Vec<Measured>, String> {
    let (client, config) = (NodeId(3), trial.settings.config::<Domain>(3));
    let mut host = Cluster::new();
    for node in [KERNEL, SERVER, client] {
        host.start(node, Domain::new(node, config.clone()));
    }
    let request = host.command(client, Command::Call(42));
    while host.advance() {}
    if !matches!(host.reply(request), Some(Reply::Returned { value: 42, .. })) {
        return Err(format!("expected that the call returns 42, found {:?}", host.reply(request)));
    }
    let (mut copies, mut copied, mut has_executed) = ([0.0; 2], 0, false);
    for (.., event) in &host.events {
        has_executed |= matches!(event, Event::Executed { .. });
        if let Event::Copied { bytes, .. } = event {
            copies[usize::from(has_executed)] += 1.0;
            copied += bytes;
        }
    }
    Ok(vec![
        Measured::exact(CALL, copies[0]),
        Measured::exact(RETURN, copies[1]),
        Measured::exact(COPIED, copied as f64),
    ])
}
