//! Calls whose client and server both live.

use std::time::Duration;

use synod_lrpc::Error;

use crate::processes::*;

#[test]
fn bytes_of_every_size_come_back() {
    let place = Place::new();
    let _server = place.start("server");
    let mut client = place.bind();
    client.set_timeout(Some(Duration::MAX));
    assert_eq!(client.stack_bytes(), STACK_BYTES);
    for size in (0..40).chain(STACK_BYTES - 9..=STACK_BYTES).chain([3, 0]) {
        let bytes: Vec<u8> = (0..size).map(|at| ((at + size) % 251) as u8).collect();
        assert!(client.call(ECHO, &bytes).unwrap() == bytes, "{size} bytes");
    }
}

// Guarantee (calls): Clients that call at the same time each get their own answers, with and
// without spinning.
#[test]
fn concurrent_clients_get_their_own_answers() {
    for role in ["server", "sleepy server"] {
        let place = Place::new();
        let _server = place.start(role);
        std::thread::scope(|scope| {
            for name in 0..CLIENTS {
                let mut client = place.bind();
                scope.spawn(move || {
                    for call in 0..3_000 {
                        let text = format!("{name} {call}").repeat(call % 20);
                        assert_eq!(client.call(ECHO, text.as_bytes()).unwrap(), text.as_bytes());
                    }
                });
            }
        });
    }
}

// Guarantee (calls): A procedure that fails, panics, is unknown or exceeds the stack gives an error
// that says so, and the binding still works.
#[test]
fn errors_leave_the_binding_usable() {
    let place = Place::new();
    let _server = place.start("server");
    let mut client = place.bind();
    let mut error_of = |procedure, arguments: &[u8]| {
        let error = client.call(procedure, arguments).unwrap_err();
        assert_eq!(client.call(ECHO, b"next").unwrap(), b"next");
        error
    };
    assert_eq!(error_of(FAIL, b"luck").to_string(), "procedure 2 failed: no luck");
    let Error::Failed { message, .. } = error_of(FAIL, "€".repeat(STACK_BYTES / 3).as_bytes()) else {
        panic!("expected a failure");
    };
    assert_eq!((message.len(), message.chars().last()), (STACK_BYTES - 2, Some('€')));
    assert!(matches!(error_of(PANIC, b""), Error::Panicked { procedure: PANIC, .. }));
    assert!(matches!(error_of(99, b""), Error::UnknownProcedure { procedure: 99, .. }));
    let large = vec![0; STACK_BYTES + 1];
    assert!(matches!(error_of(COUNT, &large), Error::ArgumentsTooLarge { limit: STACK_BYTES, .. }));
    assert!(matches!(error_of(DOUBLE, &large[1..]), Error::ResultsTooLarge { limit: STACK_BYTES, .. }));
    assert_eq!(client.call(COUNT, b"").unwrap(), [1]);
}

// Guarantee (calls): The late answer to a call that timed out is never taken for that of another
// call, and a call that is refused as busy does not run.
#[test]
fn a_late_answer_is_discarded() {
    let place = Place::new();
    let mut server = place.start("server");
    let mut client = place.bind();
    // These end in the spin, in the nap and in the sleep on the socket.
    for (round, milliseconds) in (1..).zip([0, 2, 40]) {
        client.set_timeout(Some(Duration::from_millis(milliseconds)));
        assert!(matches!(client.call(WAIT, b"late"), Err(Error::TimedOut { .. })));
        server.wait_for("entered");
        assert!(matches!(client.call(COUNT, b""), Err(Error::Busy)));
        server.release();
        client.set_timeout(Some(PATIENCE));
        assert_eq!(client.call(COUNT, b"").unwrap(), [round]);
    }
}

#[test]
fn a_call_wakes_a_server_that_sleeps_on_its_socket() {
    let place = Place::new();
    let mut server = place.start("server");
    let (mut idle, mut clock) = (place.bind(), place.bind());
    // This call outlasts the nap of the idle client's thread.
    clock.set_timeout(Some(Duration::from_millis(60)));
    assert!(matches!(clock.call(WAIT, b""), Err(Error::TimedOut { .. })));
    server.wait_for("entered");
    assert_eq!(idle.call(ECHO, b"awake").unwrap(), b"awake");
}
