//! Lightweight calls: scripts, shared memory and extreme messages, with the kernel n1, the server
//! n2 and clients.

use std::time::Duration;

use synod_machine::NodeId;
use synod_protocols::rpc::lightweight::*;

use crate::extremes::{Trial, World};
use crate::steered::{configured, deliver_all, run_scripts, world};

const CLIENT: NodeId = NodeId(3);

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Domain, ()>("lrpc/scripts", 4);
}

/// Whether the results come back in the memory to which the client's stub wrote the arguments.
fn stays_in_place(options: &str) -> bool {
    let nodes = [KERNEL, SERVER, CLIENT];
    let mut world = world::<Domain, ()>(configured::<Domain>(&nodes, options), &nodes);
    deliver_all(&mut world);
    world.command(CLIENT, Command::Call(7));
    let mut buffers = Vec::new();
    world.run(Duration::from_secs(1), |world| {
        buffers.extend(world.network.iter().filter_map(|sent| match &sent.message {
            Message::Trap { arguments: buffer, .. } | Message::Resume { results: buffer, .. } => {
                Some(buffer.bytes.clone())
            }
            _ => None,
        }));
    });
    assert_eq!(buffers.len(), 2, "a trap and its results");
    buffers[0].as_ptr() == buffers[1].as_ptr()
}

#[test]
fn only_an_a_stack_crosses_the_kernel_without_a_copy() {
    assert!(stays_in_place("immutable=false"));
    assert!(!stays_in_place("immutable=false transport=messages"));
    assert!(!stays_in_place("immutable=false transport=restricted"));
}

fn calls() -> Trial<Domain> {
    let call = |world: &mut World<Domain>, number: u64| match number % 10 {
        5 => _ = world.command(SERVER, Command::Terminate),
        _ => _ = world.command(NodeId(3 + number % 2), Command::Call(number)),
    };
    let trial = Trial::<Domain>::new(4, "", call, |world, since| {
        let replies = world.replies.iter().filter(|(at, ..)| *at > since);
        replies.filter(|(.., reply)| matches!(reply, Reply::Returned { .. })).count() > 4
    });
    // Any domain may import the interface, and the server has to trust the kernel's upcalls.
    Trial {
        knows_members: false,
        survives_lies: false,
        excused: Some("protection"),
        shown: Duration::from_secs(1),
        ..trial
    }
}

crate::trials! { "rpc/lightweight" => two_clients: calls(); }
