// The task of each chapter: a sound run, to which the student adds one fault.

/**
 * The run of `recipe` has no fault. It must get one of the `kinds`, after which the claim `shows`
 * (picture/claim.js) is true, and its names pass `where`.
 * @typedef {{ ask: string, recipe: string, kinds: string[], shows: string[],
 *   where?: (names: Record<string, string>) => boolean, hint: string, moral: string }} Task
 */

/** In the order of the chapters. @type {Task[]} */
export const TASKS = [{
  ask: "These generals send five messengers, and each attacks once two have reached it. Lose one message so that they disagree.",
  recipe: "m=two-generals&set=messages%3D5&set=first-needs%3D2&set=second-needs%3D2",
  kinds: ["drop"],
  shows: ["violates coordination"],
  hint: "The last messenger changes nobody's mind. Which is the last one that does?",
  moral: "More messengers only move the doubt. Some message is always the last that matters.",
}, {
  ask: "n1 never writes to n3, and yet the vector of n3 counts events of n1. Lose one message so that it never does.",
  recipe: "m=clocks&d=0.057s",
  kinds: ["drop"],
  shows: ["never n3: gets word *, V {{n1:*"],
  hint: "Choose the last event of n3, and follow its past back to n1.",
  moral: "Without that link of the chain, no event of n1 happens before any event of n3, although many are earlier.",
}, {
  ask: "Lose one message so that the snapshot is completed, and money is missing from it.",
  recipe: "m=chandy-lamport",
  kinds: ["drop"],
  shows: ["violates channel state"],
  hint: "Without a marker or a part, the snapshot never ends. Which message crosses the cut?",
  moral: "Only the receiver records a channel. So the algorithm needs channels that lose nothing.",
}, {
  ask: "n1 proposes 1, and n2 later wants 2. Crash one node so that n2 begins a ballot of its own, and must propose 1 in it.",
  recipe: "m=paxos",
  kinds: ["crash"],
  shows: ["n2: sends accept *: 1"],
  hint: "Crash n1 after an acceptor has accepted its value, and before n1 hears of that.",
  moral: "A promise reported 1, so it might have been chosen. That was enough to make n2 keep it.",
}, {
  ask: "This ring replaces a token that seems lost. Pause one node so that two are inside at the same time.",
  recipe: "m=token-ring&d=0.2s",
  kinds: ["pause"],
  shows: ["violates exclusion"],
  hint: "Choose a step at which a node enters. Pause that node for 200 ms, so that the others give up on it.",
  moral: "The others could not tell a slow holder from a dead one, and made a second token.",
}, {
  ask: "Three-phase commit survives a crash. Partition the network once so that one node commits and another aborts.",
  recipe: "m=three-phase-commit&d=0.2s",
  kinds: ["partition"],
  shows: ["violates AC1"],
  hint: "Cut a participant off after its yes has arrived, and before it gets the pre-commit. Let the partition last 200 ms.",
  moral: "Each side took the other for dead, and decided by what it had seen.",
}, {
  ask: "This store has N = 3, W = 1 and R = 1. Lose one message so that a read misses a write that was complete.",
  recipe: "m=quorum&set=read%3D1&set=write%3D1&set=keys%3D1",
  kinds: ["drop"],
  shows: ["violates no stale read"],
  hint: "A node reads only its own copy. Find a read, and keep the write before it from reaching that node.",
  moral: "With W + R ≤ N, the copies of a write and those of a read need not meet.",
}, {
  ask: "n3 looks up the key 64000. Crash one node so that the lookup must take another way, and still finds the value.",
  recipe: "m=chord&d=0.06s",
  kinds: ["crash"],
  shows: ["n3: command get 64000", "n3: timer answer * & sends route * to 64000", "n3: answers 1"],
  hint: "The owner of the key must stay up. Crash the finger that n3 asks first, and leave “For” empty.",
  moral: "A dead finger costs a timeout and a hop. The lists of successors still lead to the owner.",
}, {
  ask: "All three nodes are alive. Without a crash, add one fault so that a node is considered failed, and is later trusted again.",
  recipe: "m=heartbeat&x=0&d=1s",
  kinds: ["pause", "partition", "block", "slow", "lose"],
  shows: ["{judge}: reports considers {node} failed", "{judge}: reports trusts {node}"],
  hint: "Two nodes must miss its heartbeats at the same time. Pause it, or cut it off, for 500 ms.",
  moral: "The detector saw just what it sees after a crash. Only the next heartbeat showed the difference.",
}, {
  ask: "n3 reads the time of n1, and rightly moves its clock by 1,045 ms. Slow one link so that n3 trusts a reading that is 2 ms or more off.",
  recipe: "m=cristian&d=0.245s",
  kinds: ["slow"],
  shows: ["n3: reports sets clock by {by} ms"],
  where: ({ by }) => Math.abs(Number(by) - 1045) >= 2,
  hint: "Slow one direction before n3 asks. n3 discards a round trip that is too long, so change x20 to x10 in the line of the fault.",
  moral: "n3 took half the round trip for the way back. It is off by half the difference between the two ways.",
}, {
  ask: "These clients repeat a call until it is answered. Lose one message so that the server runs a call twice.",
  recipe: "m=rpc&set=semantics%3Dat-least-once&set=loss%3D0&d=0.3s",
  kinds: ["drop"],
  shows: ["n2: reports executed {call}", "n2: reports executed {call}"],
  hint: "A lost request is repeated too, but then the call runs only once.",
  moral: "The client cannot tell a lost answer from a lost request. Only a table at the server can.",
}, {
  ask: "Alice is honest, and has a valid ticket. Set one clock so that the server Files refuses it.",
  recipe: "m=kerberos&d=0.08s",
  kinds: ["jump"],
  shows: ["n2: gets ap-req * & reports refuses with * (clock skew)"],
  hint: "A service allows a difference of five minutes. After the first visit, change +1s to +600s in the line of the fault.",
  moral: "To the service, an authenticator with a wrong time looks like a recorded one.",
}, {
  ask: "Two stores get the same requests. Partition the network once so that the linearizable one takes the write of n2, and refuses its read.",
  recipe: "m=cap&x=0",
  kinds: ["partition"],
  shows: ["n2: gets order write * & answers written", "n2: command read x", "n2: answers unavailable"],
  hint: "Begin the partition when n2 has the answer to its write, and let it last 50 ms.",
  moral: "The copy of n2 was up to date, but n2 could not know that. The eventual store answered without knowing.",
}, {
  ask: "This rumor reaches all five nodes, without anti-entropy. Lose one message so that a node never hears it.",
  recipe: "m=rumor&s=2&set=anti-entropy%3Dnone&d=0.1s",
  kinds: ["drop"],
  shows: ["violates liveness"],
  hint: "Most nodes are told several times. Look for one that is told only once.",
  moral: "All others lost interest before they chose that node again. Anti-entropy would have reached it.",
}, {
  ask: "n3 leads this database. Without a crash, add one fault so that another member takes over, and n3 then follows it.",
  recipe: "m=database&d=4s",
  kinds: ["pause", "partition"],
  shows: ["n3: reports Leader, *", "{new}: reports Leader, term {term}, *", "n3: reports Follower, term {term}, {new} leads"],
  hint: "The others wait for one to two seconds. Soon after n3 has won, pause it or cut it off for 2 s.",
  moral: "The majority went on without n3. The higher term told n3 that it had been replaced.",
}];
