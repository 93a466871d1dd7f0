//! The bound on the bytes of waiting requests.

use prost::Message as _;
use tonic::Code;

use super::client::Windows;
use super::{World, pb, within};

/// Sends a put, and returns its status if it is answered at once.
async fn put(world: &mut World, bytes: usize) -> Option<u32> {
    let request = pb::PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() };
    let stream = world.client.call("/etcdserverpb.KV/Put");
    world.client.send(stream, &[request.encode_to_vec()], true);
    world.rest().await;
    world.client.streams[&stream].status
}

// Guarantee (api): The bytes of the requests that wait for their responses are bounded.
#[test]
fn a_large_request_is_refused_while_too_many_bytes_wait() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        let permits = &world.dispatch.byte_permits;
        permits.forget_permits(permits.available_permits() - 15_000);
        assert_eq!(put(world, 10_000).await, None);
        assert_eq!(put(world, 10_000).await, Some(Code::ResourceExhausted as u32));
        assert_eq!(put(world, 100).await, None, "a small request is not counted");
        for path in ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Observe", "/etcdserverpb.KV/RangeStream"]
        {
            // In each request the first field is the name or the key.
            let request = pb::PutRequest { key: vec![1; 10_000].into(), ..Default::default() };
            let stream = world.client.call(path);
            world.client.send(stream, &[request.encode_to_vec()], true);
            world.rest().await;
            assert_eq!(world.client.streams[&stream].status, Some(Code::ResourceExhausted as u32), "{path}");
        }
        world.member.asked.lock().unwrap().drain(..).for_each(|answer| _ = answer.send(()));
        world.rest().await;
        assert_eq!(put(world, 10_000).await, None);
    });
}

#[test]
fn a_stream_that_waits_for_its_user_counts_too() {
    within(Windows::Wide, usize::MAX, async |world| {
        world.socket.make_room(usize::MAX);
        world.member.is_guarded.store(true, std::sync::atomic::Ordering::Relaxed);
        let permits = &world.dispatch.byte_permits;
        permits.forget_permits(permits.available_permits() - 15_000);
        for expected in [None, Some(Code::ResourceExhausted as u32)] {
            let request = pb::RangeRequest { key: vec![1; 10_000].into(), ..Default::default() };
            let stream = world.client.call("/etcdserverpb.KV/RangeStream");
            world.client.send(stream, &[request.encode_to_vec()], true);
            world.rest().await;
            assert_eq!(world.client.streams[&stream].status, expected);
        }
        // Without an answer the user is not found, and the call ends.
        world.member.asked.lock().unwrap().clear();
        world.rest().await;
        assert_eq!(world.dispatch.byte_permits.available_permits(), 15_000);
    });
}
