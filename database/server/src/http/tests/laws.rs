//! Properties of a connection, whatever the order of bytes, responses and cancellations.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use synod_grpc::limits::OUTPUT_BYTES_MAX;

use super::client::Windows;
use super::{World, within};
use crate::http::calls::CallState;

/// An event of a random test.
#[derive(Clone, Debug)]
enum Step {
    Put(usize),
    Range,
    Copy,
    /// With this many refused watches.
    Watch(usize),
    Renew(usize),
    /// The client cancels a stream.
    Cancel(prop::sample::Index),
    Ping,
    /// The size of the client's data frames changes.
    Frames(usize),
    /// The member answers this many requests.
    Answer(usize),
    /// The member creates all requested watches.
    Serve,
    /// The member sends a number of events, each with a number of bytes, to a watch stream.
    Tell(prop::sample::Index, u32, usize),
    /// The member sends a piece of a snapshot, or ends it.
    Piece(prop::sample::Index, Option<usize>),
    /// The socket takes this many more bytes.
    Room(usize),
    /// The client opens its windows again.
    OpenWindows,
}

fn step() -> impl Strategy<Value = Step> {
    let index = any::<prop::sample::Index>;
    prop_oneof![
        2 => prop_oneof![0_usize..200, 16_370_usize..16_400, 0_usize..300_000].prop_map(Step::Put),
        1 => Just(Step::Range),
        1 => Just(Step::Copy),
        1 => prop_oneof![Just(0_usize), 0_usize..3_000].prop_map(Step::Watch),
        2 => (0_usize..6_000).prop_map(Step::Renew),
        2 => index().prop_map(Step::Cancel),
        1 => Just(Step::Ping),
        1 => (1_usize..20_000).prop_map(|bytes| Step::Frames(bytes.min(16_384))),
        3 => prop_oneof![1_usize..4, Just(usize::MAX)].prop_map(Step::Answer),
        2 => Just(Step::Serve),
        3 => (index(), 1_u32..300, 0_usize..2_000).prop_map(|(at, events, bytes)| Step::Tell(at, events, bytes)),
        4 => (index(), prop::option::weighted(0.9, 0_usize..400_000)).prop_map(|(at, bytes)| Step::Piece(at, bytes)),
        4 => prop_oneof![0_usize..100, 0_usize..500_000, Just(10_000_000_usize)].prop_map(Step::Room),
        2 => Just(Step::OpenWindows),
    ]
}

impl World {
    fn step(&mut self, step: &Step) {
        match step {
            Step::Put(bytes) => drop(self.put(*bytes)),
            Step::Range => drop(self.range()),
            Step::Copy => drop(self.copy()),
            Step::Watch(refused) => drop(self.watch(*refused)),
            Step::Renew(renewals) => drop(self.renew(*renewals)),
            Step::Cancel(_) if self.calls.is_empty() => {}
            Step::Cancel(at) => self.client.cancel(at.get(&self.calls).1),
            Step::Ping => self.client.ping(),
            Step::Frames(bytes) => self.client.frame_bytes_max = *bytes,
            Step::Answer(answers) => self.answer(*answers),
            Step::Serve => self.serve(),
            Step::Tell(at, events, bytes) => {
                let mut watches = self.member.watches.lock().unwrap();
                if !watches.is_empty() {
                    let watches = at.get_mut(&mut watches);
                    (0..*events).for_each(|_| watches.tell(*bytes));
                }
            }
            Step::Piece(at, bytes) => {
                let mut copies = self.member.copies.lock().unwrap();
                if copies.is_empty() {
                } else if let Some(bytes) = bytes {
                    // There is room for one.
                    let _ = at.get(&copies).try_send(Ok(vec![7; *bytes].into()));
                } else {
                    let at = at.index(copies.len());
                    copies.remove(at);
                }
            }
            Step::Room(bytes) => self.socket.make_room(*bytes),
            Step::OpenWindows => self.client.open_windows(),
        }
    }
}

fn windows() -> impl Strategy<Value = Windows> {
    prop_oneof![Just(Windows::Wide), prop_oneof![1_u32..100, 1_000_u32..100_000].prop_map(Windows::Narrow)]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 96,
        rng_seed: RngSeed::Fixed(9113),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]
    // Guarantee (hostile): No response is lost while a connection is blocked or streams are
    // cancelled.
    #[test]
    fn nothing_owed_is_forgotten_and_windows_are_conserved(
        windows in windows(),
        read_bytes_max in prop_oneof![500_usize..20_000, Just(usize::MAX)],
        steps in prop::collection::vec((step(), any::<bool>()), 1..60),
    ) {
        within(windows, read_bytes_max, async |world| {
            for (step, rests) in &steps {
                world.step(step);
                if *rests {
                    world.rest().await;
                    world.check();
                    if world.client.is_wide() && world.socket.has_room() {
                        world.check_taken();
                    }
                }
            }
            world.finish().await;
        });
    }
}

#[test]
fn what_is_ready_follows_when_the_socket_takes_bytes_again() {
    within(Windows::Wide, usize::MAX, async |world| {
        let stream = world.copy();
        world.rest().await;
        let copy = world.member.copies.lock().unwrap()[0].clone();
        let mut pieces = 0;
        // Small pieces fit into the output. A part of a large one stays in its stream's queue.
        for piece_bytes in [16_000, 1_000, 40_000] {
            // Until the connection takes no more pieces.
            world.socket.fill();
            while copy.try_send(Ok(vec![7; piece_bytes].into())).is_ok() {
                pieces += 1;
                world.rest().await;
            }
            // Only the socket will wake the task.
            world.socket.make_room(usize::MAX);
            world.rest().await;
            assert_eq!(world.client.streams[&stream].received.len(), pieces, "pieces that came");
        }
    });
}

#[test]
fn cancelled_streams_give_their_bytes_back_to_the_connection() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        for _ in 0..50 {
            // The first request is not answered, so the others wait.
            let renewing = world.renew(1_000);
            let watching = world.watch(1_000);
            world.rest().await;
            world.client.cancel(renewing);
            world.client.cancel(watching);
            world.rest().await;
            world.check();
        }
        assert_eq!(world.connection.wire.http.held_bytes(), 0);
        world.put(300_000);
        world.finish().await;
    });
}

#[test]
fn the_last_bytes_of_a_message_may_come_in_a_frame_of_their_own() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        for frame in [16_384, 16_383, 5, 4, 1] {
            world.client.frame_bytes_max = frame;
            // The whole message is four bytes longer than the largest frame.
            world.put(16_376);
            world.rest().await;
            world.check();
        }
        world.finish().await;
        assert_eq!(world.connection.calls.partial_bytes, 0);
    });
}

// Guarantee (hostile): A client that reads no responses uses a bounded amount of memory.
#[test]
fn who_takes_no_answers_costs_a_bound() {
    // One client stops reading its socket, the other keeps its windows closed.
    for (windows, room) in [(Windows::Wide, 200), (Windows::Narrow(1_000), usize::MAX)] {
        within(windows, usize::MAX, async |world| {
            world.socket.make_room(room);
            let renewing = world.renew(0);
            let watching = world.watch(0);
            for _ in 0..200 {
                world.renew_more(renewing, 20);
                world.watch_nothing(watching, 20);
                for _ in 0..40 {
                    world.client.call("/unknown.Service/Method");
                }
                world.client.ping();
                world.rest().await;
                world.serve();
                for _ in 0..20 {
                    world.answer(1);
                    world.rest().await;
                }
            }
            let waiting = world.connection.wire.http.output().len();
            assert!(waiting < 2 * OUTPUT_BYTES_MAX, "{waiting} bytes wait to be written");
            for stream in [renewing, watching] {
                let queued = world.connection.wire.http.queued_bytes(stream);
                assert!(queued < 60_000, "{queued} bytes wait in stream {stream}");
            }
            world.finish().await;
        });
    }
}

#[test]
fn a_silent_client_is_asked_for_a_sign_of_life_and_a_slow_one_gives_it() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        world.rest().await;
        for pings in 0..3 {
            // The client has answered the last ping since the timer fired.
            world.strike().await;
            assert_eq!(world.client.pings, pings);
            world.strike().await;
            assert_eq!(world.client.pings, pings + 1);
        }
    });
    within(Windows::Wide, usize::MAX, async |world| {
        world.copy();
        world.rest().await;
        let copy = world.member.copies.lock().unwrap()[0].clone();
        copy.try_send(Ok(vec![7; 2_000_000].into())).expect("there is room");
        world.rest().await;
        for _ in 0..10 {
            world.socket.make_room(10);
            world.rest().await;
            world.strike().await;
            assert!(world.ended.is_none(), "it takes what it is sent, however slowly");
        }
        world.strike().await;
        world.strike().await;
        let ended = world.ended.take().expect("it takes nothing any more").unwrap_err();
        assert_eq!(ended.kind(), std::io::ErrorKind::TimedOut);
    });
}

#[test]
fn the_servers_end_lets_calls_end_and_ends_streams() {
    within(Windows::Narrow(1_000), usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        let put = world.put(10);
        let range = world.range();
        let watch = world.watch(0);
        let copy = world.copy();
        world.rest().await;
        world.stop.send_replace(true);
        world.rest().await;
        assert!(world.client.goes_away && world.ended.is_none(), "calls are open");
        let is_unary =
            |state: &CallState<_>| matches!(state, CallState::Responding | CallState::SendingRange { .. });
        assert!(world.connection.calls.open.values().all(|call| is_unary(&call.state)));
        world.answer(1);
        world.rest().await;
        world.client.widen();
        world.rest().await;
        assert!(matches!(world.ended, Some(Ok(()))), "all is answered: {:?}", world.ended);
        let status = |stream: u32| world.client.streams[&stream].status;
        assert_eq!((status(put), status(range)), (Some(0), Some(0)));
        assert_eq!((status(watch), status(copy)), (Some(14), Some(14)), "unavailable");
    });
}
