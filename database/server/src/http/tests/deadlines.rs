//! Calls with `grpc-timeout` whose client never cancels them.

use std::time::{Duration, Instant};

use tonic::Code;

use super::client::Windows;
use super::{creation, within};

// Guarantee (api): A call ends at its deadline.
#[test]
fn a_call_ends_at_its_deadline_and_others_go_on() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        let [patient, first, second, malformed] = ["1H", "1m", "30m", "soon"].map(|timeout| {
            let stream = world.client.call_with("/etcdserverpb.Watch/Watch", &[("grpc-timeout", timeout)]);
            world.client.send(stream, &[creation("")], false);
            stream
        });
        let began = Instant::now();
        while world.client.streams[&second].status.is_none() {
            assert!(began.elapsed() < Duration::from_secs(60), "the timer has not woken the task");
            world.rest().await;
        }
        world.check();
        let status = |stream| world.client.streams[&stream].status;
        let (exceeded, internal) = (Some(Code::DeadlineExceeded as u32), Some(Code::Internal as u32));
        assert_eq!([patient, first, second, malformed].map(status), [None, exceeded, exceeded, internal]);
        assert_eq!(world.connection.calls.open.keys().collect::<Vec<_>>(), [&patient]);
    });
}
