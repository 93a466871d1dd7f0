//! The socket file, the limit on clients, and the settings of an interface.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;

use synod_lrpc::{Client, Error, Interface, SPIN_MAX, STACK_BYTES_MAX};

use crate::processes::*;

// Guarantee (calls): A server replaces the socket of a dead server, but never that of a live one,
// nor any other file.
#[test]
fn only_a_stale_socket_is_replaced() {
    let place = Place::new();
    let is_in_use = |path| matches!(Interface::new().export(path), Err(Error::PathInUse { .. }));
    let server = place.start("server");
    assert!(is_in_use(&place.path));
    assert_eq!(place.bind().call(ECHO, b"first").unwrap(), b"first");

    drop(server);
    assert!(place.path.exists());
    assert!(matches!(Client::bind(&place.path), Err(Error::Bind { .. })));
    let _server = place.start("server");
    assert_eq!(place.bind().call(ECHO, b"second").unwrap(), b"second");

    let (file, foreign) = (place.path.with_file_name("file"), place.path.with_file_name("foreign"));
    fs::write(&file, "precious").unwrap();
    let _listener = UnixListener::bind(&foreign).unwrap();
    assert!(is_in_use(&file) && is_in_use(&foreign));
    assert_eq!(fs::read(&file).unwrap(), b"precious");
}

// Guarantee (calls): By default, only the server's user has permission to bind.
#[test]
fn the_socket_is_private_by_default() {
    let place = Place::new();
    for (interface, mode) in [(Interface::new(), 0o600), (Interface::new().mode(0o660), 0o660)] {
        let _server = interface.export(&place.path).unwrap();
        assert_eq!(fs::metadata(&place.path).unwrap().permissions().mode() & 0o777, mode);
    }
}

// Guarantee (calls): A client beyond the limit is refused with an error that names the limit, and
// is admitted when another has left.
#[test]
fn clients_are_limited() {
    let place = Place::new();
    let _server = place.start("server");
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| place.bind()).collect();
    assert!(matches!(Client::bind(&place.path), Err(Error::TooManyClients { limit: CLIENTS, .. })));
    clients.pop();
    wait_until("the place is free", || Client::bind(&place.path).is_ok());
    assert_eq!(clients[0].call(ECHO, b"still").unwrap(), b"still");
}

#[test]
fn invalid_settings_and_paths_are_refused() {
    let place = Place::new();
    for interface in [
        Interface::new().procedure(1, |_, _| Ok(())).procedure(1, |_, _| Ok(())),
        Interface::new().clients_max(0),
        Interface::new().stack_bytes(0),
        Interface::new().stack_bytes(STACK_BYTES_MAX + 1),
        Interface::new().spin(2 * SPIN_MAX),
        Interface::new().mode(660),
    ] {
        assert!(matches!(interface.export(&place.path), Err(Error::Invalid(_))));
    }
    for path in [place.path.join("missing"), place.path.with_file_name("long".repeat(40))] {
        assert!(matches!(Interface::new().export(&path), Err(Error::Export { .. })));
        assert!(matches!(Client::bind(&path), Err(Error::Bind { .. })));
    }
}
