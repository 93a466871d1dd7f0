// The chapters of the course, with their questions. ideas.js and tasks.js have the same order.

/** @typedef {[answer: string, explanation: string]} Choice */
/** @typedef {{ ask: string, right: Choice, wrong: Choice[] }} Question */
/**
 * @typedef {{ title: string, question: string, questions: Question[],
 *   breaks: [mechanism: string, weakness: string][],
 *   live: [command: string, sentence: string] }} Chapter
 */

/** @type {Chapter[]} */
export const CHAPTERS = [
  {
    title: "No shared clock, no shared memory",
    question: "What can nodes agree on, if messages can be lost or late?",
    questions: [{
      ask: "Why does one more acknowledgement not solve the generals' problem?",
      right: ["It becomes the last message, and its sender is in the same doubt.",
        "Any finite protocol has a last message. If it may be lost, it cannot matter; and then the one before it is the last."],
      wrong: [
        ["It would need a number, or it looks like the previous one.",
          "The messages have numbers already. However they are marked, the last one can still be lost."],
        ["One is too few: it takes three messages, as in the handshake of TCP.",
          "No number is enough. TCP's handshake also ends with a message whose sender does not know that it has arrived."],
      ],
    }, {
      ask: "Why can a node not simply decide without a peer that has been silent for long?",
      right: ["The peer may only be slow, and may decide something else.",
        "Without a bound on delays, silence proves nothing. Going on alone trades safety for progress."],
      wrong: [
        ["A valid decision must take the inputs of all nodes into account.",
          "Any one input is a valid decision. The danger is that the peer chooses another."],
        ["A timeout means nothing unless the two clocks are synchronized.",
          "A timeout needs only a local clock. What it cannot tell is why nothing came."],
      ],
    }, {
      ask: "Raft and Paxos decide every day. Why does that not contradict FLP?",
      right: ["They are always safe, but make progress only while the network is timely.",
        "FLP only says that some schedule delays the decision for ever. Timeouts and randomness make such a schedule "
          + "unlikely."],
      wrong: [
        ["They need only a majority, while the theorem is about unanimous votes.",
          "The theorem covers every deterministic protocol, with or without majorities, and needs only one crash."],
        ["They keep their state on disk, so a node that crashes can return.",
          "A disk helps a node that returns. It does not help the others to know whether it will."],
      ],
    }],
    breaks: [["flp", "one-crash"], ["two-generals", "late-messenger"]],
    live: ["synod lab live ben-or",
      "Ben-Or's protocol escapes the theorem by tossing coins. This command runs it as real processes, and judges the run."],
  },
  {
    title: "Logical time",
    question: "Which event came first, if no two clocks agree?",
    questions: [{
      ask: "Why does a smaller Lamport time not prove that an event came first?",
      right: ["Concurrent events also get numbers, and one of them may be smaller.",
        "The clock promises only one direction: what happened before has the smaller number."],
      wrong: [
        ["The counters of two processes drift apart, as real clocks do.",
          "A counter has no rate that could be wrong. Along every chain of messages it grows, however fast each process counts."],
        ["A message may be overtaken by a later one with a larger number.",
          "The converse also fails on ordered channels, and even without any message."],
      ],
    }, {
      ask: "Why does a receiver take the larger of each counter?",
      right: ["Its past now includes the whole past of the message.",
        "Each component says how much of one process is known, and knowledge only grows."],
      wrong: [
        ["The clocks of all processes must stay as close as possible.",
          "They may be far apart. A counter rises only as far as the receiver has really heard of that process's events."],
        ["The larger counter belongs to the event that happened last in real time.",
          "A vector says nothing about real time. The maximum only joins what the receiver and the message know."],
      ],
    }, {
      ask: "Why does a vector need one counter for each process?",
      right: ["Each process can be ahead independently of all others.",
        "With fewer components, some concurrent events would look ordered."],
      wrong: [
        ["A process must know the present counter of every other process.",
          "It never does. Each counter says only how many events of that process lie in its own past."],
        ["The vector must put all events into one total order.",
          "A single counter and the process's name do that. A vector is needed to leave concurrent events unordered."],
      ],
    }],
    breaks: [["clocks", "lamport-converse"], ["clocks", "wall-clock-jump"]],
    live: ["synod lab live clocks",
      "Real processes send each other words, and every pair of events is compared with its true order."],
  },
  {
    title: "Global state",
    question: "How can one record a system that never stands still?",
    questions: [{
      ask: "Why must the channels keep their order?",
      right: ["The marker separates the messages before the cut from those after it.",
        "If money overtook the marker, both its sender and its receiver would count it."],
      wrong: [
        ["All processes must record at the same moment, which the markers announce.",
          "They record at different moments. That is the point of a cut."],
        ["Payments that arrive in another order would give another balance.",
          "A sum does not depend on its order. What matters is on which side of the marker a payment arrives."],
      ],
    }, {
      ask: "Why are the balances alone not enough?",
      right: ["Some money has left one account, and has not reached the other.", "The state of a system includes its channels."],
      wrong: [
        ["A balance may be out of date when the collector finally receives it.",
          "It may, and that does no harm. The sum is about the cut, not about the present."],
        ["The processes have no common clock that tells them when to record.",
          "Even balances from one and the same instant would miss the money that is on its way."],
      ],
    }, {
      ask: "The recorded state may never have existed. Why is it useful?",
      right: ["It could have existed, so a lasting property that holds in it holds now.",
        "A deadlock or the end of all work cannot go away. The present state is reachable from the recorded one."],
      wrong: [
        ["It differs from a real state by at most the delay of one message.",
          "There is no such bound. The guarantee is about order, not about time."],
        ["It is the state that the system had when the first marker was sent.",
          "The other processes go on until a marker reaches them. The state belongs to a run in which concurrent events are reordered."],
      ],
    }],
    breaks: [["chandy-lamport", "no-fifo"]],
    live: ["synod lab live chandy-lamport", "Real processes pay each other over TCP, and every snapshot must add up."],
  },
  {
    title: "Consensus",
    question: "How do nodes agree on a value, although some of them fail?",
    questions: [{
      ask: "Why must a proposer adopt the reported value with the highest ballot?",
      right: ["That value may be chosen already, and the proposer cannot tell.",
        "It sees only a majority. The others may have accepted the same value."],
      wrong: [
        ["That value is certainly chosen, because an acceptor has accepted it.",
          "One acceptance chooses nothing: that takes a majority. The proposer just cannot rule it out."],
        ["The acceptors would reject any value other than the one they hold.",
          "An acceptor compares only ballots, and would accept the other value. The rule rests on the proposer alone."],
      ],
    }, {
      ask: "Why must an acceptor write its promise to disk before it answers?",
      right: ["After a crash it could otherwise accept a lower ballot.",
        "The proposer relies on the promise. If it is forgotten, two values can be chosen."],
      wrong: [
        ["A promise is a vote for the value, and votes must last.",
          "A promise is given before the ballot has a value. It only rules out lower ballots."],
        ["After a crash it could otherwise promise a higher ballot.",
          "It may promise a higher ballot at any time. It must never go back to a lower one."],
      ],
    }, {
      ask: "Why does a Raft node refuse its vote to a candidate with an older log?",
      right: ["The winner of the election must have every committed entry.",
        "A committed entry is on a majority, and the winner needs a majority. So one voter has the entry, and refuses anybody"
          + " who lacks it."],
      wrong: [
        ["The winner must have every entry that any node has stored.",
          "An entry that is not committed may be lost, and the new leader overwrites it."],
        ["The winner would need too long to fetch the missing entries.",
          "Raft never copies entries to a leader. Without the rule they would be lost, not late."],
      ],
    }],
    breaks: [["paxos", "ignore-accepted"], ["raft", "forget-vote"]],
    live: ["synod lab live raft --fault 'at 300ms kill n1 for 200ms'", "Real processes replicate a log while one of them is killed."],
  },
  {
    title: "Mutual exclusion",
    question: "How do processes take turns without a shared lock?",
    questions: [{
      ask: "Why is it dangerous to make a new token after a timeout?",
      right: ["The holder may only be slow, and then there are two.", "A timeout cannot tell a crash from a delay."],
      wrong: [
        ["The processes that were waiting lose their places in the queue.",
          "A ring has no queue. A process simply waits until a token comes by."],
        ["Two tokens would sooner or later meet, and block the ring.",
          "Nothing would block. Two processes would be inside at the same time."],
      ],
    }, {
      ask: "Why do Ricart and Agrawala's requests carry timestamps?",
      right: ["Two competitors must agree on which of them waits.",
        "Both compare the same two stamps, so exactly one holds back its reply."],
      wrong: [
        ["A request that is too old must expire, or it blocks all.",
          "The stamps are logical, and never expire. A crashed process does block all others."],
        ["The process with the later stamp must hold back its reply.",
          "It is the other way round: the earlier request holds back its reply, and the later one gives way."],
      ],
    }, {
      ask: "Why can Maekawa's simple algorithm deadlock?",
      right: ["Several processes can each hold some grants, and wait for the others.",
        "Arbiters see requests in different orders. So a younger request must be made to yield."],
      wrong: [
        ["Two sets may have no arbiter in common that could decide between them.",
          "Any two sets share an arbiter. Without one, both processes would enter, and neither would wait."],
        ["A grant may be lost on its way, and its arbiter has no second one.",
          "The deadlock needs no fault at all. It is enough that requests arrive in different orders."],
      ],
    }],
    breaks: [["token-ring", "slow-holder"], ["maekawa", "no-handling"]],
    live: ["synod lab live maekawa", "Real processes compete for a critical section, and no two may be inside."],
  },
  {
    title: "Transactions",
    question: "How do several stores commit together, or not at all?",
    questions: [{
      ask: "Why may a participant that has voted yes not abort after a timeout?",
      right: ["The coordinator may have decided to commit, and told others.",
        "From the participant's side, a lost commit and a lost abort look the same."],
      wrong: [
        ["Its yes is already a commit, which can no longer be undone.",
          "A yes is only a promise. The transaction still aborts if another participant votes no."],
        ["It must first get the consent of a majority of the participants.",
          "No majority helps. If all of them are in doubt, the coordinator may still have decided either way."],
      ],
    }, {
      ask: "Why does the coordinator log its decision before it sends it?",
      right: ["After a crash it must give the same answer as before.",
        "Otherwise one participant could hear commit, and a later one abort."],
      wrong: [
        ["The participants read that log if the coordinator crashes.",
          "They cannot reach the disk of a dead node. They wait until it returns."],
        ["The log keeps the participants from blocking after a crash.",
          "They block all the same while the coordinator is down. The log only keeps the answers consistent."],
      ],
    }, {
      ask: "Why does three-phase commit fail in a partition?",
      right: ["Each side takes the other for dead, and they may be in different states.",
        "One side has seen the pre-commit and commits. The other has not, and aborts. Paxos Commit avoids that with "
          + "majorities."],
      wrong: [
        ["Both sides block, because neither has the votes of all participants.",
          "In two-phase commit, a side that is in doubt blocks, and that is safe. Three-phase commit goes on, on both sides."],
        ["The side without the coordinator must abort, whatever it has seen.",
          "That side elects a coordinator of its own, and commits if it has seen the pre-commit."],
      ],
    }],
    breaks: [["two-phase-commit", "blocking"], ["three-phase-commit", "split-decision"]],
    live: ["synod lab live two-phase-commit", "Real processes move money between accounts, with logs on disk."],
  },
  {
    title: "Replication",
    question: "How do copies stay in step?",
    questions: [{
      ask: "Why must W + R be greater than N?",
      right: ["Then no read can miss all copies of a finished write.", "Two sets that together exceed N must share a member."],
      wrong: [
        ["Then every write has reached all copies before a read begins.",
          "Some copies may stay old for long. The read needs only one new one."],
        ["Then most of the copies in a read have the newest value.",
          "One is enough. The read does not count votes: it takes the value with the highest tag."],
      ],
    }, {
      ask: "Why does a linearizable read write its result back?",
      right: ["It may have seen an unfinished write, which a later read could miss.",
        "Once a value has been returned, a quorum must have it."],
      wrong: [
        ["It may have met a stale copy, which would otherwise stay stale for ever.",
          "A stale copy does no harm while a quorum has the value. The danger is a value that no quorum has yet."],
        ["It must raise the tag, so that later writes are ordered after it.",
          "It writes the same tag that it has read. A writer finds the highest tag by itself."],
      ],
    }, {
      ask: "Why does a primary need a lease to answer reads alone?",
      right: ["It may have been replaced without knowing it.",
        "A lease makes the others wait until the old primary has stopped answering."],
      wrong: [
        ["A write may change the key while it is reading.",
          "The primary orders its own reads and writes. The danger is a write at another primary."],
        ["A read must otherwise wait for the primary's disk.",
          "A lease has nothing to do with disks. It only keeps a second primary from starting."],
      ],
    }],
    breaks: [["quorum", "quorums-that-miss"], ["primary-backup", "no-lease"]],
    live: ["synod available dev", "This starts a store in the manner of Dynamo, with quorums, on local processes."],
  },
  {
    title: "Hash rings",
    question: "How does one find a key among many nodes?",
    questions: [{
      ask: "Why not just take the hash modulo the number of nodes?",
      right: ["Nearly all keys would move whenever that number changes.",
        "On a ring, a new node takes only about 1/N of the keys."],
      wrong: [
        ["Some nodes would get far more keys than the others.",
          "The keys would be spread very evenly, better than on a ring, as long as nothing changes."],
        ["A lookup would have to visit the nodes one after the other.",
          "It would take one hop, because everybody can compute the owner."],
      ],
    }, {
      ask: "Why do wrong fingers not make a lookup wrong?",
      right: ["The answer rests on successors, and fingers only shorten the way.",
        "A bad finger costs hops. A bad successor costs correctness."],
      wrong: [
        ["A node checks each finger with a ping before it relies on it.",
          "Fingers are refreshed only now and then. A ping would not tell whether a nearer node has joined."],
        ["Each key has copies at all the fingers of the node that owns it.",
          "A key is stored at its successor. Fingers hold no data."],
      ],
    }, {
      ask: "Why does a node keep a list of successors?",
      right: ["If its only successor failed, the ring would break.",
        "The ring survives as long as one node of each list is alive."],
      wrong: [
        ["A lookup can then skip nodes, and needs only log N hops.",
          "The fingers do that. A few successors shorten only the end of the way."],
        ["Its keys can then be spread evenly over several nodes.",
          "Virtual nodes even out the load. The list is for the day when the successor fails."],
      ],
    }],
    breaks: [["chord", "original-join"], ["chord", "serve-at-once"]],
    live: ["synod lab live chord", "Real processes form a ring, and store keys while a node joins."],
  },
  {
    title: "Failure detection",
    question: "Is it dead, or only slow?",
    questions: [{
      ask: "Why can no detector be both quick and always right?",
      right: ["A late heartbeat and a crash look the same until the heartbeat comes.",
        "A shorter timeout finds crashes sooner, and accuses more live nodes."],
      wrong: [
        ["The clocks of two nodes drift, so their timeouts never quite agree.",
          "Only the observer's clock matters. Even with perfect clocks, delays have no bound."],
        ["Heartbeats get lost, which only a reliable transport would prevent.",
          "A reliable transport turns a loss into a delay, and a delay still looks like a crash."],
      ],
    }, {
      ask: "Why does SWIM ask other nodes to ping the suspect?",
      right: ["The fault may be in the path, not in the node.", "A helper has another path, and gives the target more time."],
      wrong: [
        ["A majority must agree before a node counts as dead.",
          "No vote is taken. One answer clears the node, and one prober can suspect it."],
        ["The helpers must learn of the failure as well.",
          "News travels on the ordinary probes. The helpers only try another path."],
      ],
    }, {
      ask: "Why does a refutation need an incarnation number?",
      right: ["Others must know that it is newer than the suspicion.",
        "Rumors arrive in any order. Only the node itself raises its number."],
      wrong: [
        ["Others must know how often the node has crashed.",
          "The number also rises without a crash, whenever the node refutes a suspicion."],
        ["Others must know that the node itself has sent it.",
          "The number is no secret, and proves nothing. Any node may pass a refutation on."],
      ],
    }],
    breaks: [["heartbeat", "hasty"], ["swim", "no-incarnations"]],
    live: ["synod lab live swim", "Real processes probe each other over UDP, and one of them is killed."],
  },
  {
    title: "Clock synchronization",
    question: "What time is it, and how sure can one be?",
    questions: [{
      ask: "Why can NTP not detect that one way is slower than the other?",
      right: ["An offset and an uneven delay give the same four stamps.", "There are three unknowns, and only two equations."],
      wrong: [
        ["It takes too few samples to average the difference out.",
          "An average removes noise. A way that is always slower shifts every sample by the same amount."],
        ["The server's time to answer is hidden in the round trip.",
          "The server reports that time, as T3 − T2, and it is subtracted."],
      ],
    }, {
      ask: "Why does NTP prefer the sample with the shortest round trip?",
      right: ["The error of a sample is at most half its round trip.",
        "A quick exchange has met few queues, so it had little room to be uneven."],
      wrong: [
        ["A short round trip proves that both ways were equal.",
          "They may still be uneven. A short trip only leaves less room for that."],
        ["The nearest server has the most accurate clock.",
          "The filter compares samples of one server. A near server can have the wrong time."],
      ],
    }, {
      ask: "Why should a client ask at least three servers?",
      right: ["With two that disagree, it cannot tell which is wrong.",
        "The client keeps the largest group whose intervals overlap."],
      wrong: [
        ["The average of three cancels the error of a wrong one.",
          "One wrong clock would spoil an average. The client first discards the server that disagrees."],
        ["Three different paths cancel each other's uneven delays.",
          "All paths may share the same slow uplink, and then all are off in the same way."],
      ],
    }],
    breaks: [["ntp", "asymmetric-path"], ["ntp", "falsetickers-in-majority"]],
    live: ["synod lab live ntp", "Real processes with wrong clocks find the time. `synod ntp query` asks any NTP server."],
  },
  {
    title: "Remote calls",
    question: "What hides behind a call to another process?",
    questions: [{
      ask: "Why can a client not know whether a call without an answer has run?",
      right: ["A lost request and a lost answer look the same.",
        "So it must choose between perhaps never and perhaps twice, unless the server remembers its calls."],
      wrong: [
        ["Only TCP would tell it, and most calls are sent over UDP.",
          "TCP says at most that the bytes have arrived. The server may crash before or after it runs the procedure."],
        ["Its clock may differ from that of the server.",
          "A timeout needs only the client's clock. It still cannot tell why no answer came."],
      ],
    }, {
      ask: "Why does “at most once” need a table at the server?",
      right: ["The server must recognize a repeated request, and repeat its answer.",
        "The table must also outlive every duplicate, and a crash."],
      wrong: [
        ["The server must lock each procedure, so that two calls never overlap.",
          "A lock would run a duplicate after the original, and that is still twice."],
        ["The server must undo a call whose answer has not reached the client.",
          "Nothing is undone. The server keeps the answer, and sends it again if it is asked again."],
      ],
    }, {
      ask: "Why does LRPC sometimes make a second copy on purpose?",
      right: ["The client could change an argument after the server has checked it.",
        "Shared memory saves the copy, and also the protection that the copy gave."],
      wrong: [
        ["The kernel must inspect the arguments before it lets the call through.",
          "The kernel checks only the binding, and never reads the arguments."],
        ["The server cannot read memory that belongs to the client's process.",
          "The argument stack is mapped into both processes. That is how LRPC saves its copies."],
      ],
    }],
    breaks: [["rpc", "at-least-once-repeats"], ["lrpc", "mutable-arguments"]],
    live: ["synod lab live rpc",
      "A binder, a server and clients run as real processes, and each call must keep its semantics."],
  },
  {
    title: "Security",
    question: "How does one prove who one is, on a network that everybody can read?",
    questions: [{
      ask: "Why does a stolen ticket not let a thief in?",
      right: ["The thief also needs the session key, to make an authenticator.",
        "The ticket says who has the key. The authenticator proves that the sender has it."],
      wrong: [
        ["The ticket is sealed with the client's key, which the thief lacks.",
          "It is sealed with the service's key. The client cannot open it either, and only passes it on."],
        ["The ticket is valid only once, and its owner has used it.",
          "A ticket is used again and again, for hours. It is the authenticator that is valid only once."],
      ],
    }, {
      ask: "Why does Kerberos need roughly synchronized clocks?",
      right: ["A service must refuse old authenticators, and can remember only recent ones.",
        "The time limits how long a recorded message is worth replaying. The replay cache covers the rest."],
      wrong: [
        ["The session keys are derived from the time, so both sides must agree on it.",
          "Session keys are random, and travel in sealed parts."],
        ["A service must handle the requests in the order in which they were made.",
          "Their order does not matter. The time only shows that an authenticator is fresh."],
      ],
    }, {
      ask: "Why is there a first ticket, only for getting other tickets?",
      right: ["The password is then needed only once, at the login.",
        "The machine keeps a session key that expires, instead of a secret that lasts."],
      wrong: [
        ["The password then crosses the network only once a day.",
          "The password never crosses the network. It only opens the first answer, on the user's machine."],
        ["The services can then ask the centre whether a user is known.",
          "A service never talks to the centre. It trusts what it finds in the ticket."],
      ],
    }],
    breaks: [["kerberos", "no-replay-cache"], ["kerberos", "service-key-known"]],
    live: ["synod lab live kerberos", "The same exchanges run between real processes. `synod kdc` serves MIT's `kinit`."],
  },
  {
    title: "CAP",
    question: "What must a store give up in a partition?",
    questions: [{
      ask: "Why can the cut-off node not answer a read correctly?",
      right: ["The other side may have changed the value, and it cannot hear of that.",
        "Whatever it answers is wrong in one of two runs that look the same to it."],
      wrong: [
        ["Its copy is stale from the moment at which the partition begins.",
          "The copy may well be up to date. The node just cannot know whether it is."],
        ["A read must lock every copy, and it cannot reach the other ones.",
          "A read needs no lock, only a way to learn of the latest write."],
      ],
    }, {
      ask: "Why is “choose two of three” misleading?",
      right: ["Partitions are not chosen. The choice is what to do during one.",
        "Without a partition, a store can be both consistent and available."],
      wrong: [
        ["With enough replicas, a store can have all three at the same time.",
          "More replicas can still be divided, and the smaller side has the same choice."],
        ["A store that repairs its copies afterwards has given up nothing.",
          "The copies converge, but the stale answers were given, and one of two conflicting writes may be lost."],
      ],
    }, {
      ask: "Why does consistency also cost something without a partition?",
      right: ["An answer must wait for a message from another node.", "That is the second half of PACELC: else, latency or consistency."],
      wrong: [
        ["The store must refuse some requests, just in case.",
          "While all nodes can talk, it answers every request. It only takes longer."],
        ["Every write must be on all copies before any read.",
          "A quorum or a sequencer is enough. Even that takes a round trip."],
      ],
    }],
    breaks: [["cap", "available-and-consistent"], ["cap", "consistent-and-available"]],
    live: ["synod available compare",
      "This puts one workload and one partition to the database and to the available store, and shows what each gave up."],
  },
  {
    title: "Gossip",
    question: "How does news reach everybody, with nobody in charge?",
    questions: [{
      ask: "Why does a rumor need only about log N rounds?",
      right: ["Each informed node tells another, so their number multiplies.",
        "A thousand times as many nodes take only about ten more doublings."],
      wrong: [
        ["The nodes form a balanced tree, and the rumor runs down it.",
          "There is no structure. Partners are random, and many nodes hear the rumor twice."],
        ["Each node tells log N others, so that nobody is left out.",
          "A node tells one other in each round, and some may well be left out."],
      ],
    }, {
      ask: "Why does a rumor alone leave some nodes uninformed?",
      right: ["Nodes stop when they meet those who know it, and the last few are hard to hit.",
        "Stopping later shrinks the rest, but costs more messages."],
      wrong: [
        ["Some messages get lost, and a rumor is never sent to the same node a second time.",
          "It happens without any loss. Partners are random, so some nodes are never chosen."],
        ["Each node tells only its neighbours, and some nodes have no informed one.",
          "There are no neighbours. Any node may be chosen, and by chance a few never are."],
      ],
    }, {
      ask: "Why does a deletion need a death certificate?",
      right: ["Otherwise a node with the old value would spread it again.",
        "An absent key looks like one that has not arrived yet."],
      wrong: [
        ["Otherwise a node could not tell when it may free the key's space.",
          "It could free the space at once. The certificate takes space of its own, for a time."],
        ["Otherwise the key could never be written again by another node.",
          "A newer write wins with or without a certificate. The certificate is there to beat older ones."],
      ],
    }],
    breaks: [["rumor", "rumors-alone"], ["rumor", "short-certificates"]],
    live: ["synod lab live rumor", "Real processes spread writes, and all copies must become equal."],
  },
  {
    title: "The whole data flow",
    question: "How do the parts make a database?",
    questions: [{
      ask: "Why does the leader wait for a majority of disks, and not for all?",
      right: ["Every later leader is elected by a majority, which includes one of those disks.",
        "So a majority is enough to keep the write. If the leader waited for all, one dead member would stop every write."],
      wrong: [
        ["The other members are only caches, which need not have the entry on disk.",
          "Every voter stores every entry. Any majority will do, and the rest get it later."],
        ["An entry that a majority has stored can never be overwritten, whatever its term is.",
          "An entry of an older term can be, until one of the leader's own term is committed after it."],
      ],
    }, {
      ask: "Why can a member safely send a put again to a new leader?",
      right: ["The put has an identity, and replicas apply each identity once.",
        "The old leader may have logged it already. The table of sessions drops the second copy."],
      wrong: [
        ["A new leader discards all entries that the old one has not committed.",
          "It keeps all that are in its own log, and commits them. So the first put may survive."],
        ["A put is idempotent, so applying it a second time changes nothing.",
          "It would make a second revision, and could undo another client's write."],
      ],
    }, {
      ask: "Why must even the leader ask a majority before it answers a read?",
      right: ["It may have been replaced, and the new leader may have committed more.",
        "A majority that still follows it proves that no such leader existed when the read began."],
      wrong: [
        ["A follower may have newer entries, which the leader must fetch first.",
          "A follower of this leader has nothing committed that the leader lacks. The answers carry no data."],
        ["A read is an entry of the log, and must be committed like a write.",
          "Reads never enter the log. One round of heartbeats is enough."],
      ],
    }],
    breaks: [["database", "read-of-deposed-leader"]],
    live: ["synod dev", "This starts three real members. Their page can stop the leader, and draws the real messages."],
  },
];
