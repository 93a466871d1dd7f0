//! Primary-backup and chain replication: scripts of every failure, and extreme messages. n1 is the
//! view service.

use std::time::Duration;

use synod_machine::{Arguments, Mono, NodeId};
use synod_protocols::data::{Key, Value};
use synod_protocols::replication::view_service::keyed::{Command, Message, Node, Reply, Setup};

use crate::extremes::{Trial, World};
use crate::steered::{self, Outcome, Stage, run_for, run_scripts};

/// Servers whose first view has begun.
#[derive(Default)]
struct Serving;
type Servers = steered::World<Node, Serving>;

impl Stage<Node> for Serving {
    const COMMANDS: &[&str] = &["fill"];

    /// `fill n2 41`: a client makes this many updates, which are not shown.
    fn run(servers: &mut Servers, _: &str, args: &Arguments<'_>) -> Outcome<String> {
        for value in 1..=args.at::<u64>(1)? {
            servers.command(args.at(0)?, Command::Write(Key::new("x")?, Value::new(value.to_string())?));
            Self::founded(servers)?;
        }
        Ok(String::new())
    }

    /// As in the papers, the server that commits an update answers the client.
    fn configure(setup: &mut Setup) {
        setup.replies_anywhere = true;
    }

    fn founded(servers: &mut Servers) -> Outcome<()> {
        run_for(servers, Duration::ZERO);
        servers.sent = 0;
        Ok(())
    }

    /// Regular heartbeats and their answers are left out.
    fn is_shown(message: &Message) -> bool {
        !matches!(message, Message::Alive { restarted: false, .. } | Message::View { at: Some(_), .. })
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Node, Serving>("view_service/primary_backup", 5);
    run_scripts::<Node, Serving>("view_service/chain", 5);
}

fn trial(options: &str) -> Trial<Node> {
    let write_and_read = |world: &mut World<Node>, number: u64| {
        let (key, value) = (Key::new("x").unwrap(), Value::new(number.to_string()).unwrap());
        let first = world.machine(NodeId(1)).and_then(|service| service.view().servers.first().copied());
        world.command(first.unwrap_or(NodeId(2)), Command::Write(key.clone(), value));
        world.command(NodeId(2 + number % 3), Command::Read(key));
    };
    let are_written = |world: &World<Node>, since: Mono| {
        world
            .replies
            .iter()
            .filter(|(at, .., reply)| *at > since && matches!(reply, Reply::Written(_)))
            .count()
            > 5
    };
    // Servers trust the view service, and never go back from a view that it announced.
    Trial { survives_lies: false, ..Trial::new(4, options, write_and_read, are_written) }
}

crate::trials! { "replication/view_service/keyed" =>
    primary_backup: trial("");
    chain: trial("reads=everywhere");
}
