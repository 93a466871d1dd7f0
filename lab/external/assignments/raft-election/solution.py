"""A solution of the assignment on Raft's election."""

from synod import Node, run


class Raft(Node):
    def start(self, saved):
        self.term, self.voted_for = saved[-1] if saved else (0, None)
        self.role, self.votes = "follower", set()
        self.wait()

    def wait(self):
        self.set_timer("election", 150, 300)

    def save(self, term, voted_for):
        self.term, self.voted_for = term, voted_for
        self.write([term, voted_for])
        self.sync()

    def is_current(self, message):
        if message["term"] > self.term:
            self.save(message["term"], None)
            self.role = "follower"
        return message["term"] == self.term

    def on_timer(self, name):
        if name == "heartbeat":
            return self.lead()
        self.wait()
        if self.role != "leader":
            self.save(self.term + 1, self.id)
            self.role, self.votes = "candidate", {self.id}
            for peer in self.peers:
                self.send(peer, "request_vote", term=self.term)

    def lead(self):
        if self.role == "leader":
            for peer in self.peers:
                self.send(peer, "heartbeat", term=self.term)
            self.set_timer("heartbeat", 50)

    def on_request_vote(self, message):
        granted = self.is_current(message) and self.voted_for in (None, message["src"])
        if granted:
            self.save(self.term, message["src"])
            self.wait()
        self.send(message["src"], "vote", term=self.term, granted=granted)

    def on_vote(self, message):
        if self.is_current(message) and message["granted"] and self.role == "candidate":
            self.votes.add(message["src"])
            if 2 * len(self.votes) > len(self.nodes):
                self.role = "leader"
                self.lead()

    def on_heartbeat(self, message):
        if self.is_current(message):
            self.role = "follower"
            self.wait()


run(Raft)
