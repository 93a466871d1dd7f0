//! Golden scripts of the two generals, and the last-message argument by enumeration. Run the tests
//! with `UPDATE_GOLDENFILES=1` to write the scripts' output anew, and read what changed.

use std::collections::BTreeMap;

use goldenscript::ArgumentConsumer;
use synod_machine::*;
use synod_protocols::consensus::two_generals::invariants::coordination;
use synod_protocols::consensus::two_generals::*;
use synod_sim::manual::Cluster;

use crate::impossibilities::in_words;
use crate::steered::{Outcome, Script, Stage, run_all};

struct Generals(Protocol);

impl Default for Generals {
    fn default() -> Self {
        Generals(Protocol::of(1))
    }
}

impl Stage for Generals {
    type Machine = General;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    /// `protocol 3`, for at most three messages, with `first` and `second` for how many each general
    /// needs, and `messengers`.
    fn found(
        &mut self,
        name: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Outcome<Option<Vec<(NodeId, General)>>> {
        if name != "protocol" {
            return Ok(None);
        }
        self.0 = Protocol::of(args.next_pos().ok_or("expected the number of messages")?.parse()?);
        while let Some((key, value)) = args.next_key() {
            match key {
                "first" => self.0.first_needs = value.parse()?,
                "second" => self.0.second_needs = value.parse()?,
                "messengers" => self.0.messengers = value.parse()?,
                other => return Err(format!("no such option: {other}").into()),
            }
        }
        Ok(Some([FIRST, SECOND].map(|node| (node, self.again(node))).into()))
    }

    fn again(&mut self, node: NodeId) -> General {
        General::new(node, self.0)
    }

    fn command(&mut self, name: &str, _: &mut ArgumentConsumer<'_>) -> Outcome<Command> {
        if name == "attack" { Ok(Command::Attack) } else { Err(format!("no such command: {name}").into()) }
    }

    fn timer(&mut self, _: &str) -> Outcome<Timer> {
        Ok(Timer::Dawn)
    }

    fn message(&self, message: &Message) -> (String, String) {
        in_words(message)
    }

    fn reply(&self, reply: &Never) -> String {
        match *reply {}
    }

    fn event(&self, event: &Event) -> String {
        format!("{event:?}")
    }

    fn status(&self, general: &General) -> String {
        let intention = if general.is_resolved() { "would attack" } else { "would stay" };
        format!("has received {}, {intention}", general.received())
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &General>) -> Result<(), String> {
        let generals = machines.iter().map(|(id, general)| (*id, *general));
        coordination(generals).map_err(|broken| broken.to_string())
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Generals>>("impossibilities/two_generals_scripts", 3);
}

/// What both do if only the first `arrived` messages arrive.
fn outcome(protocol: Protocol, arrived: u32) -> [Option<Event>; 2] {
    let mut cluster = Cluster::new();
    for node in [FIRST, SECOND] {
        cluster.start(node, General::new(node, protocol));
    }
    cluster.command(FIRST, Command::Attack);
    for _ in 0..arrived {
        cluster.deliver(0);
    }
    [FIRST, SECOND].map(|node| {
        cluster.fire(node, Timer::Dawn);
        cluster.machine(node).and_then(General::done)
    })
}

#[test]
fn in_every_protocol_one_can_attack_alone() {
    let both = [Some(Event::Attacks); 2];
    let mut protocols = 0;
    for protocol in Protocol::all(8) {
        protocols += 1;
        assert_eq!(outcome(protocol, protocol.messages), both, "nothing is lost: {protocol:?}");
        let lone = (0..protocol.messages).find(|arrived| {
            let [first, second] = outcome(protocol, *arrived);
            first != second
        });
        assert!(lone.is_some(), "expected a run in which one attacks alone: {protocol:?}");
    }
    assert!(protocols > 50, "found {protocols} protocols");
}
