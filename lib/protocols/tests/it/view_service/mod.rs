//! Primary-backup and chain replication: scripts of every failure, and extreme messages. n1 is the
//! view service.

use std::time::Duration;

use synod_machine::{Arguments, Mono, NodeId};
use synod_protocols::data;
use synod_protocols::replication::view_service::*;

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
        for value in 1..=args.at(1)? {
            servers.command(args.at(0)?, Command::Write(Key('x'), value));
            Self::founded(servers)?;
        }
        Ok(String::new())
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

/// Released programs import variants, and leave types to inference.
#[test]
fn the_types_with_letters_need_no_annotations() {
    use Command::{Read, Write};
    let mut log = Log::default();
    let update = Update { lsn: Lsn(1), request: synod_machine::RequestId(1), key: Key('x'), value: 7 };
    assert!(log.replace_after(Lsn(0), &[update]) && log.pending(Key('x')).is_some());
    log.commit(Lsn(1), Lsn(1), 0);
    assert_eq!((log.value(Key('x')), log.value(Key('y')), log.len()), (7, 0, 0));
    assert_eq!(format!("{:?}", [Read(Key('x')), Write(Key('x'), 7)]), "[read x, write x=7]");
}

fn trial(options: &str) -> Trial<keyed::Node> {
    use keyed::{Command, Node, Reply};
    let write_and_read = |world: &mut World<Node>, number: u64| {
        let (key, value) = (data::Key::new("x").unwrap(), data::Value::new(number.to_string()).unwrap());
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
