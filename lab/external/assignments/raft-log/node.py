"""Raft's log. README.md has the task, and synod.py the methods of a node."""

from synod import NO_SUCH_KEY, PRECONDITION_FAILED, Node, run


class Raft(Node):
    def start(self, saved):
        # Add your election.
        self.role, self.term = "follower", 0
        self.entries, self.committed, self.store = [], 0, {}

    def on_request(self, request):
        # A leader appends the request to its entries, and applies it once a majority has it.
        self.refuse(request)

    on_read = on_write = on_cas = on_request

    def apply(self, request, answers):
        """Applies a request to the store, and answers its client if `answers`."""
        kind, key, error, fields = request["type"], request["key"], None, {}
        if kind != "write" and key not in self.store:
            error = NO_SUCH_KEY
        elif kind == "read":
            fields = {"value": self.store[key]}
        elif kind == "cas" and self.store[key] != request["from"]:
            error = PRECONDITION_FAILED
        else:
            self.store[key] = request["to" if kind == "cas" else "value"]
        if answers and error:
            self.refuse(request, error)
        elif answers:
            self.reply(request, **fields)


run(Raft)
