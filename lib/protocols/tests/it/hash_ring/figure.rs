//! A script of three servers with six virtual nodes, and of the keys that a change moves.

use std::fmt::Write as _;

use goldenscript::Command as Line;
use synod_machine::NodeId;
use synod_protocols::routing::hash_ring::*;

use crate::steered::Outcome;

struct Script {
    ring: HashRing,
}

impl goldenscript::Runner for Script {
    type Command = Line;

    fn run(&mut self, line: &Line, _: &goldenscript::Context) -> Outcome<String> {
        let mut out = String::new();
        let mut args = line.consume_args();
        let before = self.ring.clone();
        match line.name.as_str() {
            "ring" => {
                let seed = args.take_key("seed").unwrap_or("0").parse()?;
                self.ring = HashRing::new(Config { points_per_weight: 1, seed });
            }
            "insert" => {
                let weight = args.take_key("weight").unwrap_or("1").parse()?;
                let zone = args.take_key("zone").unwrap_or("0").parse()?;
                self.ring.insert(server(args.next_pos())?, Member { weight, zone });
            }
            "remove" => {
                self.ring.remove(server(args.next_pos())?);
            }
            "show" => {
                for (position, node) in self.ring.walk(0) {
                    writeln!(out, "{:>5.1} %  Server{}", percent(position), letter(node))?;
                }
            }
            "shares" => {
                for (node, share) in self.ring.shares() {
                    writeln!(out, "{:.1} %  Server{}", 100.0 * share, letter(node))?;
                }
            }
            "find" => {
                let key = args.next_pos().ok_or("expected a key")?;
                let count = args.take_key("copies").unwrap_or("1").parse()?;
                let position = self.ring.position(key.as_bytes());
                let replicas = self.ring.replicas(position, count);
                let names: Vec<String> =
                    replicas.iter().map(|node| format!("Server{}", letter(*node))).collect();
                writeln!(out, "{key} at {:.1} %: {}", percent(position), names.join(", "))?;
            }
            other => return Err(format!("no such command: {other}").into()),
        }
        args.reject_next()?;
        if before.config() == self.ring.config() {
            for moved in before.moves_to(&self.ring) {
                let name = |node: Option<NodeId>| {
                    node.map_or("nobody".to_owned(), |n| format!("Server{}", letter(n)))
                };
                let range = if moved.after == moved.upto {
                    "the whole ring".to_owned()
                } else {
                    format!("{:.1} % to {:.1} %", percent(moved.after), percent(moved.upto))
                };
                writeln!(out, "{range}: {} ─▶ {}", name(moved.from), name(moved.to))?;
            }
            invariants::minimal_movement(&before, &self.ring)?;
        }
        Ok(out)
    }
}

fn percent(position: u64) -> f64 {
    position as f64 / u64::MAX as f64 * 100.0
}

fn letter(node: NodeId) -> char {
    char::from(b'A' + (node.0 - 1) as u8)
}

fn server(name: Option<&str>) -> Outcome<NodeId> {
    let byte = name.and_then(|name| name.bytes().next()).filter(u8::is_ascii_uppercase);
    Ok(NodeId(u64::from(byte.ok_or("expected a server, one of A to Z")? - b'A') + 1))
}

#[test]
fn the_script_reads_as_it_did() {
    let script = Script { ring: HashRing::new(Config { points_per_weight: 1, seed: 0 }) };
    crate::steered::run_script(script, "tests/it/hash_ring/scripts/figure_8_2".as_ref());
}
