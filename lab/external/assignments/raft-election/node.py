"""Raft's election. README.md has the task, and synod.py the methods of a node."""

from synod import Node, run


class Raft(Node):
    def start(self, saved):
        self.role, self.term, self.voted_for = "follower", 0, None
        self.set_timer("election", 150, 300)

    def on_timer(self, name):
        # Begin a term, and ask each of self.peers: self.send(peer, "request_vote", term=self.term)
        pass

    def on_request_vote(self, message):
        self.send(message["src"], "vote", term=self.term, granted=False)

    def on_vote(self, message):
        pass

    def on_heartbeat(self, message):
        pass


run(Raft)
