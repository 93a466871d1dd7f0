//! Calls with `grpc-timeout` whose client never cancels them.

use std::time::{Duration, Instant};

use prost::Message as _;
use tonic::Code;

use super::client::Windows;
use super::{creation, pb, within};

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
        let exceeded = Some(Code::DeadlineExceeded as u32);
        let internal = Some(Code::Internal as u32);
        assert_eq!([patient, first, second, malformed].map(status), [None, exceeded, exceeded, internal]);
        assert_eq!(world.connection.calls.open.keys().collect::<Vec<_>>(), [&patient]);
    });
}

// Guarantee (api): A request for a new voter that still waits ends with its call, also if the
// connection stays open.
#[test]
fn a_new_voter_is_not_added_after_its_client_has_given_up() {
    let add =
        pb::MemberAddRequest { peer_ur_ls: vec!["http://127.0.0.1:2380".to_owned()], is_learner: false };
    let promote = pb::MemberPromoteRequest { id: 2 };
    for (method, request) in [("MemberAdd", add.encode_to_vec()), ("MemberPromote", promote.encode_to_vec())]
    {
        within(Windows::Wide, usize::MAX, async |world| {
            world.socket.make_room(usize::MAX);
            let stream = world.client.call(&format!("/etcdserverpb.Cluster/{method}"));
            world.client.send(stream, &[request], true);
            world.rest().await;
            let change = world.member.asked.lock().unwrap().pop_front().expect("the member is asked");
            assert!(!change.is_closed());
            world.client.cancel(stream);
            world.rest().await;
            assert!(change.is_closed(), "{method} goes on");
        });
    }
}
