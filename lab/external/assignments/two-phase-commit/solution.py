"""A solution of the assignment on two-phase commit. A coordinator that knows nothing of a transaction aborts it."""

from synod import Node, run

DECIDED = ("committed", "aborted")


class Commit(Node):
    def start(self, saved):
        self.states = dict(saved)
        # The coordinator's open transactions: the client's request, and the votes so far.
        self.open = {}
        self.set_timer("ask", 100)

    def save(self, txn, state):
        self.states[txn] = state
        self.write([txn, state])
        self.sync()

    def on_timer(self, name):
        if name != "ask":
            return self.decide(int(name), "aborted")
        for txn, state in self.states.items():
            if state == "prepared":
                self.send("n1", "ask", txn=txn)
        self.set_timer("ask", 100)

    # The coordinator

    def on_commit(self, request):
        txn = request["txn"]
        self.open[txn] = (request, set())
        self.set_timer(str(txn), 200)
        for peer in self.peers:
            self.send(peer, "prepare", txn=txn)

    def on_vote(self, message):
        txn = message["txn"]
        if txn in self.open:
            votes = self.open[txn][1]
            votes.add(message["src"])
            if not message["yes"]:
                self.decide(txn, "aborted")
            elif len(votes) == len(self.peers):
                self.decide(txn, "committed")

    def decide(self, txn, outcome):
        request, _ = self.open.pop(txn)
        self.cancel_timer(str(txn))
        self.save(txn, outcome)
        self.reply(request, outcome=outcome)
        for peer in self.peers:
            self.send(peer, "decision", txn=txn, outcome=outcome)

    def on_ask(self, message):
        txn = message["txn"]
        if txn not in self.open:
            self.send(message["src"], "decision", txn=txn, outcome=self.states.get(txn, "aborted"))

    # A participant

    def on_work(self, request):
        self.states.setdefault(request["txn"], "working" if request["ok"] else "aborted")
        self.reply(request)

    def on_prepare(self, message):
        txn = message["txn"]
        if self.states.setdefault(txn, "aborted") == "working":
            self.save(txn, "prepared")
        self.send("n1", "vote", txn=txn, yes=self.states[txn] != "aborted")

    def on_decision(self, message):
        if self.states.get(message["txn"]) not in DECIDED:
            self.save(message["txn"], message["outcome"])

    def on_outcome(self, request):
        txn = request["txn"]
        if self.states.get(txn, "working") == "working":
            self.save(txn, "aborted")
        self.reply(request, outcome=self.states[txn])


run(Commit)
