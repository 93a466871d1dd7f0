// The ideas of each chapter of the course. What a text says about a run is also a claim about it.

/** @import {Picture} from "../picture/types.js" */

/**
 * A run, which opens at the last step of the claim `shows` (picture/claim.js). `picture` comes
 * before the run's own pictures, and `tab` chooses among them.
 * @typedef {{ recipe: string, shows: string[], caption?: string, picture?: Picture,
 *   tab?: number }} View
 */
/** @typedef {{ title: string, text: string[], views: View[] }} Idea */

/** @param {string} title @param {...string[]} slots @returns {Picture} */
const marks = (title, ...slots) => ({ kind: "marks", title, slots });

const ONE_KEY = marks("The requests for x", ["chip", "command write x={value}", "focus", "writes x={value}"],
  ["chip", "command read x & answers {value}", "settled", "reads x={value}"],
  ["chip", "command read x & sends request *", "waiting", "asks for x"], ["chip", "gets * & answers 1", "settled", "reads x=1"]);
const REQUESTS = marks("The requests", ["chip", "command write * {update} & answers written", "focus", "writes {update}"],
  ["chip", "command read * {key} & answers {value}", "settled", "reads {key}={value}"],
  ["chip", "command {verb} * {what} & not answers *", "waiting", "{verb} {what}?"],
  ["chip", "gets order read {key} of * & answers {value}", "settled", "reads {key}={value}"],
  ["chip", "answers unavailable", "fault", "refuses"]);

const NEW_LEADER = "m=raft&n=5&s=4&set=timeout-least%3D40ms&set=timeout-most%3D80ms&set=check-quorum%3Dno&set=leases%3Dno&d=0.2s"
  + "&f=at+0.092s+partition+n1+n2+%7C+n3+n4+n5+for+0.07s";
const SURVIVORS = "m=three-phase-commit&set=think%3D5s&d=0.15s&f=at+0.0142s+crash+n1";

/** @type {Idea[][]} */
export const IDEAS = [
  // No shared clock, no shared memory
  [{
    title: "Two generals",
    text: [
      "Two generals win only if they attack together, and every messenger may be caught. Whoever sends the last message "
        + "cannot know whether it arrived. So the sender acts in the same way in both cases, while the receiver sees a difference.",
      "Here n1 sees exactly the same in both runs, and attacks in both. In the second it attacks alone.",
    ],
    views: [{
      caption: "The last messenger arrives",
      recipe: "m=two-generals",
      shows: ["n1: gets received 1", "n2: gets received 2", "n1: reports attacks", "n2: reports attacks"],
    }, {
      caption: "The last messenger is caught",
      recipe: "m=two-generals&f=at+0s+drop+m2",
      shows: ["n1: gets received 1 & sends received 2", "n1: reports attacks", "n2: reports stays", "violates coordination"],
    }],
  }, {
    title: "Slow, or dead?",
    text: [
      "Even if no message is lost, a node cannot tell a dead peer from a slow one. Fischer, Lynch and Paterson showed that "
        + "one such crash is enough: no deterministic protocol can always decide.",
      "This protocol copes with nodes that are dead from the start. Here n1 has heard the hello of n2, so it needs the second "
        + "message of n2 as well. If n2 is slow, the wait pays off. If n2 has died, n1 waits for ever.",
    ],
    views: [{
      caption: "n2 is slow",
      recipe: "m=flp&f=at+0.012s+pause+n2+for+20ms",
      shows: ["n1: gets hello & sends heard n2, *", "n2: sends heard *", "n1: answers decided *"],
    }, {
      caption: "n2 is dead",
      recipe: "m=flp&f=at+0.012s+crash+n2",
      shows: ["n2: sends hello", "n2: crashes", "n1: gets hello & sends heard n2, *", "never n1: answers decided *",
        "n3: gets heard *", "blocked n1 waits for n2*"],
    }],
  }],
  // Logical time
  [{
    title: "A counter for each process",
    text: [
      "An event can influence another only through a chain of messages. A vector clock counts the events of each process "
        + "that lie in an event's past.",
      "So one vector is smaller than another exactly if its event happened before. Events outside both shaded cones are "
        + "concurrent with it: each vector is ahead somewhere. The second tab has Lamport's single counter, which respects that order "
        + "but cannot reveal it.",
    ],
    views: [{ recipe: "figure=clocks-vector-clocks", shows: ["n2: sends m2"] }],
  }],
  // Global state
  [{
    title: "A consistent cut",
    text: [
      "Each process records its balance at another moment. The line through those moments is a cut. It is consistent if no "
        + "message arrives before the cut that left after it.",
      "Markers make it so: a process records before it reads anything that follows a marker. Here a payment of 100 crosses "
        + "the cut. It is in transit, and is recorded with its channel. So the sum is right, though the system may never have "
        + "been in this state.",
    ],
    views: [{
      caption: "Two processes",
      recipe: "m=chandy-lamport&n=2",
      shows: ["n2: sends money 100", "n1: reports recorded *", "n1: gets money 100", "n1: reports completed *, 1 in transit",
        "holds conservation"],
    }, {
      caption: "Three processes, with a marker on every channel",
      recipe: "m=chandy-lamport",
      shows: ["n3: sends money 100", "n1: reports recorded *", "n1: gets money 100", "n1: reports completed *, 1 in transit",
        "holds conservation"],
    }],
  }],
  // Consensus
  [{
    title: "Paxos: any two majorities meet",
    text: [
      "A proposer first asks a majority to promise that it will accept no lower ballot. Each promise reports what its "
        + "acceptor has accepted so far.",
      "If a value may already be chosen, at least one promise reports it. The proposer must propose the reported value with "
        + "the highest ballot instead of its own. So a chosen value stays chosen.",
      "Here n1 wants Y. But n3 reports that it has accepted X, so n1 proposes X.",
    ],
    views: [{
      recipe: "figure=paxos",
      shows: ["n1: command propose n1 Y", "n3: sends promise * (accepted *: 'X')", "n1: sends accept *: 'X'"],
    }],
  }, {
    title: "Raft: one leader, one log",
    text: [
      "Raft elects a leader for a term, and only the leader appends to the log. An entry of its term is committed when a "
        + "majority has it.",
      "Here a partition cuts n1 and the leader n2 off. n4 and n5 vote for n3, and nothing that was committed is lost, because"
        + " only a node with an up-to-date log can win.",
    ],
    views: [{
      recipe: NEW_LEADER,
      shows: ["n2: becomes leader", "n2: loses *", "n4: sends voted yes, term 2", "n5: sends voted yes, term 2",
        "n3: becomes leader"],
      tab: 2,
    }, {
      recipe: NEW_LEADER,
      shows: ["n3: becomes leader", "holds leader completeness"],
    }],
  }],
  // Mutual exclusion
  [{
    title: "One token",
    text: [
      "Only the holder of the token may enter. That is simple and fair, but the order is that of the ring, not that of the "
        + "requests. And a lost token is hard to tell from a slow holder.",
      "Here n1 has asked first, but the token reaches n4 first.",
    ],
    views: [{ recipe: "m=token-ring", shows: ["n1: command enter", "n4: command enter", "n4: becomes inside & gets token *, hop 2"] }],
  }, {
    title: "Ask everybody",
    text: [
      "In the algorithm of Ricart and Agrawala, a process stamps its request with its logical clock, and needs the permission "
        + "of all others. A process that waits with an older request holds its reply back until it has left. If two stamps "
        + "are equal, the smaller name wins.",
      "Here n1 has the stamp 5, and n3 has 7. So n3 permits n1, and n1 lets n3 wait.",
    ],
    views: [{
      recipe: "figure=ricart-agrawala",
      shows: ["n1: sends request 5", "n3: sends request 7", "n3: gets request 5 & sends reply *",
        "n1: gets request 7 & not sends reply *", "n1: becomes inside"],
    }],
  }, {
    title: "Sets that meet",
    text: [
      "Maekawa asks only a set of about √N arbiters, each of which has one grant to give. Any two sets share an arbiter, so "
        + "two processes can never both have all their grants.",
      "Here n1 is inside. Its rival n3 also needs the grant of n4, which n1 holds.",
    ],
    views: [{
      recipe: "figure=maekawa",
      shows: ["n4: sends grant n1@*", "n1: becomes inside", "n4: gets request n3@* & not sends grant *", "n3: gets grant *"],
    }],
  }],
  // Transactions
  [{
    title: "The price of a yes",
    text: [
      "In two-phase commit, a participant that has voted yes gives up its right to decide. It holds its locks until it "
        + "learns the outcome.",
      "Here the coordinator gets both votes, and dies before anybody hears its decision. For all that the participants know, "
        + "either outcome is possible, so they can only wait.",
    ],
    views: [{
      recipe: "m=two-phase-commit&f=at+0.0138s+crash+n1",
      shows: ["n1: gets vote-commit {id}", "n1: gets vote-commit {id}", "n1: crashes", "never *: gets commit {id}",
        "blocked n2 and n3 wait for n1*"],
    }],
  }, {
    title: "A third phase",
    text: [
      "Three-phase commit tells everybody that all voted yes, before anybody commits. The survivors can then decide without"
        + " the coordinator, but only if silence really means a crash.",
      "Here the coordinator dies after that pre-commit. n2 takes over, asks n3 what it knows, and both commit.",
    ],
    views: [{
      caption: "Both get the pre-commit",
      recipe: SURVIVORS,
      shows: ["n3: gets pre-commit n1.1", "n2: gets pre-commit n1.1", "n1: crashes"],
    }, {
      caption: "n1 is dead, and the survivors decide",
      recipe: SURVIVORS,
      shows: ["n1: crashes", "n2: gets state n1.1 PRECOMMIT & sends commit n1.1", "n2: reports commits n1.1",
        "n3: reports commits n1.1"],
    }],
  }],
  // Replication
  [{
    title: "Quorums",
    text: [
      "A write waits for W of the N copies, and a read for R. If W + R > N, every read meets at least one copy with the "
        + "latest finished write, and its tag shows which one that is.",
    ],
    views: [{ recipe: "figure=quorum", shows: ["n3: gets fetched 8 * & sends store k1 10 *"] }],
  }, {
    title: "A primary",
    text: [
      "One server numbers the updates, and the others apply them in that order. The client gets its answer when all copies "
        + "have the update, so any of them can take over.",
      "Here the primary n2 answers only after both backups have acknowledged update 42.",
    ],
    views: [{
      recipe: "figure=primary-backup",
      shows: ["n2: sends replicate * lsn 42", "n2: gets ack lsn 42 & not answers *", "n2: gets ack lsn 42 & answers written *"],
      picture: marks("The way of an update", ["chip", "sends replicate * lsn {lsn}", "focus", "update {lsn}"],
        ["chip", "answers written *", "settled", "answers"]),
    }],
  }, {
    title: "One order for all",
    text: [
      "A consistency model says which answers a store may give. A linearizable store acts like a single copy: a read sees "
        + "every write that was complete when the read began. A sequential one also has a single order for all, but that order "
        + "need not follow real time.",
      "Here n1 has written x=1 when n2 reads x. In the first run, n2 must ask and wait. In the second it answers at once, with 0.",
    ],
    views: [{
      caption: "Linearizable",
      recipe: "m=consistency&set=level%3Dlinearizable",
      shows: ["n1: command write x=1 & answers written", "n2: command read x & not answers *", "n2: answers 1"],
      picture: ONE_KEY,
    }, {
      caption: "Sequential",
      recipe: "m=consistency&set=level%3Dsequential",
      shows: ["n1: command write x=1 & answers written", "n2: command read x & answers 0"],
      picture: ONE_KEY,
    }],
  }, {
    title: "No common order",
    text: [
      "A causal store only shows each write after those that its writer had seen. An eventual store promises only that the "
        + "copies become equal once the writes stop.",
      "In the first run, each node writes and then misses the other's write, which no single order explains. In the second, "
        + "n2 reads x=1 and then writes y=1, but n3 sees that effect before its cause.",
    ],
    views: [{
      caption: "Causal",
      recipe: "figure=consistency-causal-not-sequential",
      shows: ["n1: command write n1 x=1", "n1: command read n1 y & answers 0", "n2: command write n2 y=1",
        "n2: command read n2 x & answers 0"],
      picture: REQUESTS,
    }, {
      caption: "Eventual",
      recipe: "figure=consistency-eventual-not-causal",
      shows: ["n2: command read n2 x & answers 1", "n2: command write n2 y=1", "n3: command read n3 y & answers 1",
        "n3: command read n3 x & answers 0"],
      picture: REQUESTS,
    }],
  }],
  // Hash rings
  [{
    title: "Chord",
    text: [
      "Nodes and keys have places on one circle, and a key belongs to the next node after it. Each node knows its "
        + "successor, and has fingers at distances of 1, 2, 4 and so on.",
      "Each hop to a finger covers at least half of the remaining way, so a lookup takes about log N hops.",
    ],
    views: [{ recipe: "figure=chord-the-ring-8-14-21", shows: ["n8: sends route * to 50", "n42: sends answer *: succ n56 *"] }],
  }, {
    title: "Virtual nodes",
    text: [
      "A server can have several points, and a larger server takes more. When a server joins, only the keys before its points "
        + "move.",
      "With few points, the shares depend on luck: C and D have one point each, but D gets five times as much. With a hundred "
        + "points each, all four servers get about a quarter.",
    ],
    views: [{
      caption: "Seven points in all",
      recipe: "figure=chord-virtual-nodes",
      shows: ["*: command insert A weight=3", "*: command insert B weight=2", "*: command insert C weight=1", "*: command insert D"],
    }, {
      caption: "A hundred points for each server",
      recipe: "figure=chord-virtual-nodes",
      shows: [..."ABCD"].map((server) => `*: command insert ${server} weight=100`),
    }],
  }],
  // Failure detection
  [{
    title: "A level instead of a verdict",
    text: [
      "The φ accrual detector learns the usual gap between heartbeats. φ says how unlikely the present silence is for a "
        + "live node: at 1 the chance is one in ten, and at 8 one in a hundred million.",
      "Each application picks its own threshold, and so its own trade between speed and mistakes.",
    ],
    views: [{ recipe: "figure=phi-accrual", shows: ["n1: reports has n2 at phi 8"] }],
  }, {
    title: "SWIM",
    text: [
      "Each node probes one other in each period, and asks helpers before it suspects it. News travels on the probes. So "
        + "the load on a node does not grow with the group.",
      "Here the ping from n1 to n2 is lost. The helpers n3 and n4 reach n2, so n1 does not suspect it.",
    ],
    views: [{
      recipe: "figure=swim",
      shows: ["n1: loses ping", "never n1: reports suspects *", "n3: gets ping-req n2", "n4: gets ping-req n2", "n1: gets ack"],
      picture: marks("The probe", ["chip", "sends ping-req *", "waiting", "no answer"],
        ["chip", "gets ping-req *", "focus", "helps"]),
    }],
  }],
  // Clock synchronization
  [{
    title: "Four timestamps",
    text: [
      "The client notes when it asks and when the answer comes. The server notes when the request comes and when it "
        + "answers. That gives the round trip exactly.",
      "The offset is only an estimate, because it assumes that both ways take equally long. Here they do not, and the "
        + "estimate is 8 ms off. It is never off by more than half the round trip.",
    ],
    views: [{ recipe: "figure=ntp-offset-and-delay", shows: ["n1: has estimate=58 ms & has truth=50 ms"] }],
  }, {
    title: "Strata",
    text: [
      "Servers with a reference clock have stratum 1, and each step away adds one. A clock that is far off is stepped."
        + " A small error is steered away instead, so that the clock does not run backwards.",
      "Here n3 follows n1, and n5 follows n3. So n5 has stratum 3.",
    ],
    views: [{ recipe: "figure=ntp-hierarchy", shows: ["n3: reports follows n1", "n5: reports follows n3 & is stratum 3", "n6: reports follows *"] }],
  }],
  // Remote calls
  [{
    title: "Stubs",
    text: [
      "A stub packs the arguments into a message, and its twin unpacks them and calls the procedure. The result takes the "
        + "same way back.",
      "Unlike a local call, this one can fail halfway, and the caller cannot tell whether the procedure ran.",
    ],
    views: [{ recipe: "m=rpc", shows: ["*: answers returned *"] }],
  }, {
    title: "Fewer copies on one machine",
    text: [
      "Most calls never leave their machine. By messages, such a call copies its data seven times. LRPC maps one argument "
        + "stack into both processes, and needs two copies.",
    ],
    views: [
      { caption: "By messages", recipe: "figure=lrpc-one-copy-instead-of-four", shows: ["n3: answers 42, 7 copies"] },
      { caption: "By LRPC", recipe: "figure=lrpc-one-copy-instead-of-four", shows: ["n3: answers 42, 2 copies"] },
    ],
  }],
  // Security
  [{
    title: "Tickets",
    text: [
      "The key distribution centre (KDC) shares a key with each user and each service. It makes a session key, and seals it "
        + "twice: once for the client, and once in a ticket that only the service can open.",
      "Here Alice visits the server Files. K(Files) is the key that this server shares with the centre. Alice uses session key 1 "
        + "with the centre, and session key 2 with the server. The spy sees every message, and can open none of them.",
    ],
    views: [{
      recipe: "m=kerberos",
      shows: ["never n4: reports learns *", "n5: command access p2", "n4: gets tgs-rep *", "n5: sends ap-req {{T5}}K(p2) {{A5}}S*",
        "holds secrecy"],
    }],
  }],
  // CAP
  [{
    title: "Refuse, or disagree",
    text: [
      "A node that is cut off cannot know what the others have written. If it must not give a wrong answer, it can give none.",
      "Here a partition cuts n3 off, while n1 writes x=1 and n3 is asked to write x=2. The linearizable store keeps a single "
        + "order, so n3 refuses its clients. The eventual one answers everybody, so n2 and n3 give different answers.",
    ],
    views: [{
      caption: "Linearizable: n3 refuses",
      recipe: "figure=cap-cap-a-partition-refuses-clients",
      shows: ["n1: command write n1 x=1", "n3: loses request write x=2", "n3: answers unavailable", "n3: answers unavailable"],
      picture: REQUESTS,
    }, {
      caption: "Eventual: the answers differ",
      recipe: "figure=cap-cap-a-partition-splits-the",
      shows: ["n1: command write n1 x=1", "n3: loses mail x=2 *", "n2: command read n2 x & answers 1",
        "n3: command read n3 x & answers 2"],
      picture: REQUESTS,
    }],
  }],
  // Gossip
  [{
    title: "An epidemic",
    text: [
      "Each node that has a rumor tells it to a random other. The number of informed nodes nearly doubles in each round, "
        + "until most contacts know it already.",
      "Nodes then lose interest, and a few never hear it. Anti-entropy, the slow comparison of whole copies, reaches those.",
    ],
    views: [{ recipe: "m=rumor&n=200", shows: ["*: reports loses interest in *"] }],
  }],
  // The whole data flow
  [{
    title: "One put",
    text: [
      "Any member takes a request, and passes it to the leader. The leader gives it a place in the log, and commits it when"
        + " a majority has it on disk. The members that hold its shard apply it, and the client gets its answer.",
      "Here the leader n1 has just died. n2 wins an election, n3 passes the put on again, and the client notices only a delay.",
    ],
    views: [{
      caption: "The election",
      recipe: "figure=database",
      shows: ["n1: crashes", "n3: loses forward *", "n2: reports is Leader, term 2*"],
      tab: 1,
    }, {
      caption: "The put",
      recipe: "figure=database",
      shows: ["n2: reports is Leader, term 2*", "n3: sends forward *", "n3: answers applied*"],
    }],
  }],
];
