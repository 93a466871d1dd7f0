//! The pictures and sentences of routing on a ring.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence, Tone};

pub const CHORD: &[Picture] = &[Picture::ring("The ring")
    .size("_ring size")
    .place("identifier")
    .links("Fingers", "_fingers")
    .arc("owned after")
    .keys("_keys")
    .sought("route * to {key}")
    .sought("forward * to {key}, *")
    .sought("join * at {key}")
    .state("is joining", Tone::Waiting, "joins")
    .state("is joined", Tone::Waiting, "awaits keys")];

pub const CHORD_SAYS: &[Sentence] = &[
    Sentence::turning(
        "has _bug=original-join & gets * & reports joined",
        "{node} is on the ring, but knows only its successor. If that one fails, it has none.",
    ),
    Sentence::turning(
        "has _bug=serve-at-once & gets * & reports joined",
        "{node} is on the ring, and serves its range before it has the keys. This is the bug.",
    ),
    Sentence::turning("reports joined", "{node} has found its successor, and is on the ring."),
    Sentence::turning("reports left", "{node} has handed its keys over, and leaves."),
    Sentence::turning("reports isolated", "All successors of {node} are gone."),
    Sentence::turning("gets take * & becomes member", "{node} takes over its keys from {from}."),
    Sentence::new("gets take *", "{node} takes over keys from {from}."),
    Sentence::turning(
        "command {request} & sends route * to {key}",
        "For “{request}”, {node} asks {to}: its last finger before {key}.",
    ),
    Sentence::new("command {request} & sends *", "For “{request}”, {node} turns to {to}."),
    Sentence::new(
        "timer fix-finger & sends route * to {key}",
        "{node} refreshes a finger, and looks for the owner of {key}.",
    ),
    Sentence::new(
        "timer join & sends join * at {key}",
        "{node} wants to join at {key}, and asks {to} for the way.",
    ),
    Sentence::new(
        "sends answer *: nearer {others}, succ *",
        "{node} is not next to the key, and names nearer nodes: {others}.",
    ),
    Sentence::new(
        "sends answer *: succ *",
        "The key lies between {node} and its successor, so the successor owns it.",
    ),
    Sentence::new("gets answer *: nearer * & sends *", "{node} asks {to}, which is nearer to the key."),
    Sentence::new("sends answer *: stored", "{node} owns the key, and stores the value."),
    Sentence::new("sends answer *: ask {other}", "{node} has handed the key over, and names {other}."),
    Sentence::new("sends answer *: no such key", "{node} serves the key, but has no value for it."),
    Sentence::new("gets get * & sends answer *", "{node} owns the key, and sends the value."),
    Sentence::new("sends put *", "{node} knows the owner, and sends the value to {to}."),
    Sentence::new("sends get *", "{node} asks the owner {to} for the value."),
    Sentence::turning("answers {answer}", "{node} answers its client: {answer}."),
    Sentence::new("gets forward * & sends forward *", "{node} forwards the lookup to its finger {to}."),
    Sentence::new(
        "gets notify * & sends take *",
        "{node} takes {from} as its predecessor, and hands over the keys before it.",
    ),
    Sentence::new("gets notify *", "{node} hears that {from} may be its predecessor."),
    Sentence::new("sends notify *", "{node} tells {to} that it may be its predecessor."),
    Sentence::new("gets answer *: taken", "{from} has the keys, so {node} no longer needs them."),
    Sentence::new("gets answer *: succ *", "{node} has found the owner for one of its fingers."),
    Sentence::new("gets neighbours *", "{node} tells {from} its neighbours."),
    Sentence::new("sends neighbours *", "{node} asks its successor whether a node has joined between them."),
];
