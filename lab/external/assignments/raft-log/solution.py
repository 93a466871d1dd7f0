"""A solution of the assignment on Raft's log. Every request, also a read, passes through the log."""

from synod import NO_SUCH_KEY, PRECONDITION_FAILED, Node, run


class Raft(Node):
    def start(self, saved):
        self.role, self.term, self.voted_for = "follower", 0, None
        # An entry is a term and a request. The first one stands for the empty log.
        self.entries, self.committed, self.store = [[0, None]], 0, {}
        for record in saved:
            self.redo(record)
        self.wait()

    def redo(self, record):
        if "entry" in record:
            self.entries[record["index"] :] = [record["entry"]]
        else:
            self.term, self.voted_for = record["term"], record["voted_for"]

    def save(self, **record):
        self.redo(record)
        self.write(record)
        self.sync()

    def wait(self):
        self.set_timer("election", 150, 300)

    def is_current(self, message):
        if message["term"] > self.term:
            self.save(term=message["term"], voted_for=None)
            self.role = "follower"
        return message["term"] == self.term

    def last(self):
        return [self.entries[-1][0], len(self.entries) - 1]

    def on_timer(self, name):
        if name == "heartbeat":
            return self.replicate()
        self.wait()
        if self.role != "leader":
            self.save(term=self.term + 1, voted_for=self.id)
            self.role, self.votes = "candidate", {self.id}
            for peer in self.peers:
                self.send(peer, "request_vote", term=self.term, last=self.last())

    def on_request_vote(self, message):
        is_free = self.is_current(message) and self.voted_for in (None, message["src"])
        granted = is_free and message["last"] >= self.last()
        if granted:
            self.save(term=self.term, voted_for=message["src"])
            self.wait()
        self.send(message["src"], "vote", term=self.term, granted=granted)

    def on_vote(self, message):
        if self.is_current(message) and message["granted"] and self.role == "candidate":
            self.votes.add(message["src"])
            if 2 * len(self.votes) > len(self.nodes):
                self.role = "leader"
                self.next = {peer: len(self.entries) for peer in self.peers}
                self.matched = {peer: 0 for peer in self.peers}
                self.replicate()

    def on_request(self, request):
        if self.role != "leader":
            return self.refuse(request)
        self.save(index=len(self.entries), entry=[self.term, request])
        self.replicate()

    on_read = on_write = on_cas = on_request

    def replicate(self):
        if self.role == "leader":
            for peer, index in self.next.items():
                after = [self.entries[index - 1][0], index - 1]
                self.send(peer, "append", term=self.term, after=after, entries=self.entries[index:], committed=self.committed)
            self.set_timer("heartbeat", 50)

    def on_append(self, message):
        term, index = message["after"]
        fits = self.is_current(message) and index < len(self.entries) and self.entries[index][0] == term
        if message["term"] == self.term:
            self.role = "follower"
            self.wait()
        if not fits:
            return self.send(message["src"], "appended", term=self.term, fits=False, index=self.committed)
        for entry in message["entries"]:
            index += 1
            # A late message must not cut off entries that have come since.
            if index == len(self.entries) or self.entries[index][0] != entry[0]:
                self.save(index=index, entry=entry)
        self.commit(min(index, message["committed"]))
        self.send(message["src"], "appended", term=self.term, fits=True, index=index)

    def on_appended(self, message):
        peer, index = message["src"], message["index"]
        if self.is_current(message) and self.role == "leader":
            self.next[peer] = min(index + 1, len(self.entries))
            if message["fits"]:
                self.matched[peer] = max(self.matched[peer], index)
                held = sorted([*self.matched.values(), len(self.entries) - 1])[(len(self.nodes) - 1) // 2]
                if self.entries[held][0] == self.term:
                    self.commit(held)

    def commit(self, index):
        while self.committed < index:
            self.committed += 1
            term, request = self.entries[self.committed]
            self.apply(request, self.role == "leader" and term == self.term)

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
