//! The abbreviations in the messages of each mechanism, for the legends of diagrams.

const BALLOT: &str = "1.n3 is the ballot of round 1 that n3 leads";
const TRANSACTION: &str = "n1.2 is the second transaction of n1; [a+5] adds 5 to the account a";
const MONEY: &str = "money 100 is a transfer, and a task makes its receiver send another; a part is the \
                     balance that a node has recorded, with the transfers in transit to it";

/// The explanations of a mechanism's signs, each a clause without a full stop.
pub fn notation(mechanism: &str) -> &'static [&'static str] {
    match mechanism {
        "clocks" => {
            &["a word is a message without content; C is its Lamport clock, V its vector clock, and \
                       l its hybrid clock (milliseconds + counter)"]
        }
        "differential-clock" => {
            &["{n2:11} of {n1:7 n2:11} is the changed part of a vector clock, which is all that is sent"]
        }
        "matrix-clock" => {
            &["row i of [a b c|d e f|g h i] is the vector clock of node i, as the sender knows \
                             it; the records are those that the receiver may lack"]
        }
        "chandy-lamport" => &["n1/2 is the second snapshot of n1", MONEY],
        "lai-yang" => &["the colour counts the snapshots that the sender has recorded", MONEY],
        "paxos" => &[BALLOT, "the value follows the colon"],
        "multi-paxos" => &[BALLOT, "2: 10 is the value 10 in slot 2; #4 is a round of heartbeats"],
        "lamport-mutex" | "ricart-agrawala" => &["the number of a message is a Lamport timestamp"],
        "token-ring" => &["1.n3 is the first generation of the token, which n3 has made"],
        "maekawa" => &["n4@2 is the request of n4 with the timestamp 2"],
        "three-phase-commit" => &[TRANSACTION],
        "paxos-commit" => {
            &[TRANSACTION, "2a proposes a vote to the acceptors, and 2b reports the accepted votes"]
        }
        "chord" => {
            &["keys and nodes are numbers on a ring; #2 pairs a question with its answer; succ lists \
                      the successors, pred is the predecessor, and nearer names a node closer to the key"]
        }
        "swim" => {
            &["n3:suspect:i1 is a rumour about n3 in its incarnation 1, and n3:i1 says that it is alive; \
                     ping-req n3 asks a helper to ping n3"]
        }
        "ntp" => &["T2-T1 is the server's clock at the receipt minus the client's at the request: the \
                    client's offset plus the delay of the way there"],
        "rpc" => &["n3.1#2 is call 2 of n3 in its life 1; 1(42) calls procedure 1 with the argument 42"],
        "lrpc" => &["b1.0 is A-stack 0 of the binding b1; (42), copy 2 is a value after its second copy"],
        "kerberos" => &[
            "p5 is the principal at n5, and krbtgt is the ticket-granting service",
            "{x}k is x encrypted with k; K(p5) is the long-term key of p5, and S with four digits a session key",
            "T5 is a ticket for p5, A5 an authenticator of p5, and t a timestamp",
            "as, tgs and ap are the exchanges with the authentication server, the ticket-granting service and \
             the application; every packet passes the adversary",
        ],
        "rumor" => {
            &["4=502 is the value 502 of the key 4; heard says whether the receiver needed or knew it"]
        }
        _ => &[],
    }
}
