//! Chord: a script with the ring of a textbook, changes of its members, and extreme messages.

mod membership;
mod values;

use synod_machine::{Arguments, Mono, NodeId};
use synod_protocols::data;
use synod_protocols::routing::chord::invariants::Members;
use synod_protocols::routing::chord::keyed::{Chord, Command, Key, Reply};
use synod_protocols::routing::chord::*;
use synod_sim::manual::{Cluster, Environment};

use crate::extremes::{Trial, World};
use crate::steered::{self, Outcome, Stage, boot, run_scripts};

/// Nodes whose numbers are their identifiers: `n14` is at 14.
#[derive(Default)]
struct Numbered;
type Nodes = steered::World<Chord, Numbered>;

fn peer(id: u64) -> Peer {
    Peer { id: Identifier(id), node: NodeId(id) }
}

fn members(nodes: &Cluster<Chord, impl Environment<Chord>>) -> Members<'_> {
    Members::of_keyed(nodes.machines().map(|(_, chord)| chord))
}

impl Stage<Chord> for Numbered {
    const OPTIONS: &str = "ids=numbers";
    const COMMANDS: &[&str] = &["start", "ideal", "fingers"];

    /// `start n48` starts a node that joins, `ideal` checks the ring, `fingers n8` lists fingers.
    fn run(nodes: &mut Nodes, name: &str, args: &Arguments<'_>) -> Outcome<String> {
        match name {
            "start" => boot(nodes, args.at(0)?),
            "ideal" => {
                return Ok(
                    members(nodes).ideal().map_or_else(|found| found.sentence, |()| "yes".into()) + "\n"
                );
            }
            _ => return Ok(fingers(nodes.machine(args.at(0)?).ok_or("the node is down")?)),
        }
        Ok(String::new())
    }

    fn founded(nodes: &mut Nodes) -> Outcome<()> {
        nodes.environment.lines = Some(Vec::new());
        Ok(())
    }
}

fn fingers(chord: &Chord) -> String {
    let (ring, id) = (chord.config().ring, chord.me().id);
    let line = |(finger, index): (&Option<Peer>, u32)| {
        let name = finger.map_or("-".to_owned(), |peer| peer.node.to_string());
        format!("{id} + 2^{index} = {}: {name}\n", ring.finger_start(id, index))
    };
    chord.table().fingers().iter().zip(0..).map(line).collect()
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Chord, Numbered>("chord/scripts", 1);
}

#[test]
fn a_key_is_a_name_or_a_position() {
    let put =
        |words: &[_]| <Chord as synod_machine::Describe>::parse_command("put", &Arguments(words.to_vec()));
    let (name, value, at) = ((None, "colour"), (None, "blue"), (Some("at"), "5"));
    assert!(matches!(put(&[name, value]), Ok(Command::Put { key: Key::Name(_), .. })));
    assert!(matches!(put(&[at, value]), Ok(Command::Put { key: Key::At(Identifier(5)), .. })));
    assert!(put(&[name, value, at]).is_err());
}

fn operate(world: &mut World<keyed::Node>, number: u64) {
    let key = Key::Name(data::Key::new(number.to_string()).unwrap());
    let command = match number % 4 {
        0 => Command::Put { key, value: data::Value::new("x").unwrap() },
        1 => Command::Get { key },
        2 => Command::Lookup { key, manner: LookupMode::Recursive },
        _ => Command::Lookup { key, manner: LookupMode::Iterative },
    };
    world.command(NodeId(1 + number % 5), command);
}

fn is_stored(world: &World<keyed::Node>, since: Mono) -> bool {
    world.replies.iter().any(|(at, .., reply)| *at > since && *reply == Reply::Stored)
}

// False identifiers of peers can send recursive lookups round the ring for ever.
crate::trials! { "routing/chord/keyed" =>
    trial: Trial { may_storm: true, ..Trial::new(5, "bits=16 founders=n1..n4", operate, is_stored) };
}
