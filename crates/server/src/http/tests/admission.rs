//! When a call that is not admitted gets its refusal.

use std::sync::atomic::Ordering;

use tonic::Code;

use super::client::Windows;
use super::within;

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
