//! Servers and clients that are killed or stopped.

use synod_lrpc::{Error, Interface};

use crate::processes::*;

// Guarantee (calls): A server that is killed gives its clients an error, in a call or between
// calls, even if they have no timeout.
#[test]
fn a_killed_server_is_an_error() {
    let place = Place::new();
    let mut server = place.start("server");
    let (mut calling, mut idle) = (place.bind(), place.bind());
    calling.set_timeout(None);
    let call = std::thread::spawn(move || calling.call(WAIT, b"").map(drop));
    server.wait_for("entered");
    drop(server);
    assert!(matches!(call.join().unwrap(), Err(Error::ServerGone)));
    for _ in 0..2 {
        assert!(matches!(idle.call(ECHO, b""), Err(Error::ServerGone)));
    }
}

// Guarantee (calls): A client that is killed in a call does not disturb the others, and its thread
// and its place are freed when the procedure returns.
#[test]
fn a_killed_client_harms_nobody() {
    let place = Place::new();
    let mut server = place.start("server");
    let mut other = place.bind();
    for _ in 0..=CLIENTS {
        let victim = place.start("client");
        server.wait_for("entered");
        drop(victim);
        assert_eq!(other.call(ECHO, b"during").unwrap(), b"during");
        server.release();
        wait_until("the victim's thread ends", || server.serving_threads("comm").len() == 1);
        assert_eq!(other.call(ECHO, b"after").unwrap(), b"after");
    }
}

#[test]
fn a_dropped_server_does_not_wait_for_its_procedures() {
    let place = Place::new();
    let gate = std::sync::Arc::new(std::sync::Barrier::new(2));
    let inside = gate.clone();
    let interface = Interface::new().procedure(WAIT, move |_, _| {
        inside.wait();
        inside.wait();
        Ok(())
    });
    let server = interface.export(&place.path).unwrap();
    let mut client = place.bind();
    let call = std::thread::spawn(move || client.call(WAIT, b"").map(drop));
    gate.wait();
    drop(server);
    assert!(matches!(call.join().unwrap(), Err(Error::ServerGone)));
    assert!(!place.path.exists());
    gate.wait();
}
