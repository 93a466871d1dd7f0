//! Packets of NTP, as a server and a client get them, and files of keys.

#![no_main]

use libfuzzer_sys::fuzz_target;
use synod_machine::{Context, Effect, FirstChoice, Input, Mono, NodeId, Runner, Ticket};
use synod_ntp::machine::keys::Keys;
use synod_ntp::machine::packet::Packet;
use synod_ntp::machine::upstream::Upstream;
use synod_ntp::machine::{Config, Node, server_id};
use synod_protocols::time_sync::ntp::Timer;

const KEYS: &[u8] = b"1 SHA256 secret\n2 AES128 HEX:000102030405060708090a0b0c0d0e0f";

fuzz_target!(
    init: synod_fuzz::plant(seeds()),
    |input: &[u8]| {
        let _ = Keys::parse(input);
        let keys = Keys::parse(KEYS).expect("they are keys");
        let Ok(packet) = Packet::decode(input, &keys) else { return };
        let (mut node, from) = (Node::new(Config::default(), vec![Upstream::default()]), server_id(0));
        // The number of each request is zero, so an answer can match it.
        let (mut runner, mut effects) = (Runner::<Node>::new(Ticket(0)), Vec::new());
        let exchange = || [Input::Fire(Timer::Poll(from)), Input::Receive { from, message: packet.into() }];
        let inputs = [Input::Start { saved: Vec::new() }].into_iter().chain((0..10).flat_map(|_| exchange()));
        for (second, input) in (0..).zip(inputs) {
            let now = Mono::from_start(std::time::Duration::from_secs(second));
            runner.step(&mut node, &Context::at(NodeId(1), now), input, &mut FirstChoice, &mut effects);
        }
        for effect in effects {
            let (Effect::Send { message, .. }, mut bytes) = (effect, Vec::new()) else { continue };
            message.packet.encode(&keys, &mut bytes);
            assert!(bytes.len() <= input.len(), "an answer is no larger than its request");
        }
    }
);

fn seeds() -> Vec<Vec<u8>> {
    let keys = Keys::parse(KEYS).expect("they are keys");
    let seed = |(is_answer, key)| {
        let mut bytes = Vec::new();
        Packet { is_answer, version: 4, stratum: 1, mac: keys.mac(key), ..Packet::default() }
            .encode(&keys, &mut bytes);
        bytes
    };
    [(false, 0), (true, 0), (false, 1), (true, 2)].map(seed).into_iter().chain([KEYS.to_vec()]).collect()
}
