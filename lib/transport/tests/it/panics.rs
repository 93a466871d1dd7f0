//! Tasks of a transport that panic.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use synod_transport::{Delivery, Introduction, Timeouts, Transport, ask_introduction};

use crate::common::{Node, PATIENCE, config, config_with_own_port, peer, runtime, until};

// Guarantee (node): If a task that dials a peer or receives from it panics, the transport reports
// its failure and closes its sockets.
#[test]
fn a_panic_of_a_link_ends_the_transport_with_its_reason() {
    let on_up: fn(Delivery) = |delivery| assert!(!matches!(delivery, Delivery::Up { .. }), "a bug");
    let on_frame: fn(Delivery) = |delivery| assert!(!matches!(delivery, Delivery::Frame { .. }), "a bug");
    for (deliver, expected) in [(on_up, "dialing a peer: a bug"), (on_frame, "receiving from a peer: a bug")]
    {
        let runtime = runtime();
        let sound = Node::start(&runtime, config(1));
        let failing = Transport::start(config_with_own_port(2), deliver, runtime.handle()).unwrap();
        let address = failing.local_addresses()[0];
        sound.transport.set_peers([peer(2, address)]);
        failing.set_peers([peer(1, sound.address)]);
        if expected.starts_with("receiving") {
            sound.until_up(2);
            sound.transport.send(2, Bytes::from_static(b"frame")).unwrap();
        }
        let reason = runtime.block_on(async { tokio::time::timeout(PATIENCE, failing.failure()).await });
        assert_eq!(reason.as_deref(), Ok(expected));
        until("a closed port", || std::net::TcpStream::connect(address).err());
    }
}

#[test]
fn a_panic_of_a_handshake_ends_only_its_connection() {
    let runtime = runtime();
    let (mut config, has_bug) = (config(1), Arc::new(AtomicBool::new(true)));
    config.introduction = Introduction::new(move || {
        assert!(!has_bug.swap(false, Ordering::Relaxed), "a bug");
        Bytes::from_static(b"members")
    });
    let node = Node::start(&runtime, config);
    let timeouts = Timeouts { connect: PATIENCE, handshake: PATIENCE, ..Timeouts::default() };
    let ask = || runtime.block_on(ask_introduction(&node.address.into(), None, &timeouts)).ok();
    assert_eq!(ask(), None);
    assert_eq!(ask(), Some(Bytes::from_static(b"members")));
}
