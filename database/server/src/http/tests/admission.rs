//! When a call is admitted, or gets its refusal.

use std::sync::atomic::Ordering;

use tonic::Code;

use super::client::Windows;
use super::{creation, within};

#[test]
fn a_single_request_is_refused_when_it_has_arrived_and_a_stream_at_once() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        world.member.is_learner.store(true, Ordering::Relaxed);
        let [put, watch] =
            ["/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"].map(|path| world.client.call(path));
        world.rest().await;
        let refused = Some(Code::Unavailable as u32);
        assert_eq!([put, watch].map(|stream| world.client.streams[&stream].status), [None, refused]);
        world.client.send(put, &[b"\n\x01k".to_vec()], true);
        world.rest().await;
        assert_eq!(world.client.streams[&put].status, refused);
        assert!(world.member.asked.lock().unwrap().is_empty(), "the put must not reach the member");
    });
}

// Guarantee (api): A call that requires a leader waits for a starting member to find one.
#[test]
fn calls_that_come_early_are_served_once_the_member_has_joined() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        world.member.is_starting.store(true, Ordering::Relaxed);
        let [put, watch] = ["/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"]
            .map(|path| world.client.call_with(path, &[("hasleader", "true")]));
        world.client.send(put, &[b"\n\x01k".to_vec()], true);
        world.client.send(watch, &[creation("")], false);
        world.rest().await;
        assert!(world.member.watches.lock().unwrap().is_empty(), "the watch must wait");
        world.member.is_starting.store(false, Ordering::Relaxed);
        world.member.is_prompt.store(true, Ordering::Relaxed);
        world.member.asked.lock().unwrap().clear();
        world.rest().await;
        world.member.watches.lock().unwrap()[0].serve();
        world.rest().await;
        let [put, watch] = [put, watch].map(|stream| &world.client.streams[&stream]);
        assert_eq!((put.status, put.received.len()), (Some(Code::Ok as u32), 1));
        assert_eq!((watch.status, watch.received.len()), (None, 1));
    });
}
