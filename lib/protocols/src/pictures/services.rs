//! The pictures and sentences of remote calls and authentication.
//!
//! Each constant belongs to a machine's `PICTURES` or `SENTENCES`, from which the web pages draw
//! and tell a run. Their strings refer to the entries of the machine's `inspect`, and match the
//! `Debug` texts of its messages and events: `*` matches any text, and `{name}` captures it. The
//! first sentence whose condition holds tells a step, so the order matters. A `turning` one also
//! belongs to the short story of the run. [`Picture`] and [`Sentence`] have the full syntax.

use synod_machine::{Picture, Sentence};

/// An arrow leads from one stage to another. The stages are numbered from 1, in their order here.
pub const RPC: &[Picture] = &[Picture::boxes("The way of a call")
    .stage("Client", "caller")
    .stage("Client", "stub")
    .stage("Network", "message")
    .stage("Server", "stub")
    .stage("Server", "procedure")
    .arrow("command call *", "1", "2")
    .arrow("sends request *", "2", "3")
    .arrow("gets request *", "3", "4")
    .arrow("reports executed *", "4", "5")
    .arrow("reports executed *", "5", "4")
    .arrow("sends response *", "4", "3")
    .arrow("gets response *", "3", "2")
    .arrow("answers returned *", "2", "1")];

pub const RPC_SAYS: &[Sentence] = &[
    Sentence::turning(
        "answers returned {result}",
        "The stub of {node} unpacks the result, and the call returns {result}.",
    ),
    Sentence::turning(
        "answers failed, {why}",
        "The call of {node} fails: {why}. It may have run all the same.",
    ),
    Sentence::turning(
        "reports executed {call}",
        "{node} runs the procedure for {call}, and its stub packs the result.",
    ),
    Sentence::new(
        "command call * & sends import *",
        "The stub of {node} has no server yet, and asks the binder.",
    ),
    Sentence::turning(
        "timer retry * & sends request *",
        "{node} has no answer, and repeats its request. It cannot tell what was lost.",
    ),
    Sentence::new(
        "sends request {call}: *",
        "The stub of {node} packs the arguments of {call}, and sends them to {to}.",
    ),
    Sentence::new("command call *", "The call of {node} waits until the stub can send it."),
    Sentence::turning(
        "gets request {call}: * & sends response *",
        "{node} has run {call} before, and repeats the saved result.",
    ),
    Sentence::new("gets request {call}: * & sends working *", "{node} is still working on {call}."),
    Sentence::new("gets request {call}: * & sends refused *: {why}", "{node} refuses {call}: {why}."),
    Sentence::new(
        "gets request {call}: * & sets *",
        "The stub of {node} unpacks {call}, and starts the procedure.",
    ),
    Sentence::new("gets import *", "The binder tells {from} which server has the interface."),
    Sentence::new("gets export *", "The binder notes that {from} serves the interface."),
    Sentence::new("gets exported *", "{node} is registered, and ready for calls."),
    Sentence::new("gets imported *", "{node} has the binder's answer."),
    Sentence::new("sends export *", "{node} registers its interface with the binder."),
];

/// The picture of lightweight RPC. The letters A to F are the names by which the machine reports
/// the copies of a call's data.
pub const LRPC: &[Picture] = &[Picture::boxes("The copies of a call")
    .stage("Client", "caller")
    .stage("Client", "message")
    .stage("Kernel", "buffer")
    .stage("Server", "message")
    .stage("Server", "procedure")
    .merge("has _transport=shared", "2", "4", "One argument stack, mapped into both")
    .arrow("reports copies *(A, *", "1", "2")
    .arrow("gets trap * & reports copies *(B, *", "2", "3")
    .arrow("gets trap * & reports copies *(C, *", "3", "4")
    .arrow("gets trap * & reports copies *(D, *", "2", "4")
    .arrow("reports copies *(E, *", "4", "5")
    .touch("reports checks * & not reports copies *", "4", "5")
    .touch("reports uses *", "5", "4")
    .arrow("gets return * & reports copies *(B, *", "4", "3")
    .arrow("gets return * & reports copies *(C, *", "3", "2")
    .arrow("gets return * & reports copies *(D, *", "4", "2")
    .arrow("reports copies *(F, *", "2", "1")];

pub const LRPC_SAYS: &[Sentence] = &[
    Sentence::turning(
        "answers {value}, {copies} copies",
        "{node} fetches the result {value}. The call has taken {copies} copies.",
    ),
    Sentence::turning(
        "sends trap *",
        "The stub of {node} copies the argument, and its thread traps into the kernel.",
    ),
    Sentence::new(
        "gets trap * & reports copies *",
        "The kernel copies the message from the client to the server.",
    ),
    Sentence::new(
        "gets trap * & sends upcall *",
        "The kernel checks the binding, and lets the same thread run in the server.",
    ),
    Sentence::new(
        "gets upcall * & reports copies *",
        "{node} copies the argument to its own stack, and checks it.",
    ),
    Sentence::new(
        "gets upcall * & reports checks *",
        "{node} checks the argument where it lies. The client can still change it.",
    ),
    Sentence::new(
        "command overwrite {value} & sends store *",
        "The client sets another thread to overwrite the argument with {value}.",
    ),
    Sentence::new("reports uses {value}", "The procedure uses {value}, and writes its result in place."),
    Sentence::new(
        "gets return * & reports copies *",
        "The kernel copies the result from the server to the client.",
    ),
    Sentence::new(
        "gets return * & sends resume *",
        "The kernel takes the thread back to the client, without a copy.",
    ),
    Sentence::turning("reports maps *", "The kernel maps the argument stacks into both domains."),
    Sentence::new("sends import", "{node} has no binding yet, and asks the kernel for one."),
    Sentence::new("gets import", "The kernel asks the server whether it takes {from} as a client."),
    Sentence::new("gets bind {client}", "{node} takes {client} as a client."),
    Sentence::new("gets export *", "The kernel notes that {from} serves the interface."),
    Sentence::turning(
        "gets store * ({value})",
        "Another thread of the client writes {value} onto the shared stack.",
    ),
];

/// Each `part` is a sealed box in the messages that match its pattern. Its other arguments are the
/// key that seals it, its caption, and the key inside. `{{` and `}}` match the braces in a
/// message's text: `{T7}K(p1)` is the ticket of `p7`, sealed with the key of `p1`.
pub const KERBEROS: &[Picture] = &[Picture::boxes("Who can open what")
    .keys("_keys")
    .caption("_party")
    .part("as-req * {{t}}{key}", "{key}", "The time", "")
    .part("*-rep {{T{client}}}{server} {{{session}}}{key}", "{key}", "Session key", "{session}")
    .part("*-rep {{T{client}}}{server} {{{session}}}{key}", "{server}", "Ticket of p{client}", "{session}")
    .part("*-req *{{T{client}}}{server} {{A*}}{key} one-way", "{server}", "Ticket of p{client}", "{key}")
    .part("*-req *{{T{client}}}{server} {{A*}}{key} one-way", "{key}", "Authenticator: name, time", "")
    .part("*-req *{{T{client}}}{server} {{A*}}{key}", "{server}", "Ticket of p{client}", "{key}")
    .part("*-req *{{T{client}}}{server} {{A*}}{key}", "{key}", "Authenticator: name, time", "")
    .part("ap-rep {{*}}{key}", "{key}", "The client's time", "")];

pub const KERBEROS_SAYS: &[Sentence] = &[
    Sentence::turning(
        "is adversary & reports learns *",
        "The adversary has opened a message, and learns the session key in it.",
    ),
    Sentence::new(
        "is adversary & sends {message} & gets {message}",
        "The adversary sees the message pass, and keeps a copy.",
    ),
    Sentence::turning("is adversary & sends *", "The adversary sends a message of its own choice to {to}."),
    Sentence::turning("is adversary & gets *", "The adversary does not pass the message on."),
    Sentence::turning("reports refuses with {why}", "{node} refuses, with the error {why}."),
    Sentence::turning("sends as-req *", "{node} asks for a first ticket. The password stays where it is."),
    Sentence::new(
        "sends as-rep *",
        "The centre seals a new session key twice: for the client, and inside a ticket.",
    ),
    Sentence::turning(
        "sends tgs-req p{service} *",
        "{node} shows the ticket without being able to open it, and asks for one for {@service}.",
    ),
    Sentence::new(
        "sends tgs-rep *",
        "The centre opens the ticket, and issues one that only the service can open.",
    ),
    Sentence::turning(
        "sends ap-req *",
        "{node} sends the ticket, with an authenticator as proof of having the session key.",
    ),
    Sentence::turning(
        "gets ap-req * & reports accepts p{client} at *",
        "{node} accepts {@client}. It keeps no authenticators on disk, so this may be a replay.",
    ),
    Sentence::new(
        "gets ap-req *",
        "{node} opens the ticket, and checks the authenticator with the session key inside.",
    ),
    Sentence::turning(
        "reports accepts p{client} at *",
        "{node} has logged the authenticator against replays, and accepts {@client}.",
    ),
    Sentence::turning(
        "answers authenticated *",
        "The answer has the client's own time, so the service is genuine too.",
    ),
    Sentence::turning("answers failed with {why}", "{node} gives up, with the error {why}."),
];
