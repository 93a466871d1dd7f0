//! Greeters judge each other before any frame passes, and work with peers that have none.

use std::sync::{Arc, Mutex};

use crate::common::{Node, config, peer, runtime, until};
use bytes::Bytes;
use synod_transport::Greeter;

/// Admits only peers with the same word, and records the greetings.
struct Password {
    word: &'static str,
    heard: Mutex<Vec<(u64, Bytes)>>,
}

impl Greeter for Password {
    fn greet(&self, _: u64) -> Bytes {
        self.word.into()
    }

    fn judge(&self, peer: u64, greeting: Bytes) -> Result<(), String> {
        self.heard.lock().unwrap().push((peer, greeting.clone()));
        if greeting == self.word { Ok(()) } else { Err("another word".to_owned()) }
    }
}

fn password(word: &'static str) -> Arc<Password> {
    Arc::new(Password { word, heard: Mutex::default() })
}

#[test]
fn links_come_up_between_greeters_that_agree_and_with_peers_that_have_none() {
    let runtime = runtime();
    let greeters = [Some(password("a")), Some(password("a")), Some(password("b")), None];
    let start = |(greeter, id): (Option<Arc<Password>>, u64)| {
        Node::start_with(&runtime, config(id), greeter.map(|greeter| greeter as Arc<dyn Greeter>))
    };
    let nodes: Vec<Node> = greeters.into_iter().zip(1..).map(start).collect();
    for node in &nodes {
        node.transport.set_peers(nodes.iter().zip(1..).map(|(node, id)| peer(id, node.address)));
    }
    for (from, to, is_greeted) in [(1, 2, true), (2, 1, true), (1, 4, false), (4, 1, false)] {
        let (sender, receiver) = (&nodes[from as usize - 1], &nodes[to as usize - 1]);
        sender.until_up(to);
        assert_eq!(sender.transport.is_greeted(to), is_greeted, "{from} to {to}");
        sender.transport.send(to, Bytes::from_static(b"frame")).unwrap();
        receiver.until("a frame", |seen| seen.frames.iter().find(|(id, _)| *id == from).map(drop));
    }
    for (node, other) in [(&nodes[0], 3), (&nodes[2], 1)] {
        until("a refusal", || node.counts(other).last_error.filter(|error| error.contains("another word")));
        assert_eq!((node.counts(other).ups, node.counts(other).accepts), (0, 0));
    }
}

#[test]
fn the_greeting_of_an_unknown_peer_is_heard_and_the_peer_is_admitted_once_it_is_added() {
    let runtime = runtime();
    let greeter = password("a");
    let unaware = Node::start_with(&runtime, config(1), Some(greeter.clone()));
    let newcomer = Node::start_with(&runtime, config(2), Some(password("a")));
    newcomer.transport.set_peers([peer(1, unaware.address)]);
    until("a refusal", || newcomer.counts(1).last_error.filter(|error| error.contains("does not know")));
    assert_eq!(greeter.heard.lock().unwrap()[0], (2, "a".into()));
    unaware.transport.set_peers([peer(2, newcomer.address)]);
    newcomer.until_up(1);
}
