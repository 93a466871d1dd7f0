// The text of the course: fourteen chapters, and the whole data flow.

/**
 * The picture of an idea opens at the first or the last step whose sentence has these words.
 * @typedef {{ title: string, text: string[], recipe: string,
 *   moment: { words: string, last?: boolean } }} Idea
 */
/** @typedef {[answer: string, explanation: string]} Choice */
/** @typedef {{ ask: string, right: Choice, wrong: Choice[] }} Question */
/**
 * @typedef {{ title: string, question: string, ideas: Idea[], questions: Question[],
 *   breaks: [mechanism: string, weakness: string][],
 *   live: [command: string, sentence: string] }} Chapter
 */

/** @type {Chapter[]} */
export const CHAPTERS = [
  {
    title: "No shared clock, no shared memory",
    question: "What can nodes agree on, if messages can be lost or late?",
    ideas: [{
      title: "Two generals",
      text: [
        "Two generals win only if they attack together, and every messenger may be caught. Whoever sends the last message "
          + "cannot know whether it arrived. So the sender acts in the same way in both cases, while the receiver sees a difference.",
        "Here the last messenger is caught. n1 has seen exactly what it sees in a good run, and attacks alone.",
      ],
      recipe: "m=two-generals&break=caught-messenger",
      moment: { words: "It is dawn", last: true },
    }, {
      title: "Slow, or dead?",
      text: [
        "Even if no message is lost, a node cannot tell a dead peer from a slow one. Fischer, Lynch and Paterson showed that "
          + "one such crash is enough: no deterministic protocol can always decide.",
        "This protocol copes with nodes that are dead from the start. Here n2 dies between its two messages, and the others "
          + "wait for it for ever.",
      ],
      recipe: "m=flp&f=at+0.012s+crash+n2",
      moment: { words: "learns that", last: true },
    }],
    questions: [{
      ask: "Why does one more acknowledgement not solve the generals' problem?",
      right: ["It becomes the last message, and its sender is in the same doubt.",
        "Any finite protocol has a last message. If it may be lost, it cannot matter; and then the one before it is the last."],
      wrong: [
        ["It would arrive after dawn.",
          "Time is not the problem. With a dawn that is as late as you like, the last message can still be lost."],
        ["Acknowledgements are lost more often than orders.",
          "The argument needs no probabilities. It is enough that each message can be lost."],
      ],
    }, {
      ask: "Why can a node not simply decide without a peer that has been silent for long?",
      right: ["The peer may only be slow, and may decide something else.",
        "Without a bound on delays, silence proves nothing. Going on alone trades safety for progress."],
      wrong: [
        ["It needs the peer's input to compute any result.",
          "It could choose its own input. The danger is that the peer chooses another."],
        ["A timeout needs synchronized clocks.",
          "A timeout needs only a local clock. What it cannot tell is why nothing came."],
      ],
    }, {
      ask: "Raft and Paxos decide every day. Why does that not contradict FLP?",
      right: ["They are always safe, but make progress only while the network is timely.",
        "FLP only says that some schedule delays the decision for ever. Timeouts and randomness make such a schedule "
          + "unlikely."],
      wrong: [
        ["They use a majority, which the theorem does not cover.",
          "The theorem covers every deterministic protocol, and needs only one crash."],
        ["They write to disk, so a crash loses nothing.",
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
    ideas: [{
      title: "A counter for each process",
      text: [
        "An event can influence another only through a chain of messages. A vector clock counts the events of each process "
          + "that lie in an event's past.",
        "So one vector is smaller than another exactly if its event happened before. Events outside both shaded cones are "
          + "concurrent: each vector is ahead somewhere. The second tab has Lamport's single counter, which respects that order "
          + "but cannot reveal it.",
      ],
      recipe: "figure=clocks-vector-clocks",
      moment: { words: "sends m2" },
    }],
    questions: [{
      ask: "Why does a smaller Lamport time not prove that an event came first?",
      right: ["Concurrent events also get numbers, and one of them may be smaller.",
        "The clock promises only one direction: what happened before has the smaller number."],
      wrong: [
        ["Counters can overflow.", "The converse fails with three events already."],
        ["Messages can overtake each other.", "It also fails on ordered channels, and even without any message."],
      ],
    }, {
      ask: "Why does a receiver take the larger of each counter?",
      right: ["Its past now includes the whole past of the message.",
        "Each component says how much of one process is known, and knowledge only grows."],
      wrong: [
        ["To keep the clocks close to real time.", "Logical clocks know nothing of real time. Hybrid clocks add that."],
        ["To notice lost messages.", "A gap in a counter may come from events that sent nothing."],
      ],
    }, {
      ask: "Why does a vector need one counter for each process?",
      right: ["Each process can be ahead independently of all others.",
        "With fewer components, some concurrent events would look ordered."],
      wrong: [
        ["Each process needs to know the others' speeds.", "The counters count events. They say nothing about speed."],
        ["A single counter would make messages too long.", "A single counter is shorter. It just tells less."],
      ],
    }],
    breaks: [["clocks", "lamport-converse"], ["clocks", "wall-clock-jump"]],
    live: ["synod lab live clocks",
      "Real processes send each other words, and every pair of events is compared with its true order."],
  },
  {
    title: "Global state",
    question: "How can one record a system that never stands still?",
    ideas: [{
      title: "A consistent cut",
      text: [
        "Each process records its balance at another moment. The line through those moments is a cut. It is consistent if no "
          + "message arrives before the cut that left after it.",
        "Markers make it so: a process records before it reads anything that follows a marker. Money that crosses the cut is "
          + "in transit, and is recorded with its channel. So the sum is right, though the system may never have been in this "
          + "state.",
      ],
      recipe: "m=chandy-lamport",
      moment: { words: "has all parts" },
    }],
    questions: [{
      ask: "Why must the channels keep their order?",
      right: ["The marker separates the messages before the cut from those after it.",
        "If money overtook the marker, both its sender and its receiver would count it."],
      wrong: [
        ["Otherwise markers would get lost.", "Order and loss are separate assumptions. The algorithm needs both."],
        ["All processes must record at the same time.", "They never do. That is the point of a cut."],
      ],
    }, {
      ask: "Why are the balances alone not enough?",
      right: ["Some money has left one account, and has not reached the other.", "The state of a system includes its channels."],
      wrong: [
        ["A balance may change while it is being recorded.", "A process records in one step of its own."],
        ["The collector may miss a process.", "It waits for all parts. The missing money is in no process at all."],
      ],
    }, {
      ask: "The recorded state may never have existed. Why is it useful?",
      right: ["It could have existed, so a lasting property that holds in it holds now.",
        "A deadlock or the end of all work cannot go away. The present state is reachable from the recorded one."],
      wrong: [
        ["It is within a few milliseconds of a real state.",
          "There is no such bound. The guarantee is about order, not about time."],
        ["It is the average of all real states.",
          "Nothing is averaged. It is a state of a run in which concurrent events are reordered."],
      ],
    }],
    breaks: [["chandy-lamport", "no-fifo"]],
    live: ["synod lab live chandy-lamport", "Real processes pay each other over TCP, and every snapshot must add up."],
  },
  {
    title: "Consensus",
    question: "How do nodes agree on a value, although some of them fail?",
    ideas: [{
      title: "Paxos: any two majorities meet",
      text: [
        "A proposer first asks a majority to promise that it will accept no lower ballot. Each promise reports what its "
          + "acceptor has accepted so far.",
        "If a value may already be chosen, at least one promise reports it. The proposer must propose the reported value with "
          + "the highest ballot instead of its own. So a chosen value stays chosen.",
      ],
      recipe: "figure=paxos",
      moment: { words: "accepts", last: true },
    }, {
      title: "Raft: one leader, one log",
      text: [
        "Raft elects a leader for a term, and only the leader appends to the log. An entry of its term is committed when a "
          + "majority has it.",
        "Here a partition cuts off the leader n2. The others elect a new one, and nothing that was committed is lost, because"
          + " only a node with an up-to-date log can win.",
      ],
      recipe: "m=raft&n=5&s=4&set=timeout-least%3D40ms&set=timeout-most%3D80ms&set=check-quorum%3Dno&set=leases%3Dn"
        + "o&d=0.2s&f=at+0.092s+partition+n1+n2+%7C+n3+n4+n5+for+0.07s",
      moment: { words: "leads term 2" },
    }],
    questions: [{
      ask: "Why must a proposer adopt the reported value with the highest ballot?",
      right: ["That value may be chosen already, and the proposer cannot tell.",
        "It sees only a majority. The others may have accepted the same value."],
      wrong: [
        ["The earlier proposer has priority.",
          "Proposers have no rank. A higher ballot may take over at any time, but not change a chosen value."],
        ["It saves a round of messages.", "The number of messages is the same."],
      ],
    }, {
      ask: "Why must an acceptor write its promise to disk before it answers?",
      right: ["After a crash it could otherwise accept a lower ballot.",
        "The proposer relies on the promise. If it is forgotten, two values can be chosen."],
      wrong: [
        ["So that the proposer can read it later.", "Only the acceptor reads its disk."],
        ["To slow down competing proposers.", "Random pauses do that. The disk is for safety."],
      ],
    }, {
      ask: "Why does a Raft node refuse its vote to a candidate with an older log?",
      right: ["The winner must have every committed entry.",
        "A committed entry is on a majority, and the winner needs a majority. So one voter has the entry, and refuses anybody"
          + " who lacks it."],
      wrong: [
        ["Copying entries to the new leader would be slow.",
          "Raft never copies entries to a leader. Without the rule they would be lost."],
        ["To avoid split votes.", "Random timeouts avoid those."],
      ],
    }],
    breaks: [["paxos", "ignore-accepted"], ["raft", "forget-vote"]],
    live: ["synod lab live raft --fault 'at 300ms kill n1 for 200ms'", "Real processes replicate a log while one of them is killed."],
  },
  {
    title: "Mutual exclusion",
    question: "How do processes take turns without a shared lock?",
    ideas: [{
      title: "One token",
      text: [
        "Only the holder of the token may enter. That is simple and fair, but the order is that of the ring, not that of the "
          + "requests. And a lost token is hard to tell from a slow holder.",
      ],
      recipe: "m=token-ring",
      moment: { words: "holds a token" },
    }, {
      title: "Sets that meet",
      text: [
        "Ricart and Agrawala ask everybody. Maekawa asks only a set of about √N arbiters, each of which has one grant to "
          + "give.",
        "Any two sets share an arbiter, so two processes can never both have all their grants.",
      ],
      recipe: "m=maekawa",
      moment: { words: "has the grants of its whole set" },
    }],
    questions: [{
      ask: "Why is it dangerous to make a new token after a timeout?",
      right: ["The holder may only be slow, and then there are two.", "A timeout cannot tell a crash from a delay."],
      wrong: [
        ["The new token would have no number.",
          "It can have one. That helps to discard the old token, but not to stop a process that is inside."],
        ["The ring would have to change its direction.", "The direction does not matter."],
      ],
    }, {
      ask: "Why do Ricart and Agrawala's requests carry timestamps?",
      right: ["Two competitors must agree on which of them waits.",
        "Both compare the same two stamps, so exactly one holds back its reply."],
      wrong: [
        ["To expire old requests.", "The stamps are logical, and never expire."],
        ["To detect crashed processes.", "A crashed process blocks everybody. That needs a failure detector."],
      ],
    }, {
      ask: "Why can Maekawa's simple algorithm deadlock?",
      right: ["Several processes can each hold some grants, and wait for the others.",
        "Arbiters see requests in different orders. So a younger request must be made to yield."],
      wrong: [
        ["Two sets may have no arbiter in common.", "That would break exclusion, and the sets are built to avoid it."],
        ["An arbiter may give its grant twice.", "It has only one, and waits until it is returned."],
      ],
    }],
    breaks: [["token-ring", "slow-holder"], ["maekawa", "no-handling"]],
    live: ["synod lab live maekawa", "Real processes compete for a critical section, and no two may be inside."],
  },
  {
    title: "Transactions",
    question: "How do several stores commit together, or not at all?",
    ideas: [{
      title: "The price of a yes",
      text: [
        "In two-phase commit, a participant that has voted yes gives up its right to decide. It holds its locks until it "
          + "learns the outcome.",
        "Here the coordinator dies after both votes. Either outcome is possible, so both participants can only wait.",
      ],
      recipe: "m=two-phase-commit&f=at+0.0127s+crash+n1",
      moment: { words: "has logged its yes", last: true },
    }, {
      title: "A third phase",
      text: [
        "Three-phase commit tells everybody that all voted yes, before anybody commits. The survivors can then decide without"
          + " the coordinator, but only if silence really means a crash.",
      ],
      recipe: "m=three-phase-commit",
      moment: { words: "now knows that all voted yes", last: true },
    }],
    questions: [{
      ask: "Why may a participant that has voted yes not abort after a timeout?",
      right: ["The coordinator may have decided to commit, and told others.",
        "From the participant's side, a lost commit and a lost abort look the same."],
      wrong: [
        ["Its locks cannot be released by a timer.", "They could. It would just be wrong."],
        ["It must first ask the client.", "The client knows no more than the participant does."],
      ],
    }, {
      ask: "Why does the coordinator log its decision before it sends it?",
      right: ["After a crash it must give the same answer as before.",
        "Otherwise one participant could hear commit, and a later one abort."],
      wrong: [
        ["The participants read the coordinator's log.", "They only get messages."],
        ["To free its locks earlier.", "The locks are at the participants."],
      ],
    }, {
      ask: "Why does three-phase commit fail in a partition?",
      right: ["Each side takes the other for dead, and they may be in different states.",
        "One side has seen the pre-commit and commits. The other has not, and aborts. Paxos Commit avoids that with "
          + "majorities."],
      wrong: [
        ["The extra phase makes its timeouts too short.", "No timeout is long enough for every partition."],
        ["It has no log.", "It has one. The two sides just cannot compare theirs."],
      ],
    }],
    breaks: [["two-phase-commit", "blocking"], ["three-phase-commit", "split-decision"]],
    live: ["synod lab live two-phase-commit", "Real processes move money between accounts, with logs on disk."],
  },
  {
    title: "Replication",
    question: "How do copies stay in step?",
    ideas: [{
      title: "Quorums",
      text: [
        "A write waits for W of the N copies, and a read for R. If W + R > N, every read meets at least one copy with the "
          + "latest write, and its tag shows which one that is.",
      ],
      recipe: "figure=quorum",
      moment: { words: "writes the newest back" },
    }, {
      title: "A primary",
      text: [
        "One server numbers the updates, and the others apply them in that order. The client gets its answer when all copies "
          + "have the update, so any of them can take over.",
      ],
      recipe: "figure=primary-backup",
      moment: { words: "has update 42" },
    }],
    questions: [{
      ask: "Why must W + R be greater than N?",
      right: ["Then no read can miss all copies of a finished write.", "Two sets that together exceed N must share a member."],
      wrong: [
        ["Then all copies get every write.", "Some copies may stay old for long. The read only needs one new one."],
        ["Then two writes cannot happen at once.", "They can. Tags or version vectors decide between them."],
      ],
    }, {
      ask: "Why does a linearizable read write its result back?",
      right: ["It may have seen an unfinished write, which a later read could miss.",
        "Once a value has been returned, a quorum must have it."],
      wrong: [
        ["To prove that the reader is alive.", "Copies do not track readers."],
        ["To raise the tag.", "It writes the same tag that it has read."],
      ],
    }, {
      ask: "Why does a primary need a lease to answer reads alone?",
      right: ["It may have been replaced without knowing it.",
        "A lease makes the others wait until the old primary has stopped answering."],
      wrong: [
        ["To lock the key against writers.", "The primary orders the writes itself."],
        ["Its backups may be ahead of it.", "In its own view they never are."],
      ],
    }],
    breaks: [["quorum", "quorums-that-miss"], ["primary-backup", "no-lease"]],
    live: ["synod available dev", "This starts a store in the manner of Dynamo, with quorums, on local processes."],
  },
  {
    title: "Hash rings",
    question: "How does one find a key among many nodes?",
    ideas: [{
      title: "Chord",
      text: [
        "Nodes and keys have places on one circle, and a key belongs to the next node after it. Each node knows its "
          + "successor, and has fingers at distances of 1, 2, 4 and so on.",
        "Each hop to a finger covers at least half of the remaining way, so a lookup takes about log N hops.",
      ],
      recipe: "figure=chord-the-ring-8-14-21",
      moment: { words: "The key lies between" },
    }, {
      title: "Virtual nodes",
      text: [
        "With one point each, the arcs are very uneven. Several points for each server even them out, and a larger server can"
          + " take more.",
        "When a server joins, only the keys before its points move.",
      ],
      recipe: "figure=chord-virtual-nodes",
      moment: { words: "D joins" },
    }],
    questions: [{
      ask: "Why not just take the hash modulo the number of nodes?",
      right: ["Nearly all keys would move whenever that number changes.",
        "On a ring, a new node takes only about 1/N of the keys."],
      wrong: [
        ["The keys would be spread unevenly.", "They would be spread very evenly, as long as nothing changes."],
        ["A lookup would take more hops.", "It would take one."],
      ],
    }, {
      ask: "Why do wrong fingers not make a lookup wrong?",
      right: ["The answer rests on successors, and fingers only shorten the way.",
        "A bad finger costs hops. A bad successor costs correctness."],
      wrong: [
        ["Fingers are checked before each use.", "They are refreshed only now and then."],
        ["Each key is stored at all its fingers.", "A key is stored at its successor."],
      ],
    }, {
      ask: "Why does a node keep a list of successors?",
      right: ["If its only successor failed, the ring would break.",
        "The ring survives as long as one node of each list is alive."],
      wrong: [
        ["To balance the load.", "Virtual nodes do that."],
        ["To find keys that lie behind it.", "A lookup always goes clockwise."],
      ],
    }],
    breaks: [["chord", "original-join"], ["chord", "serve-at-once"]],
    live: ["synod lab live chord", "Real processes form a ring, and store keys while a node joins."],
  },
  {
    title: "Failure detection",
    question: "Is it dead, or only slow?",
    ideas: [{
      title: "A level instead of a verdict",
      text: [
        "The φ accrual detector learns the usual gap between heartbeats. φ says how unlikely the present silence is for a "
          + "live node: at 1 the chance is one in ten, and at 8 one in a hundred million.",
        "Each application picks its own threshold, and so its own trade between speed and mistakes.",
      ],
      recipe: "figure=phi-accrual",
      moment: { words: "raised φ to 8" },
    }, {
      title: "SWIM",
      text: [
        "Each node probes one other in each period, and asks helpers before it suspects it. News travels on the probes. So "
          + "the load on a node does not grow with the group.",
      ],
      recipe: "m=swim",
      moment: { words: "declares it failed" },
    }],
    questions: [{
      ask: "Why can no detector be both quick and always right?",
      right: ["A late heartbeat and a crash look the same until the heartbeat comes.",
        "A shorter timeout finds crashes sooner, and accuses more live nodes."],
      wrong: [
        ["Clocks drift.", "Drift matters little here. Delays have no bound."],
        ["Heartbeats use too much bandwidth.", "Even endless heartbeats can all be late."],
      ],
    }, {
      ask: "Why does SWIM ask other nodes to ping the suspect?",
      right: ["The fault may be in the path, not in the node.", "A helper has another path, and gives the target more time."],
      wrong: [
        ["To get a majority for the verdict.", "One answer is enough, and no vote is taken."],
        ["To spread the load.", "It adds messages, but only when a ping has failed."],
      ],
    }, {
      ask: "Why does a refutation need an incarnation number?",
      right: ["Others must know that it is newer than the suspicion.",
        "Rumors arrive in any order. Only the node itself raises its number."],
      wrong: [
        ["To count its crashes.", "The number also rises without a crash."],
        ["To authenticate the node.", "It is no secret, and proves nothing."],
      ],
    }],
    breaks: [["heartbeat", "hasty"], ["swim", "no-incarnations"]],
    live: ["synod lab live swim", "Real processes probe each other over UDP, and one of them is killed."],
  },
  {
    title: "Clock synchronization",
    question: "What time is it, and how sure can one be?",
    ideas: [{
      title: "Four timestamps",
      text: [
        "The client notes when it asks and when the answer comes. The server notes when the request comes and when it "
          + "answers. That gives the round trip exactly.",
        "The offset is only an estimate, because it assumes that both ways take equally long. Here they do not, and the "
          + "estimate is 8 ms off. It is never off by more than half the round trip.",
      ],
      recipe: "figure=ntp-offset-and-delay",
      moment: { words: "The estimate is 58" },
    }, {
      title: "Strata",
      text: [
        "Servers with a reference clock have stratum 1, and each step away adds one. A clock that is far off is stepped."
          + " A small error is steered away instead, so that the clock does not run backwards.",
      ],
      recipe: "m=ntp",
      moment: { words: "takes its time from", last: true },
    }],
    questions: [{
      ask: "Why can NTP not detect that one way is slower than the other?",
      right: ["An offset and an uneven delay give the same four stamps.", "There are three unknowns, and only two equations."],
      wrong: [
        ["Its stamps are too coarse.", "They are far finer than the error."],
        ["The server does not report its own delay.", "It does, as T3 − T2, and that part cancels."],
      ],
    }, {
      ask: "Why does NTP prefer the sample with the shortest round trip?",
      right: ["Half the round trip bounds the error.",
        "A quick exchange has met few queues, so it had little room to be uneven."],
      wrong: [
        ["It is the most recent one.", "It may be the oldest of the eight."],
        ["It comes from the nearest server.", "The filter compares samples of one server."],
      ],
    }, {
      ask: "Why should a client ask at least three servers?",
      right: ["With two that disagree, it cannot tell which is wrong.",
        "The client keeps the largest group whose intervals overlap."],
      wrong: [
        ["To cancel uneven delays.", "All paths may share the same slow uplink."],
        ["Each server gives only one of the stamps.", "Each exchange gives all four."],
      ],
    }],
    breaks: [["ntp", "asymmetric-path"], ["ntp", "falsetickers-in-majority"]],
    live: ["synod lab live ntp", "Real processes with wrong clocks find the time. `synod ntp query` asks any NTP server."],
  },
  {
    title: "Remote calls",
    question: "What hides behind a call to another process?",
    ideas: [{
      title: "Stubs",
      text: [
        "A stub packs the arguments into a message, and its twin unpacks them and calls the procedure. The result takes the "
          + "same way back.",
        "Unlike a local call, this one can fail halfway, and the caller cannot tell whether the procedure ran.",
      ],
      recipe: "m=rpc",
      moment: { words: "unpacks the result" },
    }, {
      title: "Fewer copies on one machine",
      text: [
        "Most calls never leave their machine. By messages, such a call copies its data seven times. LRPC maps one argument "
          + "stack into both processes, and needs two copies.",
      ],
      recipe: "figure=lrpc-one-copy-instead-of-four",
      moment: { words: "has taken 2 copies" },
    }],
    questions: [{
      ask: "Why can a client not know whether a call without an answer has run?",
      right: ["A lost request and a lost answer look the same.",
        "So it must choose between perhaps never and perhaps twice, unless the server remembers its calls."],
      wrong: [
        ["The stub discards the error code.", "There is no error code. Nothing came."],
        ["The server's clock may be wrong.", "No clock could tell it."],
      ],
    }, {
      ask: "Why does “at most once” need a table at the server?",
      right: ["The server must recognize a repeated request, and repeat its answer.",
        "The table must also outlive every duplicate, and a crash."],
      wrong: [
        ["To queue calls while it is busy.", "A queue would run a duplicate like any other call."],
        ["To find the client's address.", "That comes with each request."],
      ],
    }, {
      ask: "Why does LRPC sometimes make a second copy on purpose?",
      right: ["The client could change an argument after the server has checked it.",
        "Shared memory saves the copy, and also the protection that the copy gave."],
      wrong: [
        ["The stack may be too small.", "A larger stack would be mapped for that."],
        ["The kernel must inspect the arguments.", "The kernel checks only the binding."],
      ],
    }],
    breaks: [["rpc", "at-least-once-repeats"], ["lrpc", "mutable-arguments"]],
    live: ["synod lab live rpc",
      "A binder, a server and clients run as real processes, and each call must keep its semantics."],
  },
  {
    title: "Security",
    question: "How does one prove who one is, on a network that everybody can read?",
    ideas: [{
      title: "Tickets",
      text: [
        "The key distribution centre shares a key with each user and each service. It makes a session key, and seals it "
          + "twice: once for the client, and once in a ticket that only the service can open.",
        "The spy n4 sees every message, and can open none of them.",
      ],
      recipe: "m=kerberos",
      moment: { words: "sends the ticket" },
    }],
    questions: [{
      ask: "Why does a stolen ticket not let a thief in?",
      right: ["The thief also needs the session key, to make an authenticator.",
        "The ticket says who has the key. The authenticator proves that the sender has it."],
      wrong: [
        ["The ticket is deleted after its first use.", "A ticket is used again and again, for hours."],
        ["The service asks the centre about each ticket.", "The service never talks to the centre."],
      ],
    }, {
      ask: "Why does Kerberos need roughly synchronized clocks?",
      right: ["A service must refuse old authenticators, and can remember only recent ones.",
        "The time limits how long a recorded message is worth replaying. The replay cache covers the rest."],
      wrong: [
        ["The keys are derived from the time.", "They are random, or derived from passwords."],
        ["To order the requests of different users.", "Their order does not matter."],
      ],
    }, {
      ask: "Why is there a first ticket, only for getting other tickets?",
      right: ["The password is then needed only once.",
        "The machine keeps a session key that expires, instead of a secret that lasts."],
      wrong: [
        ["Services cannot open long tickets.", "All tickets have the same form."],
        ["It hides which services a user visits.", "The name of the service travels in the clear."],
      ],
    }],
    breaks: [["kerberos", "no-replay-cache"], ["kerberos", "service-key-known"]],
    live: ["synod lab live kerberos", "The same exchanges run between real processes. `synod kdc` serves MIT's `kinit`."],
  },
  {
    title: "CAP",
    question: "What must a store give up in a partition?",
    ideas: [{
      title: "Refuse, or disagree",
      text: [
        "Two stores run side by side on the same two nodes, with the same requests and the same partition.",
        "The linearizable one keeps a single order, so n2 must refuse its clients. The eventual one answers everybody, so its"
          + " copies differ until the partition ends.",
      ],
      recipe: "m=cap",
      moment: { words: "cannot reach the sequencer" },
    }],
    questions: [{
      ask: "Why can the cut-off node not answer a read correctly?",
      right: ["The other side may have changed the value, and it cannot hear of that.",
        "Whatever it answers is wrong in one of two runs that look the same to it."],
      wrong: [
        ["Its copy is erased by the partition.", "The copy is intact. It may just be old."],
        ["Reads need a lock on every copy.", "They need only a way to learn of the latest write."],
      ],
    }, {
      ask: "Why is “choose two of three” misleading?",
      right: ["Partitions are not chosen. The choice is what to do during one.",
        "Without a partition, a store can be both consistent and available."],
      wrong: [
        ["One can have all three with enough replicas.", "More replicas can still be divided."],
        ["Consistency and availability are the same thing.",
          "One is about which answers are given, the other about whether any is."],
      ],
    }, {
      ask: "Why does consistency also cost something without a partition?",
      right: ["An answer must wait for other nodes.", "That is the second half of PACELC: else, latency or consistency."],
      wrong: [
        ["It needs more disk space.", "The copies are equally large."],
        ["It loses writes under load.", "It delays them, and loses none."],
      ],
    }],
    breaks: [["cap", "available-and-consistent"], ["cap", "consistent-and-available"]],
    live: ["synod available compare",
      "This puts one workload and one partition to the database and to the available store, and shows what each gave up."],
  },
  {
    title: "Gossip",
    question: "How does news reach everybody, with nobody in charge?",
    ideas: [{
      title: "An epidemic",
      text: [
        "Each node that has a rumor tells it to a random other. The number of informed nodes nearly doubles in each round, "
          + "until most contacts know it already.",
        "Nodes then lose interest, and a few never hear it. Anti-entropy, the slow comparison of whole copies, reaches those.",
      ],
      recipe: "m=rumor&n=200",
      moment: { words: "stops spreading" },
    }],
    questions: [{
      ask: "Why does a rumor need only about log N rounds?",
      right: ["Each informed node tells another, so their number multiplies.",
        "A thousand times as many nodes take only about ten more doublings."],
      wrong: [
        ["The nodes form a balanced tree.", "There is no structure. Partners are random."],
        ["The first node tells everybody.", "It tells one node in each round, like any other."],
      ],
    }, {
      ask: "Why does a rumor alone leave some nodes uninformed?",
      right: ["Nodes stop when they meet those who know it, and the last few are hard to hit.",
        "Stopping later shrinks the rest, but costs more messages."],
      wrong: [
        ["Those nodes were down.", "It happens without any fault."],
        ["A rumor gets damaged on its way.", "Each copy is exact."],
      ],
    }, {
      ask: "Why does a deletion need a death certificate?",
      right: ["Otherwise a node with the old value would spread it again.",
        "An absent key looks like one that has not arrived yet."],
      wrong: [
        ["To free the key's space.", "The certificate takes space of its own, for a time."],
        ["To tell the client who deleted it.", "Clients never see it."],
      ],
    }],
    breaks: [["rumor", "rumors-alone"], ["rumor", "short-certificates"]],
    live: ["synod lab live rumor", "Real processes spread writes, and all copies must become equal."],
  },
  {
    title: "The whole data flow",
    question: "How do the parts make a database?",
    ideas: [{
      title: "One put",
      text: [
        "Any member takes a request, and passes it to the leader. The leader gives it a place in the log, and commits it when"
          + " a majority has it on disk. The members that hold its shard apply it, and the client gets its answer.",
        "In this run the leader has just died. The failure detector and an election repair that on the way, and the client "
          + "notices only a delay.",
      ],
      recipe: "figure=database",
      moment: { words: "answers the client" },
    }],
    questions: [{
      ask: "Why does the leader wait for a majority of disks, and not for all?",
      right: ["Every later leader is elected by a majority, which includes one of those disks.",
        "So a majority is enough to keep the write. If the leader waited for all, one dead member would stop every write."],
      wrong: [
        ["The other members are only caches.", "They get every entry too, just later."],
        ["A majority is faster to count.", "The point is which failures it survives."],
      ],
    }, {
      ask: "Why can a member safely send a put again to a new leader?",
      right: ["The put has an identity, and replicas apply each identity once.",
        "The old leader may have logged it already. The table of sessions drops the second copy."],
      wrong: [
        ["The old leader's entries are always discarded.", "They may survive, and be committed."],
        ["A put has the same effect twice.", "It would make a second revision, and could undo another client's write."],
      ],
    }, {
      ask: "Why must even the leader ask a majority before it answers a read?",
      right: ["It may have been replaced, and the new leader may have committed more.",
        "A majority that still follows it proves that no such leader existed when the read began."],
      wrong: [
        ["To find the member that holds the key.", "The shard map tells it that."],
        ["To write the read into the log.", "Reads never enter the log."],
      ],
    }],
    breaks: [["database", "read-of-deposed-leader"]],
    live: ["synod dev", "This starts three real members. Their page can stop the leader, and draws the real messages."],
  },
];
