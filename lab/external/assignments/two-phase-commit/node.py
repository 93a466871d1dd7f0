"""Two-phase commit. README.md has the task, and synod.py the methods of a node."""

from synod import Node, run


class Commit(Node):
    def start(self, saved):
        # The state of each transaction: "working", "prepared", "committed" or "aborted".
        self.states = {}

    # The coordinator

    def on_commit(self, request):
        # Ask self.peers to prepare, collect their votes, decide, and answer the client.
        self.refuse(request)

    # A participant

    def on_work(self, request):
        self.states.setdefault(request["txn"], "working" if request["ok"] else "aborted")
        self.reply(request)

    def on_outcome(self, request):
        self.reply(request, outcome="aborted")


run(Commit)
